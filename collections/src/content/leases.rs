//! Expires the TTL and ephemeral entries of a map or set, from `StateMachine::upkeep`.

use std::sync::atomic::{AtomicBool, Ordering};

use mosaik_driver::groups::{Here, Upkeep};
use mosaik_proto::collections::{Expiry, Table, expiry::Env, table::v2::Command};

use super::SessionNumber;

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
        if table.has_versions() {
            here.require_upgraded();
        }
        if std::mem::take(self.snapshot_taken.get_mut()) {
            self.expiry.on_snapshot();
        }
        if self.expiry.is_idle(table) {
            return Upkeep::default();
        }
        let online_as = here.peer().filter(|_| here.is_online());
        let env = Env { now: here.now(), online_as, leads: online_as.is_some() && here.leads() };
        let (commands, again) = self.expiry.poll(table, env, |peer| here.probe(peer));
        Upkeep { commands, again }
    }
}
