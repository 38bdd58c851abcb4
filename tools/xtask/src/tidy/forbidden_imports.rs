//! Checks names that a crate may not use: cores know no host, glue knows no runtime, adapters know
//! no protocol.

use super::RustFile;
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
};

/// Names that nothing in proto may use; order and sockets are the driver's.
const NOT_IN_PROTO: [&str; 5] = ["HashMap", "HashSet", "thread_rng", "tokio", "std::net"];
/// Names of this machine's clocks, threads and entropy; only `host.rs` and the files below it may
/// use them.
const HOST_ONLY: [&str; 10] = [
    "mosaik_os",
    "std::time",
    "SystemTime",
    "Instant::now",
    "std::thread",
    "Utc::now",
    "Local::now",
    "getrandom",
    "OsRng",
    "rand::rng",
];
const HOST: &str = "proto/src/host.rs";
const BELOW_HOST: &str = "proto/src/host/";
/// Names of runtimes, which no neutral crate may use.
const RUNTIMES: [&str; 6] = ["tokio", "smol", "async_std", "async_io", "async_executor", "mio"];
const NEUTRAL: [&str; 6] = [
    "os/src/",
    "driver/storage/src/",
    "driver/src/",
    "driver/operator/src/",
    "collections/src/",
    "tee/src/",
];

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let host: Vec<_> =
        rust.iter().filter(|file| is_host(file.path)).flat_map(host_functions).collect();
    let mut found = Vec::new();
    for file in rust {
        if file.path.starts_with("proto/src/") {
            found.extend(core(file, &host));
        }
        if NEUTRAL.iter().any(|crates| file.path.starts_with(crates)) {
            let named = |word: &&str| {
                file.naming_outside_tests(word, "this crate must not depend on an async runtime")
            };
            found.extend(RUNTIMES.iter().flat_map(named));
        }
        if reads_no_actions(file.path) {
            found.extend(actions(file));
        }
    }
    found
}

fn is_host(path: &str) -> bool {
    path == HOST || path.starts_with(BELOW_HOST)
}

fn core(file: &RustFile<'_>, host: &[String]) -> Vec<Finding> {
    let named = |word: &&str| file.naming(word, "not allowed in the protocol cores");
    let mut found: Vec<Finding> = NOT_IN_PROTO.iter().flat_map(named).collect();
    if is_host(file.path) {
        return found;
    }
    found.extend(file.naming_outside_tests("extern crate std", "proto is no_std"));
    for word in HOST_ONLY {
        found.extend(file.naming(word, "only host.rs may use the system clock and entropy"));
    }
    for function in host {
        found.extend(
            file.naming(function, "is defined in host.rs, which cores and their tests may not use"),
        );
    }
    let uses = file.source.uncommented.match_indices("\"host\"");
    for (at, _) in uses.filter(|(at, _)| !gates_the_module(file, *at)) {
        let line = line_of(&file.source.uncommented, at);
        found.push(Finding::at(file.path, line, "feature `host` may only enable host.rs"));
    }
    found
}

/// True for the attribute of `mod host;`, and of the two calls into it. One returns nothing, and the
/// result of the other is only printed.
fn gates_the_module(file: &RustFile<'_>, at: usize) -> bool {
    let gated = file.source.uncommented[at..].lines().nth(1).map(str::trim);
    matches!(
        (file.path, gated),
        ("proto/src/lib.rs", Some("pub mod host;"))
            | ("proto/src/ids/digest.rs", Some("crate::host::names::record(text);"))
            | (
                "proto/src/support/title.rs",
                Some("if let Some(title) = crate::host::names::title(&self.0) {")
            )
    )
}

/// Names each associated function that a file of the host adds, as `Type::function`.
///
/// Methods are not listed: proto built alone (`cargo xtask nostd`) has none of them.
fn host_functions(file: &RustFile<'_>) -> Vec<String> {
    let mut names = Vec::new();
    let mut of = "";
    for line in file.source.code.lines() {
        let line = line.trim();
        if let Some(rest) = line.strip_prefix("impl ") {
            of = rest.trim_end_matches(['{', ' ']);
        }
        let function = line.strip_prefix("pub fn ").and_then(|rest| rest.split_once('('));
        if let Some((name, arguments)) = function
            && !arguments.contains("self")
            && !of.is_empty()
        {
            names.push(format!("{of}::{name}"));
        }
    }
    names
}

