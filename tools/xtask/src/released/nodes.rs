//! Runs nodes of the latest release together with current ones.

use super::{
    Checked,
    current::Current,
    history::folder,
    package, program,
    release::{KEPT, LATEST},
    timed,
};
use crate::finding::Finding;

/// The subcommands of `wire`, with what each checks.
const SCENARIOS: [(&str, &str); 8] = [
    ("open", "a rolling upgrade in an open network"),
    ("secret", "a rolling upgrade with a secret"),
    ("split", "the end of a split brain"),
    ("crowd", "discovery among many nodes"),
    ("json", "JSON access"),
    ("tcp-links", "a link over TCP"),
    ("tcp-bulk", "bulk data over TCP"),
    ("pair", "a report of a gap, a loss or full memory"),
];

/// Builds `wire` against both versions, and runs its scenarios.
pub(super) fn check(current: &Current) -> Checked {
    let root = &current.root;
    let source = root.join(KEPT).join("wire/main.rs");
    let old = timed("released wire", || package::build(root, &source, "wire"))?;
    let new = timed("current wire", || current.program(&source, "wire", &[]))?;
    let mut found = Vec::new();
    for (scenario, about) in SCENARIOS {
        let place = folder(root, &format!("run/{scenario}"));
        if let Err(failure) = timed(scenario, || program::run(&place, &new, &[scenario, &old])) {
            let what = format!("fails between {} and this tree: {failure}", LATEST.version);
            found.push(Finding::new(about, what));
        }
    }
    Ok(found)
}
