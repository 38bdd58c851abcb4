//! Runs cargo for other platforms, with rustup's targets or else with conda-forge's compiler.

use std::path::{Path, PathBuf};

use crate::{command, finding::Finding, toolchain};

pub(super) const MACOS: &str = "aarch64-apple-darwin";
pub(super) const WINDOWS: &str = "x86_64-pc-windows-msvc";
pub(super) const ARM64: &str = "aarch64-unknown-linux-gnu";

/// A compiler for some targets.
pub(super) struct Cross<'a> {
    root: &'a Path,
    vars: Vec<(String, String)>,
}

impl<'a> Cross<'a> {
    /// Finds or installs a compiler for `targets`.
    pub(super) fn new(root: &'a Path, targets: &[&str]) -> Result<Self, Finding> {
        let mut cross = Self { root, vars: Vec::new() };
        cross.set("CARGO_TARGET_DIR", directory(root).display());
        // Without this, blake3 compiles C and assembly code for the target.
        cross.set("CARGO_FEATURE_PURE", 1);
        if toolchain::has_targets(root, targets) {
            return Ok(cross);
        }
        // All checks share one toolchain and its variables, so that they share their macro crates.
        let packages =
            [toolchain::std_package(MACOS), toolchain::std_package(WINDOWS), "rust-src".into()];
        cross.vars.extend(toolchain::from_conda(root, &directory(root), targets, &packages)?);
        if targets.contains(&ARM64) {
            // conda-forge has no recent standard library for this target.
            cross.set("CARGO_UNSTABLE_BUILD_STD", "std");
        }
        Ok(cross)
    }

    /// Sets a variable for cargo and the programs that it starts.
    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.vars.push((name.to_owned(), value.to_string()));
    }

    /// Returns the path of the linker that comes with the compiler.
    pub(super) fn lld(&self) -> Result<PathBuf, Finding> {
        let rustc = self.vars.iter().find(|(name, _)| name == "RUSTC");
        let rustc = rustc.map_or("rustc", |(_, path)| path);
        let libraries = command::capture(self.root, rustc, &["--print", "target-libdir"])?;
        Ok(Path::new(libraries.trim()).with_file_name("bin/rust-lld"))
    }

    /// Runs a program with the variables, and with its output visible.
    pub(super) fn run(&self, program: &str, args: &[&str]) -> Vec<Finding> {
        let vars: Vec<_> = self.vars.iter().map(|(name, value)| (&**name, &**value)).collect();
        command::run(self.root, program, args, &vars)
    }
}

/// Returns the directory of the builds and the installed tools.
pub(super) fn directory(root: &Path) -> PathBuf {
    command::target(root).join("platforms")
}
