//! Finds entries by the `Eq` and `Ord` of their keys, although members store them by bytes (ADR 0074).
//!
//! Equal keys can have several *spellings*, such as `a/` and `a`. Writers use the stored one. If
//! concurrent writes have stored several, reads show the one with the lowest bytes.

use std::{
    borrow::Borrow,
    cmp::Ordering,
    collections::HashMap,
    hash::Hash,
    ops::{Bound, RangeBounds},
    sync::{Mutex, OnceLock},
};

use mosaik_driver::internal::lock;
use mosaik_proto::{
    collections::Blob,
    internal::{Tree, sorted::SortedSet},
};

use crate::{
    Key,
    by_key::ByKey,
    key::{EncodeError, bounds, decode_key, is_plain},
    key_order::{Keys, Order, Sorted, known_order, order_of},
    prefix::Bounds,
};

/// Bounds the spellings that failed writes leave behind. It exceeds a full pipeline of writes.
const UNAPPLIED_MAX: usize = 65_536;

/// The entries of a collection by decoded key, each with an `R`.
pub(crate) struct KeyIndex<K, R> {
    by_key: ByKey<K, R>,
    /// `None` for a [plain](is_plain) key type.
    extra: Option<Box<Extra<K, R>>>,
}

struct Extra<K, R> {
    /// The sorted spellings of the keys that have several, or one that encoding the key does not give.
    spellings: HashMap<K, Vec<(Blob, R)>>,
    /// The spellings that reads do not show.
    hidden: Tree<Blob, ()>,
    undecodable: SortedSet<Blob>,
    /// Built for the first range, and kept up to date from then on.
    sorted: OnceLock<Box<dyn Sorted<K>>>,
    /// The keys that this node's pending writes add or remove, so that those agree on a spelling.
    unapplied: Mutex<HashMap<K, Unapplied>>,
}

struct Unapplied {
    spelling: Blob,
    /// True if the key exists after the last pending write.
    will_exist: bool,
    /// How often those add or remove it. Other writes are not counted, as they may cause no event.
    changes: usize,
}

impl<K: Key, R> Extra<K, R> {
    /// Keys that do not decode have only a stored order. They come last, for the read to report.
    fn with_undecodable(&self, keys: Keys, stored: impl FnOnce() -> Option<Bounds>) -> Keys {
        if self.undecodable.is_empty() {
            return keys;
        }
        let stored = stored();
        let is_within = |bytes: &&Blob| stored.as_ref().is_none_or(|it| it.contains(*bytes));
        Box::new(keys.chain(Vec::from_iter(self.undecodable.iter().filter(is_within).cloned())))
    }

    /// Notes a write after which a key exists or not. Returns the spelling that it has to use.
    fn note(&self, key: K, spelling: Blob, is_stored: bool, will_exist: bool) -> Blob {
        let mut unapplied = lock(&self.unapplied);
        if is_stored == will_exist && !unapplied.contains_key(&key) {
            return spelling;
        }
        if unapplied.len() >= UNAPPLIED_MAX {
            unapplied.clear();
        }
        let new = Unapplied { spelling: spelling.clone(), will_exist: is_stored, changes: 0 };
        let pending = unapplied.entry(key).or_insert(new);
        pending.changes += usize::from(pending.will_exist != will_exist);
        pending.will_exist = will_exist;
        if is_stored {
            pending.spelling = spelling;
        }
        pending.spelling.clone()
    }
}

