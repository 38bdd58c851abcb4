//! The hash index of a collection's entries, by decoded key.

use std::{
    borrow::Borrow,
    collections::HashMap,
    hash::{BuildHasher as _, Hash},
};

use foldhash::fast::RandomState;

/// The number of entries at which the one table is split into [`SHARDS`].
const SPLIT_AT: usize = 8_192;
const SHARDS: u64 = 64;
/// The capacity up to which a table is not worth shrinking.
const CAPACITY_LEAST: usize = 64;

/// A hash map whose memory follows its size in small steps.
///
/// A single table would allocate twice its size in one insert, which no admission of writes can foresee,
/// and would keep that after its entries are gone (MEM-08). The hashers are fast and randomly seeded.
#[derive(Debug)]
pub(crate) struct ByKey<K, R> {
    /// The only table, until it is split.
    small: HashMap<K, R, RandomState>,
    shards: Vec<HashMap<K, R, RandomState>>,
    shard_hasher: RandomState,
}

impl<K, R> Default for ByKey<K, R> {
    fn default() -> Self {
        Self { small: HashMap::default(), shards: Vec::new(), shard_hasher: RandomState::default() }
    }
}

impl<K: Hash + Eq, R> ByKey<K, R> {
    #[inline]
    pub(crate) fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&R>
    where
        K: Borrow<Q>,
    {
        self.shard_of(key).map_or(&self.small, |shard| &self.shards[shard]).get(key)
    }

    pub(crate) fn get_key_value(&self, key: &K) -> Option<(&K, &R)> {
        self.shard_of(key).map_or(&self.small, |shard| &self.shards[shard]).get_key_value(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.shards.iter().chain([&self.small]).flat_map(HashMap::keys)
    }

    pub(crate) fn insert(&mut self, key: K, value: R) {
        if self.small.len() >= SPLIT_AT {
            self.shards.resize_with(SHARDS as usize, HashMap::default);
            for (key, value) in std::mem::take(&mut self.small) {
                self.table_of(&key).insert(key, value);
            }
        }
        debug_assert!(self.shards.is_empty() || self.small.is_empty(), "a split moves all entries");
        self.table_of(&key).insert(key, value);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        let table = self.table_of(key);
        table.remove(key);
        if table.capacity() > CAPACITY_LEAST.max(8 * table.len()) {
            table.shrink_to(2 * table.len());
        }
    }

    fn table_of(&mut self, key: &K) -> &mut HashMap<K, R, RandomState> {
        match self.shard_of(key) {
            Some(shard) => &mut self.shards[shard],
            None => &mut self.small,
        }
    }

    /// The last shard gets twice as many keys as the first, so that they double at different times.
    #[inline]
    fn shard_of<Q: Hash + ?Sized>(&self, key: &Q) -> Option<usize> {
        (!self.shards.is_empty()).then(|| {
            // With x as a fraction of 1, the slope of (4x - x²) / 3 falls by half.
            let x = self.shard_hasher.hash_one(key) >> 48;
            ((x * ((4 << 16) - x) * SHARDS / 3) >> 32) as usize
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacity(index: &ByKey<u32, u32>) -> usize {
        index.shards.iter().chain([&index.small]).map(HashMap::capacity).sum()
    }

    #[test]
    fn mem_08_the_memory_of_an_index_follows_its_size() {
        const COUNT: u32 = 70_000;
        let mut index = ByKey::default();
        (0..COUNT / 3).for_each(|key| index.insert(key, !key));
        for step in (COUNT / 3..COUNT).step_by(100) {
            let before = capacity(&index);
            for key in step..COUNT.min(step + 100) {
                index.insert(key, !key);
            }
            assert!(capacity(&index) < before + before / 4, "at {step} entries");
        }
        for key in 0..COUNT {
            assert_eq!(index.get(&key), Some(&!key));
            index.remove(&key);
            assert_eq!(index.get(&key), None);
        }
        assert!(capacity(&index) <= SHARDS as usize * CAPACITY_LEAST);
    }
}
