//! A hash chain: each record's checksum also covers all earlier records.

use std::fmt;

use mosaik_proto::raft::StorageId;

/// The size of a stored checksum in bytes.
pub(super) const CHECK: usize = 16;

/// The hash of all records so far, which is the key for hashing the next record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Chain(pub(super) [u8; 32]);

impl Chain {
    /// Returns the initial hash of a new store, before its first record.
    pub(super) fn founding(storage_id: StorageId) -> Self {
        Self(blake3::derive_key("mosaik store 1: chain", &storage_id.0))
    }

    /// Starts a chain for data that is verified on its own. `place` binds the checksum to the
    /// data's location.
    pub(super) fn keyed(purpose: &'static str, place: &[u8]) -> Self {
        Self(blake3::derive_key(purpose, place))
    }

    /// Returns the chain after hashing these further bytes.
    pub(super) fn next<const N: usize>(&self, parts: [&[u8]; N]) -> Self {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        parts.iter().for_each(|part| {
            hasher.update(part);
        });
        Self(hasher.finalize().into())
    }

    /// Returns the checksum to store: a prefix of the hash.
    pub(super) fn check(&self) -> [u8; CHECK] {
        let mut check = [0; CHECK];
        check.copy_from_slice(&self.0[..CHECK]);
        check
    }
}

impl fmt::Debug for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[..3].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
