//! The replicated state of maps and sets.

use std::{
    any::type_name,
    marker::PhantomData,
    mem::{swap, take},
    ops::Bound,
    time::Duration,
};

use mosaik_driver::{
    groups::{Here, Index, Upkeep},
    internal::outlined::Outlined,
};
use mosaik_proto::{
    collections::{
        Blob, Encoder, Exchanged, Expiry, Lease, State, Table, page_sizes,
        store::Kind,
        table::{Command, Condition, Step},
    },
    internal::invariants::{Check, Invariants},
    time::Instant,
};

use super::{Content, RawChange, RawEntries, SessionNumber, leases::Leases};
use crate::{
    Key, KeySelection, Value,
    key::{Difference, EncodeError, is_plain},
    key_index::KeyIndex,
    key_order::Keys,
    prefix::Bounds,
    types::{Parameter, Types},
    undecodable::{Entry, Undecodable},
};

/// The entries of a map, as an ordered table and a hash index. A set has `()` values.
pub(crate) struct Entries<K, V> {
    pub(crate) table: Table,
    pub(crate) by_key: KeyIndex<K, Blob>,
    leases: Outlined<Leases>,
    value: PhantomData<fn() -> V>,
}

impl<K, V> Entries<K, V> {
    /// Returns the session that owns this member's ephemeral entries.
    pub(crate) fn session(&self) -> SessionNumber {
        self.leases.session()
    }

    /// Returns what is left of a key's TTL.
    pub(crate) fn remaining(&self, key: &[u8], now: Instant) -> Option<Duration> {
        self.leases.expiry.remaining(&self.table, key, now)
    }
}

/// A snapshot of encoded entries.
pub type Snapshot = Box<dyn DoubleEndedIterator<Item = (Blob, Blob)> + Send + Sync>;

impl<K: Key, V: Value> Entries<K, V> {
    /// Returns the number of distinct keys.
    pub(crate) fn len(&self) -> usize {
        self.table.len() - self.by_key.hidden_len()
    }

    /// Returns the entries of the keys that the index has `sorted`, or else those within the `stored` bounds.
    pub(crate) fn scan(
        &self,
        sorted: impl FnOnce(&KeyIndex<K, Blob>) -> Option<Keys>,
        stored: impl FnOnce() -> Bounds,
    ) -> Snapshot {
        sorted(&self.by_key).map_or_else(|| self.stored(stored()), |keys| self.with_keys(keys))
    }

    fn with_keys(&self, keys: Keys) -> Snapshot {
        let table = self.table.clone();
        let entries =
            keys.filter_map(move |key| table.get(&key).cloned().map(|value| (key, value)));
        Box::new(entries.filter(self.by_key.is_shown()))
    }

    /// Returns the entries between two bounds in the stored order.
    fn stored(&self, bounds: Bounds) -> Snapshot {
        Box::new(between(self.table.clone(), bounds).filter(self.by_key.is_shown()))
    }

    fn respell_steps(&self, steps: &mut Vec<Step>) -> Result<(), EncodeError> {
        for mut step in take(steps) {
            match &mut step {
                Step::Set(key, _) | Step::Lend(key, ..) => self.by_key.respell_new(key)?,
                Step::Update(key, _) | Step::Renew(key) => _ = self.by_key.respell(key),
                Step::Remove(key) => {
                    steps.extend(self.by_key.respell_removed(key).into_iter().map(Step::Remove))
                }
            }
            steps.push(step);
        }
        Ok(())
    }
}

impl<K: Key, V: Value> Content for Entries<K, V> {
    type Command = Command;
    type Answer = Exchanged;
    type At = Blob;
    type Key = K;
    type Raw = Blob;
    type Value = V;
    type State = Table;

    const KIND: Kind = Kind::Entries;

    fn types() -> Types {
        let parameters = [Parameter::of::<K>("key"), Parameter::of::<V>("value")];
        Types::new(&Self::type_name(), "mosaik.collections.map", parameters)
    }

    fn type_name() -> String {
        match (type_name::<K>(), type_name::<V>()) {
            (key, "()") => format!("Set<{key}>"),
            (key, value) => format!("Map<{key}, {value}>"),
        }
    }

    fn empty(session: SessionNumber) -> Self {
        Self {
            table: Table::default(),
            by_key: KeyIndex::new([]),
            leases: Outlined::new(Leases::new(session)),
            value: PhantomData,
        }
    }

