//! How far a log reaches, and whether a fork has all that another replica must keep (GRP-15).

use serde::{Deserialize, Serialize};

use crate::raft::Position;

/// Two entries of a log, in the terms of its lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct LogExtent {
    pub(super) end: Position,
    /// The last command or split-brain decision, or the snapshot that covers it.
    pub(super) last_write: Position,
}

impl LogExtent {
    /// Returns true if this log has the last write of `other`, or could have been elected by it.
    /// Commit indexes lag and counts can match by chance, so neither is used.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let (ours, theirs) = (self.last_write, other.last_write);
        self.end >= other.end || ours.term == theirs.term && ours.index >= theirs.index
    }
}
