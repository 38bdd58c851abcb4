//! The replicated state of a lock: a table with one entry for each claim. See ADR 0034.

pub(crate) mod holder;
mod order;

use std::{
    sync::{Arc, Mutex},
    vec::Vec,
};

use mosaik_driver::{
    groups::{Here, Index, Upkeep},
    internal::{LockLease, lock},
};
use mosaik_proto::{
    collections::NetChange,
    collections::{
        Blob, Exchanged, Expiry, Lease, Leased, Session, Table, store::Kind, table::Command,
    },
    ids::UniqueId,
    internal::{
        invariants::{Check, Invariants},
        sorted::SortedSet,
    },
    limits,
    time::{Instant, earliest},
};

use self::{holder::Holder, order::Order};
use super::{Content, RawChange, SessionNumber, leases::Leases};
use crate::{Undecodable, store_waiters::Waiters, types::Types};

/// LOCK-06: the suffixes of the two keys of a client's claim. They share a lease index at first, and the
/// lower key then counts as the older one.
const CLAIM: u8 = 0;
const TIMER: u8 = 1;
/// The length of the key of a member's claim, and of a client's without its suffix.
const ID_BYTES: usize = 16;

/// The id of a standalone lock within its group.
pub(crate) const STANDALONE: UniqueId = UniqueId::zero();

/// The claims on a lock, of which the oldest holds it.
pub(crate) struct LockContent {
    pub(crate) table: Table,
    /// LOCK-01: the claim that holds the lock.
    pub(crate) first: Option<(Blob, Leased)>,
    pub(crate) order: Order,
    pub(crate) wanted: WantedClaims,
    /// The tasks that wait for a claim to become the first, or to be removed.
    pub(crate) waiters: Arc<Waiters<Blob>>,
    leases: Leases,
    next_sweep: Instant,
}

/// The keys of this process's claims that have a waiting caller or a guard. They end with the replica's
/// generation.
pub(crate) type WantedClaims = Arc<Mutex<SortedSet<Blob>>>;

impl LockContent {
    /// Returns the number of the session that owns this process's claims.
    pub(crate) const fn session(&self) -> SessionNumber {
        self.leases.session()
    }

    /// Removes the claims that this process gave up, in case their release was lost (LOCK-03), and
    /// those of clients that have stopped renewing (LOCK-07).
    fn sweep(&self, here: &Here<'_>) -> Option<Command> {
        let wanted = lock(&self.wanted);
        let abandoned = self.table.leases().filter(|(key, leased)| {
            matches!(leased.lease, Lease::While(session) if session.is_derived_from(self.session()))
                && !wanted.contains(*key)
        });
        let mut keys: Vec<_> = abandoned.map(|(key, _)| key.clone()).collect();
        // Any other member may be a reader, which cannot write.
        if here.can_vote() || !wanted.is_empty() {
            keys.extend(self.order.expired());
        }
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
            order: Order::default(),
            wanted: Arc::default(),
            waiters: Arc::default(),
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
        let mut changed = Vec::new();
        let exchanged = self.table.apply(command, at, |change| {
            if change.ended && change.at.get(ID_BYTES) == Some(&TIMER) {
                self.next_sweep = Instant::ZERO;
            }
            changed.push(change.at);
        });
        for key in changed {
            self.order.update(&self.table, &key);
            self.waiters.wake(key);
        }
        if self.first.as_ref().is_none_or(|(key, _)| self.table.get(key).is_none()) {
            let key = self.order.first_from(Index::ZERO).map(|(_, key)| key.clone());
            self.first = key.and_then(|key| Some((key.clone(), *self.table.leased(&key)?)));
            if let Some((key, _)) = &self.first {
                self.waiters.wake(key.clone());
            }
        }
        conditional.then_some(exchanged)
    }

    fn state(&self) -> &Table {
        &self.table
    }

    fn with_state(&self, table: Table) -> Self {
        Self {
            first: oldest(&table),
            order: Order::of(&table),
            table,
            wanted: Arc::clone(&self.wanted),
            waiters: Arc::clone(&self.waiters),
            leases: self.leases.restored(),
            next_sweep: Instant::ZERO,
        }
    }

    /// A claim ends with its guard or its process, and the program that frees space may need it.
    fn growth(&self, _: Vec<Command>) -> NetChange {
        NetChange::default()
    }

    fn check_invariants(&self, check: &Check) {
        self.table.check_invariants(check);
        self.leases.expiry.check_invariants(&self.table, check);
        assert_eq!(self.order, Order::of(&self.table), "the order of the claims");
        match &self.first {
            Some((key, _)) => assert!(self.table.get(key).is_some(), "the holder has a claim"),
            None => assert!(!self.table.has_leases(), "a lock with claims has a holder"),
        }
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

    fn lock_lease(&self) -> Option<LockLease> {
        Some(Holder::of(&self.table)?.lease_on(STANDALONE))
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        Some(&mut self.leases.expiry)
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        let mut upkeep = self.leases.upkeep(&self.table, here);
        if self.table.is_empty() {
            return upkeep;
        }
        let now = here.now();
        if now >= self.next_sweep {
            self.next_sweep = now + limits::LEASE_AGAIN;
            upkeep.commands.extend(here.is_online().then(|| self.sweep(here)).flatten());
        }
        upkeep.again = earliest([upkeep.again, Some(self.next_sweep)]);
        upkeep
    }
}

fn oldest(table: &Table) -> Option<(Blob, Leased)> {
    let oldest = table.leases().min_by_key(|(_, leased)| leased.since);
    oldest.map(|(key, leased)| (key.clone(), *leased))
}

/// The entries of a client's claim. A renewal changes the lease index, which is the place in the queue,
/// so the entry that is renewed cannot be the claim itself.
#[derive(Clone, Debug)]
pub(crate) struct ClientKeys {
    pub(crate) claim: Blob,
    pub(crate) timer: Blob,
}

impl ClientKeys {
    pub(crate) fn new(id: &[u8]) -> Self {
        debug_assert_eq!(id.len(), ID_BYTES, "the suffix is read at this offset");
        Self { claim: [id, &[CLAIM]].concat().into(), timer: [id, &[TIMER]].concat().into() }
    }

    /// Returns `None` unless `key` is that of a client's claim.
    pub(crate) fn of_claim(key: &[u8]) -> Option<Self> {
        let (id, suffix) = key.split_at_checked(ID_BYTES)?;
        (suffix == [CLAIM]).then(|| Self::new(id))
    }
}
