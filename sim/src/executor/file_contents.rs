//! The bytes of a simulated file. A power loss keeps only a random prefix of its unsynced changes.

use mosaik_proto::rng::Rng;

#[derive(Default)]
pub(super) struct Contents {
    now: Vec<u8>,
    synced: Vec<u8>,
    /// The changes since the last sync.
    changes: Vec<Change>,
}

pub(super) enum Change {
    Write(usize, Vec<u8>),
    Length(usize),
}

impl Contents {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.now
    }

    pub(super) fn read_at(&self, into: &mut [u8], at: u64) -> usize {
        let rest = self.now.get(at as usize..).unwrap_or_default();
        let count = into.len().min(rest.len());
        into[..count].copy_from_slice(&rest[..count]);
        count
    }

    pub(super) fn change(&mut self, change: Change) {
        change.apply(&mut self.now);
        self.changes.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in std::mem::take(&mut self.changes) {
            change.apply(&mut self.synced);
        }
    }

    /// Keeps some of the unsynced changes, and part of the next write.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) {
        let survivors = rng.below(self.changes.len() as u64 + 1) as usize;
        let first_lost = self.changes.drain(survivors..).next();
        if let Some(Change::Write(at, mut bytes)) = first_lost {
            bytes.truncate(rng.below(bytes.len() as u64 + 1) as usize);
            self.changes.push(Change::Write(at, bytes));
        }
        self.sync();
        self.now.clone_from(&self.synced);
    }

    /// Returns a durable copy of the current bytes.
    pub(super) fn copy(&self) -> Self {
        Self { now: self.now.clone(), synced: self.now.clone(), changes: Vec::new() }
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Write(at, new) => {
                let end = at + new.len();
                bytes.resize(bytes.len().max(end), 0);
                bytes[*at..end].copy_from_slice(new);
            }
            Self::Length(length) => bytes.resize(*length, 0),
        }
    }
}
