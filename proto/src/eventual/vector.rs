//! Replica ids, dots and version vectors.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::collections::{btree::Tree, checksum::hash};

/// The identity of one writer: 128 random bits.
///
/// An id must never be used with two states. A replica therefore draws a new one each time it is
/// opened, so that crashes, backups and copied directories cannot repeat a [`Dot`] (EVT-04).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "[u8; 16]", into = "[u8; 16]")]
pub struct ReplicaId(u64, u64);

impl ReplicaId {
    /// Creates an id from random bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self((number >> 64) as u64, number as u64)
    }

    /// Returns the bytes of the id.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 16] {
        ((self.0 as u128) << 64 | self.1 as u128).to_be_bytes()
    }

    /// Returns 64 bits that depend on the whole id.
    pub(super) fn short(self) -> u64 {
        hash([&self.to_bytes()])
    }

    pub(super) const fn dot(self, counter: u64) -> Dot {
        Dot { replica: self, counter }
    }
}

impl From<[u8; 16]> for ReplicaId {
    fn from(bytes: [u8; 16]) -> Self {
        Self::from_bytes(bytes)
    }
}

impl From<ReplicaId> for [u8; 16] {
    fn from(id: ReplicaId) -> Self {
        id.to_bytes()
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}", self.0, self.1)
    }
}

impl fmt::Debug for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The unique id of a write. The order of two dots says which was first only if they have the same
/// replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The replica that made the write.
    pub replica: ReplicaId,
    /// The number of the write on that replica, starting at 1.
    pub counter: u64,
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.replica, self.counter)
    }
}

/// A version vector: for each replica, how many of its writes have been seen. Clones take constant
/// time.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Vector {
    /// An incrementally updated hash of the rows.
    fingerprint: u64,
    rows: Tree<ReplicaId, u64>,
}

impl Vector {
    /// Returns the number of writes of `replica` that have been seen.
    #[must_use]
    pub fn get(&self, replica: ReplicaId) -> u64 {
        self.rows.get(&replica).copied().unwrap_or(0)
    }

    /// Returns true if the write `dot` has been seen.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        self.get(dot.replica) >= dot.counter
    }

    /// Returns true if this vector contains every write that `other` contains.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.len() >= other.len() && other.iter().all(|dot| self.contains(dot))
    }

    /// Returns the number of replicas that have written.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns true if no write has been seen.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Iterates over the last seen write of each replica.
    pub fn iter(&self) -> impl Iterator<Item = Dot> {
        self.rows.iter().map(|(replica, counter)| replica.dot(*counter))
    }

    /// Adds `dot` and the earlier writes of its replica.
    pub fn raise(&mut self, dot: Dot) {
        let before = self.get(dot.replica);
        if dot.counter > before {
            self.rows.insert(dot.replica, dot.counter);
            let step = (dot.replica.short() | 1).wrapping_mul(dot.counter - before);
            self.fingerprint = self.fingerprint.wrapping_add(step);
        }
    }

    /// Returns the number of writes that this vector contains and `other` does not.
    pub(super) fn ahead_of(&self, other: &Self) -> u64 {
        let lead = |dot: Dot| dot.counter.saturating_sub(other.get(dot.replica));
        self.iter().map(lead).fold(0, u64::saturating_add)
    }

    /// Iterates over the rows that `other` does not contain.
    pub(super) fn above<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = Dot> + 'a {
        self.iter().filter(|dot| !other.contains(*dot))
    }

    pub(super) fn row(&self, index: usize) -> Option<Dot> {
        self.rows.nth(index).map(|(replica, counter)| replica.dot(*counter))
    }

    pub(super) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

impl FromIterator<Dot> for Vector {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut vector = Self::default();
        dots.into_iter().for_each(|dot| vector.raise(dot));
        vector
    }
}

impl fmt::Debug for Vector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.rows.fmt(f)
    }
}
