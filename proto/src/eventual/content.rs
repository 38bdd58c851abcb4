//! The readable half of a replica: its live entries by key, and its version vector.

use alloc::{sync::Arc, vec::Vec};
use core::{fmt, ops, ops::Bound, slice};

use super::vector::{Dot, Vector};
use crate::{
    collections::{
        Blob,
        btree::{Tree, spare::SpareLeaves},
        checksum::hash,
    },
    limits,
    support::invariants::{Check, Invariants},
    time::UnixMillis,
};

/// The content of a replica. A clone takes constant time and is unaffected by later writes.
///
/// A key has several values if they were written concurrently. All replicas *show* the same one:
/// that with the highest wall time, or else the highest dot (EVT-06).
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Content {
    pub(super) seen: Vector,
    bytes: u64,
    /// The wrapping sum of the hashes of all entries.
    checksum: u64,
    keys: Tree<Blob, Slot>,
    pub(super) spare: SpareLeaves<Blob, Slot>,
    /// For each number of values above one, the number of keys that have so many.
    conflict_sizes: Tree<usize, usize>,
}

/// One value of a key, with the write that set it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The id of the write.
    pub dot: Dot,
    /// The writer's wall clock.
    pub wall: UnixMillis,
    /// The encoded value.
    pub value: Blob,
}

/// The values of one key, the shown one first. It is never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Slot {
    One(Entry),
    /// Two or more values, and the wrapping sum of their [digests](Entry::digest).
    Many(Arc<Vec<Entry>>, u64),
}

/// What watchers know of a key. It has a constant size however many values the key has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) value: Blob,
    /// Identifies the concurrent values. Zero if there is only one.
    conflict: u64,
}

impl Content {
    /// Returns the number of keys.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true if there are no keys.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the shown value of a key.
    #[must_use]
    pub fn get(&self, key: &Blob) -> Option<&Blob> {
        self.keys.get(key).map(Slot::shown)
    }

    /// Returns all concurrent values of a key, the shown one first.
    #[must_use]
    pub fn conflicts(&self, key: &Blob) -> &[Entry] {
        self.keys.get(key).map_or(&[], Slot::entries)
    }

    /// Returns the number of keys that have concurrent values.
    #[doc(hidden)]
    #[must_use]
    pub fn conflicted_keys(&self) -> usize {
        self.conflict_sizes.iter().map(|(_, keys)| keys).sum()
    }

    /// Returns the highest number of concurrent values of one key, or zero if no key has several.
    #[doc(hidden)]
    #[must_use]
    pub fn largest_conflict(&self) -> usize {
        self.conflict_sizes.iter().next_back().map_or(0, |(values, _)| *values)
    }

