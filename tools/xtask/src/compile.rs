//! The tasks that wrap cargo: fmt, licences, clippy, test, doc, examples and fix.

use std::{env::consts::EXE_SUFFIX, path::Path, time::Duration};

use crate::{
    command::{self, cargo, cargo_with},
    finding::Finding,
    test_build::{self, ALL},
};

/// The examples that exit by themselves, each with text that its output must contain.
const EXAMPLES: [(&str, &str); 9] = [
    ("quickstart", "21.5"),
    ("orderbook", "10 orders, 7 trades, the same on 3 matchers"),
    ("quickstart_smol", "21.5"),
    ("custom_driver", "200000 of 200000 items arrived"),
    ("simulate", "seed 20: passed"),
    ("leaderboard", "1. player 77  255 points"),
    ("order-pipeline", "20 orders shipped for 5000 cents"),
    ("rate-limiter", "with a budget of 500 a second"),
    ("autopilot", "no acknowledged write was lost"),
];
const EXAMPLE_LIMIT: Duration = Duration::from_secs(60);
/// After most of its steps, `autopilot` waits for the voters to be spread again.
const AUTOPILOT_LIMIT: Duration = Duration::from_secs(600);

/// Checks that everything is formatted.
pub(crate) fn fmt(root: &Path) -> Vec<Finding> {
    cargo(root, "fmt --all --check")
}

/// Checks the licences and sources of all dependencies against `deny.toml`.
pub(crate) fn licences(root: &Path) -> Vec<Finding> {
    if command::capture(root, "cargo", &["deny", "--version"]).is_err() {
        return vec![Finding::new(
            "cargo-deny",
            "is not installed; run `cargo install cargo-deny`",
        )];
    }
    cargo(root, "deny --locked --workspace check --hide-inclusion-graph licenses bans sources")
}

/// Checks that clippy has no warning for the libraries, programs, examples and tests.
pub(crate) fn clippy(root: &Path) -> Vec<Finding> {
    let mut found =
        cargo(root, &format!("clippy {ALL} --lib --bins --examples --tests -- -D warnings"));
    // `--tests` leaves out the test binaries that `cargo test` does not run.
    found.extend(cargo(root, &format!("clippy {ALL} --test worlds --test stress -- -D warnings")));
    // The first command of the tutorial, which builds the CLI without the simulator.
    let tutorial = "--locked --bin kv --bin mosaik --no-default-features";
    found.extend(cargo(root, &format!("clippy {tutorial} -- -D warnings")));
    found
}

/// Checks that clippy has no warning for what [`clippy`] leaves out.
pub(crate) fn remaining_lints(root: &Path) -> Vec<Finding> {
    let mut found = cargo(root, &format!("clippy {ALL} --benches -- -D warnings"));
    // The programs that the manual installs, and those of the images in `deploy/`.
    found.extend(cargo(
        root,
        "clippy --locked -p kv -p mosaik-cli --no-default-features -- -D warnings",
    ));
    found
}

/// Checks that clippy has no warning for the library without tokio.
pub(crate) fn smol_only(root: &Path) -> Vec<Finding> {
    cargo(root, "clippy --locked -p mosaik --no-default-features --features smol -- -D warnings")
}

/// Runs all tests.
pub(crate) fn test(root: &Path) -> Vec<Finding> {
    test_build::cargo(root, "test", "--no-fail-fast", &[])
}

/// Checks that every page of the documentation builds, with every link.
pub(crate) fn doc(root: &Path) -> Vec<Finding> {
    let sysroot = match command::capture(root, "rustc", &["--print", "sysroot"]) {
        Ok(sysroot) => sysroot,
        Err(finding) => return vec![finding],
    };
    let clippy = Path::new(sysroot.trim()).join("bin").join(format!("clippy-driver{EXE_SUFFIX}"));
    // Rustdoc needs every library type-checked. Cargo reuses clippy's results if it has the variables
    // that `cargo clippy` sets, and the features of the dev-dependencies, which any example enables.
    let env = [
        ("RUSTC_WORKSPACE_WRAPPER", &*clippy.display().to_string()),
        ("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__"),
        ("RUSTDOCFLAGS", "-D warnings"),
    ];
    cargo_with(root, &format!("doc {ALL} --no-deps --lib --example sensor"), &env)
}

/// Checks that the examples build, and that those that end print what they promise.
pub(crate) fn examples(root: &Path) -> Vec<Finding> {
    let mut found = test_build::cargo(root, "build", "--examples", &[]);
    if !found.is_empty() {
        return found;
    }
    for (name, expected) in EXAMPLES {
        let program = command::target(root).join("debug/examples").join(name);
        let limit = if name == "autopilot" { AUTOPILOT_LIMIT } else { EXAMPLE_LIMIT };
        match command::capture_within(root, &program.display().to_string(), &[], limit) {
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
