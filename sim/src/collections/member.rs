//! One node's handle of a collection, whatever kind it is.

use mosaik_collections as real;
use mosaik_collections::{StoreId, Version, When};
use mosaik_driver::{
    Network,
    groups::{Admin, GroupFuture, SyncError},
};
use mosaik_proto::internal::sorted::sort;

use super::{
    changes::{Following, behind, told},
    model::{CAPACITY, Kind},
    operations::{Answer, Entry, Op},
    transactions::{call_single, call_store, call_transact},
    write_results::{Writing, done, ended, exchanged, took},
};

/// One node's handle of a collection.
#[derive(Debug)]
#[expect(missing_docs, reason = "named as in `mosaik-collections`")]
pub enum Member<const IS_WRITER: bool> {
    Map(real::Map<i64, i64, IS_WRITER>),
    Set(real::Set<i64, IS_WRITER>),
    Vec(real::Vec<i64, IS_WRITER>),
    Cell(real::Cell<i64, IS_WRITER>),
    Once(real::Once<i64, IS_WRITER>),
    Queue(real::PriorityQueue<i64, i64, i64, { u64::MAX }, IS_WRITER>),
    Bounded(real::PriorityQueue<i64, i64, i64, CAPACITY, IS_WRITER>),
    Counter(real::Counter<IS_WRITER>),
    Leases(real::Map<i64, i64, IS_WRITER>),
    Store(Box<Maps<IS_WRITER>>),
}

/// A store with two maps, for the even keys and for the odd ones.
#[derive(Debug)]
pub struct Maps<const IS_WRITER: bool> {
    store: real::Store<IS_WRITER>,
    maps: [real::Map<i64, i64, IS_WRITER>; 2],
}

impl<const IS_WRITER: bool> Maps<IS_WRITER> {
    fn of(store: real::Store<IS_WRITER>) -> Box<Self> {
        let maps = ["one", "other"].map(|name| store.map(name));
        Box::new(Self { store, maps })
    }

    const fn map_of(&self, key: i64) -> &real::Map<i64, i64, IS_WRITER> {
        &self.maps[key.rem_euclid(2) as usize]
    }

    const fn when(&self) -> &When {
        self.store.when()
    }

    fn version(&self) -> Version {
        self.store.version()
    }

    fn admin(&self) -> Admin {
        self.store.admin()
    }

    fn sync(&self) -> GroupFuture<Result<Version, SyncError>> {
        self.store.sync()
    }
}

macro_rules! open {
    ($kind:ident, $open:ident($($with:expr),*)) => {
        match $kind {
            Kind::Map => Self::Map(real::Map::<i64, i64>::$open($($with),*)),
            Kind::Set => Self::Set(real::Set::<i64>::$open($($with),*)),
            Kind::Vec => Self::Vec(real::Vec::<i64>::$open($($with),*)),
            Kind::Cell => Self::Cell(real::Cell::<i64>::$open($($with),*)),
            Kind::Once => Self::Once(real::Once::<i64>::$open($($with),*)),
            Kind::Queue => Self::Queue(real::PriorityQueue::<i64, i64, i64>::$open($($with),*)),
            Kind::Bounded => {
                Self::Bounded(real::PriorityQueue::<i64, i64, i64, CAPACITY>::$open($($with),*))
            }
            Kind::Counter => Self::Counter(real::Counter::<true>::$open($($with),*)),
            Kind::Leases => Self::Leases(real::Map::<i64, i64>::$open($($with),*)),
            Kind::Store => Self::Store(Maps::of(real::Store::<true>::$open($($with),*))),
        }
    };
}

macro_rules! each {
    ($member:expr, $it:ident => $look:expr) => {
        match $member {
            Self::Map($it) => $look,
            Self::Set($it) => $look,
            Self::Vec($it) => $look,
            Self::Cell($it) => $look,
            Self::Once($it) => $look,
            Self::Queue($it) => $look,
            Self::Bounded($it) => $look,
            Self::Counter($it) => $look,
            Self::Leases($it) => $look,
            Self::Store($it) => $look,
        }
    };
}