    /// Iterates over the keys with their shown values, in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Blob, &Blob)> + ExactSizeIterator {
        self.range(Bound::Unbounded, Bound::Unbounded)
    }

    /// Iterates over the keys between two bounds with their shown values.
    pub fn range<'a>(
        &'a self,
        from: Bound<&Blob>,
        to: Bound<&Blob>,
    ) -> impl DoubleEndedIterator<Item = (&'a Blob, &'a Blob)> + ExactSizeIterator + use<'a> {
        self.keys.range(from, to).map(|(key, slot)| (key, slot.shown()))
    }

    /// Like [`range`](Self::range), but the iterator owns the content.
    #[doc(hidden)]
    #[must_use]
    pub fn into_range(self, from: Bound<&Blob>, to: Bound<&Blob>) -> IntoIter {
        let first = self.len() - self.keys.range(from, Bound::Unbounded).len();
        IntoIter { indexes: first..first + self.keys.range(from, to).len(), content: self }
    }

    /// Returns the key at an index of the key order, with its shown value.
    #[must_use]
    pub fn at(&self, index: usize) -> Option<(&Blob, &Blob)> {
        self.keys.nth(index).map(|(key, slot)| (key, slot.shown()))
    }

    /// Returns the number of keys below `key`.
    #[must_use]
    pub fn rank(&self, key: &Blob) -> usize {
        self.locate(key).0
    }

    /// Returns the number of keys below `key`, and its values.
    pub(super) fn locate(&self, key: &Blob) -> (usize, Option<&Slot>) {
        self.keys.locate(key)
    }

    /// Iterates over the keys with all their values.
    pub(super) fn slots(&self) -> impl Iterator<Item = (&Blob, &Slot)> {
        self.keys.iter()
    }

    /// Returns the value of a counter: the wrapping sum of all [`Add`](super::Write::Add) writes.
    #[must_use]
    pub fn sum(&self) -> i64 {
        self.iter().fold(0, |sum, (_, total)| sum.wrapping_add(number(Some(total))))
    }

    /// Returns the writes that this content reflects.
    #[must_use]
    pub const fn seen(&self) -> &Vector {
        &self.seen
    }

    /// Returns the bytes of all keys and values, plus [`limits::EVENTUAL_ENTRY_COST`] per entry.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Estimates the size of a snapshot.
    #[must_use]
    pub const fn encoded_bytes(&self) -> u64 {
        let overhead = (limits::EVENTUAL_ENTRY_COST - 4) * self.len() as u64;
        self.bytes - overhead + 20 * self.seen.len() as u64
    }

    pub(super) const fn checksum(&self) -> u64 {
        self.checksum
    }

    /// Makes `entry` the only value of a key, and returns the previous values.
    pub(super) fn replace(&mut self, key: &Blob, entry: Entry) -> Option<Slot> {
        self.count(key, &entry);
        let old = self.keys_mut(key).insert(key.clone(), Slot::One(entry))?;
        self.discount_all(key, &old);
        Some(old)
    }

    /// Removes a key, and returns its values.
    pub(super) fn remove(&mut self, key: &Blob) -> Option<Slot> {
        let old = self.keys_mut(key).remove(key)?;
        self.discount_all(key, &old);
        Some(old)
    }

    /// Adds a value to those that a key has, in place of `dead` if that is given. Returns what the
    /// key showed before.
    pub(super) fn add(&mut self, key: &Blob, entry: Entry, dead: Option<Dot>) -> Option<Shown> {
        // Most keys end up with one value, which takes a single descent of the tree.
        self.count(key, &entry);
        let old = self.keys_mut(key).insert(key.clone(), Slot::One(entry.clone()))?;
        let (shown, before) = (old.summary(), old.entries().len());
        let others = self.without(key, old, dead);
        self.put(key, before, others.map(|others| others.with(entry)));
        Some(shown)
    }

    /// Removes one value of a key. Returns what the key showed before.
    pub(super) fn discard(&mut self, key: &Blob, dot: Dot) -> Option<Shown> {
        let old = self.keys_mut(key).remove(key)?;
        let (shown, before) = (old.summary(), old.entries().len());
        let others = self.without(key, old, Some(dot));
        self.put(key, before, others);
        Some(shown)
    }

    pub(super) fn clear(&mut self) {
        *self = Self { seen: self.seen.clone(), ..Self::default() };
    }

    /// MEM-09: drops an earlier clone, and keeps its memory for the copies that the next writes make.
    pub(super) fn recycle(&mut self, old: Self) {
        self.spare.append(old.spare);
        self.spare.collect(old.keys, &self.keys);
    }

    pub(super) fn copied_bytes(&self, original: &Self) -> u64 {
        self.keys.copied_bytes(&original.keys)
    }

    /// Returns the tree, for a change of `key`.
    fn keys_mut(&mut self, key: &Blob) -> &mut Tree<Blob, Slot> {
        self.spare.unshare(&mut self.keys, key);
        &mut self.keys
    }

    /// Takes the value `dead` out of a slot. The others are neither hashed nor cloned, because a key
    /// may have thousands.
    fn without(&mut self, key: &Blob, slot: Slot, dead: Option<Dot>) -> Option<Slot> {
        let find = |dead| slot.entries().iter().position(|entry| entry.dot == dead);
        let Some(index) = dead.and_then(find) else { return Some(slot) };
        self.discount(key, &slot.entries()[index]);
        let Slot::Many(mut entries, digest) = slot else { return None };
        let removed = Arc::make_mut(&mut entries).remove(index);
        Some(match &entries[..] {
            [only] => Slot::One(only.clone()),
            _ => Slot::Many(entries, digest.wrapping_sub(removed.digest())),
        })
    }

    /// Stores the remaining values of a key that had `before` values.
    fn put(&mut self, key: &Blob, before: usize, slot: Option<Slot>) {
        self.resized(before, slot.as_ref().map_or(0, |slot| slot.entries().len()));
        if let Some(slot) = slot {
            self.keys.insert(key.clone(), slot);
        }
    }

    fn count(&mut self, key: &Blob, entry: &Entry) {
        self.bytes += cost(key, &entry.value);
        self.checksum = self.checksum.wrapping_add(entry.hash(key));
    }

    fn discount(&mut self, key: &Blob, entry: &Entry) {
        self.bytes -= cost(key, &entry.value);
        self.checksum = self.checksum.wrapping_sub(entry.hash(key));
    }

    fn discount_all(&mut self, key: &Blob, slot: &Slot) {
        slot.entries().iter().for_each(|entry| self.discount(key, entry));
        self.resized(slot.entries().len(), 0);
    }

    /// Records that the number of values of one key has changed.
    fn resized(&mut self, before: usize, after: usize) {
        if before > 1
            && let Some(keys @ 2..) = self.conflict_sizes.remove(&before)
        {
            self.conflict_sizes.insert(before, keys - 1);
        }
        if after > 1 {
            let keys = self.conflict_sizes.get(&after).copied().unwrap_or(0);
            self.conflict_sizes.insert(after, keys + 1);
        }
    }
}

