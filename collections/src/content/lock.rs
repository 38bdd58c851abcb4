//! The replicated state of a lock: a table with one ephemeral entry for each claim. See ADR 0034.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    vec::Vec,
};

use mosaik_driver::groups::{Here, Index, Upkeep};
use mosaik_proto::{
    collections::{
        Blob, Decoder, Encoder, Exchanged, Growth, Lease, Leased, RestoreError, Session, Table,
        table::v2::{Command, Condition},
    },
    invariants::{Check, Invariants},
    limits,
    time::{Instant, earliest},
};

use super::{Content, Kind, RawChange, SessionNumber, leases::Leases};
use crate::{Undecodable, types::Types};

/// The claims on a lock, of which the oldest holds it.
pub(crate) struct LockContent {
    pub(crate) table: Table,
    /// LOCK-01: the claim that holds the lock.
    pub(crate) first: Option<(Blob, Leased)>,
    pub(crate) local: SharedClaims,
    leases: Leases,
    next_sweep: Instant,
}

/// The claims of this process. They end with the replica's generation.
#[derive(Clone, Default)]
pub(crate) struct SharedClaims(Arc<Mutex<LocalClaims>>);

#[derive(Default)]
pub(crate) struct LocalClaims {
    /// The keys of the claims that have a waiting caller or a guard.
    pub(crate) wanted: BTreeSet<Blob>,
}

impl LockContent {
    /// Returns the number of the session that owns this process's claims.
    pub(crate) const fn session(&self) -> SessionNumber {
        self.leases.session()
    }

    /// LOCK-03: removes the claims that this process gave up, in case their release was lost.
    fn sweep(&self, local: &LocalClaims) -> Option<Command> {
        let abandoned = self.table.leases().filter(|(key, leased)| {
            matches!(leased.lease, Lease::While(session) if session.is_derived_from(self.session()))
                && !local.wanted.contains(*key)
        });
        let keys: Vec<_> = abandoned.map(|(key, _)| key.clone()).collect();
        (!keys.is_empty()).then_some(Command::Remove(keys))
    }
}

impl Content for LockContent {
    type Command = Command;
    type Answer = Exchanged;
    type At = ();
    type Key = ();
    type Raw = ();
    type Value = ();
    type State = Table;

    // Members of a store that have not opened the lock replicate it as a map.
    const KIND: Kind = Kind::Entries;

    fn types() -> Types {
        Types::new(&Self::type_name(), "mosaik.collections.lock", [])
    }

    fn type_name() -> String {
        "Lock".into()
    }

    /// Claims have a session of their own. If one is committed after the lock's last handle in a store
    /// was dropped, the map that replicates it takes it for that of an earlier process (COL-06).
    fn empty(session: SessionNumber) -> Self {
        Self {
            table: Table::default(),
            first: None,
            local: SharedClaims::default(),
            leases: Leases::new(Session::working_number(session)),
            next_sweep: Instant::ZERO,
        }
    }

    fn is_of_session(_: &Command) -> bool {
        true
    }

    fn apply(
        &mut self,
        command: Command,
        at: Index,
        _: impl FnMut(RawChange<Self>),
    ) -> Option<Exchanged> {
        let conditional = matches!(command, Command::Transact { .. });
        self.leases.note(&command);
        let exchanged = self.table.apply_v2(command, at, drop);
        if self.first.as_ref().is_none_or(|(key, _)| self.table.get(key).is_none()) {
            self.first = oldest(&self.table);
        }
        conditional.then_some(exchanged)
    }

    fn state(&self) -> Table {
        self.table.clone()
    }

    fn with_state(&self, table: Table) -> Self {
        Self {
            first: oldest(&table),
            table,
            local: self.local.clone(),
            leases: self.leases.restored(),
            next_sweep: Instant::ZERO,
        }
    }

    fn freeze(&self) -> Encoder {
        self.state().into_encoder()
    }

    fn restore(&self, from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(self.with_state(Table::decode(from)?))
    }

    fn bytes(&self) -> u64 {
        self.table.bytes()
    }

    fn adds_data(command: &Command) -> bool {
        Table::adds_data(command)
    }

    /// A claim ends with its guard or its process, and the program that frees space may need it.
    fn growth(&self, _: Vec<Command>) -> i64 {
        0
    }

    fn check_invariants(&self, check: &Check) {
        self.table.check_invariants(check);
        self.leases.expiry.check_invariants(&self.table, check);
    }

    fn digest(&self) -> u64 {
        self.table.digest()
    }

    fn entries(&self) -> impl Iterator<Item = ((), ())> + Send + use<> {
        std::iter::empty()
    }

    fn decode((): &(), (): &()) -> Result<((), ()), Undecodable> {
        Ok(((), ()))
    }

    fn size((): &()) -> usize {
        0
    }

    fn holds(&self, condition: &Condition) -> bool {
        self.table.holds_v2(condition)
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        let mut upkeep = self.leases.upkeep(&self.table, here);
        if self.table.is_empty() {
            return upkeep;
        }
        let now = here.now();
        if now >= self.next_sweep {
            self.next_sweep = now + limits::LEASE_AGAIN;
            upkeep
                .commands
                .extend(here.is_online().then(|| self.sweep(&self.local.lock())).flatten());
        }
        upkeep.again = earliest([upkeep.again, Some(self.next_sweep)]);
        upkeep
    }
}

fn oldest(table: &Table) -> Option<(Blob, Leased)> {
    let oldest = table.leases().min_by_key(|(_, leased)| leased.since);
    oldest.map(|(key, leased)| (key.clone(), *leased))
}

impl SharedClaims {
    pub(crate) fn lock(&self) -> MutexGuard<'_, LocalClaims> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
