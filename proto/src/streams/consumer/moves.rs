//! Producers whose link is replaced: they stay listed until they are back, or have had their time (REACH-16).

use super::Consumer;
use crate::{
    ids::PeerId,
    limits,
    streams::{
        EndReason,
        context::{Cx, Timer},
        incoming::Phase,
    },
};

impl Consumer {
    /// Waits for the next link without telling the application. False for a subscription that has nothing to keep.
    pub(super) fn begin_move(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> bool {
        let incoming = self.producers.get_mut(peer).filter(|it| it.held.is_none());
        let Some(incoming) = incoming.filter(|it| it.is_active() || it.moving) else {
            return false;
        };
        (incoming.phase, incoming.owed) = (Phase::Waiting, true);
        cx.set_timer(Timer::Attempt(self.id, *peer), Some(cx.now() + limits::RESUBSCRIBE_MIN));
        if !core::mem::replace(&mut incoming.moving, true) {
            cx.set_timer(Timer::ProducerMoved(self.id, *peer), Some(cx.now() + limits::MOVE_GRACE));
        }
        true
    }

    /// Shows the loss of a producer that is not back in time. It is tried again as after any lost link.
    pub(in crate::streams) fn end_move(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.producers.get(peer).is_some_and(|incoming| incoming.moving) {
            self.hide(peer, EndReason::LinkLost, cx);
            self.update_online(cx);
        }
    }
}
