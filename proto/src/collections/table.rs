//! The state machine of a sorted map. A set is a map with empty values.

mod additions;
mod invariants;
mod versions;

use alloc::{boxed::Box, vec::Vec};
use core::ops::Bound;

use serde::{Deserialize, Serialize};

pub use self::additions::{KeyHash, Lookup};
use self::{additions::Additions, versions::Versions};
use super::{
    Blob, Change, Decoder, Encoder, Exchanged, Lease, Leased, RestoreError, Session, State,
    btree::{BulkLoader, Tree, drain::Drain},
    checksum::Checksum,
};
use crate::{groups::Index, wire};

/// The prefix of a snapshot with entry versions. It is not a valid key length, so no other snapshot
/// begins with it.
const VERSIONED: [u8; 10] = [0xff; 10];
/// The prefix of a snapshot with [`Additions`], which come first. It is no key length either.
const GUARDED: [u8; 10] = [0xfe; 10];

/// A command for a [`Table`]. Logs store the position of a variant, so a new one goes last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Inserts or replaces key-value pairs, in order.
    Insert(Vec<(Blob, Blob)>),
    /// Removes keys.
    Remove(Vec<Blob>),
    /// Removes all keys.
    Clear,
    /// Atomically applies `then` if all conditions hold, and `or_else` otherwise.
    Transact {
        /// The conditions to check.
        when: Vec<Condition>,
        /// The steps to apply if all conditions hold.
        then: Vec<Step>,
        /// The steps to apply if any condition fails.
        or_else: Vec<Step>,
    },
    /// Removes expired keys. A key that was written or renewed after the given command index is
    /// kept.
    End(Vec<(Blob, Index)>),
    /// Starts tracking entry versions (ADR 0018). Existing entries get the index of this command.
    EnableVersions,
}

impl Command {
    /// Creates a transaction that applies `then` if all conditions hold, and otherwise does
    /// nothing.
    #[must_use]
    pub const fn of(when: Vec<Condition>, then: Vec<Step>) -> Self {
        Self::Transact { when, then, or_else: Vec::new() }
    }
}

/// A condition for a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Condition {
    /// The key has this value, or is absent (`None`).
    Is(Blob, Option<Blob>),
    /// The key exists.
    Present(Blob),
    /// The key exists and has this version.
    Version(Blob, Index),
    /// Entry versions are enabled.
    HasVersions,
    /// The key is absent, and so is any equal one under other bytes (COL-58). It is gated (QUE-21).
    Absent(Blob, Lookup),
    /// Always holds. It lists the keys that the steps may add, once the table [is guarded](Table::is_guarded).
    Adds(Vec<KeyHash>),
}

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Sets the value of a key, and removes any lease.
    Set(Blob, Blob),
    /// Changes the value of an existing key, and keeps its lease.
    Update(Blob, Blob),
    /// Sets the value of a key that expires with the given lease.
    Lend(Blob, Blob, Lease),
    /// Restarts the lease of a key, if it has one.
    Renew(Blob),
    /// Removes a key.
    Remove(Blob),
}

/// A map sorted by the bytes of its keys. Clones share their data.
#[doc(alias = "map")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    entries: Tree<Blob, Blob>,
    /// The leases of the keys that expire.
    leases: Tree<Blob, Leased>,
    /// The ephemeral keys, ordered by session and age.
    ephemeral: Tree<(Session, Index, Blob), ()>,
    /// Entry versions, once they are enabled.
    versions: Option<Versions>,
    /// Present from the first [`Condition::Absent`] on.
    additions: Option<Box<Additions>>,
    checksum: Checksum,
}

/// A change of a key's value.
pub type Changed = Change<Blob, Blob>;

impl Table {
    /// Applies the command with index `at`, calling `on_change` for each change as it is made.
    /// Returns `Yes` for any command but a transaction.
    pub fn apply(
        &mut self,
        command: Command,
        at: Index,
        mut on_change: impl FnMut(Changed),
    ) -> Exchanged {
        self.apply_erased(command, at, &mut on_change)
    }

