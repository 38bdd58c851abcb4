//! Compares the tables and the sort with those of std.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    vec::Vec,
};
use core::{
    cell::Cell,
    cmp::Ordering,
    ops::{Bound, RangeBounds},
};

use super::{layout::FLAT_MAX, *};
use crate::rng::Rng;

/// Key spaces below, at and far above the size at which a table gets its tree.
const KEY_COUNTS: [u64; 4] = [6, FLAT_MAX as u64 + 1, 30, 200];

fn validate<K>(set: &SortedSet<K>) {
    match &set.tree {
        Some(tree) => tree.validate(),
        None => assert!(set.len() <= FLAT_MAX),
    }
}

fn bound(rng: &mut Rng, keys: u64) -> Bound<u64> {
    let key = rng.below(keys);
    [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][rng.below(3) as usize]
}

#[test]
fn a_map_behaves_like_that_of_std() {
    for keys in KEY_COUNTS {
        let mut rng = Rng::new([keys as u8; 32]);
        let mut map = SortedMap::new();
        let mut model = BTreeMap::new();
        for step in 0..3_000 {
            let key = rng.below(keys);
            // The map grows and drains in turns, so it changes its layout in both directions.
            let grows = step % 1_000 < 600;
            match rng.below(20) {
                0..9 if grows => assert_eq!(map.insert(key, step), model.insert(key, step)),
                9..13 if grows => {
                    assert_eq!(map.entry(key).or_insert(step), model.entry(key).or_insert(step));
                }
                0..16 => assert_eq!(map.remove(&key), model.remove(&key)),
                16 => assert_eq!(map.pop_first(), model.pop_first()),
                17 => {
                    let select = |it: &u64, value: &mut i32| {
                        *value += 1;
                        *it >= key
                    };
                    assert!(
                        map.extract_if(select).take(3).eq(model.extract_if(.., select).take(3))
                    );
                }
                18 => {
                    map.retain(|it, _| it % 50 != key);
                    model.retain(|it, _| it % 50 != key);
                }
                _ => {
                    assert!(map.iter_mut().eq(&mut model));
                    assert!(map.values_mut().eq(model.values_mut()));
                    assert!(map.clone().into_iter().eq(model.clone()));
                    assert_eq!(map, SortedMap::from_iter(model.clone()));
                    assert_eq!(format!("{map:?}"), format!("{model:?}"));
                }
            }
            validate(&map.keys);
            assert_eq!(map.get(&key), model.get(&key));
            assert!(map.iter().eq(&model));
            assert_eq!(map.keys().len(), model.len());
            assert!(map.values().rev().eq(model.values().rev()));
        }
    }
}

#[test]
fn a_set_and_its_ranges_behave_like_those_of_std() {
    for keys in KEY_COUNTS {
        let mut rng = Rng::new([keys as u8; 32]);
        let mut set = SortedSet::new();
        let mut model = BTreeSet::new();
        for _ in 0..2_000 {
            let key = rng.below(keys);
            match rng.below(100) {
                0..70 => assert_eq!(set.insert(key), model.insert(key)),
                70..99 => assert_eq!(set.remove(&key), model.remove(&key)),
                _ => {
                    set.retain(|it| it % 4 < key % 4);
                    model.retain(|it| it % 4 < key % 4);
                }
            }
            validate(&set);
            assert_eq!(set.first(), model.first());

            let range = (bound(&mut rng, keys), bound(&mut rng, keys));
            let mut found = set.range(range);
            let mut expected = model.iter().filter(|key| range.contains(*key));
            assert_eq!(found.next_back(), expected.next_back());
            assert!(found.eq(expected), "{range:?} of {model:?}");
        }
    }
}

#[test]
fn maps_with_another_key_or_value_differ() {
    let map = SortedMap::from([(1, 1)]);
    assert_ne!(map, SortedMap::from([(2, 1)]));
    assert_ne!(map, SortedMap::from([(1, 2)]));
}

/// A key that counts its comparisons.
#[derive(PartialEq, Eq)]
struct Counted<'a>(u32, &'a Cell<u32>);

impl Ord for Counted<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.1.update(|count| count + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[test]
fn a_large_map_is_logarithmic_and_returns_its_memory() {
    const BITS: u32 = 15;
    let orders: [fn(u32) -> u32; 3] = [|n| n, |n| !n, |n| if n % 2 == 0 { n } else { !n }];
    for order in orders {
        let comparisons = Cell::new(0);
        let mut map = SortedMap::new();
        for n in 0..1 << BITS {
            map.insert(Counted(order(n), &comparisons), n);
            assert!(comparisons.take() <= BITS * 3 / 2);
        }
        for n in 0..1 << BITS {
            assert_eq!(map.remove(&Counted(order(n), &comparisons)), Some(n));
            assert!(comparisons.take() <= BITS * 3 / 2);
        }
        assert!(map.keys.tree.is_none());
        assert!(map.keys.keys.capacity() <= FLAT_MAX && map.values.capacity() <= FLAT_MAX);
    }
}

#[test]
fn sorting_is_stable() {
    let mut rng = Rng::new([0; 32]);
    for len in 0..100 {
        let mut items: Vec<_> = (0..len).map(|place| (rng.below(10), place)).collect();
        let mut expected = items.clone();
        expected.sort_unstable();
        sort_by_key(&mut items, |(key, _)| *key);
        assert_eq!(items, expected);
    }
}
