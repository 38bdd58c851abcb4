//! What a quorum has confirmed before a backup, and whether the saved copy has it (STORE-24).

use mosaik_proto::{ids::GroupId, raft::Lineage};
use serde::{Deserialize, Serialize};

use super::manifest::GroupInfo;

/// The result of a linearizable read in one group.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Confirmation {
    /// The id of the group.
    pub id: GroupId,
    /// The cluster that has responded.
    pub lineage: Option<Lineage>,
    /// No write that was acknowledged before the read has a higher index.
    pub index: u64,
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
