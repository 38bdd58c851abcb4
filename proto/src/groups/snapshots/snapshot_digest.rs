//! The digest that names the content of a snapshot.

use crate::Digest;

/// An incremental hasher for a snapshot's bytes: its header, then the state machine's data. Members
/// with the same state at the same index get the same digest, if the state machine serializes
/// deterministically.
#[derive(Clone, Debug)]
pub struct SnapshotDigest(blake3::Hasher);

impl SnapshotDigest {
    /// Creates a hasher with no input.
    #[must_use]
    pub fn new() -> Self {
        Self(blake3::Hasher::new_derive_key("mosaik 2026 group snapshot"))
    }

    /// Hashes the next bytes. Chunk boundaries do not affect the result.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The digest of all bytes so far.
    #[must_use]
    pub fn finish(&self) -> Digest {
        Digest::from_hasher(&self.0)
    }
}

impl Default for SnapshotDigest {
    fn default() -> Self {
        Self::new()
    }
}
