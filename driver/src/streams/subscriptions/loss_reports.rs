//! Reports of items that consumers miss because the producer closes or dead-letters them, or because
//! they cannot be decoded.

use std::sync::atomic::Ordering;

use mosaik_proto::{PeerId, ids::SubscriptionId, streams::DeadJob};

use super::{EVENTS, StreamEvent, Subscriptions};
use crate::{sync::watch::lock, telemetry::id_names};

impl Subscriptions {
    /// Adds to the missed items. The sum saturates, because a peer chooses the sizes of gaps.
    pub(super) fn count_missed(&self, items: u64) {
        let add = |missed: u64| Some(missed.saturating_add(items));
        let _ = self.losses.missed.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
        if self.local_produces {
            self.metrics.missed(items);
        }
    }

    /// Reports items that this consumer, or its consumer group, will not get from a producer.
    pub(crate) fn report_gap(
        &self,
        subscription: SubscriptionId,
        peer: PeerId,
        first: u64,
        last: u64,
    ) {
        tracing::warn!(stream = %id_names::title(&self.stream), %peer, first, last, "stream items were missed");
        let missed = last - first + 1;
        self.count_missed(missed);
        self.status.read(|status| {
            if let Some(channel) = status.subscriptions.get(&subscription) {
                channel.stats.counters.gaps.fetch_add(missed, Ordering::Relaxed);
            }
        });
        self.events.send(StreamEvent::Gap { peer, first, last });
    }

    /// Reports items that were lost in an earlier stream of this sink's corridor.
    pub(crate) fn report_upstream_loss(&self, items: u64, event: StreamEvent) {
        tracing::warn!(stream = %id_names::title(&self.stream), ?event, "items were lost earlier in the corridor");
        self.count_missed(items);
        self.events.send(event);
    }

    /// Notes that the next gap includes items that are already counted.
    pub(crate) fn discount_next_gap(&self, items: u64) {
        self.losses.repeated.store(items, Ordering::Relaxed);
    }

    /// Logs a gap of unknown size. `is_planned` is true if a `require` has ended the subscription.
    pub(crate) fn log_unknown_gap(&self, peer: PeerId, is_planned: bool) {
        let stream = id_names::title(&self.stream);
        if is_planned {
            tracing::info!(
                %stream, %peer,
                "unsubscribed from a producer, because one node no longer meets the other's requirements"
            );
        } else {
            tracing::warn!(
                %stream, %peer,
                "lost a producer before it announced its last item; an unknown number of items may \
                 be missing unless the subscription resumes"
            );
        }
    }

    /// Counts a gap of unknown size as one missed item.
    pub(crate) fn count_unknown_gap(&self) {
        self.count_missed(1);
        self.losses.unknown_gaps.fetch_add(1, Ordering::Relaxed);
    }

    /// Withdraws a gap of unknown size, because the consumer has learned what it missed.
    pub(crate) fn resolve_unknown_gap(&self) {
        self.losses.unknown_gaps.fetch_sub(1, Ordering::Relaxed);
        self.losses.missed.fetch_sub(1, Ordering::Relaxed);
    }

    /// Reports the items that a consumer has not acknowledged when the producer gives it up.
    pub(crate) fn report_unacknowledged(&self, peer: PeerId, first: u64, last: u64) {
        let stream = id_names::title(&self.stream);
        let missed = last - first + 1;
        tracing::warn!(
            %stream, %peer, missed,
            "a producer has ended before this consumer acknowledged all items, which it may have \
             missed; keep one producer for all items, and allow more time with `shutdown_within`"
        );
        self.count_missed(missed);
        self.events.send(StreamEvent::Gap { peer, first, last });
    }

    /// Reports the items that are still queued at the end of a shutdown, without any consumer.
    pub(crate) fn report_unsent(&self, missed: u64) {
        let stream = id_names::title(&self.stream);
        tracing::warn!(%stream, missed, "the node is shutting down with undelivered items: no consumer is connected");
        self.count_missed(missed);
    }

    /// Logs and reports a dead-lettered job.
    pub(crate) fn dead_letter(&self, job: &DeadJob) {
        let stream = id_names::title(&self.stream);
        let &DeadJob { number, deliveries, reason, .. } = job;
        tracing::warn!(
            %stream, workers = %job.workers, job = number, deliveries,
            "dead-lettered a job, which will not be delivered again: {reason}"
        );
        self.metrics.items_dead_lettered.increment(1);
        self.count_missed(1);
        self.events.send(StreamEvent::DeadLetter { number, reason });
    }

    /// Reports items that no worker confirmed before the producer ended or evicted their group.
    pub(crate) fn undone(&self, items: u64) {
        let stream = id_names::title(&self.stream);
        tracing::warn!(
            %stream, items,
            "gave up jobs that no worker has confirmed, because the producer is closing or their \
             consumer group was abandoned"
        );
        self.count_missed(items);
        self.events.send(StreamEvent::Undone { items });
    }

    /// Reports that our application cannot decode items of a peer as this type.
    pub(crate) fn report_local_decode_error(
        &self,
        peer: PeerId,
        items: u64,
        last: u64,
        datum: &str,
    ) {
        let stream = id_names::title(&self.stream);
        if self.is_first(peer) {
            tracing::warn!(
                %stream, %peer, item = last,
                "cannot decode an item as `{datum}`: the producer uses a different version of \
                 the type; use `Cbor` to keep versions compatible \
                 (docs/guides/changing-types.md)"
            );
        }
        self.count_missed(items);
        self.events.send(StreamEvent::Undecodable { peer, items, last });
    }

    /// Reports that the application of one of our consumers cannot decode items.
    pub(crate) fn report_remote_decode_error(
        &self,
        subscription: SubscriptionId,
        items: u64,
        last: u64,
    ) {
        self.count_missed(items);
        let peer = self.status.read(|status| {
            let channel = status.subscriptions.get(&subscription)?;
            channel.stats.counters.gaps.fetch_add(items, Ordering::Relaxed);
            Some(channel.peer.id())
        });
        let Some(peer) = peer else { return };
        let stream = id_names::title(&self.stream);
        if self.is_first(peer) {
            tracing::warn!(
                %stream, %peer, item = last,
                "a consumer cannot decode our items: it uses a different version of the type; \
                 use `Cbor` to keep versions compatible (docs/guides/changing-types.md)"
            );
        }
        self.events.send(StreamEvent::Undecodable { peer, items, last });
    }

    /// Returns `true` the first time that a peer's decoding failure is seen, for a bounded number
    /// of peers.
    fn is_first(&self, peer: PeerId) -> bool {
        let mut undecodable_peers = lock(&self.undecodable_peers);
        undecodable_peers.len() < EVENTS && undecodable_peers.insert(peer)
    }
}
