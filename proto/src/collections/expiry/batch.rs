//! The keys of one expiry command (COL-02).

use alloc::vec::Vec;

use crate::{collections::Blob, groups::Index, limits};

/// Expired keys with the indexes of their leases, bounded in number and size.
#[derive(Debug)]
pub(super) struct Batch {
    keys: Vec<(Blob, Index)>,
    capacity: usize,
    bytes: usize,
    /// The weight of the commands that were split off.
    split_weight: usize,
}

impl Batch {
    pub(super) const fn new(capacity: usize) -> Self {
        Self { keys: Vec::new(), capacity, bytes: 0, split_weight: 0 }
    }

    /// Adds a key. False if there is no room for it.
    pub(super) fn push(&mut self, key: &Blob, since: Index) -> bool {
        let bytes = self.bytes + key.len() + size_of::<Index>();
        let fits = self.keys.is_empty() || bytes <= limits::EXPIRY_BYTES;
        if !fits || self.keys.len() >= self.capacity {
            return false;
        }
        self.bytes = bytes;
        self.keys.push((key.clone(), since));
        true
    }

    pub(super) const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Takes the keys after the first `at`, for a command of their own. They still use up the capacity.
    pub(super) fn split_off(&mut self, at: usize) -> Vec<(Blob, Index)> {
        let keys = self.keys.split_off(at);
        self.capacity -= keys.len();
        self.split_weight += weight(&keys);
        keys
    }

    /// Returns the [`weight`] of all commands that come from this batch.
    pub(super) fn weight(&self) -> usize {
        self.split_weight + if self.keys.is_empty() { 0 } else { weight(&self.keys) }
    }

    pub(super) fn into_keys(self) -> Vec<(Blob, Index)> {
        self.keys
    }
}

/// The share of [`limits::EXPIRY_WINDOW`] that a command with these keys takes.
pub(super) fn weight(keys: &[(Blob, Index)]) -> usize {
    1 + keys.iter().map(|(key, _)| key.len()).sum::<usize>() / limits::EXPIRY_BYTES
}
