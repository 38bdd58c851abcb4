//! The sorted set, which also holds the keys of a map.

use alloc::{boxed::Box, vec::Vec};
use core::{
    borrow::Borrow,
    cmp::Ordering,
    fmt,
    ops::{Bound, RangeBounds},
    panic::{RefUnwindSafe, UnwindSafe},
};

use super::{
    iter::{InRange, Items, Slots},
    layout::{FLAT_MAX, Layout},
    tree::{LEFT, RIGHT, Tree},
};

/// A set that iterates in ascending order.
///
/// A small set is a sorted vector. At any size, a lookup takes logarithmic time, and so do
/// insertions and removals, amortized over the reallocations of the vector.
#[derive(Clone)]
pub struct SortedSet<K> {
    pub(super) keys: Vec<K>,
    /// Present from when the set outgrows [`FLAT_MAX`] until it is empty.
    pub(super) tree: Option<Box<Tree>>,
}

impl<K> SortedSet<K> {
    /// An empty set, which allocates nothing.
    pub const fn new() -> Self {
        Self { keys: Vec::new(), tree: None }
    }

    /// The number of keys.
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// True if there is no key.
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// True if the key is present.
    #[inline]
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    /// The smallest key.
    #[inline]
    pub fn first(&self) -> Option<&K> {
        self.keys.get(self.slots().positions.start)
    }

    /// The greatest key.
    pub fn last(&self) -> Option<&K> {
        self.iter().next_back()
    }

    /// All keys.
    #[inline]
    pub fn iter(&self) -> Items<'_, K> {
        Items { items: &self.keys, slots: self.slots() }
    }

    /// The keys in a range. A range that ends before it starts is empty.
    pub fn range(&self, range: impl RangeBounds<K>) -> InRange<Items<'_, K>>
    where
        K: Ord,
    {
        InRange(self.between(range.start_bound(), range.end_bound()))
    }

    /// Adds a key, and returns true if it is new.
    pub fn insert(&mut self, key: K) -> bool
    where
        K: Ord,
    {
        let Err(next) = self.search(&key) else { return false };
        self.insert_before(next, key);
        true
    }

    /// Removes a key, and returns true if it was present.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.search(key) else { return false };
        self.remove_at(slot);
        true
    }

    /// Removes and returns the smallest key.
    #[inline]
    pub fn pop_first(&mut self) -> Option<K> {
        if self.is_empty() { None } else { Some(self.remove_at(self.slots().positions.start)) }
    }

    /// Visits the keys in order, and removes those for which `keep` returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(&K) -> bool) {
        let mut slot = self.slots().positions.start;
        while let Some(key) = self.keys.get(slot) {
            if keep(key) {
                slot = self.after(slot);
            } else {
                let next = self.after_removal_of(slot);
                self.remove_at(slot);
                slot = next;
            }
        }
    }

    /// Removes all keys, and frees the memory.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    #[inline]
    pub(super) fn slots(&self) -> Slots<'_> {
        Slots::all(self.tree.as_deref(), self.len())
    }

    #[inline]
    pub(super) fn layout(&self) -> Layout {
        if self.tree.is_none() { Layout::Flat } else { Layout::Indexed }
    }

    /// Returns the slot of the key, or else the position of the next greater one.
    #[inline]
    pub(super) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        if let Some(tree) = &self.tree {
            return self.search_tree(tree, key);
        }
        let keys = self.keys.as_slice();
        let mut slot = 0;
        while slot < keys.len() {
            match key.cmp(keys[slot].borrow()) {
                Ordering::Greater => slot += 1,
                Ordering::Equal => return Ok(slot),
                Ordering::Less => break,
            }
        }
        Err(slot)
    }

    // Keeps the search of a flat set small enough to be inlined.
    #[inline(never)]
    fn search_tree<Q: Ord + ?Sized>(&self, tree: &Tree, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        let keys = self.keys.as_slice();
        let mut next = keys.len();
        let mut slot = tree.root();
        while slot < keys.len() {
            match key.cmp(keys[slot].borrow()) {
                Ordering::Greater => slot = tree.child(slot, RIGHT),
                Ordering::Equal => return Ok(slot),
                Ordering::Less => {
                    next = slot;
                    slot = tree.child(slot, LEFT);
                }
            }
        }
        Err(next)
    }

    /// Adds a key at the position that a search has returned, and returns its slot.
    pub(super) fn insert_before(&mut self, next: usize, key: K) -> usize {
        if self.tree.is_none() && self.len() == FLAT_MAX {
            self.tree = Some(Tree::ascending(FLAT_MAX));
        }
        let mut slot = next;
        if let Some(tree) = &mut self.tree {
            tree.push_before(next);
            slot = self.keys.len();
        }
        self.keys.insert(slot, key);
        slot
    }

    pub(super) fn remove_at(&mut self, slot: usize) -> K {
        let key = self.layout().remove(&mut self.keys, slot);
        if let Some(tree) = &mut self.tree {
            tree.swap_remove(slot);
            if self.keys.is_empty() {
                self.tree = None;
            }
        }
        key
    }

    /// The position that follows a slot.
    pub(super) fn after(&self, slot: usize) -> usize {
        match &self.tree {
            None => slot + 1,
            Some(tree) => tree.neighbour(slot, RIGHT),
        }
    }

    /// Where the successor of a slot will be once that is removed; out of bounds if there is none.
    pub(super) fn after_removal_of(&self, slot: usize) -> usize {
        let next = self.after(slot);
        let moves = self.tree.is_none() || next == self.len() - 1;
        if moves { slot } else { next }
    }

    fn between(&self, start: Bound<&K>, end: Bound<&K>) -> Items<'_, K>
    where
        K: Ord,
    {
        let mut start = match start {
            Bound::Included(key) => self.first_from(key),
            Bound::Excluded(key) => self.first_above(key),
            Bound::Unbounded => self.slots().positions.start,
        };
        let end = match end {
            Bound::Included(key) => self.first_above(key),
            Bound::Excluded(key) => self.first_from(key),
            Bound::Unbounded => self.len(),
        };
        let items = self.keys.as_slice();
        if start == items.len() || end < items.len() && items[start].cmp(&items[end]).is_gt() {
            start = end;
        }
        let slots = Slots { tree: self.tree.as_deref(), positions: start..end, len: items.len() };
        Items { items, slots }
    }

    fn first_from(&self, key: &K) -> usize
    where
        K: Ord,
    {
        let (Ok(position) | Err(position)) = self.search(key);
        position
    }

    fn first_above(&self, key: &K) -> usize
    where
        K: Ord,
    {
        match self.search(key) {
            Ok(slot) => self.after(slot),
            Err(next) => next,
        }
    }
}