    /// It has no type parameter, so that applications do not compile the trees for each of their maps.
    fn apply_erased(
        &mut self,
        command: Command,
        at: Index,
        on_change: &mut dyn FnMut(Changed),
    ) -> Exchanged {
        match command {
            Command::Insert(pairs) => {
                let before = self.len();
                pairs
                    .into_iter()
                    .for_each(|(key, value)| self.set(key, Some(value), None, at, on_change));
                if self.len() > before {
                    self.on_added(&[], at);
                }
            }
            Command::Remove(keys) => {
                keys.into_iter().for_each(|key| self.set(key, None, None, at, on_change));
            }
            Command::Clear => {
                let Self { entries, .. } = self.clear(at);
                for (key, value) in entries.iter() {
                    on_change(Change {
                        at: key.clone(),
                        before: Some(value.clone()),
                        after: None,
                        ended: false,
                    });
                }
            }
            Command::Transact { when, then, or_else } => {
                return self.transact(&when, then, or_else, at, on_change);
            }
            Command::End(keys) => {
                for (key, since) in keys {
                    if self.leases.get(&key).is_some_and(|leased| leased.since == since) {
                        self.set(key, None, None, at, &mut |change| {
                            on_change(Change { ended: true, ..change })
                        });
                    }
                }
            }
            Command::EnableVersions => {
                self.versions.get_or_insert_with(|| Versions::new(at));
            }
        }
        Exchanged::Yes
    }

    /// Applies [`Command::Clear`] without visiting the entries, and returns the former table.
    #[must_use]
    pub fn clear(&mut self, at: Index) -> Self {
        let versions = self.has_versions().then(|| Versions::new(at));
        let additions = self.additions.take();
        core::mem::replace(self, Self { versions, additions, ..Self::default() })
    }

    fn transact(
        &mut self,
        when: &[Condition],
        then: Vec<Step>,
        or_else: Vec<Step>,
        at: Index,
        on_change: &mut dyn FnMut(Changed),
    ) -> Exchanged {
        let (mut is_decided, mut listed) = (true, &[][..]);
        for condition in when {
            match condition {
                Condition::Absent(_, lookup) => is_decided &= self.confirms(lookup, at),
                Condition::Adds(keys) => listed = keys,
                _ => {}
            }
        }
        let holds = when.iter().all(|condition| self.holds(condition));
        if holds && !is_decided {
            return Exchanged::Undecided;
        }
        let mut has_added = false;
        for step in if holds { then } else { or_else } {
            let before = self.len();
            self.step(step, at, on_change);
            has_added |= self.len() > before;
        }
        if has_added {
            self.on_added(listed, at);
        }
        if holds { Exchanged::Yes } else { Exchanged::No }
    }

    /// COL-58: returns true if a writer's lookup still holds. The first one makes the table guarded.
    fn confirms(&mut self, lookup: &Lookup, at: Index) -> bool {
        // A lookup from a log that was discarded can have a later index.
        let is_earlier = lookup.at < at;
        let floor = if is_earlier && lookup.digest == self.digest() { lookup.at } else { at };
        let additions = self.additions.get_or_insert_with(|| Box::new(Additions::new(floor)));
        is_earlier && additions.confirms(lookup)
    }

    fn on_added(&mut self, keys: &[KeyHash], at: Index) {
        if let Some(additions) = &mut self.additions {
            additions.record(keys, at);
        }
    }

    fn step(&mut self, step: Step, at: Index, on_change: &mut dyn FnMut(Changed)) {
        match step {
            Step::Set(key, value) => self.set(key, Some(value), None, at, on_change),
            Step::Update(key, value) if self.entries.contains_key(&key) => {
                let leased = self.leases.get(&key).copied();
                self.set(key, Some(value), leased, at, on_change);
            }
            Step::Update(..) => {}
            Step::Lend(key, value, lease) => {
                self.set(key, Some(value), Some(Leased { lease, since: at }), at, on_change);
            }
            Step::Renew(key) => {
                if let Some(leased) = self.leases.get(&key).copied() {
                    self.lend(&key, Some(Leased { since: at, ..leased }));
                }
            }
            Step::Remove(key) => self.set(key, None, None, at, on_change),
        }
    }

