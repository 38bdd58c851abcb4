//! Compilers for other targets: rustup's if it has the targets, and otherwise conda-forge's.

use std::{env, fs, path::Path};

use crate::{command, finding::Finding};

/// The Rust version that is installed from conda-forge. It is older than the workspace's, so its
/// builds need `--ignore-rust-version` and [`WRAPPER`].
const CONDA_RUST: &str = "1.96.0";
const WRAPPER: &str = "tools/xtask/with-newer-std";

/// Returns whether rustup has installed all of `targets`.
pub(crate) fn has_targets(root: &Path, targets: &[&str]) -> bool {
    command::capture(root, "rustup", &["target", "list", "--installed"])
        .is_ok_and(|list| targets.iter().all(|target| list.lines().any(|line| line == *target)))
}

/// Installs Rust from conda-forge below `build`, with the `packages` that `targets` need. Returns
/// the variables that make cargo use it.
pub(crate) fn from_conda(
    root: &Path,
    build: &Path,
    targets: &[&str],
    packages: &[String],
) -> Result<[(String, String); 4], Finding> {
    let host = command::capture(root, "rustc", &["--print", "host-tuple"])?;
    let host = host.trim();
    let prefix = build.join("toolchain");
    let rustc = prefix.join("bin/rustc");
    let packages = [&["rust".to_owned(), std_package(host)], packages].concat();
    if !packages.iter().all(|package| is_installed(&prefix, package)) {
        let specs: Vec<_> = packages.iter().map(|name| format!("{name}={CONDA_RUST}")).collect();
        let prefix = prefix.to_string_lossy();
        let mut args = vec!["create", "-y", "--no-deps", "-c", "conda-forge", "-p", &prefix];
        args.extend(specs.iter().map(String::as_str));
        command::capture(root, "micromamba", &args).map_err(|finding| {
            let advice = format!("run `rustup target add {}`", targets.join(" "));
            Finding::new("no toolchain for the targets", format!("{advice} ({finding})"))
        })?;
    }
    // By default, conda-forge's compiler links with conda-forge's C toolchain.
    let linker = format!("CARGO_TARGET_{}_LINKER", host.to_uppercase().replace('-', "_"));
    let cc = env::var(&linker).unwrap_or_else(|_| "cc".into());
    Ok([
        ("RUSTC".into(), rustc.display().to_string()),
        ("RUSTC_WORKSPACE_WRAPPER".into(), root.join(WRAPPER).display().to_string()),
        // The wrapper and `build-std` use unstable options.
        ("RUSTC_BOOTSTRAP".into(), "1".into()),
        (linker, cc),
    ])
}

fn is_installed(prefix: &Path, package: &str) -> bool {
    let start = format!("{package}-{CONDA_RUST}-");
    let mut records = fs::read_dir(prefix.join("conda-meta")).into_iter().flatten().flatten();
    records.any(|record| record.file_name().to_string_lossy().starts_with(&start))
}

/// Returns the name of the conda-forge package with the standard library of `target`.
pub(crate) fn std_package(target: &str) -> String {
    format!("rust-std-{target}")
}
