//! `cargo xtask platforms`: type-checks the library and the CLI for macOS and Windows.
//!
//! Nothing is linked or run. The command uses the rustup targets if they are installed, and
//! otherwise installs a toolchain from conda-forge below `target/` with `micromamba`.

use std::{env, fs, path::Path};

use crate::{command, finding::Finding};

const TARGETS: [&str; 2] = ["aarch64-apple-darwin", "x86_64-pc-windows-msvc"];
/// The Rust version that is installed from conda-forge.
const CONDA_RUST: &str = "1.96.0";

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
    let mut args = "check --locked --all-features -p mosaik -p mosaik-cli".to_owned();
    args += " --config profile.dev.package.'*'.opt-level=0";
    for target in TARGETS {
        args += &format!(" --target {target} --config target.{target}.{ring}.skipped='1'");
    }
    let mut vars = vec![
        ("CARGO_FEATURE_PURE".to_owned(), "1".to_owned()),
        ("CARGO_TARGET_DIR".to_owned(), build.display().to_string()),
    ];
    let installed = command::capture(root, "rustup", &["target", "list", "--installed"]);
    if !installed.is_ok_and(|list| TARGETS.iter().all(|target| list.contains(target))) {
        vars.extend(conda_toolchain(root, &build.join("toolchain"))?);
    }
    let vars: Vec<_> = vars.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    Ok(command::cargo_with(root, &args, &vars))
}

/// Installs Rust from conda-forge in `prefix`, and returns the variables that make cargo use it.
fn conda_toolchain(root: &Path, prefix: &Path) -> Result<[(String, String); 2], Finding> {
    let version = command::capture(root, "rustc", &["--print", "host-tuple"])?;
    let (host, rustc) = (version.trim(), prefix.join("bin/rustc"));
    if !rustc.exists() {
        let mut specs = vec![format!("rust={CONDA_RUST}")];
        specs.extend(TARGETS.iter().chain([&host]).map(|it| format!("rust-std-{it}={CONDA_RUST}")));
        let prefix = prefix.to_string_lossy();
        let mut args = vec!["create", "-y", "--no-deps", "-c", "conda-forge", "-p", &prefix];
        args.extend(specs.iter().map(String::as_str));
        command::capture(root, "micromamba", &args).map_err(|finding| {
            let advice = format!("run `rustup target add {}`", TARGETS.join(" "));
            Finding::new("no toolchain for the targets", format!("{advice} ({finding})"))
        })?;
    }
    // By default, conda-forge's compiler links with conda-forge's C toolchain.
    let linker = format!("CARGO_TARGET_{}_LINKER", host.to_uppercase().replace('-', "_"));
    let cc = env::var(&linker).unwrap_or_else(|_| "cc".into());
    Ok([("RUSTC".into(), rustc.display().to_string()), (linker, cc)])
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
