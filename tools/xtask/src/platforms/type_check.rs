//! `cargo xtask platforms`: type-checks the workspace for macOS and Windows. Nothing is linked or run.

use std::path::Path;

use super::cross::{Cross, MACOS, WINDOWS};
use crate::finding::Finding;

const TARGETS: [&str; 2] = [MACOS, WINDOWS];
/// `--all-targets` omits the tests and benchmarks that run only by name, such as `worlds`.
const SELECTIONS: [&str; 2] = ["--all-targets", "--test * --bench *"];
const NO_C_COMPILER: &str = "tools/xtask/no-c-compiler";

/// Runs `cargo check` with all features for each of [`TARGETS`].
pub(crate) fn type_check(root: &Path) -> Vec<Finding> {
    check(root).unwrap_or_else(|finding| vec![finding])
}

fn check(root: &Path) -> Result<Vec<Finding>, Finding> {
    let mut args =
        "check --locked --ignore-rust-version --keep-going --workspace --all-features".to_owned();
    let mut cross = Cross::new(root, &TARGETS)?;
    for target in TARGETS {
        args += &format!(" --target {target}");
        for tool in ["CC", "AR"] {
            cross.set(&format!("{tool}_{target}"), root.join(NO_C_COMPILER).display());
        }
    }
    let commands = SELECTIONS.map(|selection| format!("{args} {selection}"));
    let run = |args: &String| cross.run("cargo", &args.split(' ').collect::<Vec<_>>());
    Ok(commands.iter().flat_map(run).collect())
}
