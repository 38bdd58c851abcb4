//! The versions of a table's entries (COL-10).

use crate::{
    collections::{Blob, btree::Tree, checksum::Checksum},
    groups::Index,
};

/// The command index of the last write of each key. Clones share their data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    /// The version of every key that is not in `written`, so that enabling versions takes constant
    /// time.
    floor: Index,
    written: Tree<Blob, Index>,
    checksum: Checksum,
}

impl Versions {
    pub(super) fn new(floor: Index) -> Self {
        let mut checksum = Checksum::default();
        checksum.add([&floor.0.to_le_bytes()]);
        Self { floor, written: Tree::default(), checksum }
    }

    /// Sets the version of a key, or forgets a removed key.
    pub(super) fn set(&mut self, key: &Blob, version: Option<Index>) {
        let version = version.filter(|version| *version != self.floor);
        let before = match version {
            Some(version) => self.written.insert(key.clone(), version),
            None => self.written.remove(key),
        };
        if let Some(version) = before {
            self.checksum.take([key, &version.0.to_le_bytes(), b"version"]);
        }
        if let Some(version) = version {
            self.checksum.add([key, &version.0.to_le_bytes(), b"version"]);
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
        self.checksum.get()
    }
}