/// Leaves out the entries, which may be many or confidential.
impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keys, replicas) = (self.len(), self.seen.len());
        write!(f, "Content({keys} keys, {replicas} replicas, checksum {:016x})", self.checksum)
    }
}

impl Entry {
    fn hash(&self, key: &Blob) -> u64 {
        let dot = self.dot.replica.short().wrapping_add(self.dot.counter);
        hash([&dot.to_le_bytes(), key, &self.value])
    }

    /// Returns a hash of the dot alone.
    fn digest(&self) -> u64 {
        hash([&self.dot.replica.to_bytes(), &self.dot.counter.to_le_bytes()])
    }
}

impl Slot {
    pub(super) fn entries(&self) -> &[Entry] {
        match self {
            Self::One(entry) => slice::from_ref(entry),
            Self::Many(entries, _) => entries,
        }
    }

    pub(super) fn shown(&self) -> &Blob {
        &self.entries()[0].value
    }

    pub(super) fn summary(&self) -> Shown {
        let conflict = if let Self::Many(_, digest) = self { *digest } else { 0 };
        Shown { value: self.shown().clone(), conflict }
    }

    /// Adds a concurrent value.
    fn with(self, entry: Entry) -> Self {
        let (digest, mut entries) = match self {
            Self::One(only) => (only.digest(), Arc::new(Vec::from([only]))),
            Self::Many(entries, digest) => (digest, entries),
        };
        let digest = digest.wrapping_add(entry.digest());
        let index = entries.partition_point(|it| (it.wall, it.dot) > (entry.wall, entry.dot));
        Arc::make_mut(&mut entries).insert(index, entry);
        Self::Many(entries, digest)
    }
}

/// Returns what an entry adds to [`Content::bytes`].
pub(super) const fn cost(key: &[u8], value: &[u8]) -> u64 {
    (key.len() + value.len()) as u64 + limits::EVENTUAL_ENTRY_COST
}

/// Decodes one replica's total in a counter. Anything else counts as zero.
pub(super) fn number(value: Option<&Blob>) -> i64 {
    value.and_then(|value| value[..].try_into().ok()).map_or(0, i64::from_le_bytes)
}

/// An iterator over keys and shown values that owns its [`Content`].
#[derive(Clone, Debug)]
pub struct IntoIter {
    content: Content,
    indexes: ops::Range<usize>,
}

impl IntoIter {
    fn at(&self, index: Option<usize>) -> Option<(Blob, Blob)> {
        self.content.at(index?).map(|(key, value)| (key.clone(), value.clone()))
    }
}

impl Iterator for IntoIter {
    type Item = (Blob, Blob);

    fn next(&mut self) -> Option<Self::Item> {
        self.nth(0)
    }

    fn nth(&mut self, n: usize) -> Option<Self::Item> {
        let index = self.indexes.nth(n);
        self.at(index)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indexes.size_hint()
    }
}

impl DoubleEndedIterator for IntoIter {
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.indexes.next_back();
        self.at(index)
    }
}

impl ExactSizeIterator for IntoIter {}

impl Invariants for Content {
    fn check_invariants(&self, check: &Check) {
        let mut expected = Self::default();
        for (key, slot) in check.each(self.slots()) {
            let entries = slot.entries();
            assert_eq!(matches!(slot, Slot::Many(..)), entries.len() > 1, "the slot of {key:?}");
            // Replicas show the same value only if they order concurrent ones alike.
            let is_sorted = entries.is_sorted_by(|a, b| (a.wall, a.dot) > (b.wall, b.dot));
            assert!(is_sorted, "the values of {key:?} are out of order: {entries:?}");
            expected.resized(0, entries.len());
            for entry in entries {
                expected.count(key, entry);
                check.charge_hash(key.len() + entry.value.len());
            }
        }
        assert_eq!(self.bytes, expected.bytes, "the bytes of the entries");
        assert_eq!(self.checksum, expected.checksum, "the checksum of the entries");
        assert!(
            self.conflict_sizes.iter().eq(expected.conflict_sizes.iter()),
            "conflicts are counted as {:?}, but are {:?}",
            self.conflict_sizes,
            expected.conflict_sizes
        );
    }
}
