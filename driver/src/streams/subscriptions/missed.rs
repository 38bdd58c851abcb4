//! Items that consumers of a producer miss because it ends or gives them up.

use std::sync::atomic::Ordering;

use mosaik_proto::{PeerId, streams::DeadJob};

use super::{ChannelInfo, Channels, StreamEvent};

impl Channels {
    /// Reports that a consumer will not get the items from its position up to `accepted`, because
    /// the node ends.
    pub(crate) fn cut_short(&self, consumer: &ChannelInfo, accepted: u64) {
        let (next, _) = consumer.stats.position();
        let Some(missed) = accepted.checked_sub(next).filter(|missed| *missed > 0) else { return };
        let (stream, peer) = (&self.stream, consumer.peer.id());
        tracing::warn!(
            %stream, %peer, missed,
            "the node ends before this consumer took everything that was accepted; \
             shutdown_within() gives it more time"
        );
        self.losses.missed.fetch_add(missed, Ordering::Relaxed);
        consumer.stats.counters.gaps.fetch_add(missed, Ordering::Relaxed);
        self.events.send(StreamEvent::Gap { peer, first: next, last: accepted - 1 });
    }

    /// Reports items for a consumer whose link was lost, and that did not come back before the
    /// producer ended.
    pub(crate) fn left_behind(&self, peer: PeerId, first: u64, last: u64) {
        let (stream, missed) = (&self.stream, last - first + 1);
        tracing::warn!(
            %stream, %peer, missed,
            "the link to this consumer was lost and it did not come back before the producer ended: it may \
             lack the last items"
        );
        self.losses.missed.fetch_add(missed, Ordering::Relaxed);
        self.events.send(StreamEvent::Gap { peer, first, last });
    }

    /// Reports a job that was given up.
    pub(crate) fn dead_letter(&self, job: &DeadJob) {
        let (stream, &DeadJob { number, deliveries, reason, .. }) = (&self.stream, job);
        tracing::warn!(
            %stream, workers = %job.workers, job = number, deliveries,
            "a job is given up as a dead letter: {reason}"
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
            "the producer ends before its workers have confirmed these items"
        );
        self.losses.missed.fetch_add(items, Ordering::Relaxed);
        self.events.send(StreamEvent::Undone { items });
    }
}
