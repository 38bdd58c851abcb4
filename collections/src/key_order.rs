//! An index of keys in the order of their `Ord`, for ranges (COL-49).

use std::{
    any::Any,
    cmp::Ordering,
    ops::{Bound, Range},
};

use chrono::{DateTime, Utc};
use mosaik_proto::{collections::Blob, internal::Tree};

use crate::{Key, OrderedKey};

/// A snapshot of encoded keys.
pub(crate) type Keys = Box<dyn DoubleEndedIterator<Item = Blob> + Send + Sync>;

/// Creates an empty index. It stands for `K: Ord` in code that lacks this bound.
pub(crate) type Order<K> = fn() -> Box<dyn Sorted<K>>;

pub(crate) trait Sorted<K>: Send + Sync {
    fn set(&mut self, key: &K, bytes: &Blob, is_present: bool);
    fn range(&self, from: Bound<&K>, to: Bound<&K>) -> Keys;
    /// Returns the keys that `place` puts neither before nor after the wanted ones.
    fn select(&self, place: &dyn Fn(&K) -> Ordering) -> Keys;
}

/// Returns the order of a type that has one.
pub(crate) fn order_of<K: OrderedKey>() -> Option<Order<K>> {
    Some(|| Box::new(Tree::default()))
}

/// Returns the order of timestamps, which JSON access follows although it cannot require `Ord`.
pub(crate) fn known_order<K: Key>() -> Option<Order<K>> {
    *(&order_of::<DateTime<Utc>>() as &dyn Any).downcast_ref()?
}

/// The bytes keep apart keys that only `Ord` equates. No key is stored with `true`, which sorts after them.
impl<K: OrderedKey> Sorted<K> for Tree<(K, bool, Blob), ()> {
    fn set(&mut self, key: &K, bytes: &Blob, is_present: bool) {
        let entry = (key.clone(), false, bytes.clone());
        _ = if is_present { self.insert(entry, ()) } else { self.remove(&entry) };
    }

    fn range(&self, from: Bound<&K>, to: Bound<&K>) -> Keys {
        let index = |bound: Bound<&K>, is_end: bool| match bound {
            Bound::Included(key) => self.locate(&(key.clone(), is_end, Blob::new())).0,
            Bound::Excluded(key) => self.locate(&(key.clone(), !is_end, Blob::new())).0,
            Bound::Unbounded => usize::from(is_end) * self.len(),
        };
        keys_at(self.clone(), index(from, false)..index(to, true))
    }

    fn select(&self, place: &dyn Fn(&K) -> Ordering) -> Keys {
        let first_above = |order: Ordering| {
            let (mut low, mut high) = (0, self.len());
            while low < high {
                let middle = low.midpoint(high);
                if self.nth(middle).is_some_and(|((key, ..), ())| place(key) <= order) {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            low
        };
        keys_at(self.clone(), first_above(Ordering::Less)..first_above(Ordering::Equal))
    }
}

fn keys_at<K: OrderedKey>(tree: Tree<(K, bool, Blob), ()>, indexes: Range<usize>) -> Keys {
    Box::new(indexes.filter_map(move |index| Some(tree.nth(index)?.0.2.clone())))
}