/// Derives a separate id for `Kind::Leases`, which has the same types as `Kind::Map`.
fn name(kind: Kind, store: StoreId) -> StoreId {
    if kind == Kind::Leases { store.derive("leases") } else { store }
}

impl Member<false> {
    /// Opens a collection to read.
    #[must_use]
    pub fn reader(kind: Kind, network: &Network, store: StoreId) -> Self {
        open!(kind, reader(network, name(kind, store)))
    }
}

impl<const IS_WRITER: bool> Member<IS_WRITER> {
    /// Returns the collection's state conditions, which can be awaited.
    #[must_use]
    pub const fn when(&self) -> &When {
        each!(self, it => it.when())
    }

    /// Returns the version of the local replica.
    #[must_use]
    pub fn version(&self) -> u64 {
        each!(self, it => it.version()).0.0
    }

    pub(crate) fn admin(&self) -> Admin {
        each!(self, it => it.admin())
    }

    pub(crate) fn sync(&self) -> GroupFuture<Result<Version, SyncError>> {
        each!(self, it => it.sync())
    }

    /// Returns the version and contents of the local replica, or those of a new one until it has loaded.
    ///
    /// # Panics
    /// Panics if two reads of the same version disagree.
    #[must_use]
    pub fn look(&self) -> (u64, Vec<Entry>) {
        if !self.has_loaded() {
            return (
                0,
                matches!(self, Self::Counter(_)).then_some((0, 0, 0)).into_iter().collect(),
            );
        }
        loop {
            let version = self.version();
            let (entries, agree) = self.read();
            // What was applied in between may be in one read and not in the other.
            if self.version() == version {
                assert!(agree, "reads of version {version} differ from {entries:?}");
                return (version, entries);
            }
        }
    }

    /// The version of a key; `None` unless this is a map with versions.
    pub(super) fn version_of(&self, key: i64) -> Option<Option<u64>> {
        let entry = self.versioned_map(key)?.get_versioned(&key).ok()?;
        Some(entry.map(|entry| entry.version.0.0))
    }

    const fn versioned_map(&self, key: i64) -> Option<&real::Map<i64, i64, IS_WRITER>> {
        match self {
            Self::Leases(map) => Some(map),
            Self::Store(maps) => Some(maps.map_of(key)),
            _ => None,
        }
    }

    /// The changes after a version. In a store, those of the map `part`.
    pub(super) fn told_since(&self, version: u64, part: i64) -> Following {
        let behind = behind(version);
        let slot = |(): &(), value: &i64| (0, 0, *value);
        let ranked = |key: &i64, (priority, value): &(i64, i64)| (*priority, *key, *value);
        match self {
            Self::Map(it) | Self::Leases(it) => {
                told(it.changes_since(behind), |key, value| (0, *key, *value), |_| None)
            }
            Self::Set(it) => told(it.changes_since(behind), |key, ()| (0, *key, 0), |_| None),
            Self::Vec(it) => {
                told(it.changes_since(behind), |_, value| (0, 0, *value), |at| Some(*at as usize))
            }
            Self::Cell(it) => told(it.changes_since(behind), slot, |()| None),
            Self::Once(it) => told(it.changes_since(behind), slot, |()| None),
            Self::Counter(it) => told(it.changes_since(behind), slot, |()| None),
            Self::Queue(it) => told(it.changes_since(behind), ranked, |_| None),
            Self::Bounded(it) => told(it.changes_since(behind), ranked, |_| None),
            Self::Store(it) => told(
                it.map_of(part).changes_since(behind),
                |key, value| (0, *key, *value),
                |_| None,
            ),
        }
    }

    fn has_loaded(&self) -> bool {
        let error = match self {
            Self::Map(it) | Self::Leases(it) => it.try_len().err(),
            Self::Set(it) => it.try_len().err(),
            Self::Vec(it) => it.try_len().err(),
            Self::Cell(it) => it.try_get().err(),
            Self::Once(it) => it.try_get().err(),
            Self::Queue(it) => it.try_len().err(),
            Self::Bounded(it) => it.try_len().err(),
            Self::Counter(it) => it.try_get().err(),
            Self::Store(it) => it.maps[0].try_len().err(),
        };
        error.is_none()
    }

