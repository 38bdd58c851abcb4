//! The state that a host loads from a group's storage.

use alloc::{string::String, vec::Vec};

use bytes::Bytes;

use crate::{
    Digest, PeerId,
    raft::{Kind, Membership, ReplicaId, StorageId, Stored},
};

/// The content of a store when it was opened.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The id of the store: random, and chosen again whenever storage is created or wiped. Members
    /// that share one take their storage for [foreign](StoreFault::Foreign).
    pub storage_id: StorageId,
    /// How many times the storage has been opened, including this time.
    pub boot: u64,
    /// The highest boot number seen for each other replica.
    pub boots: Vec<(ReplicaId, u64)>,
    /// The state that Raft starts from. Its base snapshot contains the cluster id.
    pub stored: Stored,
    /// The header, size and digest of the snapshot that precedes the log
    /// ([`Output::TakeSnapshot`](crate::groups::Output::TakeSnapshot)).
    pub snapshot: Option<SnapshotHead>,
}

/// The header, size and digest of a stored snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHead {
    /// The header that precedes the state machine's bytes.
    pub head: Bytes,
    /// The size of the whole snapshot.
    pub bytes: u64,
    /// The digest of the whole snapshot.
    pub digest: Digest,
}

/// Why a store cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreFault {
    /// Data that was durable is missing or corrupt.
    #[error("the group's storage is corrupt: {0}")]
    Damaged(String),
    /// The storage could not be opened, or a write or sync failed. This may be temporary, and does
    /// not mean that data is corrupt.
    #[error("the group's storage failed: {0}")]
    Failed(String),
    /// The storage belongs to a different peer. It is not modified, and this member stays inactive
    /// until it rejoins with a matching key and directory.
    #[error(
        "the group's storage belongs to peer {0}: start with that peer's secret key, or use a \
     different data directory"
    )]
    Foreign(PeerId),
}

impl Loaded {
    /// Returns the peer that owns this storage, as recorded in a voter set or a vote. `None` if it
    /// has only ever been a learner.
    pub(in crate::groups) fn owner(&self) -> Option<PeerId> {
        let memberships = self.stored.runs.iter().filter(|run| run.kind == Kind::Membership);
        let logged =
            memberships.filter_map(|run| crate::wire::decode::<Membership>(&run.data).ok());
        let mut replicas = self.stored.base.membership.replicas();
        replicas.extend(logged.flat_map(|membership| membership.replicas()));
        replicas.extend(self.stored.hard.vote);
        replicas.into_iter().find(|it| it.id == self.storage_id).map(|it| it.peer)
    }
}
