//! Tells the driver which locks of a group must not be granted yet (GRP-150, GRP-151).

use alloc::vec::Vec;

use super::{
    CoreOutput, DeletedLease, DeletionClaim, DeletionOutput, Env, GroupConfig, GroupsCore,
    NodeOutput,
    context::{Cx, Timer},
    tombstones::Tombstones,
};
use crate::{
    authorization::Stage,
    core::Outbox,
    ids::{PeerId, UniqueId},
    limits,
    support::channels::Opened,
    time::{Instant, earliest},
    wire::{self, CloseCode},
};

impl GroupsCore {
    /// Keeps the leases that this node has found in a deleted replica, and sends them to its peers.
    pub(super) fn on_own_leases(
        &mut self,
        env: Env<'_>,
        leases: &[DeletedLease],
        out: &mut Outbox<CoreOutput>,
    ) {
        if leases.is_empty() {
            return;
        }
        let released = self.shared.tombstones.leases.add_own(leases, env.now.mono);
        store(released, &mut self.shared.reports);
        self.send_leases_to_all(env, out);
        self.withhold_locks(env, out);
    }

    /// Applies the leases after time has passed or a group has opened. Either can admit further peers.
    pub(super) fn review_leases(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        self.withhold_locks(env, out);
        if self.shared.tombstones.leases.has_zoned() {
            self.send_leases_to_all(env, out);
        }
    }

    fn send_leases_to_all(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        for peer in self.shared.links.keys().copied().collect::<Vec<_>>() {
            self.context(env, out).send_tombstones(peer);
        }
    }

    /// Keeps a peer's leases, and acknowledges them by closing the channel.
    pub(super) fn on_leases(
        &mut self,
        env: Env<'_>,
        opened: &Opened,
        out: &mut Outbox<CoreOutput>,
    ) {
        let known = &mut self.shared.tombstones.leases;
        let code = match wire::decode::<Vec<DeletedLease>>(&opened.frame.payload) {
            Ok(leases) if known.add(opened.peer, &leases, env.now.mono) => {
                if !self.check_lease_sender(env, &opened.peer, out) {
                    // The timer has to drop them, even if no record of the sender arrives.
                    self.withhold_locks(env, out);
                }
                CloseCode::GRACEFUL_SHUTDOWN
            }
            Ok(_) => CloseCode::BUSY,
            Err(_) => CloseCode::PROTOCOL_VIOLATION,
        };
        out.push(CoreOutput::Close { channel: opened.channel, code });
    }

    /// Checks the unadmitted leases of a peer against its current record. Returns false if it lacks either.
    pub(super) fn check_lease_sender(
        &mut self,
        env: Env<'_>,
        peer: &PeerId,
        out: &mut Outbox<CoreOutput>,
    ) -> bool {
        let is_sender =
            env.catalog.signed(peer).is_some_and(|it| self.shared.tombstones.leases.on_record(it));
        if is_sender {
            self.withhold_locks(env, out);
        }
        is_sender
    }

    /// Reports the running leases of each group that has any, or had any at the last call.
    pub(super) fn withhold_locks(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        let cx = &mut Cx { env, me: self.me, shared: &mut self.shared, out };
        let now = cx.now();
        let next = cx.expire_leases();
        for group in self.groups.values().take_while(|_| next.is_some()) {
            let bonds = &group.member.bonds;
            let tag = DeletionClaim::tag_of(&bonds.key());
            for sender in cx.shared.tombstones.leases.senders(tag) {
                if bonds.admission.check(sender.entry(), Stage::New, cx).outcome.is_ok() {
                    let news = cx.shared.tombstones.leases.adopt(&sender.entry().id(), tag, now);
                    store(news, &mut cx.shared.reports);
                }
            }
            if cx.shared.tombstones.leases.has_zoned_of(tag) {
                cx.shared.tombstones.audiences.insert(tag, &group.member.config, now);
            }
        }
        if next.is_some() {
            // The adopted leases may need an earlier timer.
            cx.expire_leases();
        }
        // Afterwards, because groups with one key share their leases.
        for (id, group) in &mut self.groups {
            if next.is_some() || group.withholds_locks {
                let tag = DeletionClaim::tag_of(&group.member.bonds.key());
                let leases = cx.shared.tombstones.leases.running(tag, now);
                if core::mem::replace(&mut group.withholds_locks, !leases.is_empty())
                    || !leases.is_empty()
                {
                    cx.report(*id, DeletionOutput::WithheldLocks { leases });
                }
            }
        }
    }
}

impl Cx<'_> {
    /// Keeps the validators of a replica that is being deleted, for the leases that it may have.
    pub(super) fn keep_lease_audience(&mut self, key: &UniqueId, config: &GroupConfig) {
        if !config.validators.is_empty() {
            let now = self.now();
            self.shared.tombstones.audiences.insert(DeletionClaim::tag_of(key), config, now);
            let review = self.shared.timers.at(&Timer::DeletedLeases);
            let search_ends = Some(now + limits::DELETED_LEASE_SEARCH);
            self.set_timer(Timer::DeletedLeases, earliest([review, search_ends]));
        }
    }

    /// Drops the leases and validators that have ended, and returns when the next review is due.
    fn expire_leases(&mut self) -> Option<Instant> {
        let now = self.now();
        let Tombstones { leases, audiences, .. } = &mut self.shared.tombstones;
        let ends = leases.expire(now);
        let search_ends = audiences.expire(|tag| leases.has_zoned_of(tag), now);
        // A validator can change its verdict without an event (TKT-20).
        let recheck = leases.has_zoned().then(|| now.next_multiple_of(limits::TICKET_LOOK));
        let next = earliest([ends, search_ends, recheck]);
        self.set_timer(Timer::DeletedLeases, next);
        next
    }
}

fn store(leases: Vec<DeletedLease>, reports: &mut Vec<CoreOutput>) {
    if !leases.is_empty() {
        reports.push(NodeOutput::DeletedLeases(leases).into());
    }
}