// As for the set of std, because public types inherit these traits from their fields.
impl<K> Unpin for SortedSet<K> {}
impl<K: RefUnwindSafe> UnwindSafe for SortedSet<K> {}

impl<K> Default for SortedSet<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug> fmt::Debug for SortedSet<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}

impl<K: PartialEq> PartialEq for SortedSet<K> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq> Eq for SortedSet<K> {}

impl<K: Ord> Extend<K> for SortedSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<'a, K: Ord + Copy> Extend<&'a K> for SortedSet<K> {
    fn extend<I: IntoIterator<Item = &'a K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(*key);
        }
    }
}

impl<K: Ord> FromIterator<K> for SortedSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = Self::new();
        set.extend(keys);
        set
    }
}

impl<K: Ord, const N: usize> From<[K; N]> for SortedSet<K> {
    fn from(keys: [K; N]) -> Self {
        Self::from_iter(keys)
    }
}

impl<'a, K> IntoIterator for &'a SortedSet<K> {
    type Item = &'a K;
    type IntoIter = Items<'a, K>;

    fn into_iter(self) -> Items<'a, K> {
        self.iter()
    }
}

impl<K> IntoIterator for SortedSet<K> {
    type Item = K;
    type IntoIter = IntoItems<K>;

    fn into_iter(self) -> IntoItems<K> {
        IntoItems(self)
    }
}

/// The keys of a set, by value.
#[derive(Debug)]
pub struct IntoItems<K>(SortedSet<K>);

impl<K> Iterator for IntoItems<K> {
    type Item = K;

    #[inline]
    fn next(&mut self) -> Option<K> {
        self.0.pop_first()
    }
}
