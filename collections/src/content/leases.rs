//! Expires the TTL and ephemeral entries of a map or set, from `StateMachine::upkeep`.

use std::{
    cell::OnceCell,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use mosaik_driver::groups::{Here, Upkeep};
use mosaik_proto::{
    PeerId,
    collections::{
        Blob, Expiry, Session, Table,
        expiry::{Env, Member, Outage},
        table::Command,
    },
    groups::{Index, SessionState},
    time::Instant,
    wire,
};
use serde::Serialize;

use super::SessionNumber;

/// Returns the command of a collection that ends these leases.
type Removal<C> = fn(Vec<(Blob, Index)>) -> C;

/// This member's expiry timers for TTL and ephemeral entries.
pub(super) struct Leases {
    pub(super) expiry: Expiry,
    /// True if a snapshot was taken since the timers were last checked. Atomic, because snapshots are taken
    /// through `&self`.
    snapshot_taken: AtomicBool,
}

impl Leases {
    pub(super) fn new(session: SessionNumber) -> Self {
        Self { expiry: Expiry::new(session), snapshot_taken: AtomicBool::new(false) }
    }

    /// Returns the timers to use after the table was restored from a snapshot.
    pub(super) fn restored(&self) -> Self {
        Self { expiry: self.expiry.restored(), snapshot_taken: AtomicBool::new(false) }
    }

    pub(super) const fn session(&self) -> SessionNumber {
        self.expiry.session()
    }

    pub(super) fn note(&mut self, command: &Command) {
        self.expiry.on_command(command);
    }

    pub(super) fn on_snapshot(&self) {
        self.snapshot_taken.store(true, Ordering::Relaxed);
    }

    pub(super) fn upkeep(&mut self, table: &Table, here: &Here<'_>) -> Upkeep<Command> {
        self.upkeep_as(table, here, |_| false, Command::End)
    }

    /// Like [`upkeep`](Self::upkeep), for a collection with other commands, in which some keys time delays.
    pub(super) fn upkeep_as<C: Serialize>(
        &mut self,
        table: &Table,
        here: &Here<'_>,
        is_delay: impl Fn(&Blob) -> bool,
        removal: Removal<C>,
    ) -> Upkeep<C> {
        if std::mem::take(self.snapshot_taken.get_mut()) {
            self.expiry.on_snapshot();
        }
        if self.expiry.is_idle(table) {
            return Upkeep::default();
        }
        let online_as = here.peer().filter(|_| here.is_online());
        let env = Env { now: here.now(), online_as, leads: online_as.is_some() && here.leads() };
        let member = &mut MemberHere { here, is_delay, removal, outage: OnceCell::new() };
        let (commands, again) = self.expiry.poll(table, env, member);
        let commands = commands.into_iter().filter_map(|command| match command {
            Command::End(keys) => Some(removal(keys)),
            _ => None,
        });
        Upkeep { commands: commands.collect(), again }
    }
}

/// The member, during one upkeep.
struct MemberHere<'a, F, C> {
    here: &'a Here<'a>,
    is_delay: F,
    removal: Removal<C>,
    outage: OnceCell<Option<Outage>>,
}

impl<F: Fn(&Blob) -> bool, C: Serialize> Member for MemberHere<'_, F, C> {
    fn probe(&mut self, peer: &PeerId) -> (Duration, Option<SessionState>) {
        self.here.probe_sessions(peer)
    }

    fn is_confirmed_since(&mut self, at: Instant) -> bool {
        self.here.is_confirmed_since(at)
    }

    fn poll_when_online(&mut self) {
        self.here.upkeep_when_online();
    }

    fn outage(&self) -> Option<Outage> {
        *self.outage.get_or_init(|| self.here.outage())
    }

    fn can_vote(&self) -> bool {
        self.here.can_vote()
    }

    fn is_unused(&self) -> bool {
        self.here.is_unused()
    }

    fn end_session(&mut self, session: Session, keys: Vec<(Blob, Index)>) {
        self.here.end_session(session, wire::encode(&(self.removal)(keys)));
    }

    fn is_delay(&self, key: &Blob) -> bool {
        (self.is_delay)(key)
    }
}
