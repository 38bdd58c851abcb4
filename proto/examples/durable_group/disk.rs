//! The storage of one member. It is kept in memory here, and survives the member's crashes.
//!
//! With files, a method's changes must be atomic, and synced before the member reports them.

use std::collections::BTreeMap;

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{Loaded, SnapshotDigest, SnapshotHead, head_length},
    raft::{LogIndex, Position, ReplicaId, Snapshot, StorageId, Stored, Write},
    rng::Rng,
};

pub(super) struct Disk {
    /// The replica id, which identifies this storage until it is wiped.
    storage_id: StorageId,
    /// The number of times that this storage was opened.
    boot: u64,
    boots: BTreeMap<ReplicaId, u64>,
    log: Stored,
    /// The snapshot that `log` starts after, and that a restart begins with.
    base: Option<SnapshotFile>,
    /// A newer snapshot. It becomes the base only when the group says so.
    staged: Option<SnapshotFile>,
}

pub(super) struct SnapshotFile {
    pub(super) covers: Snapshot,
    /// The group's header, followed by the state machine's data.
    pub(super) bytes: Bytes,
}

impl Disk {
    /// Creates empty storage with a new replica id.
    pub(super) fn new(rng: &mut Rng) -> Self {
        let storage_id = StorageId(std::array::from_fn(|_| rng.next_u64() as u8));
        let (boots, log) = Default::default();
        Self { storage_id, boot: 0, boots, log, base: None, staged: None }
    }

    /// Counts a start, and returns what the group has stored.
    pub(super) fn open(&mut self) -> Loaded {
        self.boot += 1;
        self.staged = None;
        Loaded {
            storage_id: self.storage_id,
            boot: self.boot,
            boots: self.boots.clone().into_iter().collect(),
            stored: self.log.clone(),
            snapshot: self.base.as_ref().map(|file| SnapshotHead {
                head: file.bytes.slice(..file.head_length()),
                bytes: file.bytes.len() as u64,
                digest: file.digest(),
            }),
        }
    }

    pub(super) fn base(&self) -> Option<&SnapshotFile> {
        self.base.as_ref()
    }

    /// Returns the snapshot that ends at this entry, if there is one.
    pub(super) fn snapshot(&self, last: LogIndex) -> Option<&SnapshotFile> {
        self.staged.iter().chain(&self.base).find(|file| file.covers.last.index == last)
    }

    pub(super) fn write(&mut self, write: Write) {
        // A reset starts a new log: after the staged snapshot, or else from the first entry.
        if let Some(reset) = &write.reset {
            self.base = self.staged.take().filter(|file| file.covers.last == reset.last);
        }
        self.log.apply(write).expect("each write continues the log");
    }

    pub(super) fn remember_boot(&mut self, replica: ReplicaId, boot: u64) {
        let highest = self.boots.entry(replica).or_default();
        *highest = boot.max(*highest);
    }

    pub(super) fn stage(&mut self, file: SnapshotFile) {
        self.staged = Some(file);
    }

    /// Makes the staged snapshot the base of the log.
    pub(super) fn compact(&mut self, last: Position) {
        if let Some(file) = self.staged.take_if(|file| file.covers.last == last) {
            self.log.compact(file.covers.clone());
            self.base = Some(file);
        }
    }
}

impl SnapshotFile {
    pub(super) fn digest(&self) -> Digest {
        let mut digest = SnapshotDigest::new();
        digest.update(&self.bytes);
        digest.finish()
    }

    /// Returns the state machine's data.
    pub(super) fn state(&self) -> Bytes {
        self.bytes.slice(self.head_length()..)
    }

    fn head_length(&self) -> usize {
        head_length(&self.bytes).expect("a snapshot starts with the group's header")
    }
}