    fn set(
        &mut self,
        key: Blob,
        after: Option<Blob>,
        lease: Option<Leased>,
        at: Index,
        on_change: &mut dyn FnMut(Changed),
    ) {
        self.lend(&key, lease);
        if let Some(versions) = &mut self.versions {
            versions.set(&key, after.is_some().then_some(at));
        }
        let before = match &after {
            Some(value) => self.entries.insert(key.clone(), value.clone()),
            None => self.entries.remove(&key),
        };
        if before == after {
            // An index of the entries hears of no change, and would keep the old copy alive.
            if let Some(value) = before.filter(Blob::is_shared) {
                self.entries.insert(key, value);
            }
            return;
        }
        if let Some(value) = &before {
            self.checksum.take([&key, value]);
        }
        if let Some(value) = &after {
            self.checksum.add([&key, value]);
        }
        on_change(Change { at: key, before, after, ended: false });
    }

    /// Sets or removes the lease of a key.
    fn lend(&mut self, key: &Blob, lease: Option<Leased>) {
        let before = match lease {
            Some(leased) => self.leases.insert(key.clone(), leased),
            None => self.leases.remove(key),
        };
        if let Some(leased) = before {
            self.checksum.take([key, &wire::encode(&leased), b"leased"]);
            if let Lease::While(session) = leased.lease {
                self.ephemeral.remove(&(session, leased.since, key.clone()));
            }
        }
        if let Some(leased) = lease {
            self.checksum.add([key, &wire::encode(&leased), b"leased"]);
            if let Lease::While(session) = leased.lease {
                self.ephemeral.insert((session, leased.since, key.clone()), ());
            }
        }
    }

    /// True if a condition holds for the stored bytes. Only a command decides a [`Condition::Absent`].
    #[must_use]
    pub fn holds(&self, condition: &Condition) -> bool {
        match condition {
            Condition::Is(key, value) => self.entries.get(key) == value.as_ref(),
            Condition::Present(key) => self.entries.contains_key(key),
            Condition::Version(key, version) => self.version(key) == Some(*version),
            Condition::HasVersions => self.has_versions(),
            Condition::Absent(key, _) => !self.entries.contains_key(key),
            Condition::Adds(_) => true,
        }
    }

    /// True once a [`Condition::Absent`] was applied.
    #[must_use]
    pub const fn is_guarded(&self) -> bool {
        self.additions.is_some()
    }

    /// True once [`Command::EnableVersions`] was applied.
    #[must_use]
    pub const fn has_versions(&self) -> bool {
        self.versions.is_some()
    }

