//! The replicated state of maps and sets.

use std::{
    any::type_name,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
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
        table::{Command, Condition, KeyHash, Lookup, Step},
    },
    internal::{
        abilities::GUARDED_WRITES,
        invariants::{Check, Invariants},
    },
    time::Instant,
};

use super::{Basis, Content, Prepared, RawChange, RawEntries, SessionNumber, leases::Leases};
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

    fn respell(&self, command: &mut Command) -> Result<(), EncodeError> {
        match command {
            Command::Insert(pairs) => {
                pairs.iter_mut().try_for_each(|(key, _)| self.by_key.respell_new(key))?;
            }
            Command::Remove(keys) => self.by_key.respell_all(keys),
            Command::Transact { then, or_else, .. } => {
                self.respell_steps(then)?;
                self.respell_steps(or_else)?;
            }
            _ => {}
        }
        Ok(())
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
        former.table = self.table.clear(at);
        swap(&mut self.by_key, &mut former.by_key);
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

    fn may_refuse(command: &Command) -> bool {
        let on_absence =
            |it: &Condition| matches!(it, Condition::Is(_, None) | Condition::Absent(..));
        Self::prepares()
            && matches!(command, Command::Transact { when, .. } if when.iter().any(on_absence))
    }

    fn is_refusal(answer: &Exchanged) -> bool {
        *answer == Exchanged::Undecided
    }

    fn prepare<'a>(&self, command: &'a mut Command, basis: Basis) -> Prepared<Vec<Difference<'a>>> {
        let is_guarded = self.table.is_guarded();
        let is_guarded = is_guarded || Self::may_refuse(command) && basis.allows_gated(false)?;
        if Self::prepares() {
            self.respell(command)?;
            if is_guarded {
                list_additions::<K>(command);
            }
        }
        let Command::Transact { when, .. } = command else { return Ok(Vec::new()) };
        when.iter_mut().filter_map(|it| self.prepare_condition(it, basis).transpose()).collect()
    }

    fn prepare_condition<'a>(
        &self,
        condition: &'a mut Condition,
        basis: Basis,
    ) -> Prepared<Option<Difference<'a>>> {
        if let Condition::Is(key, _)
        | Condition::Present(key)
        | Condition::Version(key, _)
        | Condition::Absent(key, _) = condition
        {
            self.by_key.respell(key);
        }
        if let Condition::Is(key, None) | Condition::Absent(key, _) = condition
            && Self::prepares()
            && basis.allows_gated(self.table.is_guarded())?
            && let Some(hash) = key_hash::<K>(key)
        {
            let lookup = Lookup { key: hash, at: basis.at, digest: self.table.digest() };
            *condition = Condition::Absent(take(key), lookup);
        }
        let Condition::Is(key, Some(expected)) = condition else { return Ok(None) };
        Ok(Difference::of::<V>(expected, self.table.get(key)))
    }

    fn size(raw: &Blob) -> usize {
        raw.len()
    }

    fn key_bytes(key: &Blob) -> &[u8] {
        key
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        if self.table.is_guarded() {
            here.require(GUARDED_WRITES);
        }
        self.leases.upkeep(&self.table, here)
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }
}

/// COL-58: lists the keys that a command may add, so that it leaves the lookups of other keys valid.
fn list_additions<K: Key>(command: &mut Command) {
    /// A larger write makes every lookup in flight begin again, and does not grow.
    const KEYS_MAX: usize = 1_024;
    if Entries::<K, ()>::entries_in(command) > KEYS_MAX {
        return;
    }
    if let Command::Insert(pairs) = command {
        let then = take(pairs).into_iter().map(|(key, value)| Step::Set(key, value)).collect();
        *command = Command::Transact { when: Vec::new(), then, or_else: Vec::new() };
    }
    let Command::Transact { when, then, or_else } = command else { return };
    let added = then.iter().chain(&*or_else).filter_map(|step| match step {
        Step::Set(key, _) | Step::Lend(key, ..) => Some(key_hash::<K>(key)),
        _ => None,
    });
    when.retain(|condition| !matches!(condition, Condition::Adds(_)));
    when.extend(added.collect::<Option<Vec<_>>>().filter(|it| !it.is_empty()).map(Condition::Adds));
}

/// The hasher has no random seed, so all nodes get the same hash for equal keys.
fn key_hash<K: Key>(bytes: &Blob) -> Option<KeyHash> {
    let of_key =
        BuildHasherDefault::<DefaultHasher>::new().hash_one(K::decode_ordered(bytes).ok()?);
    Some(KeyHash::new(of_key, bytes))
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
