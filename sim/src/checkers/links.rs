//! Checks that, after faults end, each pair of hosts has at most one connection.

use std::collections::BTreeSet;

use crate::net::HostId;

/// Checks the host pairs of all connections for duplicates.
///
/// # Errors
/// Returns the first pair that has two connections.
pub fn check(links: impl Iterator<Item = (HostId, HostId)>) -> Result<(), String> {
    let mut pairs = BTreeSet::new();
    for (a, b) in links {
        if !pairs.insert((a.min(b), a.max(b))) {
            return Err(format!("{a} and {b} have two links"));
        }
    }
    Ok(())
}
