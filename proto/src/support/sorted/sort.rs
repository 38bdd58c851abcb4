//! Stable sorting through one instance of std's sort. Each call allocates, so hot paths use std's.

use alloc::vec::Vec;
use core::{cmp::Ordering, mem};

/// Sorts in ascending order, and keeps the order of equal items.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// Sorts by a key, and keeps the order of items with equal keys.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], mut key: impl FnMut(&T) -> K) {
    sort_by(items, |a, b| key(a).cmp(&key(b)));
}

/// Sorts by a comparison, and keeps the order of equal items.
pub fn sort_by<T>(items: &mut [T], mut compare: impl FnMut(&T, &T) -> Ordering) {
    if items.len() > 1 {
        let sources = sorted_slots(items.len(), &mut |a, b| compare(&items[a], &items[b]));
        permute(sources, &mut |a, b| items.swap(a, b));
    }
}

fn sorted_slots(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut slots = Vec::from_iter(0..len);
    slots.sort_by(|a, b| compare(*a, *b));
    slots
}

/// Moves the item in `sources[slot]` to each slot, one cycle of the permutation at a time.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut slot = start;
        loop {
            let source = mem::replace(&mut sources[slot], slot);
            if source == start {
                break;
            }
            swap(slot, source);
            slot = source;
        }
    }
}
