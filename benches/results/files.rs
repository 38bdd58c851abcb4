//! The files of the repository that hold and show the figures.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::{chart, markers, records::Records, steady, tables};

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
/// Fails without a change if there are no figures, if a row of steady writes spans no snapshot or
/// has phases of different lengths, or if the page lacks the markers of a table.
pub fn publish(records: &Records) -> io::Result<()> {
    render(records)?.iter().try_for_each(|(path, text)| write(path, text))
}

/// Returns the path and the new text of each file that shows the figures.
fn render(records: &Records) -> io::Result<[(&'static str, String); 2]> {
    steady::check(records).map_err(|error| in_file(DATA, error))?;
    let chart = chart::draw(records)
        .ok_or_else(|| in_file(DATA, "no row has figures of both mosaik and another system"))?;
    let mut page = read(PAGE)?;
    for (name, table) in tables::all(records) {
        page = markers::replace(&page, name, &table).map_err(|error| in_file(PAGE, error))?;
    }
    Ok([(PAGE, page), (CHART, chart)])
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

    #[test]
    fn the_page_and_the_chart_show_the_stored_figures() {
        for (path, text) in render(&load().expect("valid")).expect("can be published") {
            let is_current = text == read(path).expect("readable");
            assert!(is_current, "{path} is out of date; run `cargo run -p mosaik-bench-results`");
        }
    }

    #[test]
    fn a_steady_row_without_a_snapshot_is_not_published() {
        let records = Records::sample(&[
            "lan/tail/8KiB/steady mosaik c p99=1 snapshots=0",
            "lan/tail/8KiB/steady etcd c p99=2",
        ]);
        let error = render(&records).expect_err("refused").to_string();
        assert!(error.contains("spans no snapshot"), "{error}");
    }
}
