//! `cargo xtask platforms`: type-checks the workspace for macOS and Windows. Nothing is linked or run.

use std::{fs, path::Path};

use super::cross::{Cross, MACOS, WINDOWS};
use crate::finding::Finding;

const TARGETS: [&str; 2] = [MACOS, WINDOWS];
/// `--all-targets` omits the tests and benchmarks that run only by name, such as `worlds`.
const SELECTIONS: [&str; 2] = ["--all-targets", "--test * --bench *"];

/// Runs `cargo check` with all features for each of [`TARGETS`].
pub(crate) fn type_check(root: &Path) -> Vec<Finding> {
    check(root).unwrap_or_else(|finding| vec![finding])
}

fn check(root: &Path) -> Result<Vec<Finding>, Finding> {
    let lock = fs::read_to_string(root.join("Cargo.lock")).unwrap_or_default();
    let ring = ring_links(&lock).ok_or_else(|| Finding::new("Cargo.lock", "ring is not listed"))?;
    let mut args =
        "check --locked --ignore-rust-version --keep-going --workspace --all-features".to_owned();
    // Compiling the C code of ring would need the targets' SDKs, so its build script is skipped.
    for target in TARGETS {
        args += &format!(" --target {target} --config target.{target}.{ring}.skipped='1'");
    }
    let cross = Cross::new(root, &TARGETS)?;
    let commands = SELECTIONS.map(|selection| format!("{args} {selection}"));
    let run = |args: &String| cross.run("cargo", &args.split(' ').collect::<Vec<_>>());
    Ok(commands.iter().flat_map(run).collect())
}

/// Returns the `links` key of the locked version of ring, such as `ring_core_0_17_14_`.
fn ring_links(lock: &str) -> Option<String> {
    let (_, entry) = lock.split_once("name = \"ring\"")?;
    Some(format!("ring_core_{}_", entry.split('"').nth(1)?.replace('.', "_")))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_links_key_follows_the_locked_version() {
        let lock = "name = \"string\"\nversion = \"1\"\nname = \"ring\"\nversion = \"0.17.14\"\n";
        assert_eq!(super::ring_links(lock).as_deref(), Some("ring_core_0_17_14_"));
    }
}
