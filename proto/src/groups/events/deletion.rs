//! The deletion of a group.

use alloc::{boxed::Box, vec::Vec};

use crate::{
    groups::{DeletedLease, DeletionClaim, Tombstone},
    ids::{PeerId, RequestId},
};

/// An input about deleting a group or a part of its state. Requests end with
/// [`Output::Reply`](super::Output::Reply).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionInput {
    /// Deletes the group on all its members. Works on any writer, and needs a quorum (GRP-114).
    Delete(RequestId),
    /// Asks whether this member may write, and no member is known to lack support for deletion.
    Check(RequestId),
    /// Fails with [`NotOpen`](super::OperatorError::NotOpen) if closed stores keep this member from
    /// the group's data (GRP-132).
    #[doc(hidden)]
    CheckOpen(RequestId),
    /// Pings a member, and fails with [`TimedOut`](super::OperatorError::TimedOut) unless it responds
    /// within a second (GRP-136).
    #[doc(hidden)]
    Ping(RequestId, PeerId),
    /// The log holds deletions of parts of the state. Until this member discards its replica, it does
    /// not replicate to members that do not support deletion (COL-15).
    Require,
    /// One of this peer's [`NodeOutput::DeletionClaims`](super::NodeOutput::DeletionClaims), whose
    /// tag is that of the group (GRP-118).
    Claim(PeerId, DeletionClaim),
}

/// An output about the deletion of a group.
///
/// A driver must handle them if its node's record has
/// [`Abilities::DELETION`](crate::discovery::Abilities::DELETION).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletionOutput {
    /// This member's lineage was deleted (GRP-115). The driver stores the tombstone before it executes
    /// the [`Output::Wipe`](super::Output::Wipe) of the same step.
    Deleted {
        /// The tombstone to store.
        tombstone: Box<Tombstone>,
        /// True if the member closes. Otherwise it continues empty, in the next generation.
        closes: bool,
    },
    /// Precedes a [`DeletionOutput::Deleted`] if an [`Output::Reset`](super::Output::Reset)
    /// follows. The driver looks for the holders of locks before it resets the state machine.
    #[doc(hidden)]
    ReplicaDeleted {
        /// True if the log has every command, and the deletion is recent. Otherwise only this
        /// node's own leases matter, which it releases.
        is_current: bool,
    },
    /// The locks of a group that must not be granted until a later report omits them (GRP-151).
    #[doc(hidden)]
    WithheldLocks {
        /// The leases from deleted generations of the group that can still run.
        leases: Vec<DeletedLease>,
    },
}
