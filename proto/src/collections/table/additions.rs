//! The keys that were added last, so that a key is not taken for absent while an equal one is stored
//! under other bytes (COL-58).
//!
//! Members compare bytes, and may not know the type of the keys. A writer knows it, and looks for an
//! equal key in its replica. That leaves the keys that were added after its lookup, so writers also send
//! the hashes of their keys, which are the same for equal ones.

use alloc::vec::Vec;
use core::{mem, ops::Bound};

use serde::{Deserialize, Serialize};

use crate::{
    collections::{btree::Tree, checksum::hash},
    groups::Index,
};

/// The keys of one generation. It decides what a command does, so it is part of the format.
const GENERATION: usize = 8_192;

/// Stands for a key in one of its spellings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyHash {
    of_key: u64,
    of_bytes: u64,
}

impl KeyHash {
    /// Combines a hash that is the same for equal keys with the bytes of one of them.
    #[must_use]
    pub fn new(of_key: u64, bytes: &[u8]) -> Self {
        Self { of_key, of_bytes: hash([bytes]) }
    }
}

/// A writer's search of its replica for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lookup {
    /// The key.
    pub key: KeyHash,
    /// The index of the last command that the replica had applied.
    pub at: Index,
    /// The digest of the table at that index.
    pub digest: u64,
}

/// Every key that was added after some index. Clones share their data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Additions {
    /// Nothing is known of the keys that were added up to this index.
    floor: Index,
    /// The floor once the old generation is dropped.
    next_floor: Index,
    old: Tree<KeyHash, Index>,
    young: Tree<KeyHash, Index>,
}

/// [`Additions`] in a snapshot.
pub(super) type Stored = (Index, Index, [Vec<(KeyHash, Index)>; 2]);

impl Additions {
    pub(super) fn new(floor: Index) -> Self {
        Self { floor, next_floor: floor, old: Tree::default(), young: Tree::default() }
    }

    /// Records that the command at this index has added some of these keys, or unknown ones.
    pub(super) fn record(&mut self, keys: &[KeyHash], at: Index) {
        if keys.is_empty() || keys.len() > GENERATION {
            *self = Self::new(at);
            return;
        }
        for key in keys {
            self.young.insert(*key, at);
        }
        if self.young.len() >= GENERATION {
            self.floor = mem::replace(&mut self.next_floor, at);
            self.old = mem::take(&mut self.young);
        }
    }

    /// Returns true if no other spelling of the key can have been added since the lookup.
    pub(super) fn confirms(&self, lookup: &Lookup) -> bool {
        let [first, last] = [0, u64::MAX].map(|of_bytes| KeyHash { of_bytes, ..lookup.key });
        let generations = [&self.old, &self.young].into_iter();
        let mut alike =
            generations.flat_map(|it| it.range(Bound::Included(&first), Bound::Included(&last)));
        self.floor <= lookup.at && alike.all(|(key, at)| *key == lookup.key || *at <= lookup.at)
    }

    /// It is never zero, so that a store keeps the table even without entries.
    pub(super) fn digest(&self) -> u64 {
        let parts =
            [self.floor.0, self.next_floor.0, self.young.len() as u64].map(u64::to_le_bytes);
        hash([parts.as_flattened()]).max(1)
    }

    pub(super) fn stored(&self) -> Stored {
        let list = |tree: &Tree<_, _>| tree.iter().map(|(key, at)| (*key, *at)).collect();
        (self.floor, self.next_floor, [&self.old, &self.young].map(list))
    }

    pub(super) fn restored((floor, next_floor, generations): Stored) -> Self {
        let [old, young] = generations.map(|keys| {
            let mut tree = Tree::default();
            for (key, at) in keys {
                tree.insert(key, at);
            }
            tree
        });
        Self { floor, next_floor, old, young }
    }
}
