//! `cargo xtask package`: checks that every publishable package builds from its `.crate` archive.
//!
//! The archives are unpacked into a workspace of their own, so a file that is missing from an
//! archive fails the build as it would for a user of the registry. Each direct dependency gets the
//! lowest version that its requirement allows, because a user's lock file may hold that version.

use std::{fs, path::Path};

use serde_json::Value;

use crate::{command, finding::Finding};

/// The manifest fields that every published package must set.
const REQUIRED_FIELDS: [&str; 6] =
    ["description", "license", "rust_version", "authors", "keywords", "categories"];

/// Packs all publishable packages, checks their contents, and runs `cargo check` on them.
pub(crate) fn package(root: &Path) -> Vec<Finding> {
    check(root).unwrap_or_else(|finding| vec![finding])
}

fn check(root: &Path) -> Result<Vec<Finding>, Finding> {
    let packages = publishable(root)?;
    let mut args = vec!["package", "--no-verify", "--allow-dirty", "--locked"];
    args.extend(packages.iter().flat_map(|package| ["-p", text(&package["name"])]));
    command::capture(root, "cargo", &args)?;

    let target = command::target(root);
    let unpacked = target.join("unpacked");
    let io = |error: std::io::Error| Finding::new(unpacked.to_string_lossy(), error.to_string());
    _ = fs::remove_dir_all(&unpacked);
    fs::create_dir_all(&unpacked).map_err(io)?;
    let license = fs::read(root.join("LICENSE")).map_err(io)?;
    let (mut found, mut members, mut patches) = (Vec::new(), Vec::new(), String::new());
    for package in &packages {
        let name = text(&package["name"]);
        let stem = format!("{name}-{}", text(&package["version"]));
        let archive = target.join(format!("package/{stem}.crate"));
        // `-m` gives the files the current time. Cargo would take their fixed one for "unchanged".
        command::capture(&unpacked, "tar", &["-xzmf", &archive.to_string_lossy()])?;
        found.extend(missing_fields(package).map(|it| Finding::new(name, format!("no `{it}`"))));
        if !fs::read(unpacked.join(&stem).join("LICENSE")).is_ok_and(|copy| copy == license) {
            found.push(Finding::new(name, "the archive has no copy of the root's LICENSE"));
        }
        let manifest = unpacked.join(&stem).join("Cargo.toml");
        let packaged = fs::read_to_string(&manifest).map_err(io)?;
        fs::write(manifest, without_dev_dependencies(&packaged)).map_err(io)?;
        patches += &format!("{name} = {{ path = \"{stem}\" }}\n");
        members.push(stem);
    }
    let manifest = format!(
        "[workspace]\nresolver = \"3\"\nmembers = {members:?}\n\n[patch.crates-io]\n{patches}"
    );
    fs::write(unpacked.join("Cargo.toml"), manifest).map_err(io)?;
    found.extend(check_lower_bounds(&unpacked, &target.join("package-check")));
    Ok(found)
}

/// Returns the `cargo metadata` entries of the workspace members without `publish = false`.
fn publishable(root: &Path) -> Result<Vec<Value>, Finding> {
    let json = command::capture(root, "cargo", &["metadata", "--format-version=1", "--no-deps"])?;
    let metadata: Value = serde_json::from_str(&json)
        .map_err(|error| Finding::new("cargo metadata", error.to_string()))?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    Ok(packages.filter(|package| !is_empty_list(&package["publish"])).cloned().collect())
}

fn missing_fields(package: &Value) -> impl Iterator<Item = &'static str> {
    let missing = |field: &&str| package[field].is_null() || is_empty_list(&package[field]);
    REQUIRED_FIELDS.into_iter().filter(missing)
}

/// Removes the dev-dependencies from a manifest that `cargo package` has normalized. Users do not
/// resolve them, so they must not force a bound up.
fn without_dev_dependencies(manifest: &str) -> String {
    let mut kept = String::new();
    let mut in_dev_table = false;
    for line in manifest.split_inclusive('\n') {
        if line.starts_with('[') {
            in_dev_table = line.contains("dev-dependencies");
        }
        if !in_dev_table {
            kept += line;
        }
    }
    kept
}

/// Runs `cargo check` on `workspace` with the lowest versions of its direct dependencies.
///
/// Resolution fails if a bound is lower than another member or a dependency requires.
fn check_lower_bounds(workspace: &Path, build: &Path) -> Vec<Finding> {
    // Only the resolver needs an unstable option. Build scripts would also react to the variable.
    let resolve = "generate-lockfile --quiet -Z direct-minimal-versions";
    let unresolved = command::cargo_with(workspace, resolve, &[("RUSTC_BOOTSTRAP", "1")]);
    if !unresolved.is_empty() {
        return unresolved;
    }
    let env = [
        ("CARGO_TARGET_DIR", &*build.to_string_lossy()),
        ("CARGO_INCREMENTAL", "0"),
        ("CARGO_PROFILE_DEV_DEBUG", "false"),
    ];
    command::cargo_with(workspace, "check --locked --workspace --all-features --keep-going", &env)
}

fn is_empty_list(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_empty_fields_count_as_missing() {
        let package = serde_json::json!({
            "description": null, "license": "MIT", "rust_version": "1.95",
            "authors": ["a"], "keywords": [], "categories": ["b"],
        });
        assert!(missing_fields(&package).eq(["description", "keywords"]));
    }

    #[test]
    fn only_dev_dependencies_are_removed() {
        let normal = "[dependencies.a]\nversion = \"1\"\n";
        let dev = "[dev-dependencies.b]\nfeatures = [\n    \"c\",\n]\n";
        let unix = "[target.'cfg(unix)'.dependencies.d]\nversion = \"2\"\n";
        let unix_dev = "[target.'cfg(unix)'.dev-dependencies.e]\nversion = \"3\"\n";
        let manifest = [normal, dev, unix, unix_dev].concat();
        assert_eq!(without_dev_dependencies(&manifest), [normal, unix].concat());
    }
}
