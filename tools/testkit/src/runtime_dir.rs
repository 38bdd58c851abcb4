//! A private registry of local nodes.

use std::{env, path::Path, process::Command};

use crate::{Process, TempDir, example};

/// A directory for `MOSAIK_RUNTIME_DIR` that is removed on drop. Its nodes find only each other.
#[derive(Debug)]
pub struct RuntimeDir(TempDir);

impl RuntimeDir {
    /// Picks a new directory path. The first node creates it with the right permissions.
    #[expect(clippy::new_without_default, reason = "every value is different")]
    pub fn new() -> Self {
        Self(TempDir::absent_in(env::temp_dir()))
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Starts a process whose nodes use this directory.
    pub fn start(&self, name: &str, command: &mut Command) -> Process {
        Process::start(name, command.env("MOSAIK_RUNTIME_DIR", self.path()))
    }

    /// Starts an example whose nodes use this directory.
    pub fn start_example(&self, name: &str, args: &[&str]) -> Process {
        self.start(&format!("{name} {}", args.join(" ")), Command::new(example(name)).args(args))
    }
}
