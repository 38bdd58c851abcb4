//! Checks that the data, programs and nodes of releases work with the current crates.
//!
//! `docs/internals/releases.md` describes the three checks.

mod breaks;
mod current;
mod data;
mod dependencies;
mod examples;
mod flags;
mod history;
mod ids;
mod lists;
mod nodes;
mod package;
mod pages;
mod program;
mod release;
mod routes;

use std::{path::Path, time::Instant};

use self::current::Current;
use crate::finding::Finding;

/// The findings of a check, or the reason why it could not run to its end.
type Checked = Result<Vec<Finding>, Finding>;

/// Checks the stored data and the default ids of all releases.
pub(crate) fn data(root: &Path) -> Vec<Finding> {
    with_build(root, |current| {
        let mut found = timed("default ids", || ids::check(current))?;
        found.extend(timed("stored data", || data::check(current))?);
        Ok(found)
    })
}

/// Checks the programs, flags, variables and routes that the latest release documents.
pub(crate) fn programs(root: &Path) -> Vec<Finding> {
    with_build(root, |current| {
        let mut found = timed("pages", || pages::check(current))?;
        found.extend(timed("examples", || examples::check(current))?);
        found.extend(timed("flags and variables", || flags::check(current))?);
        found.extend(timed("HTTP routes", || routes::check(current))?);
        breaks::unlisted(root, found)
    })
}

/// Checks a rolling upgrade from the latest release, and its nodes beside current ones.
pub(crate) fn nodes(root: &Path) -> Vec<Finding> {
    with_build(root, nodes::check)
}

fn with_build(root: &Path, check: impl FnOnce(&Current) -> Checked) -> Vec<Finding> {
    let current = timed("current crates", || Current::build(root));
    current.and_then(|current| check(&current)).unwrap_or_else(|finding| vec![finding])
}

fn timed<T>(name: &str, work: impl FnOnce() -> T) -> T {
    let begin = Instant::now();
    let result = work();
    println!("-- {name}: {:.1} s", begin.elapsed().as_secs_f64());
    result
}
