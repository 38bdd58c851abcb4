//! The recorded interfaces of the latest release, with one line per item.

use std::{collections::BTreeSet, path::Path};

use super::{
    Checked,
    history::{put, read},
    release::LATEST,
};
use crate::finding::Finding;

/// Reports every recorded line that `today` lacks. A new recording has today's documented lines.
pub(super) fn check(
    root: &Path,
    file: &str,
    today: &BTreeSet<String>,
    is_documented: impl Fn(&str) -> bool,
) -> Checked {
    let path = LATEST.recorded(root, file);
    if LATEST.should_record(&path) {
        let lines = today.iter().filter(|line| is_documented(line));
        put(&path, String::from_iter(lines.flat_map(|line| [line, "\n"])).as_bytes())?;
    }
    let recorded = read(&path)?;
    let missing = recorded.lines().filter(|line| !today.contains(*line));
    Ok(missing.map(|line| Finding::new(line, "is missing")).collect())
}
