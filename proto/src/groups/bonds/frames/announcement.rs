//! The state that a member announces, and its encoding (GRP-138).

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    groups::log_extent::LogExtent,
    ids::PeerId,
    raft::{FailureDomain, Lineage, Position, ReplicaId, StorageId},
};

/// Identifies the current run of a member's process and storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct BootId {
    /// How many times the storage has been opened.
    pub(in crate::groups) boot: u64,
    /// A random value per process start, which distinguishes two starts with the same boot number.
    pub(in crate::groups) start: u64,
}

/// The state of a member, as it announces it when a bond begins and whenever it changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct Announcement {
    /// The cluster that the member belongs to or replicates.
    pub(in crate::groups) lineage: Option<Lineage>,
    /// The id of the member's store.
    pub(in crate::groups) storage_id: StorageId,
    pub(in crate::groups) life: BootId,
    /// True if the member may vote and lead.
    pub(in crate::groups) can_vote: bool,
    /// True if the member is a voter by its own log.
    pub(in crate::groups) holds: bool,
    /// True if the member is the leader of that cluster.
    pub(in crate::groups) leads: bool,
    /// The leader that the member follows.
    pub(in crate::groups) follows: Option<PeerId>,
    /// True if the member's cluster is established.
    pub(in crate::groups) established: bool,
    /// The encoded [`CommandCount`]. It is the number of commands in the member's log while its
    /// cluster is provisional or has no known leader.
    pub(in crate::groups) commands: u64,
    /// The end of the member's log, when it lost its leader.
    pub(in crate::groups) end: Position,
    /// The cluster that this one was forked from by a forced recovery.
    pub(in crate::groups) parent: Option<Lineage>,
    /// True if the member has left the group and sends nothing more.
    pub(in crate::groups) left: bool,
    pub(in crate::groups) details: Details,
}

/// The part of an announcement that ranks the member, or matters only in a split brain or a handover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct Details {
    /// True if the member's cluster has lost a split brain.
    pub(in crate::groups) is_stopped: bool,
    /// True if the member has a reader's copy, which it gives up for any new leader (GRP-15).
    pub(in crate::groups) is_reader_copy: bool,
    /// True if this durable voter is stopping, and asks to be replaced (GRP-24).
    pub(in crate::groups) is_leaving: bool,
    /// True if a leader of many groups may hand this one to the member (GRP-141).
    pub(in crate::groups) shares_leadership: bool,
    pub(in crate::groups) domain: Option<FailureDomain>,
    /// What the member's cluster has inherited from its parent.
    pub(in crate::groups) inherited: Option<LogExtent>,
    /// The last entry that the member knows to be committed, while it has no leader.
    pub(in crate::groups) committed: Position,
    /// The voters that a diskless member has left the group to (GRP-140).
    pub(in crate::groups) successors: Vec<ReplicaId>,
    /// Members with a lower value are preferred as the leader (GRP-143).
    pub(in crate::groups) reluctance: Duration,
}

impl Announcement {
    /// Returns the replica id of `peer`, whose announcement this is.
    pub(in crate::groups) const fn replica_id(&self, peer: PeerId) -> ReplicaId {
        ReplicaId { peer, id: self.storage_id }
    }

    /// Returns `true` if the member has persistent storage. Only such members have a boot number.
    pub(in crate::groups) const fn is_durable(&self) -> bool {
        self.life.boot > 0
    }
}

/// The facts that share the field [`Announcement::commands`].
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct CommandCount {
    pub(in crate::groups) exact: u64,
    /// An earlier count, which saves an established cluster an announcement per command.
    pub(in crate::groups) earlier: Option<u64>,
    /// The commands that the leader of a fork has inherited, which its gap would hide (GRP-94).
    pub(in crate::groups) inherited: Option<u64>,
    /// The index after the last gap for a discarded lineage (GRP-95).
    pub(in crate::groups) last_gap: u64,
    /// A stopped voter appears empty, so that new members join the other cluster (GRP-14).
    pub(in crate::groups) is_stopped_voter: bool,
    /// A leader that yields gives its exact count, for the other cluster to skip (GRP-95).
    pub(in crate::groups) is_yielding: bool,
}

impl CommandCount {
    pub(in crate::groups) fn encode(self) -> u64 {
        if self.is_yielding {
            return self.exact;
        }
        if self.is_stopped_voter {
            return 0;
        }
        self.inherited.or(self.earlier).map_or(self.exact, |it| it.max(1)).max(self.last_gap)
    }
}