/// Files that may match actions: one place for all our drivers, and the example of a driver that is
/// none of ours (`docs/internals/write-your-own-driver.md`).
const EXECUTORS: [&str; 3] = [
    "driver/src/event_loop/execute",
    // This recorder only writes actions down.
    "driver/src/conformance/transcript.rs",
    "examples/custom_driver.rs",
];

/// True for files that may not match actions, which are carried out in one place for all drivers.
fn reads_no_actions(path: &str) -> bool {
    let adapter = path.starts_with("driver-") && path.contains("/src/");
    let above = ["driver/src/", "src/", "examples/"].iter().any(|folder| path.starts_with(folder));
    (adapter || above) && !EXECUTORS.iter().any(|executor| path.starts_with(executor))
}

fn actions(file: &RustFile<'_>) -> Vec<Finding> {
    let code = &file.source.code;
    words(code, "Action")
        .filter(|at| code[at + "Action".len()..].starts_with("::"))
        .map(|at| {
            let what = "`Action::`: actions are matched in driver/src/event_loop/execute.rs only";
            Finding::at(file.path, line_of(code, at), what)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::texts, tidy::rust_files, tree::Tree};

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        texts(&check(&rust_files(&Tree::fake(files))))
    }

    #[test]
    fn cores_name_no_host() {
        let text =
            "use std::collections::HashMap; // HashSet\nlet a = \"tokio\";\nlet b = Utc::now();\n";
        let expected = [
            "proto/src/a.rs:1: `HashMap`: not allowed in the protocol cores",
            "proto/src/a.rs:3: `Utc::now`: only host.rs may use the system clock and entropy",
        ];
        assert_eq!(found(&[("proto/src/a.rs", text)]), expected);
        assert_eq!(found(&[("driver/src/a.rs", text), (HOST, "Utc::now();")]), [""; 0]);
        let clock = "SystemTime::now();";
        assert_eq!(found(&[("proto/src/a.rs", clock)]).len(), 1);
        assert_eq!(found(&[("proto/src/host/a.rs", clock)]), [""; 0]);
    }

    #[test]
    fn host_functions_and_the_host_feature_stay_in_their_room() {
        let lib = "#[cfg(feature = \"host\")]\npub mod host;\n";
        let host = "impl Digest {\n    pub fn random() -> Self {}\n    pub fn left(&self) {}\n}\n";
        let core = "#[cfg(feature = \"host\")]\nfn a() { Digest::random(); Digest::randomly(); }\n";
        let expected = [
            "proto/src/a.rs:2: `Digest::random`: is defined in host.rs, which cores and their tests may not use",
            "proto/src/a.rs:1: feature `host` may only enable host.rs",
        ];
        assert_eq!(
            found(&[("proto/src/lib.rs", lib), (HOST, host), ("proto/src/a.rs", core)]),
            expected
        );
    }

    #[test]
    fn neutral_crates_name_no_runtime_but_their_tests_may() {
        let text = "use tokio::spawn;\n#[cfg(test)]\nmod tests {\n    use tokio::spawn;\n}\n";
        assert_eq!(
            found(&[("driver/src/a.rs", text)]),
            ["driver/src/a.rs:1: `tokio`: this crate must not depend on an async runtime"]
        );
        assert_eq!(found(&[("driver-tokio/src/a.rs", text)]), [""; 0]);
    }

    #[test]
    fn actions_are_matched_in_one_place() {
        let text = "match action { Action::Dial { .. } => {} TheirAction::Dial => {} }";
        let why = "`Action::`: actions are matched in driver/src/event_loop/execute.rs only";
        assert_eq!(
            found(&[("driver-tokio/src/a.rs", text)]),
            [format!("driver-tokio/src/a.rs:1: {why}")]
        );
        assert_eq!(
            found(&[("driver/src/event_loop.rs", text)]),
            [format!("driver/src/event_loop.rs:1: {why}")]
        );
        assert_eq!(
            found(&[("examples/quickstart.rs", text), ("examples/custom_driver/tcp.rs", text)]),
            [
                format!("examples/quickstart.rs:1: {why}"),
                format!("examples/custom_driver/tcp.rs:1: {why}")
            ]
        );
        assert_eq!(
            found(&[
                ("driver/src/event_loop/execute.rs", text),
                ("examples/custom_driver.rs", text),
                ("sim/src/world.rs", text)
            ]),
            [""; 0]
        );
    }
}
