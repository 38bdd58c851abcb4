//! Recorded interfaces, with one line per item. A release has only the lines that earlier ones lack.

use std::{collections::BTreeSet, path::Path};

use super::{
    Checked,
    history::{put, read},
    release::{EARLIER, LATEST, Release, should_record},
};
use crate::finding::Finding;

/// Reports every recorded line that `today` lacks.
pub(super) fn check(root: &Path, list: &str, today: &BTreeSet<String>) -> Checked {
    record(root, list, today)?;
    let mut found = Vec::new();
    for release in Release::all() {
        let what = format!("was released in {} and must keep working", release.name());
        let recorded = union(root, list, [release])?;
        found.extend(recorded.difference(today).map(|line| Finding::new(line, &what)));
    }
    Ok(found)
}

/// Writes the list of the latest release, if that is asked for.
pub(super) fn record(root: &Path, list: &str, today: &BTreeSet<String>) -> Result<(), Finding> {
    let path = LATEST.recorded(root, &format!("{list}.txt"));
    if !should_record(&path) {
        return Ok(());
    }
    let earlier = union(root, list, &EARLIER)?;
    let added: String = today.difference(&earlier).flat_map(|line| [line, "\n"]).collect();
    put(&path, added.as_bytes())
}

/// Reads the lines that these releases added.
pub(super) fn union<'a>(
    root: &Path,
    list: &str,
    releases: impl IntoIterator<Item = &'a Release>,
) -> Result<BTreeSet<String>, Finding> {
    let mut lines = BTreeSet::new();
    for release in releases.into_iter().filter(|release| release.lists.contains(&list)) {
        let text = read(&release.recorded(root, &format!("{list}.txt")))?;
        lines.extend(text.lines().map(str::to_owned));
    }
    Ok(lines)
}