    /// The index of the last command that wrote a key, or of the one that enabled versions if that
    /// is later. `None` if the key is absent or versions are not enabled.
    #[must_use]
    pub fn version(&self, key: &[u8]) -> Option<Index> {
        let versions = self.versions.as_ref()?;
        self.entries.contains_key(key).then(|| versions.get(key))
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&Blob> {
        self.entries.get(key)
    }

    /// Returns the lease of a key, if it has a TTL or is ephemeral.
    #[must_use]
    pub fn leased(&self, key: &[u8]) -> Option<&Leased> {
        self.leases.get(key)
    }

    /// Returns all keys that have a TTL or are ephemeral, with their leases.
    pub fn leases(&self) -> impl Iterator<Item = (&Blob, &Leased)> {
        self.leases.iter()
    }

    /// Returns true if any key has a TTL or is ephemeral.
    #[must_use]
    pub fn has_leases(&self) -> bool {
        !self.leases.is_empty()
    }

    /// True if some key has a TTL.
    pub(super) const fn has_ttls(&self) -> bool {
        self.leases.len() > self.ephemeral.len()
    }

    /// The leases of the keys from `from` on, in order.
    pub(super) fn leases_from(&self, from: &Blob) -> impl Iterator<Item = (&Blob, &Leased)> {
        self.leases.range(Bound::Included(from), Bound::Unbounded)
    }

    /// The sessions that have ephemeral keys, in order. Each costs O(log n).
    pub fn sessions(&self) -> impl Iterator<Item = Session> {
        let first = self.ephemeral.first().map(|(entry, ())| entry.0);
        core::iter::successors(first, |session| {
            let end = (*session, Index(u64::MAX), Blob::new());
            let mut later = self.ephemeral.range(Bound::Excluded(&end), Bound::Unbounded);
            later.next().map(|(entry, ())| entry.0)
        })
    }

    /// The ephemeral keys of a session from `from` on, with their lease indexes, oldest first.
    pub(super) fn ephemeral_from(
        &self,
        session: Session,
        from: (Index, Blob),
    ) -> impl DoubleEndedIterator<Item = (Index, &Blob)> {
        let (from, end) = ((session, from.0, from.1), (session, Index(u64::MAX), Blob::new()));
        let keys = self.ephemeral.range(Bound::Included(&from), Bound::Excluded(&end));
        keys.map(|((_, since, key), ())| (*since, key))
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Counts the keys from `from` up to, but without, `to`, in logarithmic time.
    #[must_use]
    pub fn count(&self, from: &Blob, to: &Blob) -> usize {
        self.entries.range(Bound::Included(from), Bound::Excluded(to)).len()
    }

    /// Returns true if the table is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns all key-value pairs in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Blob, &Blob)> {
        self.entries.iter()
    }

    /// Returns the key-value pairs between two bounds, in order. The range is empty if the bounds
    /// are reversed.
    pub fn range(
        &self,
        from: Bound<Blob>,
        to: Bound<Blob>,
    ) -> impl DoubleEndedIterator<Item = (&Blob, &Blob)> {
        let range = match (&from, &to) {
            (Bound::Excluded(from), Bound::Excluded(to)) => from < to,
            (
                Bound::Included(from) | Bound::Excluded(from),
                Bound::Included(to) | Bound::Excluded(to),
            ) => from <= to,
            _ => true,
        };
        range.then(|| self.entries.range(from.as_ref(), to.as_ref())).into_iter().flatten()
    }
}

impl State for Table {
    fn bytes(&self) -> u64 {
        self.checksum.bytes()
    }

    fn digest(&self) -> u64 {
        let versions = self.versions.as_ref().map_or(0, Versions::digest);
        let additions = self.additions.as_deref().map_or(0, Additions::digest);
        self.checksum.get().wrapping_add(versions).wrapping_add(additions)
    }

    fn encoder(&self) -> Encoder {
        let (entries, leases, versions) =
            (self.entries.clone(), self.leases.clone(), self.versions.clone());
        let (mut entries, mut floor) =
            (Drain::new(entries), versions.as_ref().map(Versions::floor));
        let mut additions = self.additions.clone();
        Encoder::new(move |sink| {
            if let Some(additions) = additions.take() {
                sink.put(&(GUARDED, additions.stored()));
            }
            if let Some(floor) = floor.take() {
                sink.put(&(VERSIONED, floor));
            }
            let Some((key, value)) = entries.advance() else { return false };
            let leased = if leases.is_empty() { None } else { leases.get(key) };
            sink.put(&(key, value, leased));
            if let Some(versions) = &versions {
                sink.put(&versions.get(key));
            }
            true
        })
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let (mut table, mut entries) = (Self::default(), BulkLoader::default());
        if from.skip(&GUARDED) {
            table.additions = Some(Box::new(Additions::restored(from.decode()?)));
        }
        if from.skip(&VERSIONED) {
            table.versions = Some(Versions::new(from.decode()?));
        }
        while from.has_more() {
            let (key, value, leased) = from.decode::<(Blob, Blob, Option<Leased>)>()?;
            if let Some(versions) = &mut table.versions {
                versions.set(&key, Some(from.decode()?));
            }
            if leased.is_some() {
                table.lend(&key, leased);
            }
            table.checksum.add([&key, &value]);
            if !entries.push(key, value) {
                return Err(RestoreError::Order);
            }
        }
        Ok(Self { entries: entries.finish(), ..table })
    }
}

#[cfg(test)]
mod tests;
