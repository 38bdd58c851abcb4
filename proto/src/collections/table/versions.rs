//! The versions of a table's entries (COL-10).

use crate::{
    collections::{Blob, tally::Tally, tree::Tree},
    groups::Index,
};

/// The index of the last write of each key. A clone shares everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    /// The version of the keys that `written` lacks, so that enabling versions takes constant time.
    floor: Index,
    written: Tree<Blob, Index>,
    tally: Tally,
}

impl Versions {
    pub(super) fn new(floor: Index) -> Self {
        let mut tally = Tally::default();
        tally.add([&floor.0.to_le_bytes()]);
        Self { floor, written: Tree::default(), tally }
    }

    /// Sets the version of a key, or forgets a removed key.
    pub(super) fn set(&mut self, key: &Blob, version: Option<Index>) {
        let version = version.filter(|version| *version != self.floor);
        let before = match version {
            Some(version) => self.written.insert(key.clone(), version),
            None => self.written.remove(key),
        };
        if let Some(version) = before {
            self.tally.take([key, &version.0.to_le_bytes(), b"version"]);
        }
        if let Some(version) = version {
            self.tally.add([key, &version.0.to_le_bytes(), b"version"]);
        }
    }

    /// The version of a key that exists.
    pub(super) fn get(&self, key: &[u8]) -> Index {
        self.written.get(key).copied().unwrap_or(self.floor)
    }

    pub(super) const fn floor(&self) -> Index {
        self.floor
    }

    pub(super) const fn digest(&self) -> u64 {
        self.tally.get()
    }
}
