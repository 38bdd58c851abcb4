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
    let current = with_released_testkit(current, &sources, &out)?;

    let args = ["metadata", "--no-deps", "--offline", "--format-version=1"];
    let metadata: Value = serde_json::from_str(&command::capture(&sources, "cargo", &args)?)
        .map_err(|error| Finding::new("cargo metadata", error.to_string()))?;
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

fn with_released_testkit(
    current: &Current,
    sources: &Path,
    out: &Path,
) -> Result<Current, Finding> {
    let library = out.join("deps/libmosaik_testkit.rlib").display().to_string();
    let args = ["--crate-type=lib", "--crate-name=mosaik_testkit", "-o", &library];
    let source = sources.join("tools/testkit/src/lib.rs");
    current.compile("rustc", &source, &args.map(str::to_owned), &[])?;
    let mut current = current.clone();
    current.libraries.insert("mosaik_testkit".into(), library);
    Ok(current)
}

impl Suite<'_> {
    fn build(&self, current: &Current) -> Result<(), Finding> {
        let name = format!("--crate-name={}", text(&self.target["name"]));
        let mut args = vec!["--test".into(), name, "-o".into(), self.binary()];
        let features = self.package["features"].as_object().into_iter().flatten();
        args.extend(features.map(|(name, _)| feature(name)));
        let env = [
            ("CARGO", env!("CARGO")),
            ("CARGO_BIN_EXE_mosaik", &current.built("mosaik")),
            ("CARGO_MANIFEST_DIR", &self.home().display().to_string()),
            ("CARGO_PKG_RUST_VERSION", &text(&self.package["rust_version"])),
            ("CARGO_TARGET_TMPDIR", &self.out.join("tmp").display().to_string()),
        ];
        current.compile("rustc", Path::new(&text(&self.target["src_path"])), &args, &env)
    }

    /// Adds the tests that pass only at the second attempt to `retried`.
    fn check(&self, exceptions: &mut Exceptions, retried: &mut Vec<String>) -> Checked {
        let mut found = Vec::new();
        for test in self.run(&[])? {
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
        let result = command::capture_within(&self.home(), "sh", &args, LIMIT);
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

    fn home(&self) -> PathBuf {
        let mut path = PathBuf::from(text(&self.package["manifest_path"]));
        path.pop();
        path
    }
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
