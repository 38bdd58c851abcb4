//! Checks that this host cannot run.

use std::env;

use crate::finding::Finding;

/// Prints that a check is skipped, or returns a finding if `MOSAIK_REQUIRE_ALL=1` forbids that.
pub(crate) fn skip(check: &str, reason: &str) -> Vec<Finding> {
    if env::var_os("MOSAIK_REQUIRE_ALL").is_some_and(|value| value == "1") {
        let what = format!("{reason}, and MOSAIK_REQUIRE_ALL forbids skipping it");
        return vec![Finding::new(check, what)];
    }
    println!("SKIPPED {check}: {reason}");
    Vec::new()
}
