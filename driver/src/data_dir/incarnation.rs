//! The incarnation of a node's last start, which orders its runs even if its clock is set back.

use std::{path::Path, time::UNIX_EPOCH};

use mosaik_os::internal::fs;

use super::lock;

pub(super) const FILE: &str = "incarnation";

/// Returns and records the incarnation of a new run: the time in milliseconds, or more if that
/// would not exceed the last one. The file only saves time, because peers correct a node whose
/// incarnation is too low (DISC-05). It is therefore not synced, and errors are ignored.
pub(super) fn advance(dir: &Path) -> u64 {
    let path = dir.join(FILE);
    let now = fs::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    let last = fs::read_to_string(&path).ok().and_then(|text| text.trim().parse::<u64>().ok());
    // A corrupt number must leave room for later runs.
    let next = last.filter(|last| *last < u64::MAX / 2).map_or(now, |last| now.max(last + 1));
    if let Err(error) = lock::replace(&path, &format!("{next}\n")) {
        tracing::debug!(?path, %error, "cannot record the incarnation");
    }
    next
}
