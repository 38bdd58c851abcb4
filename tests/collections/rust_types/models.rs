//! Runs random operations on each collection and on its model from `std` (COL-49 to COL-51).

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    ops::{Bound, RangeBounds as _},
};

use futures::future::join;
use mosaik::{
    collections::{
        self, Condition, Error, Map, OrderedKey, PriorityQueue, Set, Step, Store, eventual,
    },
    driver::Network,
    proto::rng::Rng,
};
use mosaik_sim::Cluster;
use mosaik_testkit::seeds;

use super::{
    samples::{Accepted, Make, TABLE, VALUES, any_time},
    server,
};

struct Collections<K: OrderedKey> {
    store: Store,
    map: Map<K, u64>,
    set: Set<K>,
    loose: eventual::Map<K, u64>,
    by_key: PriorityQueue<u64, K, ()>,
    by_priority: PriorityQueue<K, u64, ()>,
    values: collections::Vec<K>,
}

struct Models<K> {
    map: BTreeMap<K, u64>,
    set: BTreeSet<K>,
    loose: BTreeMap<K, u64>,
    by_key: BTreeMap<K, u64>,
    by_priority: BTreeSet<(K, u64)>,
    values: Vec<K>,
}

struct Run<K> {
    sim: Cluster,
    rng: Rng,
    make: Make<K>,
    accepted: Accepted,
    models: Models<K>,
}

impl<K: OrderedKey> Collections<K> {
    fn open(sim: &mut Cluster, node: &Network) -> Self {
        let store = <Store>::new(node, "store");
        let this = Self {
            map: Map::new(node, "map"),
            set: store.set("set"),
            loose: eventual::Map::new(node, "loose"),
            by_key: store.priority_queue("by key"),
            by_priority: store.priority_queue("by priority"),
            values: store.vec("values"),
            store,
        };
        sim.wait(join(this.map.when().online(), this.set.when().online()));
        sim.wait(this.loose.when().loaded());
        this
    }
}

impl<K: OrderedKey + Debug> Run<K> {
    fn key(&mut self) -> K {
        (self.make)(self.rng.below(VALUES))
    }

    fn range(&mut self) -> (Bound<K>, Bound<K>) {
        let mut bound = || match self.rng.below(4) {
            0 => Bound::Unbounded,
            1 => Bound::Excluded(self.key()),
            _ => Bound::Included(self.key()),
        };
        (bound(), bound())
    }

    /// Returns `None` if the write is refused, which only a type below `needed` may be.
    fn write<T, R>(
        &mut self,
        needed: Accepted,
        write: impl Future<Output = Result<R, Error<T>>>,
    ) -> Option<R> {
        match self.sim.wait(write) {
            Err(Error::Encoding(..)) if self.accepted < needed => None,
            result => Some(result.expect("the write succeeds")),
        }
    }

    /// The writes of one step are pipelined, so the later ones cannot see the earlier ones.
    fn write_maps(&mut self, to: &Collections<K>, value: u64) {
        let keys = [self.key(), self.key(), self.key()];
        let [first, second, removed] = keys.clone();
        let inserts = [
            (to.map.insert(first.clone(), value), to.loose.insert(first, value)),
            (to.map.insert(second.clone(), !value), to.loose.insert(second, !value)),
        ];
        let removals = (to.map.remove(&removed), to.loose.remove(&removed));
        for ((map, loose), entry) in inserts.into_iter().zip(keys.into_iter().zip([value, !value]))
        {
            let written = self.write(Accepted::AsKey, map);
            self.models.map.extend(written.map(|_| entry.clone()));
            let written = self.write(Accepted::AsKey, loose);
            self.models.loose.extend(written.map(|_| entry));
        }
        if self.write(Accepted::AsKey, removals.0).is_some() {
            self.models.map.remove(&removed);
        }
        if self.write(Accepted::AsKey, removals.1).is_some() {
            self.models.loose.remove(&removed);
        }
    }

    fn write_conditionally(&mut self, to: &Collections<K>, value: u64) {
        let key = self.key();
        let exchange = to.map.compare_exchange(key.clone(), None, Some(value));
        if let Some(exchange) = self.write(Accepted::AsKey, exchange) {
            assert_eq!(exchange.matched(), !self.models.map.contains_key(&key), "{key:?}");
            self.models.map.entry(key.clone()).or_insert(value);
        }
        let toggle = to.store.transact().when(&to.set, Condition::Present(key.clone()));
        let toggle = toggle.then(&to.set, Step::Remove(key.clone()));
        let toggle = toggle.or_else(&to.set, Step::Insert(key.clone(), ()));
        if self.write(Accepted::AsKey, toggle.commit()).is_some() && !self.models.set.remove(&key) {
            self.models.set.insert(key);
        }
    }

