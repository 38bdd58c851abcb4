//! The replicated state of a priority queue.

use std::{
    any::type_name,
    marker::PhantomData,
    ops::Bound,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use mosaik_driver::groups::Index;
use mosaik_proto::{
    collections::{
        Blob, Ranking,
        ranking::{Came, Command, Ranked},
        store::Kind,
    },
    internal::invariants::{Check, Invariants},
};

use super::{Basis, Content, Prepared, RawChange, SessionNumber};
use crate::{
    Key, OrderedKey, Value,
    key::{Difference, EncodeError, is_plain},
    key_index::KeyIndex,
    priority_order,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// The number of writes to a replica whose priority is [probed](priority_order::probe).
const PROBES: u32 = 32;

/// The entries of a priority queue, ordered by priority and indexed by key.
pub(crate) struct QueueContent<P, K, V, const CAP: u64> {
    pub(crate) ranking: Ranking,
    pub(crate) by_key: KeyIndex<K, (Blob, Blob)>,
    /// The number of priorities that have passed the probe.
    probes: AtomicU32,
    types: PhantomData<fn() -> (P, V)>,
}

impl<P: OrderedKey, K: Key, V, const CAP: u64> QueueContent<P, K, V, CAP> {
    fn new(ranking: Ranking) -> Self {
        let entries = ranking.iter().filter_map(|(_, key)| Some((key, ranking.get(key)?.clone())));
        let by_key = KeyIndex::new(entries);
        Self { ranking, by_key, probes: AtomicU32::new(0), types: PhantomData }
    }

    /// Compares the priorities of a write with each other and with their stored neighbours.
    fn check(&self, priorities: Vec<&Blob>) -> Result<(), EncodeError> {
        let Some(first) = priorities.first().filter(|_| !is_plain::<P>()) else { return Ok(()) };
        if self.probes.load(Relaxed) < PROBES {
            priority_order::probe::<P>(first)?;
            self.probes.fetch_add(1, Relaxed);
        }
        let neighbours = priorities.iter().flat_map(|it| self.ranking.neighbours(it));
        priority_order::check::<P>(neighbours.chain(priorities.iter().copied()).collect())
    }

    /// The entry with the highest or the lowest priority.
    pub(crate) fn end(&self, highest: bool) -> Option<Ranked> {
        let mut all = self.ranking.iter();
        let (priority, key) = if highest { all.next_back() } else { all.next() }?.clone();
        let value = self.ranking.get(&key)?.1.clone();
        Some(Ranked { priority, key, value })
    }
}

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> Content for QueueContent<P, K, V, CAP> {
    type Command = Command;
    type Answer = Came;
    type At = Blob;
    type Key = K;
    type Raw = (Blob, Blob);
    type Value = (P, V);
    type State = Ranking;

    const KIND: Kind = Kind::Ranks;

    fn types() -> Types {
        let parameters = [
            Parameter::of::<P>("priority"),
            Parameter::of::<K>("key"),
            Parameter::of::<V>("value"),
        ];
        Types::new(&Self::type_name(), "mosaik.collections.priority-queue", parameters)
            .with_capacity(CAP)
    }

    fn type_name() -> String {
        format!("PriorityQueue<{}, {}, {}>", type_name::<P>(), type_name::<K>(), type_name::<V>())
    }

    fn empty(_: SessionNumber) -> Self {
        Self::new(Ranking::new(CAP))
    }

    fn apply(
        &mut self,
        command: Command,
        _: Index,
        mut on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Came> {
        let by_key = &mut self.by_key;
        let outcome = self.ranking.apply(command, |change| {
            by_key.set(&change.at, change.after.clone());
            on_change(change);
        });
        (outcome != Came::Out).then_some(outcome)
    }

    fn state(&self) -> &Ranking {
        &self.ranking
    }

    fn with_state(&self, ranking: Ranking) -> Self {
        Self::new(ranking.with_capacity(CAP))
    }

    fn entry_count(&self) -> usize {
        self.ranking.len()
    }

    fn keyed_count(&self) -> usize {
        self.entry_count()
    }

    fn entries_in(command: &Command) -> usize {
        match command {
            Command::Insert(entries) => entries.len(),
            _ => 1,
        }
    }

    fn check_invariants(&self, check: &Check) {
        self.ranking.check_invariants(check);
    }

    fn entries(&self) -> impl Iterator<Item = (Blob, (Blob, Blob))> + Send + use<P, K, V, CAP> {
        let all = self.ranking.clone().into_pages(false).flatten();
        all.map(|Ranked { priority, key, value }| (key, (priority, value)))
    }

    fn decode(key: &Blob, (priority, value): &(Blob, Blob)) -> Result<(K, (P, V)), Undecodable> {
        let entry = Entry { priority: Some(priority), key: Some(key), value };
        Ok((entry.key()?, (entry.priority()?, entry.value()?)))
    }

    fn prepares() -> bool {
        !is_plain::<K>() || !is_plain::<P>()
    }

    fn prepare<'a>(&self, command: &'a mut Command, _: Basis) -> Prepared<Vec<Difference<'a>>> {
        match command {
            Command::Insert(all) => {
                self.check(all.iter().map(|it| &it.priority).collect())?;
                all.iter_mut().try_for_each(|it| self.by_key.respell_new(&mut it.key))?;
            }
            Command::Prioritize(key, priority) => {
                self.check(vec![priority])?;
                self.by_key.respell(key);
            }
            Command::Update(key, _) => _ = self.by_key.respell(key),
            Command::Exchange { key, expected, .. } => {
                self.by_key.respell(key);
                let stored = self.ranking.get(key).map(|(_, value)| value);
                return Ok(Vec::from_iter(Difference::of::<V>(expected, stored)));
            }
            Command::Remove(keys) => self.by_key.respell_all(keys),
            Command::RemoveRange(from, to) => {
                let bounds = [&*from, to].into_iter().filter_map(|bound| match bound {
                    Bound::Included(it) | Bound::Excluded(it) => Some(it),
                    Bound::Unbounded => None,
                });
                self.check(bounds.collect())?;
            }
            Command::PopMin | Command::PopMax => {}
        }
        Ok(Vec::new())
    }

    fn compares(command: &Command) -> bool {
        matches!(command, Command::Exchange { .. })
    }

    fn size((priority, value): &(Blob, Blob)) -> usize {
        priority.len() + value.len()
    }

    fn key_bytes(key: &Blob) -> &[u8] {
        key
    }
}

/// Decodes the priority, key and value of an entry.
pub(crate) fn decoded<P: OrderedKey, K: Key, V: Value>(
    Ranked { priority, key, value }: &Ranked,
) -> Result<(P, K, V), Undecodable> {
    let entry = Entry { priority: Some(priority), key: Some(key), value };
    Ok((entry.priority()?, entry.key()?, entry.value()?))
}
