//! Group events that an operator should know about.

use core::fmt;

use super::{Blocked, Index, StoreFault};
use crate::{
    Short,
    ids::PeerId,
    raft::{Lineage, LogIndex},
};

/// A group event that an operator should know about, such as a split brain or lost storage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// This member discarded its replica to join another lineage.
    Superseded {
        /// The lineage that the member left.
        lineage: Lineage,
        /// The number of commands in the discarded log. They are lost, except for those that the
        /// new lineage inherited through a fork
        /// ([`Status::forked_from`](super::Status::forked_from)).
        lost: u64,
    },
    /// Split brain: another established lineage of this group was detected.
    Conflict(Lineage),
    /// The given lineage won a split brain, and this member's lineage no longer accepts commands.
    Stopped(Lineage),
    /// This member's state machine has diverged from the other replicas.
    Diverged {
        /// The log index at which the states differ.
        at: LogIndex,
    },
    /// A member violated the protocol or lost entries that it had acknowledged.
    Faulty(PeerId),
    /// Storage is unusable. If it is corrupt, this member restarts empty. After an I/O failure
    /// nothing is lost, and the member continues once storage recovers.
    StoreLost(StoreFault),
    /// A member was started from an older copy of its storage.
    RolledBack(PeerId),
    /// This member discarded committed writes, which may have been acknowledged, and which the
    /// lineage that it joins is not known to have. Drivers log this as an error.
    WritesDiscarded {
        /// The lineage in which the writes were committed.
        lineage: Lineage,
        /// The index of the last discarded write.
        through: Index,
    },
    /// This member's storage was restored from a backup or a copy. Later writes are missing unless
    /// another member has them. Reported by the driver.
    Restored {
        /// The index of the last write in the backup or copy.
        through: Index,
    },
    /// This lineage yielded to that of the given leader, which had not skipped the indexes of the
    /// discarded writes.
    IndexesReused(PeerId),
    /// This lineage was deleted, and this member has discarded its replica.
    Deleted(Lineage),
    /// This peer has deleted the lineage, but this replica has later writes and is kept; see
    /// [`Blocked::DeletedElsewhere`].
    DeletedElsewhere(PeerId),
    /// A majority of the voters ended without a disk, and this lock, singleton or lossy cache continues
    /// with the log of its most up-to-date survivor. Writes that only those voters had are lost.
    Recovered {
        /// The index of the last write that the group has kept.
        through: Index,
    },
    /// This member had to close before a connected successor had taken over its vote. Or its last
    /// handle was dropped, and no other member is known to keep the writes that it had in memory.
    HandoverFailed,
    /// A bug in the driver: a second after the join, this node's record does not list the group.
    /// Other members may not find this one, which then bootstraps a separate cluster.
    Unlisted,
    /// A bug in the driver: it loaded storage for a member that is not
    /// [`durable`](super::GroupConfig::durable). The member neither reads nor writes that storage.
    NotDurable,
    /// A bug in the driver: wiped storage has kept its replica id. The others take this member for
    /// a voter that still has its votes and its log.
    ReplicaIdReused,
    /// A bug in the driver: the log shows that an earlier run of this node had the same random seed.
    /// New commands can be taken for those of that run, and be acknowledged without being applied.
    SeedReused,
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superseded { lineage, lost } => {
                write!(
                    f,
                    "this member left cluster {lineage} to join another cluster of the same \
                     group, and discarded its log of {lost} commands"
                )
            }
            Self::Conflict(other) => {
                write!(f, "split brain detected: this group has a second cluster, {other}")
            }
            Self::Stopped(other) => {
                write!(
                    f,
                    "split brain resolved: cluster {other} won, and this replica is now read-only"
                )
            }
            Self::Diverged { at: LogIndex(at) } => {
                write!(f, "the state machine diverged from the other replicas at log index {at}")
            }
            Self::Faulty(peer) => {
                write!(
                    f,
                    "member {} violated the protocol or lost acknowledged log entries",
                    Short(peer)
                )
            }
            Self::StoreLost(fault @ StoreFault::Damaged(_)) => {
                write!(f, "{fault}; the files were set aside, and this member restarts empty")
            }
            Self::StoreLost(fault) => write!(f, "{fault}; the stored data was not modified"),
            Self::WritesDiscarded { lineage, through } => write!(
                f,
                "discarded this replica of cluster {lineage}, with committed writes up to index {through}: \
                 acknowledged writes are lost unless the cluster that it now joins has them"
            ),
            Self::Restored { through } => write!(
                f,
                "storage was restored from a backup or copy that ends at index {through}; later writes are \
                 lost unless another member has them"
            ),
            Self::IndexesReused(peer) => write!(
                f,
                "the cluster of member {} has not skipped the versions and fencing tokens of the \
                 discarded writes, so they may be issued again; restart watches without a stored version, and reset \
                 whatever checks these tokens",
                Short(peer)
            ),
            Self::Deleted(lineage) => {
                write!(f, "cluster {lineage} was deleted, and this member discarded its replica")
            }
            Self::DeletedElsewhere(peer) => Blocked::DeletedElsewhere { peer: *peer }.fmt(f),
            Self::Recovered { through } => write!(
                f,
                "a majority of the voters lost their replicas, and the group continues with the writes up \
                 to index {through}; any later ones are lost. Give the members data directories to \
                 prevent that"
            ),
            Self::HandoverFailed => f.write_str(HANDOVER_FAILED),
            Self::Unlisted => f.write_str(UNLISTED),
            Self::NotDurable => f.write_str(NOT_DURABLE),
            Self::ReplicaIdReused => f.write_str(REPLICA_ID_REUSED),
            Self::SeedReused => f.write_str(SEED_REUSED),
            Self::RolledBack(peer) => {
                write!(f, "member {} was started from an older copy of its storage", Short(peer))
            }
        }
    }
}

const HANDOVER_FAILED: &str = "this member stopped before a successor had taken over its vote, so the \
    others may lack its data or a quorum; check their status, and allow more time with `shutdown_within`";
const UNLISTED: &str = "this node's record does not list the group, so it may bootstrap a separate \
    cluster; the driver must call `Draft::add_group` and feed `Event::LocalEntry` before it joins";
const NOT_DURABLE: &str = "the loaded storage is ignored, and no write is stored; the driver must set \
    `GroupConfig::durable`";
const REPLICA_ID_REUSED: &str = "the wiped storage has kept its replica id, which can lose acknowledged \
    writes; the driver must choose a new random `StorageId` at each wipe";
const SEED_REUSED: &str = "an earlier run of this node had the same random seed, which can lose \
    acknowledged writes; the driver must pass fresh random bytes to `NodeCore::new` at each start";
