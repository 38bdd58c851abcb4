//! `cargo xtask nostd`: builds the protocol cores alone, and without an operating system.
//!
//! The command uses the rustup targets if they are installed, and otherwise installs a toolchain
//! from conda-forge below `target/` with `micromamba`.

use std::path::Path;

use crate::{command, finding::Finding, toolchain};

const MICROCONTROLLER: &str = "thumbv7m-none-eabi";
const WASM: &str = "wasm32-unknown-unknown";
const TARGETS: [&str; 2] = [MICROCONTROLLER, WASM];

/// Checks that the cores compile alone with their tests, and build for each of [`TARGETS`].
pub(crate) fn nostd(root: &Path) -> Vec<Finding> {
    // Other crates of the workspace switch proto's features on; alone it has none.
    let mut found =
        command::cargo(root, "check --locked -p mosaik-proto --all-targets --keep-going");
    if toolchain::has_targets(root, &TARGETS) {
        found.extend(TARGETS.iter().flat_map(|target| command::cargo(root, &build_args(target))));
    } else {
        found.extend(build_with_conda(root).unwrap_or_else(|finding| vec![finding]));
    }
    found
}

/// Builds with conda-forge's compiler, which compiles the microcontroller's `core` and `alloc`
/// from source.
fn build_with_conda(root: &Path) -> Result<Vec<Finding>, Finding> {
    let build = command::target(root).join("nostd");
    let packages = ["rust-src".to_owned(), toolchain::std_package(WASM)];
    let compiler = toolchain::from_conda(root, &build, &TARGETS, &packages)?;
    let build = build.to_string_lossy();
    let mut vars = vec![("CARGO_TARGET_DIR", &*build)];
    vars.extend(compiler.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let builds = [build_args(MICROCONTROLLER) + " -Z build-std=core,alloc", build_args(WASM)];
    Ok(builds.iter().flat_map(|args| command::cargo_with(root, args, &vars)).collect())
}

fn build_args(target: &str) -> String {
    format!("build --locked --ignore-rust-version -p mosaik-proto --target {target}")
}
