//! The sorted map.

use alloc::vec::Vec;
use core::{
    borrow::Borrow,
    fmt, iter, mem,
    ops::{Index, RangeBounds},
    panic::{RefUnwindSafe, UnwindSafe},
};

use super::{
    iter::{InRange, Items, ItemsMut, Pairs, PairsMut},
    set::SortedSet,
};

/// A map that iterates in the order of its keys, with the costs of a [`SortedSet`].
///
/// Keys and values are stored apart, so all maps with one type of key share the code that searches.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    pub(super) keys: SortedSet<K>,
    /// Each value is in the same slot as its key.
    pub(super) values: Vec<V>,
}

impl<K, V> SortedMap<K, V> {
    /// An empty map, which allocates nothing.
    pub const fn new() -> Self {
        Self { keys: SortedSet::new(), values: Vec::new() }
    }

    /// The number of entries.
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// True if there is no entry.
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// True if the key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.keys.contains(key)
    }

    /// The value of a key.
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.keys.search(key) else { return None };
        Some(&self.values.as_slice()[slot])
    }

    /// The value of a key, to change it.
    #[inline]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.keys.search(key) else { return None };
        Some(self.value_at(slot))
    }

    /// The stored key that equals `key`, and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let slot = self.keys.search(key).ok()?;
        Some((&self.keys.keys[slot], &self.values[slot]))
    }

    /// The entry with the smallest key.
    pub(crate) fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// The entry with the greatest key.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// All entries.
    #[inline]
    pub fn iter(&self) -> Pairs<'_, K, V> {
        Pairs { keys: self.keys.iter(), values: &self.values }
    }

    /// The entries in a range of keys. A range that ends before it starts is empty.
    pub fn range(&self, range: impl RangeBounds<K>) -> InRange<Pairs<'_, K, V>>
    where
        K: Ord,
    {
        InRange(Pairs { keys: self.keys.range(range).0, values: &self.values })
    }

    /// All keys.
    #[inline]
    pub fn keys(&self) -> Items<'_, K> {
        self.keys.iter()
    }

    /// All values.
    #[inline]
    pub fn values(&self) -> Items<'_, V> {
        Items { items: &self.values, slots: self.keys.slots() }
    }

    /// All entries, to change the values. Takes linear time even if only the first is used.
    #[inline]
    pub fn iter_mut(&mut self) -> PairsMut<'_, K, V> {
        self.keys.iter().zip(ItemsMut::new(&mut self.values, self.keys.tree.as_deref()))
    }

    /// All values, to change them. Takes linear time even if only the first is used.
    #[inline]
    pub fn values_mut(&mut self) -> ItemsMut<'_, V> {
        ItemsMut::new(&mut self.values, self.keys.tree.as_deref())
    }

    /// All keys, by value.
    pub fn into_keys(self) -> impl Iterator<Item = K> {
        self.keys.into_iter()
    }

    /// All values, by value.
    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    /// Sets the value of a key, and returns the one that it replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<V>
    where
        K: Ord,
    {
        match self.keys.search(&key) {
            Ok(slot) => Some(mem::replace(self.value_at(slot), value)),
            Err(next) => {
                self.insert_before(next, key, value);
                None
            }
        }
    }

    /// The place of a key, to insert a value if it has none.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(slot) = self.keys.search(key) else { return None };
        Some(self.remove_at(slot).1)
    }

    /// Removes and returns the entry with the smallest key.
    #[inline]
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at(self.keys.slots().positions.start)) }
    }

    /// Visits the entries in order, and removes those for which `keep` returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut cursor = self.keys.slots().positions.start;
        while self.extract_next(&mut cursor, &mut |key, value| !keep(key, value)).is_some() {}
    }

    /// Removes and yields the entries that `select` accepts, as far as the iterator is advanced.
    pub fn extract_if(
        &mut self,
        mut select: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        let mut cursor = self.keys.slots().positions.start;
        iter::from_fn(move || self.extract_next(&mut cursor, &mut select))
    }

    /// Removes all entries, and frees the memory.
    pub fn clear(&mut self) {
        *self = Self::new();
    }

    #[inline]
    fn value_at(&mut self, slot: usize) -> &mut V {
        &mut self.values.as_mut_slice()[slot]
    }

    #[inline]
    fn insert_before(&mut self, next: usize, key: K, value: V) -> usize {
        let slot = self.keys.insert_before(next, key);
        self.values.insert(slot, value);
        slot
    }

    fn remove_at(&mut self, slot: usize) -> (K, V) {
        let layout = self.keys.layout();
        (self.keys.remove_at(slot), layout.remove(&mut self.values, slot))
    }

    fn extract_next(
        &mut self,
        cursor: &mut usize,
        select: &mut dyn FnMut(&K, &mut V) -> bool,
    ) -> Option<(K, V)> {
        while let Some(key) = self.keys.keys.get(*cursor) {
            let slot = *cursor;
            if select(key, &mut self.values.as_mut_slice()[slot]) {
                *cursor = self.keys.after_removal_of(slot);
                return Some(self.remove_at(slot));
            }
            *cursor = self.keys.after(slot);
        }
        None
    }
}

// As for the map of std, because public types inherit these traits from their fields.
impl<K, V> Unpin for SortedMap<K, V> {}
impl<K: RefUnwindSafe, V: RefUnwindSafe> UnwindSafe for SortedMap<K, V> {}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys && self.values().eq(other.values())
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Pairs<'a, K, V>;

    fn into_iter(self) -> Pairs<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = PairsMut<'a, K, V>;

    fn into_iter(self) -> PairsMut<'a, K, V> {
        self.iter_mut()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoPairs<K, V>;

    fn into_iter(self) -> IntoPairs<K, V> {
        IntoPairs(self)
    }
}

/// The entries of a map, by value.
#[derive(Debug)]
pub struct IntoPairs<K, V>(SortedMap<K, V>);

impl<K, V> Iterator for IntoPairs<K, V> {
    type Item = (K, V);

    #[inline]
    fn next(&mut self) -> Option<(K, V)> {
        self.0.pop_first()
    }
}

/// A key of a map, which may have no value yet.
#[derive(Debug)]
pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    /// Changes the value, if there is one.
    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Some(value) = self.map.get_mut(&self.key) {
            change(value);
        }
        self
    }

    /// Returns the value, after inserting the result of `make` if there is none.
    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        let slot = match self.map.keys.search(&self.key) {
            Ok(slot) => slot,
            Err(next) => self.map.insert_before(next, self.key, make()),
        };
        self.map.value_at(slot)
    }

    /// Returns the value, after inserting `value` if there is none.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the value, after inserting the default if there is none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}
