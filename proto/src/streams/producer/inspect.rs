//! Read-only views of a producer: inspection reports, diagnostics and invariants.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::Producer;
use crate::{
    ids::{ChannelId, PeerId, SubscriptionId},
    inspect::{JobQueue, Partner, Topic},
    limits,
    streams::{
        StreamKind,
        context::{Route, Shared, Timer},
        frames::Credit,
    },
    support::{
        invariants::{Check, Invariants},
        sorted::sort_by_key,
    },
    time::Instant,
    why::Reason,
};

impl Producer {
    /// Adds the producer's counts and its consumers to a report, the most lagging first.
    pub(in crate::streams) fn inspect(&self, now: Instant, topic: &mut Topic) {
        Credit { items: topic.count, bytes: topic.bytes } = self.window.offered();
        let waits = self.window.is_shut() && self.config.kind == StreamKind::Lossless;
        let slowest = self.slowest().seq;
        topic.partners.extend(self.consumers.values().map(|consumer| {
            let group = self.groups.of(consumer);
            let (next, applies_backpressure) = match group {
                Some(group) => (group.cursor.seq, true),
                None => (consumer.cursor.seq, consumer.applies_backpressure()),
            };
            Partner {
                peer: consumer.peer,
                lag: self.log.next().saturating_sub(next),
                wait_us: consumer.stalled_since.map_or(0, |at| now.since(at).as_micros() as u64),
                holds: waits && applies_backpressure && next == slowest,
            }
        }));
        sort_by_key(&mut topic.partners, |partner| Reverse((partner.holds, partner.lag)));
        topic.partners.truncate(limits::FINDINGS);
        topic.queues = self.job_queues(now, topic.backlog);
    }

    /// Returns the number of jobs that have failed, and are not confirmed yet.
    pub(in crate::streams) fn failed_jobs(&self) -> u64 {
        self.groups.by_name().values().map(|group| group.failed_jobs()).sum()
    }

    /// Returns the status of each consumer group. `unoffered` items are still in the host's queue.
    pub(in crate::streams) fn job_queues(&self, now: Instant, unoffered: u64) -> Vec<JobQueue> {
        let queues =
            self.groups.by_name().iter().map(|(name, group)| group.inspect(name, &self.log, now));
        queues.map(|queue| JobQueue { backlog: queue.backlog + unoffered, ..queue }).collect()
    }

    /// Returns the subscribed peers, each with its state for diagnostics.
    pub(in crate::streams) fn peers(&self) -> impl Iterator<Item = (PeerId, Reason)> + '_ {
        self.consumers.iter().map(|(id, consumer)| {
            let group = self.groups.of(consumer);
            (consumer.peer, group.map_or(Reason::Connected, |group| group.reason(*id)))
        })
    }

    pub(in crate::streams) fn has_subscribers(&self) -> bool {
        !self.consumers.is_empty()
    }

    pub(in crate::streams) fn check_invariants(&self, shared: &Shared, check: &Check) {
        let id = self.id;
        let end = self.log.end();
        self.log.check_invariants(check);
        assert_eq!(self.window.offered().items, end.seq, "the items offered to {id:?}");
        assert_eq!(self.window.offered().bytes, end.payload, "the bytes offered to {id:?}");

        for (&subscription, consumer) in check.each(&self.consumers) {
            consumer.check_invariants(check);
            let next = consumer.cursor.seq;
            assert!(next <= end.seq, "{subscription:?} is at item {next} of {}", end.seq);
            let is_listed = shared.subscribers.contains(&consumer.peer, &(id, subscription));
            assert!(is_listed, "{subscription:?} is not listed under its peer");
            if consumer.migrating {
                let timeout = shared.timers.at(&Timer::ConsumerMigration(id, subscription));
                assert!(timeout.is_some(), "the migration of {subscription:?} has no timeout");
            } else {
                let route = shared.channels.owner(consumer.channel);
                assert_eq!(route, Some(Route::Producer(id, subscription)), "INV-STR-3");
            }
        }
        for (subscription, _) in check.each(self.disconnected.all()) {
            let timeout = shared.timers.at(&Timer::DisconnectedConsumer(id, subscription));
            assert!(timeout.is_some(), "{id:?} waits for {subscription:?} without a timeout");
        }
        self.groups.check_invariants(end.seq, &self.consumers, check);
    }

    pub(in crate::streams) const fn is_closing(&self) -> bool {
        self.closing
    }

    pub(in crate::streams) fn channel_of(&self, subscription: SubscriptionId) -> Option<ChannelId> {
        self.consumers.get(&subscription).map(|consumer| consumer.channel)
    }

    /// Returns the peer of a current or disconnected subscription.
    pub(in crate::streams) fn peer_of(&self, subscription: SubscriptionId) -> Option<PeerId> {
        let current = self.consumers.get(&subscription).map(|consumer| consumer.peer);
        current.or_else(|| self.disconnected.peer_of(subscription))
    }

    pub(in crate::streams) fn is_in_audience(&self, peer: &PeerId) -> bool {
        self.audience.includes(peer)
    }
}
