//! Test helpers for child processes, temporary directories and network namespaces.

#![allow(dead_code, reason = "each test binary uses only some of these items")]

pub(crate) mod alone;
pub(crate) mod child_role;
mod example;
pub(crate) mod generated;
pub(crate) mod hooked_store;
pub(crate) mod process;
pub(crate) mod skewed_clock;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

#[allow(unused_imports, reason = "as above")]
pub(crate) use self::{example::example, process::Process};
#[allow(unused_imports, reason = "as above")]
pub(crate) use mosaik_sim::netns::Hosts;
pub(crate) use mosaik_testkit::TempDir;
#[allow(unused_imports, reason = "as above")]
pub(crate) use mosaik_testkit::unique;

/// True if a test started this process.
pub(crate) fn is_child() -> bool {
    [alone::CHILD_MARKER, child_role::ROLE].iter().any(|name| env::var_os(name).is_some())
}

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

/// A directory for `MOSAIK_RUNTIME_DIR` that is removed on drop. Its nodes find only each other.
#[derive(Debug)]
pub(crate) struct RuntimeDir(TempDir);

impl RuntimeDir {
    /// Picks a new directory path. The first node creates it with the right permissions.
    pub(crate) fn new() -> Self {
        Self(TempDir::absent_in(env::temp_dir()))
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Starts a process whose nodes use this directory.
    pub(crate) fn start(&self, name: &str, command: &mut Command) -> Process {
        Process::start(name, command.env("MOSAIK_RUNTIME_DIR", self.path()))
    }

    /// Starts an example whose nodes use this directory.
    pub(crate) fn start_example(&self, name: &str, args: &[&str]) -> Process {
        self.start(&format!("{name} {}", args.join(" ")), Command::new(example(name)).args(args))
    }
}
