//! Test helpers for child processes, temporary directories and network namespaces.

#![allow(dead_code, reason = "each test binary uses only some of these items")]

pub(crate) mod child_role;
pub(crate) mod generated;

use std::{
    fs,
    path::{Path, PathBuf},
};

pub(crate) use mosaik_sim::netns::Hosts;

/// Creates hosts in network namespaces. Skips the test and returns `None` if that is not possible.
pub(crate) fn hosts(count: u8) -> Option<Hosts> {
    let skip = |reason| mosaik_testkit::skip(format!("no network namespaces: {reason}"));
    Hosts::new(count).map_err(skip).ok()
}

/// Returns the paths of all files in `dir` and below.
pub(crate) fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
