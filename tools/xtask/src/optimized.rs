//! Builds the simulator and long tests, and runs them.
//!
//! The long run builds a copy of the sources that contains the known bugs. Each bug is behind a
//! switch that only `mutants` turns on, so the other parts run the real code.

mod copy;
mod insert_mutants;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;

use crate::{command, finding::Finding, test_build, tree::Tree};

/// Tells our crates that they can switch bugs on.
const COMPILER: &str = "tools/xtask/with-mutants";
/// The copy of the sources, relative to the target directory.
const COPY: &str = "mutants/sources";
/// Always the same packages, so that cargo resolves the same features and rebuilds nothing.
const PACKAGES: &str = "--locked --profile stress -p mosaik-proto -p mosaik-sim -p mosaik-tests";
const FORMAT: &str = "--message-format json-render-diagnostics";
const LIMIT: Duration = Duration::from_hours(1);

/// A finished build.
pub(crate) struct Build {
    /// The directory in which its programs run.
    sources: PathBuf,
    /// Cargo's messages, one JSON object per line.
    messages: String,
    /// A run that takes longer counts as hung.
    limit: Duration,
}

impl Build {
    /// Builds the targets that these cargo arguments select. `--test worlds` includes the simulator.
    pub(crate) fn new(root: &Path, targets: &str) -> Result<Self, Vec<Finding>> {
        let target = command::target(root);
        let sources = target.join(COPY);
        write_copy(root, &sources)?;
        let [compiler, target] = [root.join(COMPILER), target].map(|it| it.display().to_string());
        let env = [("RUSTC_WORKSPACE_WRAPPER", &*compiler), ("CARGO_TARGET_DIR", &*target)];
        let cargo = |args: String| {
            println!("$ cargo {args}");
            let args: Vec<_> = args.split(' ').collect();
            command::capture_with(&sources, "cargo", &args, &env).map_err(|finding| vec![finding])
        };
        let messages = cargo(format!("test --no-run {PACKAGES} {targets} {FORMAT}"))?;
        // The soak tests start this program. `cargo test` would build it as a test instead.
        cargo(format!("build {PACKAGES} --example soak_relay"))?;
        Ok(Self { sources, messages, limit: LIMIT })
    }

    /// Builds targets without the bugs, on the crates that `cargo xtask test` has built already.
    pub(crate) fn with_test_profile(root: &Path, targets: &str) -> Result<Self, Finding> {
        let messages = test_build::messages(root, &format!("{targets} --example soak_relay"))?;
        Ok(Self { sources: root.to_owned(), messages, limit: LIMIT })
    }

    /// Gives each run twice the time, for work that is sized for the faster build of [`Self::new`].
    pub(crate) fn with_double_limit(self) -> Self {
        Self { limit: 2 * self.limit, ..self }
    }

    /// Runs a binary or test and prints its output; a finding if it fails or hangs.
    pub(crate) fn run(&self, name: &str, args: &[&str]) -> Option<Finding> {
        self.capture(name, args, &[]).map(|printed| print!("{printed}")).err()
    }

    /// The output of a binary or test that succeeds with these environment variables.
    pub(crate) fn capture(
        &self,
        name: &str,
        args: &[&str],
        env: &[(&str, &str)],
    ) -> Result<String, Finding> {
        command::capture_within_env(&self.sources, &self.program(name)?, args, env, self.limit)
    }

    /// The path of the binary or test with this name.
    fn program(&self, name: &str) -> Result<String, Finding> {
        let lines =
            self.messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let mut named = lines.filter(|line| line["target"]["name"] == name);
        let path = named.find_map(|line| Some(line.get("executable")?.as_str()?.to_owned()));
        path.ok_or_else(|| Finding::new(name, "cargo did not report a program with this name"))
    }
}

/// What of the lists of bugs does not fit the sources any more.
pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    insert_mutants::weave(tree).err().unwrap_or_default()
}

/// Copies the project to `copy`, with all bugs in it.
fn write_copy(root: &Path, copy: &Path) -> Result<(), Vec<Finding>> {
    let tree = Tree::load(root).map_err(|finding| vec![finding])?;
    copy::write(root, copy, &insert_mutants::weave(&tree)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_binaries_are_found() {
        let artifact = |name: &str, executable: &str| {
            let target = format!("\"target\":{{\"name\":\"{name}\"}}");
            format!("{{\"reason\":\"compiler-artifact\",{target},\"executable\":{executable}}}\n")
        };
        let library = artifact("mosaik_proto", "null");
        let (raft, groups) = (artifact("raft", "\"/t/raft-1\""), artifact("groups", "\"/t/g-2\""));
        let messages = format!("{library}{raft}{groups}{{\"reason\":\"build-finished\"}}\n");
        let build = Build { sources: PathBuf::new(), messages, limit: LIMIT };
        assert_eq!(build.program("raft").as_deref(), Ok("/t/raft-1"));
        assert_eq!(build.program("groups").as_deref(), Ok("/t/g-2"));
        assert!(build.program("mosaik_proto").is_err());
    }
}
