//! The invariants of [`StreamsCore`].

use super::{
    Endpoints, StreamsCore,
    consumer::Consumer,
    context::{Route, Shared, Timer},
};
use crate::support::invariants::{Check, Invariants};

impl Invariants for StreamsCore {
    fn check_invariants(&self, check: &Check) {
        self.endpoints.check_invariants(&self.shared, check);
    }
}

impl Endpoints {
    fn check_invariants(&self, shared: &Shared, check: &Check) {
        shared.timers.check_invariants(check);
        shared.channels.check_invariants(check);

        for (id, producer) in check.each(&self.producers) {
            producer.check_invariants(shared, check);
            let is_listed = self.closing.contains(&(producer.config.stream, *id));
            assert_eq!(is_listed, producer.is_closing(), "{id:?} is closing");
        }
        let closing = self.closing.iter().map(|(stream, id)| (stream, id));
        for (stream, id) in check.each(self.serving.iter().chain(closing)) {
            let actual = self.producers.get(id).map(|producer| &producer.config.stream);
            assert_eq!(actual, Some(stream), "the stream of {id:?}");
        }
        for (id, consumer) in check.each(&self.consumers) {
            consumer.check_invariants(shared, check);
            let is_listed = self.by_stream.contains(&(consumer.config.stream, *id));
            assert!(is_listed, "{id:?} is not listed under its stream");
        }
        assert_eq!(self.by_stream.len(), self.consumers.len(), "consumers by stream");

        for (channel, route) in check.each(shared.channels.owners()) {
            let used = match route {
                Route::Producer(id, subscription) => {
                    self.producers.get(&id).and_then(|producer| producer.channel_of(subscription))
                }
                Route::Consumer(id, peer) => {
                    self.consumers.get(&id).and_then(|consumer| consumer.channel_of(&peer))
                }
            };
            assert_eq!(used, Some(channel), "INV-STR-3: the channel of {route:?}");
        }
        for (peer, id) in check.each(shared.followers.iter()) {
            let consumer = self.consumers.get(&id);
            let is_needed = consumer.is_some_and(|consumer| consumer.needs_connection(peer));
            assert!(is_needed, "{id:?} wants {peer} without a subscription or a selection");
        }
        for (peer, id) in check.each(shared.ranked.iter()) {
            let ranks = |consumer: &Consumer| *peer == self.me || consumer.is_candidate(peer);
            assert!(self.consumers.get(&id).is_some_and(ranks), "{id:?} does not rank {peer}");
        }
        for (peer, (id, subscription)) in check.each(shared.subscribers.iter()) {
            let actual =
                self.producers.get(&id).and_then(|producer| producer.peer_of(subscription));
            assert_eq!(actual, Some(*peer), "the peer of {subscription:?} at {id:?}");
        }
        for (peer, id) in check.each(shared.audiences.iter()) {
            let knows = self.producers.get(&id).is_some_and(|it| it.is_in_audience(peer));
            assert!(knows, "{peer} is not in the audience of {id:?}");
        }
        for timer in check.each(shared.timers.keys()) {
            assert!(self.has_owner(timer), "{timer:?} has no owner");
        }
    }

    fn has_owner(&self, timer: &Timer) -> bool {
        match *timer {
            Timer::Lag(id, subscription)
            | Timer::DisconnectedConsumer(id, subscription)
            | Timer::ConsumerMigration(id, subscription)
            | Timer::RecheckConsumer(id, subscription) => self
                .producers
                .get(&id)
                .is_some_and(|producer| producer.peer_of(subscription).is_some()),
            Timer::ConsumerGroups(id)
            | Timer::ReplayBuffer(id)
            | Timer::Linger(id)
            | Timer::Audience(id)
            | Timer::Undelivered(id) => self.producers.contains_key(&id),
            Timer::Attempt(id, peer)
            | Timer::Ack(id, peer)
            | Timer::Leave(id, peer)
            | Timer::Window(id, peer)
            | Timer::Resume(id, peer) => {
                self.consumers.get(&id).is_some_and(|consumer| consumer.follows(&peer))
            }
            Timer::Review(id) => self.consumers.contains_key(&id),
            // The producer may have finished in the same step.
            Timer::Successors(..) => true,
            // This one is left to expire if the subscription ends during a migration.
            Timer::ProducerMigration(..) => true,
            // A refused producer is checked again, although it has no subscription.
            Timer::RecheckProducer(..) | Timer::Reclaim => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{ChannelId, ConsumerId},
        rng::Rng,
        support::fixtures::peer,
    };

    #[test]
    #[should_panic(expected = "INV-STR-3")]
    fn a_route_that_outlives_its_subscription_is_detected() {
        let mut core = StreamsCore::new(peer(1), Rng::new([0; 32]));
        core.shared.channels.assign(ChannelId(1), Route::Consumer(ConsumerId(1), peer(2)));
        core.check_invariants(&Check::default());
    }
}
