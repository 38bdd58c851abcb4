//! Connection migration at the consumer: a producer stays listed until it reconnects or times out
//! (REACH-16).

use super::Consumer;
use crate::{
    ids::PeerId,
    limits,
    streams::{
        EndReason,
        context::{Cx, Timer},
        incoming_subscription::Phase,
    },
};

impl Consumer {
    /// Starts waiting for the new connection without notifying the application. Returns `false` if
    /// the subscription cannot be migrated.
    pub(super) fn begin_migration(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> bool {
        let incoming = self.producers.get_mut(peer).filter(|it| it.unacked.is_none());
        let Some(incoming) = incoming.filter(|it| it.is_active() || it.migrating) else {
            return false;
        };
        (incoming.phase, incoming.needs_resume) = (Phase::Waiting, true);
        cx.set_timer(Timer::Attempt(self.id, *peer), Some(cx.now() + limits::RESUBSCRIBE_MIN));
        if !core::mem::replace(&mut incoming.migrating, true) {
            cx.set_timer(
                Timer::ProducerMigration(self.id, *peer),
                Some(cx.now() + limits::MOVE_GRACE),
            );
        }
        true
    }

    /// Reports a producer as disconnected because the migration timed out. It is then retried as
    /// usual.
    pub(in crate::streams) fn on_migration_timeout(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.producers.get(peer).is_some_and(|incoming| incoming.migrating) {
            self.account_for_interruption(peer, EndReason::LinkLost, cx);
            self.hide(peer, EndReason::LinkLost, cx);
            self.update_online(cx);
            self.fail_over(peer, cx);
        }
    }
}
