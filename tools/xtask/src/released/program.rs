//! Runs a program in a folder of its own.

use std::{fs, path::Path, time::Duration};

use super::history::make;
use crate::{command, finding::Finding};

/// Far above the time of any program, so that it only detects a hang.
const LIMIT: Duration = Duration::from_secs(900);

/// Runs a program in an emptied folder and with an empty address book. Prints and returns its output.
pub(super) fn run(place: &Path, program: &str, args: &[&str]) -> Result<String, Finding> {
    let book = place.with_extension("book");
    for folder in [place, &book] {
        fs::remove_dir_all(folder).ok();
        make(folder)?;
    }
    let book = format!("MOSAIK_RUNTIME_DIR={}", book.display());
    let args = [&[&book, program], args].concat();
    let output = command::capture_within(place, "env", &args, LIMIT)?;
    print!("{output}");
    Ok(output)
}
