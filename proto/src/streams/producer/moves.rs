//! Consumers whose link is replaced: they stay listed, and the producer waits for them as before (REACH-16).

use super::{Outgoing, Producer};
use crate::{
    ids::{PeerId, SubscriptionId},
    limits,
    paths::DownReason,
    streams::{
        context::{Cx, Timer},
        frames::{Credit, Subscribe},
        terms::End,
    },
};

impl Producer {
    /// Ends the subscription of a channel that went down, unless it is about to go on over another link.
    pub(in crate::streams) fn on_channel_down(
        &mut self,
        subscription: SubscriptionId,
        reason: DownReason,
        cx: &mut Cx<'_>,
    ) {
        match self.consumers.get_mut(&subscription) {
            Some(consumer) if reason.is_move() && consumer.crew.is_none() && !self.ending => {
                consumer.moving = true;
                cx.set_timer(Timer::Lag(self.id, subscription), None);
                cx.set_timer(
                    Timer::ConsumerMoved(self.id, subscription),
                    Some(cx.now() + limits::MOVE_GRACE),
                );
            }
            _ => self.end(subscription, End::Down(reason), cx),
        }
    }

    /// The subscription that a request continues. Of several of one peer it is the nearest that was sent as much.
    pub(super) fn moved(&self, peer: &PeerId, subscribe: &Subscribe) -> Option<SubscriptionId> {
        let at = subscribe.resume.filter(|at| self.is_mine(*at))?;
        let fits = |it: &Outgoing| it.moving && it.peer == *peer && it.cursor.seq >= at.next;
        let moving = self.consumers.iter().filter(|(_, it)| fits(it));
        moving.min_by_key(|(_, it)| it.cursor.seq).map(|(subscription, _)| *subscription)
    }

    /// Gives a consumer on its new link the terms and counts of the subscription that it continues.
    pub(super) fn take_over(
        &mut self,
        subscription: SubscriptionId,
        new: &mut Outgoing,
        cx: &mut Cx<'_>,
    ) {
        let Some(old) = self.consumers.remove(&subscription) else { return };
        cx.set_timer(Timer::ConsumerMoved(self.id, subscription), None);
        cx.shared.subscribers.remove(&old.peer, &(self.id, subscription));
        (new.terms, new.replaying) = (old.terms, old.replaying);
        new.earlier = Credit {
            items: old.earlier.items + old.sent.items,
            bytes: old.earlier.bytes + old.sent.bytes,
        };
    }
}
