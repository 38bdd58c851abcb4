//! Events of a group that operators should know of.

use core::fmt;

use super::{Index, StoreFault};
use crate::{
    Short,
    ids::PeerId,
    raft::{Lineage, LogIndex},
};

/// Something that happened to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The history that this member had was left for another.
    Superseded {
        /// The history that was left.
        lineage: Lineage,
        /// Commands that this member had of it. They are not in force, unless the other history was made
        /// from this one: then those up to that place ([`Status::forked_from`](super::Status::forked_from)) are.
        lost: u64,
    },
    /// Another lineage that will never yield was met.
    Conflict(Lineage),
    /// The lineage named here goes on, and that of this member takes no commands any more.
    Stopped(Lineage),
    /// The state of this member's machine is not that of the others.
    Diverged {
        /// The entry behind which it differs.
        at: LogIndex,
    },
    /// A member broke the protocol, or lost what it had acknowledged.
    Faulty(PeerId),
    /// The store cannot be used. If it is damaged, this member begins as an empty one; if it failed, nothing
    /// is lost, and it goes on when the store works again.
    StoreLost(StoreFault),
    /// A member was started from an older copy of its store.
    RolledBack(PeerId),
    /// This member discarded committed writes, which may have been acknowledged, and which the lineage that
    /// it joins is not known to have. Hosts log this as an error.
    WritesDiscarded {
        /// The lineage in which the writes were committed.
        lineage: Lineage,
        /// The index of the last discarded write.
        through: Index,
    },
    /// This member's storage was restored from a backup or a copy. Later writes are missing unless another
    /// member has them. Reported by the host.
    Restored {
        /// The index of the last write in the backup or copy.
        through: Index,
    },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Superseded { lineage, lost } => {
                write!(
                    f,
                    "the history {lineage} was left for another; of its commands {lost} were here"
                )
            }
            Self::Conflict(other) => write!(f, "another history {other} of this group was met"),
            Self::Stopped(other) => {
                write!(
                    f,
                    "the history {other} goes on, and that of this member takes no commands any more"
                )
            }
            Self::Diverged { at } => {
                write!(
                    f,
                    "behind entry {} the state machine holds another state than those of the others",
                    at.0
                )
            }
            Self::Faulty(peer) => {
                write!(f, "{} broke the protocol, or lost what it had acknowledged", Short(peer))
            }
            Self::StoreLost(fault @ StoreFault::Damaged(_)) => {
                write!(f, "{fault}; it is set aside, and the member begins as an empty one")
            }
            Self::StoreLost(fault) => write!(f, "{fault}; nothing of it was touched"),
            Self::WritesDiscarded { lineage, through } => write!(
                f,
                "discarded this replica of lineage {lineage}, with committed writes up to index {through}: \
                 acknowledged writes are lost unless the cluster that it now joins has them"
            ),
            Self::Restored { through } => write!(
                f,
                "storage was restored from a backup or copy that ends at index {through}; later writes are \
                 lost unless another member has them"
            ),
            Self::RolledBack(peer) => {
                write!(f, "{} was started from an older copy of its store", Short(peer))
            }
        }
    }
}