    fn apply(
        &mut self,
        command: Command,
        at: Index,
        mut on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Exchanged> {
        let conditional = matches!(command, Command::Transact { .. });
        self.leases.note(&command);
        let by_key = &mut self.by_key;
        // Write step 11, for a map. The table changes by bytes alone, so members agree even if one
        // cannot decode a key. Only the index for local lookups needs the key's type. Values are
        // decoded when they are read.
        let exchanged = self.table.apply(command, at, |change| {
            by_key.set(&change.at, change.after.clone());
            on_change(change);
        });
        conditional.then_some(exchanged)
    }

    fn take_if_cleared(&mut self, command: &Command, at: Index) -> Option<Self> {
        if !matches!(command, Command::Clear) {
            return None;
        }
        self.leases.note(command);
        let mut former = Self::empty(self.session());
        swap(&mut self.table, &mut former.table);
        swap(&mut self.by_key, &mut former.by_key);
        if former.table.has_versions() {
            self.table.apply(Command::EnableVersions, at, drop);
        }
        Some(former)
    }

    fn state(&self) -> &Table {
        &self.table
    }

    fn with_state(&self, table: Table) -> Self {
        let by_key = KeyIndex::new(table.iter().map(|(key, value)| (key, value.clone())));
        let leases = Outlined::new(self.leases.restored());
        Self { by_key, table, leases, value: PhantomData }
    }

    fn freeze(&self) -> Encoder {
        self.leases.on_snapshot();
        self.table.encoder()
    }

    fn entry_count(&self) -> usize {
        self.table.len()
    }

    fn keyed_count(&self) -> usize {
        self.entry_count()
    }

    fn entries_in(command: &Command) -> usize {
        match command {
            Command::Insert(entries) => entries.len(),
            Command::Transact { then, or_else, .. } => then.len().max(or_else.len()),
            _ => 1,
        }
    }

    fn check_invariants(&self, check: &Check) {
        self.table.check_invariants(check);
        self.leases.expiry.check_invariants(&self.table, check);
    }

    fn entries(&self) -> impl Iterator<Item = (Blob, Blob)> + Send + use<K, V> {
        self.stored(ALL)
    }

    fn selected(&self, selection: &KeySelection) -> RawEntries<Self> {
        Box::new(selected(&self.table, selection).filter(self.by_key.is_shown()))
    }

    fn decode(key: &Blob, value: &Blob) -> Result<(K, V), Undecodable> {
        let entry = Entry::keyed(key, value);
        Ok((entry.key()?, entry.value()?))
    }

    fn prepares() -> bool {
        !is_plain::<K>()
    }

    fn compares(command: &Command) -> bool {
        let on_value = |condition: &Condition| matches!(condition, Condition::Is(_, Some(_)));
        matches!(command, Command::Transact { when, .. } if when.iter().any(on_value))
    }

    fn prepare<'a>(&self, command: &'a mut Command) -> Result<Vec<Difference<'a>>, EncodeError> {
        match command {
            Command::Insert(pairs) => {
                pairs.iter_mut().try_for_each(|(key, _)| self.by_key.respell_new(key))?;
            }
            Command::Remove(keys) => self.by_key.respell_all(keys),
            Command::Transact { when, then, or_else } => {
                let differences = when.iter_mut().filter_map(|it| self.prepare_condition(it));
                let differences = differences.collect();
                if Self::prepares() {
                    self.respell_steps(then)?;
                    self.respell_steps(or_else)?;
                }
                return Ok(differences);
            }
            _ => {}
        }
        Ok(Vec::new())
    }

    fn prepare_condition<'a>(&self, condition: &'a mut Condition) -> Option<Difference<'a>> {
        if let Condition::Is(key, _) | Condition::Present(key) | Condition::Version(key, _) =
            condition
        {
            self.by_key.respell(key);
        }
        let Condition::Is(key, Some(expected)) = condition else { return None };
        Difference::of::<V>(expected, self.table.get(key))
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }

    fn key_bytes(key: &Blob) -> &[u8] {
        key
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        self.leases.upkeep(&self.table, here)
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }
}

fn selected(
    table: &Table,
    selection: &KeySelection,
) -> Box<dyn Iterator<Item = (Blob, Blob)> + Send> {
    let table = table.clone();
    Box::new(selection.entries(move |bounds| between(table, bounds)))
}

/// The range that contains every key.
const ALL: Bounds = (Bound::Unbounded, Bound::Unbounded);

/// Returns a step that inserts an entry with a TTL.
pub(crate) fn ttl_step(key: Blob, value: Blob, ttl: Duration) -> Step {
    Step::Lend(key, value, Lease::of(ttl))
}

/// Iterates over the entries of `table` between two bounds, copying one page at a time.
fn between(table: Table, (from, to): Bounds) -> impl DoubleEndedIterator<Item = (Blob, Blob)> {
    Pages { table, from, to, sizes: page_sizes() }.flatten()
}

/// The entries that are left between two bounds.
struct Pages<S> {
    table: Table,
    from: Bound<Blob>,
    to: Bound<Blob>,
    sizes: S,
}

impl<S: Iterator<Item = usize>> Iterator for Pages<S> {
    type Item = Vec<(Blob, Blob)>;

    fn next(&mut self) -> Option<Self::Item> {
        let entries = self.table.range(self.from.clone(), self.to.clone()).take(self.sizes.next()?);
        let page = Vec::from_iter(entries.map(|(key, value)| (key.clone(), value.clone())));
        self.from = Bound::Excluded(page.last()?.0.clone());
        Some(page)
    }
}

impl<S: Iterator<Item = usize>> DoubleEndedIterator for Pages<S> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let entries = self.table.range(self.from.clone(), self.to.clone()).rev();
        let entries = entries.take(self.sizes.next()?);
        let mut page = Vec::from_iter(entries.map(|(key, value)| (key.clone(), value.clone())));
        self.to = Bound::Excluded(page.last()?.0.clone());
        page.reverse();
        Some(page)
    }
}
