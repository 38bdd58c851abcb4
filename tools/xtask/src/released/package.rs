//! Builds the programs of `tests/released` against the crates of the latest release.

use std::{collections::BTreeSet, path::Path};

use super::{
    dependencies::{self, Dependency},
    history::{copy, folder, put, read, sources},
    release::{KEPT, LATEST},
};
use crate::{command, finding::Finding};

/// Builds one program in a package outside of the workspace, and returns its path.
pub(super) fn build(root: &Path, source: &Path, program: &str) -> Result<String, Finding> {
    let package = folder(root, &format!("package-{}", LATEST.name()));
    put(&package.join("Cargo.toml"), manifest(root, source, program)?.as_bytes())?;
    // Today's versions of all dependencies; cargo leaves out those that this package does not need.
    copy(&root.join("Cargo.lock"), &package.join("Cargo.lock"))?;
    // The release may need crates that the workspace has dropped since.
    command::capture(&sources(root)?, "cargo", &["fetch", "--locked"])?;
    let target = package.join("target").display().to_string();
    // In the workspace's build folder, the third-party crates are built already.
    let shared = command::target(root).display().to_string();
    let env = [
        ("CARGO_TARGET_DIR", &*target),
        ("CARGO_BUILD_BUILD_DIR", &*shared),
        ("CARGO_INCREMENTAL", "0"),
    ];
    match command::cargo_with(&package, "build --offline --features=writer", &env).pop() {
        Some(finding) => Err(finding),
        None => Ok(format!("{target}/debug/{program}")),
    }
}

/// Cargo reuses the workspace's build of a dependency only if its features and profile are the same,
/// so the manifest repeats both.
fn manifest(root: &Path, source: &Path, program: &str) -> Result<String, Finding> {
    let mut manifest = read(&root.join(KEPT).join("package.toml"))?
        .replace("{name}", LATEST.name())
        .replace("{program}", program)
        .replace("{source}", &source.display().to_string());
    let path = sources(root)?;
    manifest +=
        &format!("\n[dependencies]\nmosaik = {{ path = {path:?}, features = [\"json\"] }}\n");
    manifest += &format!("mosaik-driver-tokio.path = {:?}\n", path.join("driver-tokio"));
    manifest += &format!("mosaik-operator.path = {:?}\n", path.join("driver/operator"));
    // A recorder sees only what is reported through its own version of this crate.
    let released = read(&path.join("Cargo.toml"))?;
    manifest.extend(released.split_inclusive('\n').filter(|line| line.starts_with("metrics = ")));
    let mut names = BTreeSet::new();
    let dependencies = dependencies::direct(root)?;
    for (number, dependency) in dependencies.iter().filter(|it| it.name != "metrics").enumerate() {
        let Dependency { name, version, features } = dependency;
        // A second version of a crate needs an alias.
        let key = if names.insert(name.clone()) { name.into() } else { format!("{name}-{number}") };
        manifest += &format!(
            "{key} = {{ package = {name:?}, version = {version:?}, default-features = false, \
             features = {features:?} }}\n"
        );
    }
    let workspace = read(&root.join("Cargo.toml"))?;
    for table in workspace.split("\n[").filter(|table| table.starts_with("profile.dev")) {
        manifest += &format!("\n[{table}");
    }
    Ok(manifest)
}