    fn write_queues(&mut self, to: &Collections<K>, value: u64) {
        let key = self.key();
        if self.write(Accepted::AsKey, to.by_key.insert(value, key.clone(), ())).is_some() {
            self.models.by_key.insert(key.clone(), value);
        }
        if self.write(Accepted::AsKey, to.values.push_back(key.clone())).is_some() {
            self.models.values.push(key.clone());
        }
        let insert = to.by_priority.insert(key.clone(), value, ());
        if self.write(Accepted::Everywhere, insert).is_some() {
            self.models.by_priority.insert((key, value));
        }
        let key = self.key();
        let range = self.range();
        match self.rng.below(6) {
            0 if self.write(Accepted::AsKey, to.by_key.remove(&key)).is_some() => {
                self.models.by_key.remove(&key);
            }
            1 if self
                .write(Accepted::Everywhere, to.by_priority.remove_range(range.clone()))
                .is_some() =>
            {
                self.models.by_priority.retain(|(priority, _)| !range.contains(priority));
            }
            2 => {
                let popped = self.sim.wait(to.by_priority.pop_max()).expect("popped").item;
                assert_eq!(popped.map(|it| (it.0, it.1)), self.models.by_priority.pop_last());
            }
            _ => {}
        }
    }

    fn compare(&mut self, with: &Collections<K>) {
        let key = self.key();
        let range = self.range();
        let models = &self.models;
        let within = |map: &BTreeMap<K, u64>| {
            Vec::from_iter(map.clone().into_iter().filter(|(key, _)| range.contains(key)))
        };
        assert_eq!(Vec::from_iter(with.map.range(range.clone())), within(&models.map));
        assert!(with.loose.range(range.clone()).rev().eq(within(&models.loose).into_iter().rev()));
        let elements = models.set.iter().filter(|key| range.contains(key)).cloned().map(Ok);
        assert!(with.set.try_range(range.clone()).eq(elements));
        assert_eq!(BTreeMap::from_iter(&with.map), models.map);
        assert_eq!(with.map.get(&key), models.map.get(&key).copied());
        assert_eq!(with.loose.get(&key), models.loose.get(&key).copied());
        assert_eq!(with.by_key.get_priority(&key), models.by_key.get(&key).copied());
        assert_eq!(
            [with.map.len(), with.set.len(), with.loose.len(), with.by_key.len()],
            [models.map.len(), models.set.len(), models.loose.len(), models.by_key.len()],
        );
        let ranked = with.by_priority.iter().map(|(priority, key, ())| (priority, key));
        assert_eq!(Vec::from_iter(ranked), Vec::from_iter(models.by_priority.clone()));
        assert_eq!(Vec::from_iter(&with.values), models.values);
    }
}

fn check<K: OrderedKey + Debug>(seed: u64, accepted: Accepted, make: Make<K>) {
    println!("keys like {:?}", make(2));
    let (sim, host, mut node) = server(seed);
    let models = Models {
        map: BTreeMap::new(),
        set: BTreeSet::new(),
        loose: BTreeMap::new(),
        by_key: BTreeMap::new(),
        by_priority: BTreeSet::new(),
        values: Vec::new(),
    };
    let mut run = Run { sim, rng: seeds::rng(seed), make, accepted, models };
    // The second round begins with a snapshot, and the third with a log after it.
    for round in 0..3 {
        let collections = Collections::open(&mut run.sim, &node);
        for step in 0..12 {
            run.compare(&collections);
            run.write_maps(&collections, 100 * round + step);
            run.write_conditionally(&collections, 100 * round + step);
            run.write_queues(&collections, 100 * round + step);
        }
        if round == 0 {
            for compacted in
                [collections.map.compact(), collections.set.compact(), collections.loose.compact()]
            {
                run.sim.wait(compacted).expect("compacted");
            }
        }
        run.sim.stop(host);
        node = run.sim.start(host);
    }
}

#[test]
fn col_49_each_type_agrees_with_std_or_is_refused() {
    for seed in seeds::sweep(0..1, 40) {
        check(seed, Accepted::Everywhere, |n| (n as i8 % 3 - 1, n.to_string()));
        check(seed, Accepted::AsKey, any_time);
        for (accepted, make) in TABLE {
            check(seed, accepted, make);
        }
    }
}
