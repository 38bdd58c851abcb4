//! What a quorum has confirmed before a backup, and whether the saved copy has it (STORE-24).

use mosaik_proto::{ids::GroupId, raft::Lineage};
use serde::{Deserialize, Serialize};

use super::manifest::GroupInfo;

/// The error of a sync that waiting for a quorum does not fix. It is also the encoding of
/// `FailureReason::DiskFailed`.
pub(crate) const DISK_FAILED: &str = "cannot sync the log: a full or failed disk";

/// The result of a linearizable read in one group.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Confirmation {
    /// The id of the group.
    pub id: GroupId,
    /// The cluster that has responded.
    pub lineage: Option<Lineage>,
    /// No write that was acknowledged before the read has a higher index.
    pub index: u64,
    /// False if this node is the only voter, and so has not had to hear from any other.
    pub has_other_voter: bool,
}

impl Confirmation {
    /// Returns true if a saved copy has all confirmed writes. Its files may have been replaced or
    /// damaged since the read, or may not be those that the member uses.
    #[must_use]
    pub fn is_met_by(&self, saved: &GroupInfo) -> bool {
        let is_empty = self.index == 0 && saved.last.is_zero();
        saved.id == self.id
            && saved.last.0 >= self.index
            && (is_empty || saved.lineage == self.lineage)
    }
}

/// What is known about a member's store after a sync.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Flushed {
    Confirmed(Confirmation),
    /// The group is empty and waits for other nodes, none of which is known to have data of it.
    New(GroupId),
    /// The member is not durable, or another cluster or a closed store of the group has writes.
    Unconfirmed,
}

impl Flushed {
    pub(crate) const fn confirmation(self) -> Option<Confirmation> {
        match self {
            Self::Confirmed(confirmation) => Some(confirmation),
            Self::New(_) | Self::Unconfirmed => None,
        }
    }
}