    /// Iterates over the contents. The flag is true if point reads agree with the iteration.
    fn read(&self) -> (Vec<Entry>, bool) {
        let slot = |value: Option<i64>| value.map(|value| (0, 0, value)).into_iter().collect();
        let (entries, agree): (Vec<Entry>, bool) = match self {
            Self::Map(map) | Self::Leases(map) => {
                let all: Vec<_> = map.iter().map(|(key, value)| (0, key, value)).collect();
                let agree = all.iter().all(|(_, key, value)| map.get(key) == Some(*value));
                (all, agree && map.len() == map.keys().count())
            }
            Self::Set(set) => {
                let all: Vec<_> = set.iter().map(|element| (0, element, 0)).collect();
                let agree = all.iter().all(|(_, element, _)| set.contains(element));
                (all, agree)
            }
            Self::Vec(row) => {
                let all: Vec<_> = row.iter().map(|value| (0, 0, value)).collect();
                let ends = (row.front(), row.back(), row.get(all.len() as u64));
                let same = |it: Option<&Entry>| it.map(|it| it.2);
                let agree = ends == (same(all.first()), same(all.last()), None);
                (all, agree)
            }
            Self::Cell(cell) => (slot(cell.get()), true),
            Self::Once(once) => (slot(once.get()), true),
            Self::Queue(queue) => ranks(queue),
            Self::Bounded(queue) => ranks(queue),
            Self::Counter(counter) => (slot(Some(counter.get())), true),
            Self::Store(store) => {
                let all = store.maps.iter().flat_map(real::Map::iter);
                let mut all: Vec<_> = all.map(|(key, value)| (0, key, value)).collect();
                sort(&mut all);
                let agree = all.iter().all(|(_, key, it)| store.map_of(*key).get(key) == Some(*it));
                (all, agree)
            }
        };
        let len = match self {
            Self::Map(map) | Self::Leases(map) => map.len(),
            Self::Store(store) => store.maps.iter().map(real::Map::len).sum(),
            Self::Set(set) => set.len(),
            Self::Vec(row) => row.len(),
            Self::Queue(queue) => queue.len(),
            Self::Bounded(queue) => queue.len(),
            Self::Cell(_) | Self::Once(_) | Self::Counter(_) => entries.len(),
        };
        let agree = agree && len == entries.len();
        (entries, agree)
    }
}

fn ranks<const CAP: u64, const W: bool>(
    queue: &real::PriorityQueue<i64, i64, i64, CAP, W>,
) -> (Vec<Entry>, bool) {
    let all: Vec<_> = queue.iter().collect();
    let single = |(priority, key, value): &Entry| {
        queue.get_priority(key) == Some(*priority) && queue.get(key) == Some(*value)
    };
    let ends = (queue.get_min(), queue.get_max()) == (all.first().copied(), all.last().copied());
    let agree = ends && all.iter().all(single) && queue.iter_desc().eq(all.iter().rev().copied());
    (all, agree)
}

impl Member<true> {
    /// Opens a collection to read and write.
    #[must_use]
    pub fn writer(kind: Kind, network: &Network, store: StoreId) -> Self {
        open!(kind, writer(network, name(kind, store)))
    }

    /// Tries to enable versions for the map that has this key. The model sees a write without effect.
    pub(super) async fn enable_versions(&self, key: i64) {
        if let Some(map) = self.versioned_map(key) {
            // Faults make this fail, and a later attempt follows.
            _ = map.enable_versions().await;
        }
    }

