//! Expiry of TTL and ephemeral entries on one member.

use std::collections::BTreeSet;

use mosaik_driver::groups::{Here, Upkeep};
use mosaik_proto::{
    collections::{
        Blob, Lease, Leased, Table,
        lease::Watch,
        table::{Command, Step},
    },
    limits,
    time::Instant,
};

use super::SessionNumber;

/// The leases of the entries, as this member sees them.
#[derive(Clone, Default)]
pub(super) struct Leases {
    watch: Watch,
    /// Keys that may have another lease since the last look.
    fresh: BTreeSet<Blob>,
    /// Keys that may belong to a former process of this node, and when to check them again: the
    /// command that ends them is lost while the group is offline.
    former: Option<(Instant, BTreeSet<Blob>)>,
    /// The number of this member's session.
    session: SessionNumber,
}

impl Leases {
    pub(super) fn new(session: SessionNumber) -> Self {
        Self { session, ..Self::default() }
    }

    /// The leases after `table` was restored from a snapshot.
    pub(super) fn restored(&self, table: &Table) -> Self {
        let mut leases = self.clone();
        leases.fresh.extend(table.leases().map(|(key, _)| key.clone()));
        leases
    }

    pub(super) const fn session(&self) -> SessionNumber {
        self.session
    }

    /// Notes which leases a command may change.
    pub(super) fn note(&mut self, command: &Command) {
        if let Command::Transact { then, or_else, .. } = command {
            let lends = |step: &&Step| matches!(step, Step::Lend(..) | Step::Renew(_));
            let lent = then.iter().chain(or_else).filter(lends);
            self.fresh.extend(lent.map(|step| step.key().clone()));
        }
    }

    pub(super) fn upkeep(&mut self, table: &Table, here: &Here<'_>) -> Upkeep<Command> {
        if self.fresh.is_empty() && self.former.is_none() && self.watch.is_idle() {
            return Upkeep::default();
        }
        let (now, me) = (here.now(), here.peer());
        if let Some((_, keys)) = self.former.take_if(|(at, _)| *at <= now) {
            self.fresh.extend(keys);
        }
        let mut over = Vec::new();
        for key in std::mem::take(&mut self.fresh) {
            self.watch.note(&key, table, now);
            // Entries of a former process of this node end now: their session is over.
            if let Some(Leased { lease: Lease::While(session), since }) = table.leased(&key)
                && me.is_none_or(|me| me == session.peer)
                && session.number != self.session
            {
                over.extend(me.map(|_| (key.clone(), *since)));
                let retry = || (now + limits::LEASE_AGAIN, BTreeSet::new());
                self.former.get_or_insert_with(retry).1.insert(key);
            }
        }
        let ended = self.watch.over(table, now, |session| here.has_member(&session.peer));
        if here.leads() {
            over.extend(ended);
        }
        let commands = if over.is_empty() { Vec::new() } else { vec![Command::End(over)] };
        let retry = self.former.as_ref().map(|(at, _)| *at);
        Upkeep { commands, again: self.watch.next(now).into_iter().chain(retry).min() }
    }
}
