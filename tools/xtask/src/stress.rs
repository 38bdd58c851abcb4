//! `cargo xtask stress`: the simulations and stress runs that are too long for `cargo test`.

use std::{path::Path, thread};

use crate::{finding::Finding, mutants, optimized::Build};

/// The simulations, and the long runs over real sockets.
const TARGETS: &str = "--test worlds --test stress";
/// Runs that keep a processor busy, each as a test binary and its arguments.
const BUSY: [(&str, &[&str]); 2] =
    [("worlds", &[]), ("stress", &["--ignored", "--skip", "cuts::", "--test-threads", "1"])];
/// The run that mostly waits for timeouts, beside the others.
const IDLE: (&str, &[&str]) = ("stress", &["--ignored", "cuts::"]);

/// Builds and runs all long tests.
pub(crate) fn stress(root: &Path) -> Vec<Finding> {
    let build = match Build::new(root, TARGETS) {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let run = |(test, args)| build.run(test, args);
    thread::scope(|scope| {
        let idle = scope.spawn(|| run(IDLE));
        let busy: Vec<_> = BUSY.into_iter().filter_map(run).collect();
        busy.into_iter().chain(idle.join().expect("the thread does not panic")).collect()
    })
}

/// Builds everything that `stress`, `sim` and `mutants` run.
pub(crate) fn build(root: &Path) -> Vec<Finding> {
    Build::new(root, &format!("{TARGETS} {}", mutants::TARGETS)).err().unwrap_or_default()
}
