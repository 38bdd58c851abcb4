//! Tells the driver which locks of a group must not be granted yet (GRP-150, GRP-151).

use alloc::vec::Vec;

use super::{
    CoreOutput, DeletedLease, DeletionClaim, Env, GroupsCore, Report,
    context::{Cx, Timer},
};
use crate::{
    core::Outbox,
    limits,
    support::channels::Opened,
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
        self.shared.tombstones.leases.add_own(self.me, leases, env.now.mono);
        for peer in self.shared.links.keys().copied().collect::<Vec<_>>() {
            self.context(env, out).send_tombstones(peer);
        }
        self.withhold_locks(env, out);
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
                self.withhold_locks(env, out);
                CloseCode::GRACEFUL_SHUTDOWN
            }
            Ok(_) => CloseCode::BUSY,
            Err(_) => CloseCode::PROTOCOL_VIOLATION,
        };
        out.push(CoreOutput::Close { channel: opened.channel, code });
    }

    /// Reports the running leases of each group that has any, or had any at the last call.
    pub(super) fn withhold_locks(&mut self, env: Env<'_>, out: &mut Outbox<CoreOutput>) {
        let cx = &mut Cx { env, me: self.me, shared: &mut self.shared, out };
        let now = cx.now();
        // A sender may be admitted later, once its record or its ticket has arrived.
        let next = cx.shared.tombstones.leases.expire(now);
        cx.set_timer(Timer::DeletedLeases, next.map(|at| at.min(now + limits::LEASE_AGAIN)));
        for (id, group) in &mut self.groups {
            let earlier = core::mem::take(&mut group.lease_senders);
            if next.is_none() && earlier.is_empty() {
                continue;
            }
            let bonds = &group.member.bonds;
            let tag = DeletionClaim::tag_of(&bonds.key());
            let mut senders = cx.shared.tombstones.leases.senders(tag);
            senders.retain(|it| *it == cx.me || earlier.contains(it) || bonds.would_admit(it, cx));
            if !senders.is_empty() || !earlier.is_empty() {
                let leases = cx.shared.tombstones.leases.running(tag, &senders, now);
                cx.shared.reports.push(Report::WithheldLocks { group: *id, leases });
            }
            group.lease_senders = senders;
        }
    }
}
