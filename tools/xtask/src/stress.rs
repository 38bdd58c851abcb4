//! `cargo xtask stress`: the `#[ignore]`d long runs over real sockets.

use std::{path::Path, thread};

use crate::{finding::Finding, optimized::Build};

/// Selects the runs that keep a processor busy.
const BUSY: [&str; 5] = ["--ignored", "--skip", "cuts::", "--test-threads", "1"];
/// Selects the runs that mostly wait for timeouts, which run beside the others.
const IDLE: [&str; 2] = ["--ignored", "cuts::"];

/// Builds and runs the stress tests.
pub(crate) fn stress(root: &Path) -> Vec<Finding> {
    let build = match Build::new(root, "--test stress") {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    thread::scope(|scope| {
        let idle = scope.spawn(|| build.run("stress", &IDLE));
        let busy = build.run("stress", &BUSY);
        busy.into_iter().chain(idle.join().expect("the thread does not panic")).collect()
    })
}
