//! The chores that let cargo judge: fmt, clippy, test, doc, nostd, examples; and the fixer.

use std::{path::Path, time::Duration};

use crate::{
    command::{self, cargo, cargo_with},
    finding::Finding,
};

/// Targets without an operating system: a microcontroller, and a browser or a plugin.
const BARE: [&str; 2] = ["thumbv7m-none-eabi", "wasm32-unknown-unknown"];
/// Examples that end by themselves, each with a word of its output: those that the README begins
/// with, one per runtime, and the one that a driver's author begins with.
const EXAMPLES: [(&str, &str); 7] = [
    ("quickstart", "21.5"),
    ("orderbook", "10 orders, 7 trades, the same on 3 matchers"),
    ("quickstart_smol", "21.5"),
    ("custom_driver", "200000 of 200000 items arrived"),
    ("simulate", "seed 20: well"),
    ("leaderboard", "1. player 77  255 points"),
    ("rate-limiter", "with a budget of 500 a second"),
];
/// Arguments for everything that is built: with all features, and always the same set, so that
/// dependencies are built once for tests, examples and benches.
pub(crate) const ALL: &str = "--locked --workspace --features mosaik/prometheus,mosaik/smol,mosaik/libtdx-attest,mosaik/otel,mosaik/dht,mosaik/upnp";
const EXAMPLE_LIMIT: Duration = Duration::from_secs(60);

/// Checks that everything is formatted.
pub(crate) fn fmt(root: &Path) -> Vec<Finding> {
    cargo(root, "fmt --all --check")
}

/// Checks that clippy has no warning.
pub(crate) fn clippy(root: &Path) -> Vec<Finding> {
    let mut found = cargo(root, &format!("clippy {ALL} --all-targets -- -D warnings"));
    found.extend(cargo(
        root,
        "clippy --locked -p mosaik --no-default-features --features smol -- -D warnings",
    ));
    found
}

/// Runs all tests.
pub(crate) fn test(root: &Path) -> Vec<Finding> {
    cargo(root, &format!("test {ALL} --no-fail-fast"))
}

/// Checks that every page of the documentation builds, with every link.
pub(crate) fn doc(root: &Path) -> Vec<Finding> {
    cargo_with(root, "doc --locked --workspace --no-deps", &[("RUSTDOCFLAGS", "-D warnings")])
}

/// Checks that the cores build without an operating system, and alone with their tests.
pub(crate) fn nostd(root: &Path) -> Vec<Finding> {
    // Other crates of the workspace switch proto's features on; alone it has none.
    let mut found = cargo(root, "check --locked -p mosaik-proto --all-targets");
    let installed = command::capture(root, "rustup", &["target", "list", "--installed"]);
    for target in BARE {
        let here =
            installed.as_ref().is_ok_and(|list| list.lines().any(|line| line.trim() == target));
        if here || command::run(root, "rustup", &["target", "add", target], &[]).is_empty() {
            found.extend(cargo(root, &format!("build --locked -p mosaik-proto --target {target}")));
        } else {
            println!("skipped: target cannot be had ({target})");
        }
    }
    found
}

/// Checks that the examples build, and that those that end print what they promise.
pub(crate) fn examples(root: &Path) -> Vec<Finding> {
    let mut found = cargo(root, &format!("build {ALL} --examples"));
    if !found.is_empty() {
        return found;
    }
    for (name, expected) in EXAMPLES {
        let program = command::target(root).join("debug/examples").join(name);
        match command::capture_within(root, &program.display().to_string(), &[], EXAMPLE_LIMIT) {
            Ok(printed) if printed.contains(expected) => print!("{printed}"),
            Ok(printed) => {
                found.push(Finding::new(name, format!("printed {printed:?}, not {expected}")))
            }
            Err(finding) => found.push(finding),
        }
    }
    found
}

/// Rewrites everything that fmt and clippy can repair by themselves.
pub(crate) fn fix(root: &Path) -> Vec<Finding> {
    let mut found =
        cargo(root, "clippy --workspace --all-targets --fix --allow-dirty --allow-staged");
    found.extend(cargo(root, "fmt --all"));
    found
}
