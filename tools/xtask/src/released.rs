//! Checks that programs, data and nodes of released commits work with the current crates.
//!
//! `docs/internals/releases.md` lists the checks of each task.

mod current;
mod data;
mod dependencies;
mod flags;
mod history;
mod lists;
mod nodes;
mod package;
mod program;
mod release;
mod routes;

use std::{path::Path, time::Instant};

use self::{current::Current, release::LATEST};
use crate::finding::Finding;

/// The findings of a check, or the reason why it could not run to its end.
type Checked = Result<Vec<Finding>, Finding>;

/// The targets of the workspace that the checks run or link to.
const PROGRAMS: &str = "--bin mosaik --examples";

/// Checks the interfaces and data of all releases, and the nodes of the latest one.
pub(crate) fn released(root: &Path) -> Vec<Finding> {
    let current = match timed("current crates", || Current::build(root, PROGRAMS)) {
        Ok(current) => current,
        Err(finding) => return vec![finding],
    };
    let mut found = step("flags", || flags::check(&current));
    found.extend(step("HTTP routes", || routes::check(&current)));
    found.extend(step("stored data", || data::check(&current)));
    found.extend(step("nodes", || nodes::check(&current, &LATEST)));
    found
}

fn step(name: &str, check: impl FnOnce() -> Checked) -> Vec<Finding> {
    timed(name, check).unwrap_or_else(|finding| vec![finding])
}

fn timed<T>(name: &str, work: impl FnOnce() -> T) -> T {
    let begin = Instant::now();
    let result = work();
    println!("-- {name}: {:.1} s", begin.elapsed().as_secs_f64());
    result
}