impl<K: Key, R: Clone> KeyIndex<K, R> {
    pub(crate) fn new<'a>(entries: impl IntoIterator<Item = (&'a Blob, R)>) -> Self {
        let extra = || Extra {
            spellings: HashMap::new(),
            hidden: Tree::default(),
            undecodable: SortedSet::new(),
            sorted: known_order().map_or_else(OnceLock::new, |order| order().into()),
            unapplied: Mutex::default(),
        };
        let extra = (!is_plain::<K>()).then(|| Box::new(extra()));
        let mut index = Self { by_key: ByKey::default(), extra };
        entries.into_iter().for_each(|(bytes, value)| index.set(bytes, Some(value)));
        index
    }

    /// Records that an entry was written or removed.
    #[inline]
    pub(crate) fn set(&mut self, bytes: &Blob, value: Option<R>) {
        match (decode_key(bytes), &mut self.extra, value) {
            (Some(key), None, Some(value)) => self.by_key.insert(key, value),
            (Some(key), None, None) => self.by_key.remove(&key),
            (Some(key), Some(_), value) => self.set_spelling(key, bytes, value),
            (None, Some(extra), Some(_)) => _ = extra.undecodable.insert(bytes.clone()),
            (None, Some(extra), None) => _ = extra.undecodable.remove(bytes),
            (None, None, _) => {}
        }
    }

    #[inline]
    pub(crate) fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&R>
    where
        K: Borrow<Q>,
    {
        self.by_key.get(key)
    }

    /// Returns the number of stored entries that reads do not show.
    pub(crate) fn hidden_len(&self) -> usize {
        self.extra.as_ref().map_or(0, |extra| extra.hidden.len())
    }

    /// Returns a filter for the entries that reads show.
    pub(crate) fn is_shown(&self) -> impl Fn(&(Blob, Blob)) -> bool + use<K, R> {
        let hidden = self.extra.as_ref().map(|extra| extra.hidden.clone());
        move |(key, _)| hidden.as_ref().is_none_or(|hidden| hidden.get(key).is_none())
    }

    /// Returns the keys of a range in this order, or `None` if the stored order serves.
    pub(crate) fn sorted(
        &self,
        range: &impl RangeBounds<K>,
        order: Option<Order<K>>,
    ) -> Option<Keys> {
        let (extra, sorted) = self.extra.as_ref().zip(self.in_order(order))?;
        let keys = sorted.range(range.start_bound(), range.end_bound());
        Some(extra.with_undecodable(keys, || bounds(range).ok()))
    }

    /// Returns the keys that `place` selects by their `Ord`, or `None` if the stored order serves.
    pub(crate) fn select(
        &self,
        place: &dyn Fn(&K) -> Ordering,
        stored: impl FnOnce() -> Bounds,
    ) -> Option<Keys>
    where
        K: Ord,
    {
        let (extra, sorted) = self.extra.as_ref().zip(self.in_order(order_of()))?;
        Some(extra.with_undecodable(sorted.select(place), || Some(stored())))
    }

    /// Like [`sorted`](Self::sorted) in the [known order](known_order), for JSON access.
    pub(crate) fn listed(&self, (from, to): &Bounds) -> Option<Keys> {
        // The bounds of a prefix are no keys.
        let key = |bound: &Bound<Blob>| match bound {
            Bound::Included(bytes) => K::decode_ordered(bytes).ok().map(Bound::Included),
            Bound::Excluded(bytes) => K::decode_ordered(bytes).ok().map(Bound::Excluded),
            Bound::Unbounded => Some(Bound::Unbounded),
        };
        let order = known_order()?;
        self.sorted(&(key(from)?, key(to)?), Some(order))
    }

    /// COL-51: replaces an encoded key by the spelling of its entry, and returns any further ones.
    pub(crate) fn respell(&self, bytes: &mut Blob) -> Vec<Blob> {
        let Some((extra, key)) = self.decoded(bytes) else { return Vec::new() };
        let mut known = Vec::from_iter(self.spellings(&key).into_iter().map(|(bytes, _)| bytes));
        let pending = lock(&extra.unapplied).get(&key).map(|it| it.spelling.clone());
        known.extend(pending.filter(|it| !known.contains(it)));
        let mut known = known.into_iter();
        *bytes = known.next().unwrap_or_else(|| bytes.clone());
        known.collect()
    }

    /// Like [`respell`](Self::respell), for a write that may create the entry.
    pub(crate) fn respell_new(&self, bytes: &mut Blob) -> Result<(), EncodeError> {
        let Some((extra, key)) = self.decoded(bytes) else { return Ok(()) };
        let stored = self.spellings(&key).into_iter().next().map(|(bytes, _)| bytes);
        if stored.is_none() && key.canonical().is_some_and(|form| form.is_unordered) {
            return Err(
                "a key cannot contain a hash container; use a `BTreeSet` or a sorted `Vec`".into(),
            );
        }
        let is_stored = stored.is_some();
        *bytes = extra.note(key, stored.unwrap_or_else(|| bytes.clone()), is_stored, true);
        Ok(())
    }

    /// Like [`respell`](Self::respell), for a removal.
    pub(crate) fn respell_removed(&self, bytes: &mut Blob) -> Vec<Blob> {
        let further = self.respell(bytes);
        if let Some((extra, key)) = self.decoded(bytes) {
            let is_stored = self.get(&key).is_some();
            extra.note(key, bytes.clone(), is_stored, false);
        }
        further
    }

    /// Makes a removal name all spellings of its keys.
    pub(crate) fn respell_all(&self, keys: &mut Vec<Blob>) {
        let further = Vec::from_iter(keys.iter_mut().flat_map(|key| self.respell_removed(key)));
        keys.extend(further);
    }

    /// Returns the index in this order, which the first call builds.
    fn in_order(&self, order: Option<Order<K>>) -> Option<&dyn Sorted<K>> {
        let (extra, order) = self.extra.as_ref().zip(order)?;
        let sorted = extra.sorted.get_or_init(|| {
            let mut sorted = order();
            for key in self.by_key.keys() {
                self.spellings(key).iter().for_each(|(bytes, _)| sorted.set(key, bytes, true));
            }
            sorted
        });
        Some(&**sorted)
    }

    fn set_spelling(&mut self, key: K, bytes: &Blob, value: Option<R>) {
        let mut all = self.spellings(&key);
        let Some(extra) = &mut self.extra else { return };
        if let Some(sorted) = extra.sorted.get_mut() {
            sorted.set(&key, bytes, value.is_some());
        }
        let was_absent = all.is_empty();
        all.iter().skip(1).for_each(|(it, _)| _ = extra.hidden.remove(it));
        all.retain(|(it, _)| it != bytes);
        let position = all.partition_point(|(it, _)| it < bytes);
        all.splice(position..position, value.map(|value| (bytes.clone(), value)));
        all.iter().skip(1).for_each(|(it, _)| _ = extra.hidden.insert(it.clone(), ()));
        let mut unapplied = lock(&extra.unapplied);
        if let Some(pending) = unapplied.get_mut(&key).filter(|_| was_absent != all.is_empty()) {
            pending.changes = pending.changes.saturating_sub(1);
            if pending.changes == 0 {
                unapplied.remove(&key);
            }
        }
        drop(unapplied);
        // An insert would keep the former key, which may have another encoding.
        self.by_key.remove(&key);
        extra.spellings.remove(&key);
        let Some((shown, value)) = all.first().cloned() else { return };
        if all.len() > 1 || !key.encode_ordered().is_ok_and(|bytes| bytes[..] == shown[..]) {
            extra.spellings.insert(key.clone(), all);
        }
        self.by_key.insert(key, value);
    }

    /// Returns the stored spellings of a key, the shown one first.
    fn spellings(&self, key: &K) -> Vec<(Blob, R)> {
        let only = || {
            let (key, value) = self.by_key.get_key_value(key)?;
            Some(vec![(key.encode_ordered().ok()?.into(), value.clone())])
        };
        let listed = self.extra.as_ref().and_then(|extra| extra.spellings.get(key));
        listed.cloned().or_else(only).unwrap_or_default()
    }

    fn decoded(&self, bytes: &Blob) -> Option<(&Extra<K, R>, K)> {
        Some((self.extra.as_ref()?, K::decode_ordered(bytes).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::key::encode_key;

    #[test]
    fn col_51_a_pending_insert_keeps_its_spelling_across_a_removal() {
        let [stored, other] = ["a/", "a"].map(|it| encode_key(&PathBuf::from(it)).expect("a key"));
        let mut index = KeyIndex::<PathBuf, ()>::new([(&stored, ())]);
        let sent = |index: &KeyIndex<_, _>| {
            let mut key = other.clone();
            index.respell_new(&mut key).map(|()| key).expect("accepted")
        };
        let remove = |index: &KeyIndex<_, _>| index.respell_all(&mut vec![other.clone()]);
        remove(&index);
        assert_eq!(sent(&index), stored);
        index.set(&stored, None);
        assert_eq!(sent(&index), stored, "the first insert follows the removal");
        index.set(&stored, Some(()));

        assert_eq!(sent(&index), stored, "this insert changes nothing, and causes no event");
        remove(&index);
        index.set(&stored, None);
        assert_eq!(sent(&index), other, "none is pending");
    }
}
