//! The end of a producer: every consumer gets all, also one that loses the link on the way.

use alloc::vec::Vec;

use super::{Outgoing, Producer};
use crate::{
    ids::{PeerId, SubscriptionId},
    limits,
    streams::{
        Action, StreamKind,
        absent::Absent,
        context::{Cx, Timer},
        frames::{self, Subscribe, Wish},
        reports::Report,
        terms::End,
    },
    wire::CloseCode,
};

impl Producer {
    /// Closes the producer, because its last handle is gone.
    pub(in crate::streams) fn close(&mut self, cx: &mut Cx<'_>) {
        self.closing = true;
        let all: Vec<_> = self.consumers.keys().copied().collect();
        for subscription in all {
            self.pump(subscription, cx);
            let Some(consumer) = self.consumers.get_mut(&subscription) else { continue };
            if self.config.kind == StreamKind::Lossy && consumer.stalled_since.is_some() {
                // Until now nobody watched how long this consumer stands still.
                consumer.stalled_since = Some(cx.now());
                self.check_lag(subscription, cx);
            }
        }
        self.close_crews(cx);
    }

    /// STR-13: ends a subscription once the consumer says that it has the last item.
    pub(super) fn conclude(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let (upto, impatient) = (self.log.next(), self.is_impatient());
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        if consumer.has_all(upto) {
            return self.end(subscription, End::Close(CloseCode::GRACEFUL_SHUTDOWN), cx);
        }
        if consumer.may_ask(upto) {
            let (head, body) = frames::bare(frames::ASK);
            consumer.owe(head.len());
            cx.write(consumer.channel, head, body);
        }
        consumer.stalled_since = Some(cx.now());
        if impatient {
            let at = cx.now() + self.config.lag_timeout;
            cx.set_timer(Timer::Lag(self.id, subscription), Some(at));
        }
    }

    /// Ends a producer that has nobody left to serve, and hands over what nobody got.
    pub(in crate::streams) fn finish(&mut self, cx: &mut Cx<'_>) {
        self.undelivered(0, self.log.next(), cx);
        for (subscription, absent) in self.absent.all() {
            cx.shared.timers.cancel(&Timer::Absent(self.id, subscription));
            cx.shared.subscribers.remove(&absent.peer, &(self.id, subscription));
        }
        cx.out.push(Action::Finished(self.id));
    }

    /// STR-28: expects a consumer back whose link was lost, with what was under way on it.
    pub(super) fn expect_back(
        &mut self,
        subscription: SubscriptionId,
        consumer: &Outgoing,
        cx: &mut Cx<'_>,
    ) {
        let absent = Absent::new(&consumer.entry, consumer.known());
        if !self.ending && self.absent.add(subscription, absent) {
            cx.shared.subscribers.add(absent.peer, (self.id, subscription));
            cx.set_timer(Timer::Absent(self.id, subscription), Some(cx.now() + limits::RETURN));
        } else {
            self.tell_missed(absent, cx);
        }
    }

    /// STR-28: gives up a consumer whose link was lost and that does not come back in time.
    pub(in crate::streams) fn give_up(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        if let Some(absent) = self.absent.remove(subscription) {
            cx.set_timer(Timer::Absent(self.id, subscription), None);
            cx.shared.subscribers.remove(&absent.peer, &(self.id, subscription));
            self.tell_missed(absent, cx);
        }
    }

    /// Tells what an absent consumer missed. An open producer may still see it come back.
    fn tell_missed(&self, Absent { peer, had: first, .. }: Absent, cx: &mut Cx<'_>) {
        if self.closing && first < self.log.next() {
            let (producer, last) = (self.id, self.log.next() - 1);
            cx.shared.reports.push(Report::Missed { producer, peer, first, last });
        }
    }

    /// Gives up all absent consumers, because the node ends.
    pub(in crate::streams) fn end_all(&mut self, cx: &mut Cx<'_>) {
        self.ending = true;
        for (subscription, _) in self.absent.all().collect::<Vec<_>>() {
            self.give_up(subscription, cx);
        }
        self.give_up_crews(cx);
    }

    /// STR-28: true if a consumer of this peer lost its link on the way to the last item, and goes
    /// on from there.
    pub(in crate::streams) fn expects(&self, peer: &PeerId, wish: &Wish) -> bool {
        match wish {
            Wish::All(Subscribe { resume, .. }) => {
                resume.is_some_and(|at| self.is_mine(at)) && self.absent.includes(peer)
            }
            Wish::Part(share) => self.expects_worker(share),
        }
    }
}
