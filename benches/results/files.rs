//! The files of the repository that hold and show the figures.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::{chart, markers, records::Records, tables};

const DATA: &str = "benches/results/headline.tsv";
const PAGE: &str = "docs/reference/performance.md";
const CHART: &str = "docs/images/performance.svg";

/// Returns the root of the repository.
pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Reads the stored figures.
///
/// # Errors
/// Fails if the file is unreadable or has an invalid line.
pub fn load() -> io::Result<Records> {
    read(DATA)?.parse().map_err(|error: String| in_file(DATA, error))
}

/// Replaces the stored figures.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn save(records: &Records) -> io::Result<()> {
    write(DATA, &records.to_string())
}

/// Writes the tables and the chart.
///
/// # Errors
/// Fails without a change if there are no figures, or if the page lacks the markers of a table.
pub fn publish(records: &Records) -> io::Result<()> {
    let chart = chart::draw(records)
        .ok_or_else(|| in_file(DATA, "no row has figures of both mosaik and another system"))?;
    let mut page = read(PAGE)?;
    for (name, table) in tables::all(records) {
        page = markers::replace(&page, name, &table).map_err(|error| in_file(PAGE, error))?;
    }
    write(PAGE, &page)?;
    write(CHART, &chart)
}

fn read(path: &str) -> io::Result<String> {
    fs::read_to_string(repository().join(path)).map_err(|error| in_file(path, error))
}

fn write(path: &str, text: &str) -> io::Result<()> {
    fs::write(repository().join(path), text).map_err(|error| in_file(path, error))
}

fn in_file(path: &str, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{path}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_figures_are_in_the_form_in_which_they_are_saved() {
        assert_eq!(load().expect("valid").to_string(), read(DATA).expect("readable"));
    }
}