    /// Sends a write.
    ///
    /// # Panics
    /// If the collection has no such write.
    pub(super) fn call(&self, op: &Op) -> Writing {
        match self {
            Self::Map(map) | Self::Leases(map) => call_map(map, op),
            Self::Store(maps) => call_store(&maps.store, |key| maps.map_of(key), op),
            Self::Set(set) => match op {
                Op::Insert(all) => match all[..] {
                    [(_, element, _)] => done(set.insert(element)),
                    _ => done(set.extend(all.iter().map(|(_, element, _)| *element))),
                },
                Op::Remove(all) => match &all[..] {
                    [element] => done(set.remove(element)),
                    _ => done(set.remove_many(all.iter().copied())),
                },
                Op::Clear => done(set.clear()),
                other => panic!("a set has no {other:?}"),
            },
            Self::Vec(row) => call_row(row, op),
            Self::Cell(cell) => match op {
                Op::Set(value) => done(cell.write(*value)),
                Op::Exchange(_, expected, new) => exchanged(cell.compare_exchange(*expected, *new)),
                Op::Clear => done(cell.clear()),
                other => panic!("a cell has no {other:?}"),
            },
            Self::Once(once) => {
                let Op::Set(value) = op else { panic!("`Once` has no {op:?}") };
                exchanged(once.write(*value))
            }
            Self::Queue(queue) => call_queue(queue, op),
            Self::Bounded(queue) => call_queue(queue, op),
            Self::Counter(counter) => {
                let Op::Add(by) = op else { panic!("a counter has no {op:?}") };
                ended(counter.add(*by), |(version, sum)| (version, Answer::Sum(sum)))
            }
        }
    }
}

fn call_map(map: &real::Map<i64, i64>, op: &Op) -> Writing {
    match op {
        Op::Insert(all) => match all[..] {
            [(_, key, value)] => done(map.insert(key, value)),
            _ => done(map.extend(all.iter().map(|(_, key, value)| (*key, *value)))),
        },
        Op::Remove(keys) => match &keys[..] {
            [key] => done(map.remove(key)),
            _ => done(map.remove_many(keys.iter().copied())),
        },
        Op::Exchange(key, expected, new) => exchanged(map.compare_exchange(*key, *expected, *new)),
        Op::Clear => done(map.clear()),
        Op::Single(action, _) => call_single(map, *action),
        Op::Transact(when, then, or_else, _) => call_transact(map, when, then, or_else),
        other => panic!("a map has no {other:?}"),
    }
}

fn call_row(row: &real::Vec<i64>, op: &Op) -> Writing {
    match op {
        Op::PushBack(values) => match values[..] {
            [value] => done(row.push_back(value)),
            _ => done(row.extend(values.iter().copied())),
        },
        Op::PushFront(value) => done(row.push_front(*value)),
        Op::InsertAt(at, value) => done(row.insert(*at, *value)),
        Op::Swap(a, b) => done(row.swap(*a, *b)),
        Op::RemoveAt(at) => took(row.remove(*at), |value| (0, 0, value)),
        Op::PopFirst => took(row.pop_front(), |value| (0, 0, value)),
        Op::PopLast => took(row.pop_back(), |value| (0, 0, value)),
        Op::Truncate(to) => done(row.truncate(usize::try_from(*to).unwrap_or(usize::MAX))),
        Op::Clear => done(row.clear()),
        other => panic!("a vector has no {other:?}"),
    }
}

fn call_queue<const CAP: u64>(queue: &real::PriorityQueue<i64, i64, i64, CAP>, op: &Op) -> Writing {
    match op {
        Op::Insert(all) => match all[..] {
            [(priority, key, value)] => done(queue.insert(priority, key, value)),
            _ => done(queue.extend(all.iter().copied())),
        },
        Op::Remove(keys) => match &keys[..] {
            [key] => done(queue.remove(key)),
            _ => done(queue.remove_keys(keys.iter().copied())),
        },
        Op::Prioritize(key, priority) => done(queue.update_priority(key, *priority)),
        Op::Update(key, value) => done(queue.update_value(key, *value)),
        Op::Exchange(key, Some(expected), new) => {
            exchanged(queue.compare_exchange_value(key, *expected, *new))
        }
        Op::RemoveRange(from, to) => done(queue.remove_range(*from..*to)),
        Op::PopFirst => took(queue.pop_min(), |entry| entry),
        Op::PopLast => took(queue.pop_max(), |entry| entry),
        Op::Clear => done(queue.clear()),
        other => panic!("a queue has no {other:?}"),
    }
}
