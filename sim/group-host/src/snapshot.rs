//! A complete snapshot.

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{SnapshotDigest, SnapshotHead, head_length},
    limits,
    raft::Snapshot,
};

/// A snapshot that was taken, fetched or loaded.
#[derive(Clone, Debug)]
pub struct StoredSnapshot {
    /// The part of the log that it covers.
    pub snapshot: Snapshot,
    /// The core's header, followed by the encoded state machine.
    pub bytes: Bytes,
}

impl StoredSnapshot {
    pub(crate) fn state(&self) -> Option<&[u8]> {
        Some(&self.bytes[head_length(&self.bytes)?..])
    }

    pub(crate) fn head(&self) -> SnapshotHead {
        let head = self.bytes.slice(..head_length(&self.bytes).unwrap_or_default());
        SnapshotHead { head, bytes: self.bytes.len() as u64, digest: self.digest() }
    }

    pub(crate) fn digest(&self) -> Digest {
        let mut digest = SnapshotDigest::new();
        digest.update(&self.bytes);
        digest.finish()
    }

    pub(crate) fn chunk(&self, number: u64) -> Option<Bytes> {
        let from = usize::try_from(number).ok()?.checked_mul(limits::SNAPSHOT_CHUNK)?;
        let to = self.bytes.len().min(from.saturating_add(limits::SNAPSHOT_CHUNK));
        (from < to).then(|| self.bytes.slice(from..to))
    }
}
