//! `cargo xtask platforms`: type-checks the library and the CLI for macOS and Windows.
//!
//! Nothing is linked or run. The command uses the rustup targets if they are installed, and
//! otherwise installs a toolchain from conda-forge below `target/` with `micromamba`.

use std::{fs, path::Path};

use crate::{command, finding::Finding, toolchain};

const TARGETS: [&str; 2] = ["aarch64-apple-darwin", "x86_64-pc-windows-msvc"];

/// Runs `cargo check` with all features for each of [`TARGETS`].
pub(crate) fn platforms(root: &Path) -> Vec<Finding> {
    check(root).unwrap_or_else(|finding| vec![finding])
}

fn check(root: &Path) -> Result<Vec<Finding>, Finding> {
    let build = command::target(root).join("platforms");
    let lock = fs::read_to_string(root.join("Cargo.lock")).unwrap_or_default();
    let ring = ring_links(&lock).ok_or_else(|| Finding::new("Cargo.lock", "ring is not listed"))?;
    // Compiling the C code of ring and blake3 would need the targets' SDKs. The build script
    // override skips it for ring, and `CARGO_FEATURE_PURE` for blake3.
    let mut args = "check --locked --keep-going --all-features -p mosaik -p mosaik-cli".to_owned();
    args += " --config profile.dev.package.'*'.opt-level=0";
    for target in TARGETS {
        args += &format!(" --target {target} --config target.{target}.{ring}.skipped='1'");
    }
    let mut vars = vec![
        ("CARGO_FEATURE_PURE".to_owned(), "1".to_owned()),
        ("CARGO_TARGET_DIR".to_owned(), build.display().to_string()),
    ];
    if !toolchain::has_targets(root, &TARGETS) {
        let packages = TARGETS.map(toolchain::std_package);
        vars.extend(toolchain::from_conda(root, &build, &TARGETS, &packages)?);
    }
    let vars: Vec<_> = vars.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    Ok(command::cargo_with(root, &args, &vars))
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
