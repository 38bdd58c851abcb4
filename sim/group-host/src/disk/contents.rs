//! The contents of a store.

use bytes::Bytes;
use mosaik_proto::{
    limits,
    raft::{
        HardState, Kind, Lineage, Log, LogIndex, ReplicaId, Run, Snapshot, StorageId, Stored, Write,
    },
    rng::Rng,
    wire,
};

use super::Loaded;

/// An atomic change to the contents of a store.
#[derive(Clone, Debug)]
pub(super) enum Change {
    /// A write, with the snapshot that its reset refers to.
    Write(Box<Write>, Option<Bytes>),
    /// Compacts the log up to this snapshot and keeps the later entries.
    Base(Box<Snapshot>, Bytes),
    Boot(u64),
    Seen(ReplicaId, u64),
}

/// All that a store holds. Clones share the bytes of entries.
#[derive(Clone, Debug)]
pub struct Contents {
    storage_id: StorageId,
    boot: u64,
    boots: Vec<(ReplicaId, u64)>,
    hard: HardState,
    base: Snapshot,
    /// The entries, which may begin before the base.
    log: Log,
    /// The index up to which compaction may delete entries, if the present process reads the log.
    released: Option<LogIndex>,
    snapshot: Option<Bytes>,
}

impl Contents {
    /// Creates empty contents with a new replica id.
    pub(super) fn new(rng: &mut Rng) -> Self {
        let mut storage_id = [0; 16];
        storage_id.copy_from_slice(&rng.bytes()[..16]);
        Self {
            storage_id: StorageId(storage_id),
            boot: 0,
            boots: Vec::new(),
            hard: HardState::default(),
            base: Snapshot::default(),
            log: Log::default(),
            released: None,
            snapshot: None,
        }
    }

    /// Returns the id of the replica that owns the store.
    #[must_use]
    pub const fn storage_id(&self) -> StorageId {
        self.storage_id
    }

    /// Returns the lineage of the log, or the default lineage if the log is empty.
    #[must_use]
    pub const fn lineage(&self) -> Lineage {
        self.base.lineage
    }

    /// The number of times that the store was opened.
    #[must_use]
    pub const fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns true if the latest membership in the log has a voter set with a single voter.
    #[must_use]
    pub fn votes_alone(&self) -> bool {
        let mut voters = self.base.membership.clone();
        for run in self.stored().runs.iter().filter(|run| run.kind == Kind::Membership) {
            voters = wire::decode(&run.data).unwrap_or(voters);
        }
        voters.sets().any(|set| set.len() == 1)
    }

    /// Returns the highest boot number recorded for another replica.
    #[must_use]
    pub fn seen(&self, replica: &ReplicaId) -> Option<u64> {
        self.boots.iter().find(|(known, _)| known == replica).map(|(_, boot)| *boot)
    }

    /// The snapshot that the log begins with.
    #[must_use]
    pub fn snapshot(&self) -> Option<Bytes> {
        self.snapshot.clone()
    }

    /// The state that a Raft core starts with.
    #[must_use]
    pub fn stored(&self) -> Stored {
        let from = self.base.last.index.next();
        let runs = self.log.slice(from, LogIndex(u64::MAX), usize::MAX);
        Stored { hard: self.hard, base: self.base.clone(), runs }
    }

    pub(super) fn has_commands(&self) -> bool {
        self.base.commands > 0 || self.stored().runs.iter().any(|run| run.commands() > 0)
    }

    /// Returns the entries in `from..=to` that fit in `bytes`, and at least one if it is stored.
    pub(super) fn read(&self, from: LogIndex, to: LogIndex, bytes: u64) -> Vec<Run> {
        self.log.slice(from, to, bytes as usize)
    }

    /// Deletes the entries up to `through` as soon as the snapshot covers them.
    pub(super) fn release(&mut self, through: LogIndex) {
        self.released = Some(through);
        self.log.compact(through.min(self.base.last.index));
    }

    pub(super) fn loaded(&self) -> Loaded {
        Loaded {
            storage_id: self.storage_id,
            boot: self.boot,
            boots: self.boots.clone(),
            stored: self.stored(),
            snapshot: self.snapshot(),
            fresh: false,
        }
    }

    /// # Panics
    /// If a write does not fit the log: a defect of the caller.
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Write(write, snapshot) => self.write(*write, snapshot),
            Change::Base(base, snapshot) => {
                assert!(
                    base.last.index >= self.base.last.index,
                    "a snapshot must not be older than the current one"
                );
                if self.log.term_at(base.last.index) == Some(base.last.term) {
                    self.log.compact(base.last.index.min(self.released.unwrap_or(base.last.index)));
                } else {
                    // The entries after the snapshot may conflict with it.
                    self.log = Log::behind(base.last, base.commands);
                }
                (self.base, self.snapshot) = (*base, Some(snapshot));
            }
            Change::Boot(boot) => (self.boot, self.released) = (boot, None),
            Change::Seen(replica, boot) => self.remember(replica, boot),
        }
    }

    fn write(&mut self, write: Write, snapshot: Option<Bytes>) {
        if let Some(base) = write.reset {
            self.log = Log::behind(base.last, base.commands);
            (self.base, self.snapshot) = (base, snapshot);
        }
        if let Some(from) = write.truncate {
            assert!(
                from > self.base.last.index,
                "entries covered by the snapshot must not be truncated"
            );
            if from <= self.log.last().index {
                self.log.truncate(from);
            }
        }
        write.runs.into_iter().for_each(|run| self.log.append(run));
        self.hard = write.hard.unwrap_or(self.hard);
    }

    fn remember(&mut self, replica: ReplicaId, boot: u64) {
        let at = self.boots.iter().position(|(known, _)| *known == replica);
        let before = at.map(|at| self.boots.remove(at).1);
        if self.boots.len() == limits::REMEMBERED_BOOTS {
            self.boots.remove(0);
        }
        self.boots.push((replica, before.map_or(boot, |before| before.max(boot))));
    }
}
