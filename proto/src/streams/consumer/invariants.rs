//! The invariants of a consumer.

use super::Consumer;
use crate::{
    ids::{ChannelId, PeerId},
    streams::{
        context::{Route, Shared, Timer},
        incoming_subscription::Phase,
    },
    support::invariants::{Check, Invariants},
};

impl Consumer {
    pub(in crate::streams) fn check_invariants(&self, shared: &Shared, check: &Check) {
        let id = self.id;
        assert_eq!(self.subscriptions.len(), self.producers.len(), "the subscriptions of {id:?}");
        for (peer, incoming) in check.each(&self.producers) {
            incoming.check_invariants(check);
            let subscription = incoming.subscription;
            assert_eq!(
                self.subscriptions.get(&subscription),
                Some(peer),
                "the peer of {subscription:?}"
            );
            assert!(
                shared.followers.contains(peer, &id),
                "{id:?} does not want its producer {peer}"
            );
            if let Some(channel) = incoming.channel() {
                assert_eq!(
                    shared.channels.owner(channel),
                    Some(Route::Consumer(id, *peer)),
                    "INV-STR-3"
                );
            }
            if matches!(incoming.phase, Phase::Waiting | Phase::Subscribing(..)) {
                let next = shared.timers.at(&Timer::Attempt(id, *peer));
                assert!(next.is_some(), "{subscription:?} is {:?} without a timer", incoming.phase);
            }
        }
    }

    pub(in crate::streams) fn follows(&self, peer: &PeerId) -> bool {
        self.producers.contains_key(peer)
    }

    pub(in crate::streams) fn channel_of(&self, peer: &PeerId) -> Option<ChannelId> {
        self.producers.get(peer)?.channel()
    }
}
