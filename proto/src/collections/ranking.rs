//! The state machine of a priority queue with unique keys.

use alloc::vec::Vec;
use core::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{
    Blob, Change, Decoder, Encoder, Exchanged, RestoreError, State,
    btree::{Tree, drain::Drain},
    checksum::Checksum,
};
use crate::support::invariants::{Check, Invariants};

/// An element of a priority queue: a key with its priority and value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranked {
    /// The element's priority, compared as bytes.
    pub priority: Blob,
    /// The element's unique key.
    pub key: Blob,
    /// The element's value.
    pub value: Blob,
}

/// A command for a [`Ranking`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Inserts or replaces elements, in order.
    Insert(Vec<Ranked>),
    /// Changes the priority of an existing key.
    Prioritize(Blob, Blob),
    /// Changes the value of an existing key.
    Update(Blob, Blob),
    /// Replaces the value of a key, or removes the key, if its value equals `expected`.
    Exchange {
        /// The key to update.
        key: Blob,
        /// The value that the key must currently have.
        expected: Blob,
        /// The new value, or `None` to remove the key.
        new: Option<Blob>,
    },
    /// Removes keys.
    Remove(Vec<Blob>),
    /// Removes all keys with priorities between two bounds.
    RemoveRange(Bound<Blob>, Bound<Blob>),
    /// Removes the key with the lowest priority.
    PopMin,
    /// Removes the key with the highest priority.
    PopMax,
}

/// The result of a [`Ranking`] command.
#[doc(alias = "result")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Came {
    /// The command was applied and has no result.
    Out,
    /// The result of a compare-and-swap.
    Exchanged(Exchanged),
    /// The element that was popped, or `None` if the queue was empty.
    Popped(Option<Ranked>),
}

/// A change of a key's priority or value.
pub type Changed = Change<Blob, (Blob, Blob)>;

/// A priority queue of unique keys with values. Ties are ordered by key, and clones share their
/// data.
#[doc(alias = "priority queue")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranking {
    keys: Tree<Blob, (Blob, Blob)>,
    ranks: Tree<(Blob, Blob), ()>,
    checksum: Checksum,
    capacity: u64,
}

