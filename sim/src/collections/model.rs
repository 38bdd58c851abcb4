//! The sequential reference model, built on the standard library's collections.

use std::collections::{BTreeMap, BTreeSet};

use mosaik_proto::internal::sorted::sort;
use serde::{Deserialize, Serialize};

use super::{
    leases::Leases,
    operations::{Answer, Entry, Op},
};

/// The capacity of [`Kind::Bounded`].
pub const CAPACITY: u64 = 6;

/// A kind of collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named as in `mosaik-collections`")]
pub enum Kind {
    Map,
    Set,
    Vec,
    Cell,
    Once,
    Queue,
    /// A queue of [`CAPACITY`] keys.
    Bounded,
    Counter,
    /// A map with TTLs, ephemeral entries, transactions and entry versions.
    Leases,
    /// A store with two such maps: one for the even keys, one for the odd ones.
    Store,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 10] = [
        Self::Map,
        Self::Set,
        Self::Vec,
        Self::Cell,
        Self::Once,
        Self::Queue,
        Self::Bounded,
        Self::Counter,
        Self::Leases,
        Self::Store,
    ];
}

/// The reference model of one collection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "named as in `mosaik-collections`")]
pub enum Model {
    Map(BTreeMap<i64, i64>),
    Set(BTreeSet<i64>),
    Vec(Vec<i64>),
    Cell(Option<i64>),
    Once(Option<i64>),
    /// Keys with their priorities and values, and how many there may be.
    Queue(BTreeMap<i64, (i64, i64)>, usize),
    Counter(i64),
    /// A map, or all maps of a store.
    Leases(Leases),
}

impl Model {
    /// An empty collection.
    #[must_use]
    pub const fn new(kind: Kind) -> Self {
        match kind {
            Kind::Map => Self::Map(BTreeMap::new()),
            Kind::Set => Self::Set(BTreeSet::new()),
            Kind::Vec => Self::Vec(Vec::new()),
            Kind::Cell => Self::Cell(None),
            Kind::Once => Self::Once(None),
            Kind::Queue => Self::Queue(BTreeMap::new(), usize::MAX),
            Kind::Bounded => Self::Queue(BTreeMap::new(), CAPACITY as usize),
            Kind::Counter => Self::Counter(0),
            Kind::Leases | Kind::Store => Self::Leases(Leases::new()),
        }
    }

    /// The content in the collection's order.
    #[must_use]
    pub fn entries(&self) -> Vec<Entry> {
        match self {
            Self::Map(map) => map.iter().map(|(key, value)| (0, *key, *value)).collect(),
            Self::Set(set) => set.iter().map(|element| (0, *element, 0)).collect(),
            Self::Vec(row) => row.iter().map(|value| (0, 0, *value)).collect(),
            Self::Cell(slot) | Self::Once(slot) => slot.iter().map(|it| (0, 0, *it)).collect(),
            Self::Queue(keys, _) => {
                let mut all: Vec<_> =
                    keys.iter().map(|(key, (p, value))| (*p, *key, *value)).collect();
                sort(&mut all);
                all
            }
            Self::Counter(sum) => vec![(0, 0, *sum)],
            Self::Leases(map) => map.entries(),
        }
    }

    /// Carries out a write as this version.
    ///
    /// # Panics
    /// If the collection has no such write.
    pub fn apply(&mut self, op: &Op, version: u64) -> Answer {
        match self {
            Self::Map(map) => return apply_to_map(map, op),
            Self::Set(set) => match op {
                Op::Insert(all) => set.extend(all.iter().map(|(_, element, _)| *element)),
                Op::Remove(all) => set.retain(|element| !all.contains(element)),
                Op::Clear => set.clear(),
                other => panic!("a set has no {other:?}"),
            },
            Self::Vec(row) => return apply_to_row(row, op),
            Self::Cell(slot) => match op {
                Op::Set(value) => *slot = Some(*value),
                Op::Clear => *slot = None,
                Op::Exchange(_, expected, new) => {
                    let matched = slot == expected;
                    if matched {
                        *slot = *new;
                    }
                    return Answer::Matched(matched);
                }
                other => panic!("a cell has no {other:?}"),
            },
            Self::Once(slot) => {
                let Op::Set(value) = op else { panic!("`Once` has no {op:?}") };
                let first = slot.is_none();
                slot.get_or_insert(*value);
                return Answer::Matched(first);
            }
            Self::Queue(keys, capacity) => return apply_to_queue(keys, *capacity, op),
            Self::Counter(sum) => {
                let Op::Add(by) = op else { panic!("a counter has no {op:?}") };
                let Some(new) = sum.checked_add(*by) else { return Answer::Nowhere };
                *sum = new;
                return Answer::Sum(*sum);
            }
            Self::Leases(map) => return map.apply(op, version),
        }
        Answer::Done
    }
}

