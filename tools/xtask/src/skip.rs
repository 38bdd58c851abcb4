//! Checks that this host cannot run.

use std::{cell::Cell, env};

use crate::finding::Finding;

thread_local! {
    static COUNT: Cell<usize> = const { Cell::new(0) };
}

/// Prints that a check is skipped, or returns a finding if `MOSAIK_REQUIRE_ALL=1` forbids that.
pub(crate) fn skip(check: &str, reason: &str) -> Vec<Finding> {
    if is_forbidden() {
        let what = format!("{reason}, and MOSAIK_REQUIRE_ALL forbids skipping it");
        return vec![Finding::new(check, what)];
    }
    println!("SKIPPED {check}: {reason}");
    COUNT.set(count() + 1);
    Vec::new()
}

/// The number of checks that this thread has skipped.
pub(crate) fn count() -> usize {
    COUNT.get()
}

/// Returns true if a check or test that cannot run fails.
pub(crate) fn is_forbidden() -> bool {
    env::var_os("MOSAIK_REQUIRE_ALL").is_some_and(|value| value == "1")
}
