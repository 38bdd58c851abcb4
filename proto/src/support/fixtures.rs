//! Numbered peers and replicas for unit tests.

use crate::{
    crypto::SecretKey,
    discovery::LocalEntry,
    ids::{NetworkId, PeerId},
    raft::{ReplicaId, StorageId},
    time::UnixMillis,
};

/// Returns a peer id whose bytes are all `n`. It belongs to no key.
pub(crate) fn peer(n: u8) -> PeerId {
    PeerId::from_bytes([n; 32])
}

/// Returns a replica on [`peer`] `n`.
pub(crate) fn replica_id(n: u8) -> ReplicaId {
    ReplicaId { peer: peer(n), id: StorageId([n; 16]) }
}

/// Returns the editable entry of the peer whose secret key bytes are all `n`.
pub(crate) fn local_entry(n: u8) -> LocalEntry {
    LocalEntry::new(NetworkId::zero(), SecretKey::from_bytes(&[n; 32]), UnixMillis(1))
}
