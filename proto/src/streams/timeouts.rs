//! Passes each expired timer to the producer or consumer that set it.

use super::{
    EndReason, Env, Output, StreamsCore, consumer::Consumer, context::Timer, producer::Producer,
    terms::End,
};
use crate::{core::Outbox, support::paths::DownReason, wire::CloseCode};

impl StreamsCore {
    pub(super) fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        let now = env.now.mono;
        loop {
            let next = self.shared.timers.next();
            if let Some(channel) = self.shared.channels.pop_expired(now, next) {
                self.refuse(env, channel, CloseCode::TIMEOUT, out);
                continue;
            }
            let Some(timer) = self.shared.timers.pop_due(now) else { return };
            match timer {
                Timer::Lag(id, subscription) => {
                    self.with_producer(env, id, out, |p, cx| p.check_lag(subscription, cx));
                }
                Timer::DisconnectedConsumer(id, subscription) => {
                    self.with_producer(env, id, out, |p, cx| p.stop_waiting(subscription, cx));
                }
                Timer::ConsumerMigration(id, subscription) => {
                    self.with_producer(env, id, out, |p, cx| {
                        p.end(subscription, End::Down(DownReason::Lost), cx)
                    });
                }
                Timer::ProducerMigration(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.on_migration_timeout(&peer, cx));
                }
                Timer::Resume(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.on_resume_timer(&peer, cx));
                }
                Timer::Review(id) => self.with_consumer(env, id, out, Consumer::review),
                Timer::Undelivered(id) => {
                    self.with_producer(env, id, out, Producer::return_abandoned)
                }
                Timer::Audience(id) => self.with_producer(env, id, out, Producer::review_audience),
                Timer::Linger(id) => self.on_linger_timer(env, id, out),
                Timer::Successors(stream, id) => self.renew_successors(stream, id, now),
                Timer::Reclaim => self.reclaim(env, out),
                Timer::ReplayBuffer(id) => {
                    self.with_producer(env, id, out, Producer::on_buffer_timer)
                }
                Timer::Window(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.on_window_timer(&peer, cx));
                }
                Timer::ConsumerGroups(id) => {
                    self.with_producer(env, id, out, Producer::on_groups_timer)
                }
                Timer::RecheckConsumer(id, subscription) => {
                    self.with_producer(env, id, out, |p, cx| p.recheck(subscription, cx));
                }
                Timer::Attempt(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.on_attempt_timer(&peer, cx));
                }
                Timer::Ack(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.expire_jobs(&peer, cx));
                }
                Timer::Leave(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| {
                        c.leave(&peer, EndReason::UnknownPeer, cx);
                    });
                }
                Timer::RecheckProducer(id, peer) => {
                    self.with_consumer(env, id, out, |c, cx| c.recheck(&peer, cx));
                }
            }
        }
    }
}
