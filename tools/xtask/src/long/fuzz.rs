//! Runs the fuzz targets with libFuzzer.
//!
//! Coverage instrumentation works on stable Rust. Only sanitizers need a nightly compiler.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use super::Run;
use crate::{command, finding::Finding};

const PACKAGE: &str = "tools/fuzz";
/// The time for each target if the run has no budget to fill.
const DEFAULT_TIME: Duration = Duration::from_secs(30);
const RUSTFLAGS: &str = "--cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module \
    -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares";

pub(super) fn fuzz(run: &Run<'_>) -> Vec<Finding> {
    let output = command::target(run.root).join("fuzz");
    let programs = match build(run.root, &output) {
        Ok(programs) => programs,
        Err(finding) => return vec![finding],
    };
    let targets = match targets(run.root) {
        Ok(targets) => targets,
        Err(error) => return vec![Finding::new(PACKAGE, error.to_string())],
    };
    run.steps(&targets, 1, |index, left| {
        let name = &targets[index];
        // The directory also keeps the inputs that libFuzzer has found in earlier runs.
        let inputs = output.join("inputs").join(name).display().to_string();
        let unpack = ["run", "-q", "-p", "mosaik-fuzz-harness", "unpack", name, &inputs];
        let findings = command::run(run.root, "cargo", &unpack, &[]);
        if !findings.is_empty() {
            return findings;
        }
        let time = run.budget.share(left).remaining().unwrap_or(DEFAULT_TIME);
        let args: [&str; 7] = [
            // To libFuzzer, 0 means no limit.
            &format!("-max_total_time={}", time.as_secs().max(1)),
            &format!("-seed={}", run.first_seed),
            &format!("-artifact_prefix={}-", output.join(name).display()),
            "-timeout=60",
            "-verbosity=0",
            "-print_final_stats=1",
            &inputs,
        ];
        let program = programs.join(name).display().to_string();
        command::run(run.root, &program, &args, &[])
    })
}

/// Builds all targets below `output`, and returns the directory of the programs.
fn build(root: &Path, output: &Path) -> Result<PathBuf, Finding> {
    let host = command::capture(root, "rustc", &["--print", "host-tuple"])?;
    let host = host.trim();
    // With an explicit target, build scripts and macros are not instrumented.
    let args =
        format!("build --locked --release --target {host} --manifest-path {PACKAGE}/Cargo.toml");
    let env = [("RUSTFLAGS", RUSTFLAGS), ("CARGO_TARGET_DIR", &output.display().to_string())];
    match command::cargo_with(root, &args, &env).pop() {
        Some(finding) => Err(finding),
        None => Ok(output.join(host).join("release")),
    }
}

fn targets(root: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(root.join(PACKAGE).join("fuzz_targets"))? {
        if let Some(name) = entry?.file_name().to_string_lossy().strip_suffix(".rs") {
            names.push(name.to_owned());
        }
    }
    names.sort();
    Ok(names)
}
