//! Checks that programs, data and nodes of released commits work with the current crates.
//!
//! `docs/internals/releases.md` lists the checks of each task.

mod api;
mod current;
mod data;
mod dependencies;
mod examples;
mod exceptions;
mod exhaustive_types;
mod flags;
mod history;
mod lists;
mod nodes;
mod package;
mod pages;
mod program;
mod proto_items;
mod public_items;
mod release;
mod render;
mod routes;
mod suites;

use std::{path::Path, time::Instant};

use self::{
    current::Current,
    release::{EARLIER, LATEST, Release},
};
use crate::finding::Finding;

/// The findings of a check, or the reason why it could not run to its end.
type Checked = Result<Vec<Finding>, Finding>;

/// The targets of the workspace that the checks run or link to.
const PROGRAMS: &str = "--bin mosaik --examples";

/// Checks the interfaces and data of all releases, and the nodes of the latest one.
pub(crate) fn released(root: &Path) -> Vec<Finding> {
    with_build(root, PROGRAMS, |current| {
        // First, because it names the cause where a program only fails to build.
        let mut found = step("public items", || api::check(current));
        found.extend(step("exhaustive types", || exhaustive_types::check(current)));
        found.extend(step("flags", || flags::check(current)));
        found.extend(step("HTTP routes", || routes::check(current)));
        found.extend(step("stored data", || data::check(current)));
        found.extend(nodes_of(current, &LATEST));
        found
    })
}

/// Checks only the lists of public items, which is the first part of [`released`].
pub(crate) fn api(root: &Path) -> Vec<Finding> {
    with_build(root, PROGRAMS, |current| step("public items", || api::check(current)))
}

/// Checks the programs of all releases, and the nodes of all but the latest.
pub(crate) fn old_releases(root: &Path) -> Vec<Finding> {
    with_build(root, PROGRAMS, |current| {
        let programs = Release::all().flat_map(|release| programs_of(current, release));
        programs.chain(EARLIER.iter().flat_map(|release| nodes_of(current, release))).collect()
    })
}

/// Runs the integration tests of the latest release against the current crates.
pub(crate) fn release_tests(root: &Path) -> Vec<Finding> {
    // Cargo builds the dependencies of tests only together with the tests.
    with_build(root, &format!("{PROGRAMS} --tests"), |current| {
        step(&format!("tests of {}", LATEST.name()), || suites::check(current, &LATEST))
    })
}

fn with_build(
    root: &Path,
    targets: &str,
    check: impl FnOnce(&Current) -> Vec<Finding>,
) -> Vec<Finding> {
    match timed("current crates", || Current::build(root, targets)) {
        Ok(current) => check(&current),
        Err(finding) => vec![finding],
    }
}

fn programs_of(current: &Current, release: &Release) -> Vec<Finding> {
    let name = release.name();
    let mut found = step(&format!("pages of {name}"), || pages::check(current, release));
    found.extend(step(&format!("examples of {name}"), || examples::check(current, release)));
    found
}

fn nodes_of(current: &Current, release: &Release) -> Vec<Finding> {
    step(&format!("nodes of {}", release.name()), || nodes::check(current, release))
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
