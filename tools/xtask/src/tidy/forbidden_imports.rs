//! Checks the boundaries that clippy cannot express: cores know no host, and adapters no protocol.

use super::RustFile;
use crate::{
    finding::Finding,
    rust_source::{line_of, words},
};

const HOST: &str = "proto/src/host.rs";
const BELOW_HOST: &str = "proto/src/host/";

pub(super) fn check(rust: &[RustFile<'_>]) -> Vec<Finding> {
    let cores = rust.iter().filter(|file| is_core(file.path));
    let adapters = rust.iter().filter(|file| reads_no_actions(file.path));
    cores.flat_map(core).chain(adapters.flat_map(actions)).collect()
}

fn is_core(path: &str) -> bool {
    path.starts_with("proto/src/") && path != HOST && !path.starts_with(BELOW_HOST)
}

fn core(file: &RustFile<'_>) -> Vec<Finding> {
    let mut found = file.naming_outside_tests("extern crate std", "proto is no_std");
    found.extend(file.naming("mosaik_os", "only host.rs may use the operating system"));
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
    fn only_the_host_module_uses_std_and_the_host_feature() {
        let lib = "#[cfg(feature = \"host\")]\npub mod host;\n";
        let text = "#[cfg(feature = \"host\")]\nextern crate std;\nuse mosaik_os::internal;\n";
        let expected = [
            "proto/src/a.rs:2: `extern crate std`: proto is no_std",
            "proto/src/a.rs:3: `mosaik_os`: only host.rs may use the operating system",
            "proto/src/a.rs:1: feature `host` may only enable host.rs",
        ];
        assert_eq!(
            found(&[("proto/src/lib.rs", lib), (HOST, text), ("proto/src/a.rs", text)]),
            expected
        );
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
