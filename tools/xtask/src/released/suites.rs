//! Runs the integration tests of a released commit against the current crates, CLI and examples.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;

use super::{
    Checked,
    current::{Current, feature},
    exceptions::{self, Exceptions},
    history::{folder, make, read, sources},
    release::Release,
    render::{list, text},
    step,
};
use crate::{command, finding::Finding};

/// The time after which a test binary is taken to hang.
const LIMIT: Duration = Duration::from_secs(3_600);

/// The packages of test helpers. Their API may change, so the tests use those of the release.
const HELPERS: [&str; 2] = ["mosaik-testkit", "mosaik-fixtures"];

/// One test binary of the release.
struct Suite<'a> {
    /// `PACKAGE/TARGET`.
    name: String,
    /// The package and the target, as `cargo metadata` describes them.
    package: &'a Value,
    target: &'a Value,
    /// The folder that stands for `target/debug`.
    out: &'a Path,
}

/// Runs every integration test that the release's `cargo test` runs.
pub(super) fn check(current: &Current, release: &Release) -> Checked {
    let mut exceptions = Exceptions::parse(&read(&current.root.join(exceptions::FILE))?)?;
    let sources = sources(&current.root, release)?;
    let out = folder(&current.root, "suites");
    make(&out.join("deps"))?;
    make(&out.join("tmp"))?;
    // The tests look for examples next to their own folder.
    command::capture(&out, "ln", &["-sfn", &current.built("examples"), "examples"])?;

    let args = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let metadata: Value = serde_json::from_str(&command::capture(&sources, "cargo", &args)?)
        .map_err(|error| Finding::new("cargo metadata", error.to_string()))?;
    let mut current = current.clone();
    for package in list(&metadata["packages"]) {
        if HELPERS.iter().any(|name| package["name"] == *name) {
            replace_library(&mut current, package, &out)?;
        }
    }
    let mut found = Vec::new();
    let mut retried = Vec::new();
    for package in list(&metadata["packages"]) {
        let is_suite = |target: &&Value| target["kind"][0] == "test" && target["test"] == true;
        for target in list(&package["targets"]).filter(is_suite) {
            let name = format!("{}/{}", text(&package["name"]), text(&target["name"]));
            let suite = Suite { name, package, target, out: &out };
            found.extend(step(&suite.name, || {
                suite.build(&current)?;
                suite.check(&mut exceptions, &mut retried)
            }));
        }
    }
    for test in retried {
        println!("FLAKY {test}: failed in its suite, and passed alone on a second run");
    }
    found.extend(exceptions.stale());
    Ok(found)
}

/// Replaces a library of the current build with that of the release.
fn replace_library(current: &mut Current, package: &Value, out: &Path) -> Result<(), Finding> {
    let name = text(&package["name"]).replace('-', "_");
    let library = out.join(format!("deps/lib{name}.rlib")).display().to_string();
    let mut args = vec![
        "--crate-type=lib".into(),
        format!("--crate-name={name}"),
        "-o".into(),
        library.clone(),
    ];
    args.extend(all_features(package));
    // The helpers run cargo in their own folder, where it has to find the current workspace.
    let folder = current.root.join("tools/testkit").display().to_string();
    let env = [("CARGO", env!("CARGO")), ("CARGO_MANIFEST_DIR", &folder)];
    current.compile("rustc", &home(package).join("src/lib.rs"), &args, &env)?;
    current.libraries.insert(name, library);
    Ok(())
}

impl Suite<'_> {
    fn build(&self, current: &Current) -> Result<(), Finding> {
        let name = format!("--crate-name={}", text(&self.target["name"]));
        let mut args = vec!["--test".into(), name, "-o".into(), self.binary()];
        args.extend(all_features(self.package));
        let env = [
            ("CARGO", env!("CARGO")),
            ("CARGO_BIN_EXE_mosaik", &current.built("mosaik")),
            ("CARGO_MANIFEST_DIR", &home(self.package).display().to_string()),
            ("CARGO_PKG_RUST_VERSION", &text(&self.package["rust_version"])),
            ("CARGO_TARGET_TMPDIR", &self.out.join("tmp").display().to_string()),
        ];
        current.compile("rustc", Path::new(&text(&self.target["src_path"])), &args, &env)
    }

    /// Adds the tests that pass only at the second attempt to `retried`.
    fn check(&self, exceptions: &mut Exceptions, retried: &mut Vec<String>) -> Checked {
        let mut found = Vec::new();
        let failed = self.run(&exceptions.skips(&self.name))?;
        for test in failed {
            let name = format!("{} {test}", self.name);
            // Released tests cannot be repaired, and some race for ports or against real time.
            if self.run(&["--exact", &test])?.is_empty() {
                retried.push(name);
            } else if !exceptions.take(&self.name, &test) {
                found.push(Finding::new(name, "fails with the current crates"));
            }
        }
        Ok(found)
    }

    /// Runs tests, and returns the names of those that failed.
    fn run(&self, filter: &[&str]) -> Result<Vec<String>, Finding> {
        let binary = self.binary();
        let log = format!("{binary}.log");
        let args = [&["-c", r#"exec "$@" >"$0""#, &log, &binary, "--quiet"], filter].concat();
        let result = command::capture_within(&home(self.package), "sh", &args, LIMIT);
        let output = read(Path::new(&log))?;
        print!("{output}");
        match result {
            Ok(_) => Ok(Vec::new()),
            // A binary that crashes or hangs lists no failures.
            Err(finding) => failures(&output).ok_or(finding),
        }
    }

    fn binary(&self) -> String {
        self.out.join("deps").join(self.name.replace('/', "-")).display().to_string()
    }
}

fn all_features(package: &Value) -> impl Iterator<Item = String> {
    package["features"].as_object().into_iter().flatten().map(|(name, _)| feature(name))
}

fn home(package: &Value) -> PathBuf {
    let mut path = PathBuf::from(text(&package["manifest_path"]));
    path.pop();
    path
}

/// The names in the list that ends the output. Earlier lists are those of child processes.
fn failures(output: &str) -> Option<Vec<String>> {
    let (_, end) = output.trim_end().rsplit_once("\nfailures:\n")?;
    let (names, totals) = end.split_once("\n\ntest result: FAILED")?;
    (!totals.contains('\n')).then(|| names.split_whitespace().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_closing_list_names_the_failures() {
        let child = "\nfailures:\n    child\n\ntest result: FAILED. 0 passed\n\n";
        let output = format!("{child}\nfailures:\n    a::b\n    c\n\ntest result: FAILED.\n\n");
        assert_eq!(failures(&output), Some(vec!["a::b".into(), "c".into()]));
        assert_eq!(failures(&format!("{child}....")), None);
    }
}