impl Ranking {
    /// Creates a queue that holds up to `capacity` keys. Beyond that, the lowest priorities are
    /// evicted.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        let (keys, ranks, checksum) = (Tree::default(), Tree::default(), Checksum::default());
        Self { keys, ranks, checksum, capacity }
    }

    /// Changes the capacity. Keys beyond it are evicted by the next insertion.
    #[must_use]
    pub fn with_capacity(self, capacity: u64) -> Self {
        Self { capacity, ..self }
    }

    /// Applies a command, calling `on_change` for each change as it is made.
    pub fn apply(&mut self, command: Command, mut on_change: impl FnMut(Changed)) -> Came {
        let on_change = &mut on_change;
        match command {
            Command::Insert(all) => {
                for Ranked { priority, key, value } in all {
                    self.set(&key, Some((priority, value)), on_change);
                    while self.len() as u64 > self.capacity {
                        self.pop(false, on_change);
                    }
                }
            }
            Command::Prioritize(key, priority) => {
                let value = self.get(&key).map(|(_, value)| value.clone());
                if let Some(value) = value {
                    self.set(&key, Some((priority, value)), on_change);
                }
            }
            Command::Update(key, value) => self.update(&key, Some(value), on_change),
            Command::Exchange { key, expected, new } => {
                if self.get(&key).is_none_or(|(_, value)| *value != expected) {
                    return Came::Exchanged(Exchanged::No);
                }
                self.update(&key, new, on_change);
                return Came::Exchanged(Exchanged::Yes);
            }
            Command::Remove(keys) => keys.iter().for_each(|key| self.set(key, None, on_change)),
            Command::RemoveRange(from, to) => {
                let low = match &from {
                    Bound::Included(from) | Bound::Excluded(from) => {
                        Bound::Included((from.clone(), Blob::new()))
                    }
                    Bound::Unbounded => Bound::Unbounded,
                };
                let ranks = self.ranks.clone();
                for ((priority, key), ()) in ranks.range(low.as_ref(), Bound::Unbounded) {
                    let beyond = match &to {
                        Bound::Included(to) => priority > to,
                        Bound::Excluded(to) => priority >= to,
                        Bound::Unbounded => false,
                    };
                    if beyond {
                        break;
                    }
                    if !matches!(&from, Bound::Excluded(from) if priority == from) {
                        self.set(key, None, on_change);
                    }
                }
            }
            Command::PopMin => return Came::Popped(self.pop(false, on_change)),
            Command::PopMax => return Came::Popped(self.pop(true, on_change)),
        }
        Came::Out
    }

    fn update(&mut self, key: &Blob, value: Option<Blob>, on_change: &mut impl FnMut(Changed)) {
        let priority = self.get(key).map(|(priority, _)| priority.clone());
        if let Some(priority) = priority {
            self.set(key, value.map(|value| (priority, value)), on_change);
        }
    }

    fn set(
        &mut self,
        key: &Blob,
        after: Option<(Blob, Blob)>,
        on_change: &mut impl FnMut(Changed),
    ) {
        let before = self.keys.get(key).cloned();
        if before == after {
            return;
        }
        if let Some((priority, value)) = &before {
            self.checksum.take([key, priority, value]);
            self.ranks.remove(&(priority.clone(), key.clone()));
        }
        match &after {
            Some(after) => {
                self.checksum.add([key, &after.0, &after.1]);
                self.ranks.insert((after.0.clone(), key.clone()), ());
                self.keys.insert(key.clone(), after.clone());
            }
            None => {
                self.keys.remove(key);
            }
        }
        on_change(Change { at: key.clone(), before, after, ended: false });
    }

    fn pop(&mut self, highest: bool, on_change: &mut impl FnMut(Changed)) -> Option<Ranked> {
        let end = if highest { self.ranks.last() } else { self.ranks.first() };
        let (priority, key) = end.map(|(rank, ())| rank.clone())?;
        let (_, value) = self.keys.get(&key).cloned()?;
        self.set(&key, None, on_change);
        Some(Ranked { priority, key, value })
    }

    /// Returns the priority and the value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&(Blob, Blob)> {
        self.keys.get(key)
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns true if the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Returns the (priority, key) pairs in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &(Blob, Blob)> {
        self.ranks.iter().map(|(rank, ())| rank)
    }

    /// Returns the nearest priorities below and above this one.
    pub fn neighbours(&self, priority: &Blob) -> impl Iterator<Item = &Blob> {
        let (below, _) = self.ranks.locate(&(priority.clone(), Blob::new()));
        let successor = [priority, &[0][..]].concat().into();
        let (above, _) = self.ranks.locate(&(successor, Blob::new()));
        let indexes = below.checked_sub(1).into_iter().chain([above]);
        indexes.filter_map(|index| Some(&self.ranks.nth(index)?.0.0))
    }

    /// Returns all elements in ascending or descending order of priority, in pages.
    pub fn into_pages(self, descending: bool) -> impl Iterator<Item = Vec<Ranked>> {
        let mut sizes = super::page_sizes();
        let mut from = Some(Bound::Unbounded);
        core::iter::from_fn(move || {
            let from_here = from.take()?;
            let size = sizes.next()?;
            let ranked = |((priority, key), ()): (&(Blob, Blob), &())| {
                let value = self.get(key).map(|(_, value)| value.clone()).unwrap_or_default();
                Ranked { priority: priority.clone(), key: key.clone(), value }
            };
            let page: Vec<_> = if descending {
                let range = self.ranks.range(Bound::Unbounded, from_here.as_ref());
                range.rev().take(size).map(ranked).collect()
            } else {
                let range = self.ranks.range(from_here.as_ref(), Bound::Unbounded);
                range.take(size).map(ranked).collect()
            };
            let last = page.last().filter(|_| page.len() == size);
            from = last.map(|last| Bound::Excluded((last.priority.clone(), last.key.clone())));
            Some(page)
        })
    }
}

impl State for Ranking {
    fn bytes(&self) -> u64 {
        self.checksum.bytes()
    }

    fn digest(&self) -> u64 {
        self.checksum.get()
    }

    fn encoder(&self) -> Encoder {
        let mut keys = Drain::new(self.keys.clone());
        Encoder::new(move |sink| {
            let Some((key, (priority, value))) = keys.advance() else { return false };
            sink.put(&(priority, key, value));
            true
        })
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let mut ranking = Self::new(u64::MAX);
        while from.has_more() {
            let (priority, key, value) = from.decode::<(Blob, Blob, Blob)>()?;
            if ranking.keys.last().is_some_and(|(last, _)| *last >= key) {
                return Err(RestoreError::Order);
            }
            ranking.set(&key, Some((priority, value)), &mut |_| {});
        }
        Ok(ranking)
    }
}

