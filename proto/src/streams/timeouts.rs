//! Passes each expired timer to the producer or consumer that set it.

use super::{
    EndReason, Endpoints,
    consumer::Consumer,
    context::{Cx, Timer},
    producer::Producer,
    terms::End,
};
use crate::{support::paths::DownReason, wire::CloseCode};

impl Endpoints {
    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        loop {
            let next = cx.shared.timers.next();
            if let Some(channel) = cx.shared.channels.pop_expired(now, next) {
                cx.refuse(channel, CloseCode::TIMEOUT);
                continue;
            }
            let Some(timer) = cx.shared.timers.pop_due(now) else { return };
            match timer {
                Timer::Lag(id, subscription) => {
                    self.with_producer(id, cx, |p, cx| p.check_lag(subscription, cx));
                }
                Timer::DisconnectedConsumer(id, subscription) => {
                    self.with_producer(id, cx, |p, cx| p.stop_waiting(subscription, cx));
                }
                Timer::ConsumerMigration(id, subscription) => {
                    self.with_producer(id, cx, |p, cx| {
                        p.end(subscription, End::Down(DownReason::Lost), cx)
                    });
                }
                Timer::ProducerMigration(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.on_migration_timeout(&peer, cx));
                }
                Timer::Resume(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.on_resume_timer(&peer, cx));
                }
                Timer::Review(id) => self.with_consumer(id, cx, Consumer::review),
                Timer::Undelivered(id) => self.with_producer(id, cx, Producer::return_abandoned),
                Timer::Audience(id) => self.with_producer(id, cx, Producer::review_audience),
                Timer::Linger(id) => self.on_linger_timer(id, cx),
                Timer::Successors(stream, id) => self.renew_successors(stream, id, now),
                Timer::Reclaim => self.reclaim(cx),
                Timer::ReplayBuffer(id) => self.with_producer(id, cx, Producer::on_buffer_timer),
                Timer::Window(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.on_window_timer(&peer, cx));
                }
                Timer::ConsumerGroups(id) => self.with_producer(id, cx, Producer::on_groups_timer),
                Timer::RecheckConsumer(id, subscription) => {
                    self.with_producer(id, cx, |p, cx| p.recheck(subscription, cx));
                }
                Timer::Attempt(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.on_attempt_timer(&peer, cx));
                }
                Timer::Ack(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.expire_jobs(&peer, cx));
                }
                Timer::Leave(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| {
                        c.leave(&peer, EndReason::UnknownPeer, cx);
                    });
                }
                Timer::RecheckProducer(id, peer) => {
                    self.with_consumer(id, cx, |c, cx| c.recheck(&peer, cx));
                }
            }
        }
    }
}
