//! Checks that the benchmarks work. These are not release builds, so figures mean nothing.

use super::Run;
use crate::{command, finding::Finding, test_build};

/// The benchmarks that depend on other systems, each of which is a separate workspace.
const WORKSPACES: [&str; 4] = ["raft_peer", "crdt_peer", "map_peer", "peers"];

/// Runs one benchmark of the workspace briefly, and builds those outside of it.
pub(super) fn check(run: &Run<'_>) -> Vec<Finding> {
    let target = command::target(run.root).join("peers").display().to_string();
    let env = [
        ("CARGO_TARGET_DIR", &*target),
        ("CARGO_INCREMENTAL", "0"),
        ("CARGO_PROFILE_DEV_DEBUG", "false"),
    ];
    let idle = "--bench idle -- --seconds 3 --more 2";
    let mut found = test_build::cargo(run.root, "bench", idle, &[]);
    found.extend(run.steps(&WORKSPACES, 1, |index, _| {
        let name = WORKSPACES[index];
        let args = format!("build --locked --benches --manifest-path benches/{name}/Cargo.toml");
        command::cargo_with(run.root, &args, &env)
    }));
    found
}