impl Invariants for Ranking {
    fn check_invariants(&self, check: &Check) {
        let mut checksum = Checksum::default();
        for (key, (priority, value)) in check.each(self.keys.iter()) {
            let is_ranked = self.ranks.contains_key(&(priority.clone(), key.clone()));
            assert!(is_ranked, "{key:?} would never be popped");
            checksum.add([key, priority, value]);
            check.charge_hash(key.len() + priority.len() + value.len());
        }
        assert_eq!(self.ranks.len(), self.keys.len(), "ranked keys");
        assert_eq!(self.checksum, checksum, "the checksum of the priority queue");
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::{collection::vec, option, prelude::*};

    use super::*;

    fn word() -> impl Strategy<Value = Blob> {
        vec(0_u8..3, 0..3).prop_map(Blob::from)
    }

    fn bound() -> impl Strategy<Value = Bound<Blob>> {
        prop_oneof![
            word().prop_map(Bound::Included),
            word().prop_map(Bound::Excluded),
            Just(Bound::Unbounded),
        ]
    }

    fn ranked() -> impl Strategy<Value = Ranked> {
        (word(), word(), word()).prop_map(|(priority, key, value)| Ranked { priority, key, value })
    }

    fn command() -> impl Strategy<Value = Command> {
        prop_oneof![
            8 => vec(ranked(), 0..5).prop_map(Command::Insert),
            2 => (word(), word()).prop_map(|(key, priority)| Command::Prioritize(key, priority)),
            2 => (word(), word()).prop_map(|(key, value)| Command::Update(key, value)),
            4 => (word(), word(), option::of(word()))
                .prop_map(|(key, expected, new)| Command::Exchange { key, expected, new }),
            2 => vec(word(), 0..3).prop_map(Command::Remove),
            2 => (bound(), bound()).prop_map(|(from, to)| Command::RemoveRange(from, to)),
            2 => Just(Command::PopMin),
            2 => Just(Command::PopMax),
        ]
    }

    /// A reference model: a plain map that is scanned for the lowest and highest priority.
    #[derive(Clone, Debug, Default)]
    struct Model(BTreeMap<Blob, (Blob, Blob)>);

    impl Model {
        fn pop(&mut self, highest: bool) -> Option<Ranked> {
            let ranks = self.0.iter().map(|(key, (priority, _))| (priority.clone(), key.clone()));
            let (priority, key) = if highest { ranks.max() } else { ranks.min() }?;
            let (_, value) = self.0.remove(&key)?;
            Some(Ranked { priority, key, value })
        }

        fn apply(&mut self, command: Command, capacity: usize) -> Came {
            match command {
                Command::Insert(all) => {
                    for Ranked { priority, key, value } in all {
                        self.0.insert(key, (priority, value));
                        if self.0.len() > capacity {
                            self.pop(false);
                        }
                    }
                }
                Command::Prioritize(key, priority) => {
                    self.0.entry(key).and_modify(|it| it.0 = priority);
                }
                Command::Update(key, value) => {
                    self.0.entry(key).and_modify(|it| it.1 = value);
                }
                Command::Exchange { key, expected, new } => {
                    let Some(it) = self.0.get_mut(&key).filter(|it| it.1 == expected) else {
                        return Came::Exchanged(Exchanged::No);
                    };
                    match new {
                        Some(new) => it.1 = new,
                        None => {
                            self.0.remove(&key);
                        }
                    }
                    return Came::Exchanged(Exchanged::Yes);
                }
                Command::Remove(keys) => self.0.retain(|key, _| !keys.contains(key)),
                Command::RemoveRange(from, to) => {
                    let above = |it: &Blob| match &from {
                        Bound::Included(from) => it >= from,
                        Bound::Excluded(from) => it > from,
                        Bound::Unbounded => true,
                    };
                    let below = |it: &Blob| match &to {
                        Bound::Included(to) => it <= to,
                        Bound::Excluded(to) => it < to,
                        Bound::Unbounded => true,
                    };
                    self.0.retain(|_, (priority, _)| !(above(priority) && below(priority)));
                }
                Command::PopMin => return Came::Popped(self.pop(false)),
                Command::PopMax => return Came::Popped(self.pop(true)),
            }
            Came::Out
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(200))]

        /// The priority queue behaves like the reference model.
        #[test]
        fn a_ranking_is_a_map_with_an_order(
            capacity in 0_usize..12,
            commands in vec(command(), 0..40),
        ) {
            let (mut ranking, mut model) = (Ranking::new(capacity as u64), Model::default());
            let mut told = BTreeMap::new();
            for command in commands {
                let came = ranking.apply(command.clone(), |change| {
                    assert_eq!(told.get(&change.at), change.before.as_ref());
                    match change.after {
                        Some(after) => told.insert(change.at, after),
                        None => told.remove(&change.at),
                    };
                });
                prop_assert_eq!(came, model.apply(command, capacity));
                prop_assert!(ranking.keys.iter().eq(&model.0) && told == model.0);
                let mut ranks: Vec<_> =
                    model.0.iter().map(|(key, (priority, _))| (priority, key)).collect();
                ranks.sort_unstable();
                prop_assert!(ranking.iter().map(|(priority, key)| (priority, key)).eq(ranks));
            }
            let mut bytes = Vec::new();
            ranking.encoder().write(&mut bytes);
            prop_assert_eq!(Ranking::decode(&mut Decoder::of(&bytes)).map(|it| it.with_capacity(capacity as u64)), Ok(ranking));
        }
    }
}