fn apply_to_map(map: &mut BTreeMap<i64, i64>, op: &Op) -> Answer {
    match op {
        Op::Insert(all) => map.extend(all.iter().map(|(_, key, value)| (*key, *value))),
        Op::Remove(all) => map.retain(|key, _| !all.contains(key)),
        Op::Clear => map.clear(),
        Op::Exchange(key, expected, new) => {
            let matched = map.get(key) == expected.as_ref();
            match new {
                Some(new) if matched => drop(map.insert(*key, *new)),
                None if matched => drop(map.remove(key)),
                _ => {}
            }
            return Answer::Matched(matched);
        }
        other => panic!("a map has no {other:?}"),
    }
    Answer::Done
}

fn apply_to_row(row: &mut Vec<i64>, op: &Op) -> Answer {
    // An index that does not fit in `usize` is simply out of range.
    let place = |at: &u64| usize::try_from(*at).unwrap_or(usize::MAX);
    let took = |value: Option<i64>| Answer::Took(value.map(|value| (0, 0, value)));
    match op {
        Op::PushBack(values) => row.extend(values),
        Op::PushFront(value) => row.insert(0, *value),
        Op::InsertAt(at, _) if place(at) > row.len() => return Answer::Nowhere,
        Op::InsertAt(at, value) => row.insert(place(at), *value),
        Op::Swap(a, b) if place(a).max(place(b)) < row.len() => row.swap(place(a), place(b)),
        Op::Swap(..) => {}
        Op::RemoveAt(at) if place(at) < row.len() => return took(Some(row.remove(place(at)))),
        Op::RemoveAt(_) => return took(None),
        Op::PopFirst if row.is_empty() => return took(None),
        Op::PopFirst => return took(Some(row.remove(0))),
        Op::PopLast => return took(row.pop()),
        Op::Truncate(to) => row.truncate(place(to)),
        Op::Clear => row.clear(),
        other => panic!("a vector has no {other:?}"),
    }
    Answer::Done
}

fn apply_to_queue(keys: &mut BTreeMap<i64, (i64, i64)>, capacity: usize, op: &Op) -> Answer {
    let ends = |keys: &BTreeMap<i64, (i64, i64)>| {
        let ranks = || keys.iter().map(|(key, (priority, value))| (*priority, *key, *value));
        (ranks().min(), ranks().max())
    };
    match op {
        Op::Insert(all) => {
            for (priority, key, value) in all {
                keys.insert(*key, (*priority, *value));
                if keys.len() > capacity
                    && let (Some((_, lowest, _)), _) = ends(keys)
                {
                    keys.remove(&lowest);
                }
            }
        }
        Op::Remove(all) => keys.retain(|key, _| !all.contains(key)),
        Op::RemoveRange(from, to) => keys.retain(|_, (at, _)| *at < *from || *at >= *to),
        Op::Clear => keys.clear(),
        Op::Prioritize(key, priority) => {
            keys.entry(*key).and_modify(|it| it.0 = *priority);
        }
        Op::Update(key, value) => {
            keys.entry(*key).and_modify(|it| it.1 = *value);
        }
        Op::Exchange(key, expected, new) => {
            let matched = keys.get(key).map(|(_, value)| *value) == *expected;
            match (keys.get_mut(key), new) {
                (Some(it), Some(new)) if matched => it.1 = *new,
                (Some(_), None) if matched => drop(keys.remove(key)),
                _ => {}
            }
            return Answer::Matched(matched);
        }
        Op::PopFirst | Op::PopLast => {
            let (lowest, highest) = ends(keys);
            let taken = if *op == Op::PopFirst { lowest } else { highest };
            taken.map(|(_, key, _)| keys.remove(&key));
            return Answer::Took(taken);
        }
        other => panic!("a queue has no {other:?}"),
    }
    Answer::Done
}
