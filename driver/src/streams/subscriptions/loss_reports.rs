//! Reports of items that consumers miss because the producer closes or dead-letters them, or because
//! they cannot be decoded.

use std::sync::atomic::Ordering;

use mosaik_proto::{PeerId, ids::SubscriptionId, streams::DeadJob};

use super::{ChannelInfo, EVENTS, StreamEvent, Subscriptions};
use crate::sync::watch::lock;

impl Subscriptions {
    /// Reports that a consumer will miss the items from its position up to `accepted`, because the
    /// node is stopping.
    pub(crate) fn report_cut_off(&self, consumer: &ChannelInfo, accepted: u64) {
        let (next, _) = consumer.stats.position();
        let Some(missed) = accepted.checked_sub(next).filter(|missed| *missed > 0) else { return };
        let (stream, peer) = (&self.stream, consumer.peer.id());
        tracing::warn!(
            %stream, %peer, missed,
            "the node is shutting down before this consumer received all items; use \
             `shutdown_within` to allow more time"
        );
        self.losses.missed.fetch_add(missed, Ordering::Relaxed);
        consumer.stats.counters.gaps.fetch_add(missed, Ordering::Relaxed);
        self.events.send(StreamEvent::Gap { peer, first: next, last: accepted - 1 });
    }

    /// Reports the items that a disconnected consumer missed because the producer closed first.
    pub(crate) fn report_disconnected(&self, peer: PeerId, first: u64, last: u64) {
        let (stream, missed) = (&self.stream, last - first + 1);
        tracing::warn!(
            %stream, %peer, missed,
            "this consumer disconnected and did not reconnect before the producer closed; it may \
             have missed the last items"
        );
        self.losses.missed.fetch_add(missed, Ordering::Relaxed);
        self.events.send(StreamEvent::Gap { peer, first, last });
    }

    /// Logs and reports a dead-lettered job.
    pub(crate) fn dead_letter(&self, job: &DeadJob) {
        let (stream, &DeadJob { number, deliveries, reason, .. }) = (&self.stream, job);
        tracing::warn!(
            %stream, workers = %job.workers, job = number, deliveries,
            "dead-lettered a job, which will not be delivered again: {reason}"
        );
        self.metrics.items_dead_lettered.increment(1);
        self.losses.missed.fetch_add(1, Ordering::Relaxed);
        self.events.send(StreamEvent::DeadLetter { number, reason });
    }

    /// Reports items that no worker confirmed before the producer ended.
    pub(crate) fn undone(&self, items: u64) {
        let stream = &self.stream;
        tracing::warn!(
            %stream, items,
            "the producer is closing with jobs that no worker has confirmed"
        );
        self.losses.missed.fetch_add(items, Ordering::Relaxed);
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
        let stream = &self.stream;
        if self.is_first(peer) {
            tracing::warn!(
                %stream, %peer, item = last,
                "cannot decode an item as `{datum}`: the producer uses a different version of \
                 the type; use `Cbor` to keep versions compatible \
                 (docs/guides/changing-types.md)"
            );
        }
        self.losses.missed.fetch_add(items, Ordering::Relaxed);
        self.events.send(StreamEvent::Undecodable { peer, items, last });
    }

    /// Reports that the application of one of our consumers cannot decode items.
    pub(crate) fn report_remote_decode_error(
        &self,
        subscription: SubscriptionId,
        items: u64,
        last: u64,
    ) {
        self.losses.missed.fetch_add(items, Ordering::Relaxed);
        let peer = self.status.read(|status| {
            let channel = status.subscriptions.get(&subscription)?;
            channel.stats.counters.gaps.fetch_add(items, Ordering::Relaxed);
            Some(channel.peer.id())
        });
        let Some(peer) = peer else { return };
        let stream = &self.stream;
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
