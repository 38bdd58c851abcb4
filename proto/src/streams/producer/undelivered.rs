//! Returns the items that no consumer has acknowledged to the host (STR-20).

use bytes::Bytes;

use super::Producer;
use crate::{
    ids::SubscriptionId,
    limits,
    streams::{
        Output, StreamKind,
        context::{Cx, Timer},
        frames::Credit,
        log::Log,
        ranges::Ranges,
    },
    support::sorted::SortedMap,
    time::Instant,
};

/// The items that were neither acknowledged nor returned.
#[derive(Debug, Default)]
pub(super) struct Unacknowledged {
    items: Ranges,
    /// Their batches. The producer's log shares these, but may evict items that are in flight.
    log: Log,
    /// What each current or disconnected consumer was sent and has not acknowledged.
    in_flight: SortedMap<SubscriptionId, Ranges>,
}

impl Unacknowledged {
    pub(super) fn append(&mut self, items: u32, payload: u64, data: Bytes, now: Instant) {
        let first = self.log.next();
        self.log.append(items, payload, data, now);
        self.items.add(first, self.log.next());
    }

    /// Records items that a consumer was sent and will acknowledge.
    pub(super) fn on_sent(&mut self, to: SubscriptionId, first: u64, items: u32) {
        self.in_flight.entry(to).or_default().add(first, first + u64::from(items));
    }

    /// Records that a consumer has the items before `end` that it was sent.
    pub(super) fn acknowledge(&mut self, by: SubscriptionId, end: u64) {
        let Some(in_flight) = self.in_flight.get_mut(&by) else { return };
        for (first, end) in in_flight.remove(0, end) {
            self.items.remove(first, end);
        }
    }

    /// Stops tracking items that became jobs, or went to a consumer that acknowledges nothing.
    pub(super) fn remove(&mut self, first: u64, items: u32) {
        self.items.remove(first, first + u64::from(items));
    }
}

impl Producer {
    /// Asks a consumer to acknowledge the items that it has in flight.
    pub(super) fn request_acknowledgement(&mut self, id: SubscriptionId, cx: &mut Cx<'_>) {
        let in_flight = self.unacknowledged.as_ref().and_then(|it| it.in_flight.get(&id));
        if let Some(first) = in_flight.and_then(Ranges::first)
            && let Some(consumer) = self.consumers.get_mut(&id)
        {
            consumer.ask(first, cx);
        }
    }

    /// Takes the position at which a consumer resumes as the last acknowledgement of `former`.
    pub(super) fn acknowledge_on_resume(&mut self, former: SubscriptionId, next: u64) {
        let Some(unacknowledged) = &mut self.unacknowledged else { return };
        // STR-41: a consumer that has given up the rest also asks for the end.
        if self.total != Some(next) {
            unacknowledged.acknowledge(former, next);
        }
        unacknowledged.in_flight.remove(&former);
    }

    /// Stops expecting acknowledgements from a subscription, and returns its items at `at`.
    pub(super) fn give_up_in_flight(&mut self, id: SubscriptionId, at: Instant, cx: &mut Cx<'_>) {
        let Some(unacknowledged) = &mut self.unacknowledged else { return };
        unacknowledged.in_flight.remove(&id);
        let timer = Timer::Undelivered(self.id);
        if cx.supports_starts() && cx.shared.timers.at(&timer).is_none_or(|set| at < set) {
            cx.set_timer(timer, Some(at));
        }
    }

    /// Returns the items of a lossless producer that no subscriber is going to acknowledge.
    pub(in crate::streams) fn return_abandoned(&mut self, cx: &mut Cx<'_>) {
        if self.unacknowledged.is_none() || self.config.kind == StreamKind::Lossy {
            return;
        }
        let readers = self.consumers.values().filter(|it| it.group.is_none());
        let awaited = readers
            .map(|it| it.cursor.seq)
            .chain(self.groups.values().map(|it| it.cursor.seq))
            .chain(self.disconnected.all().map(|(_, it)| it.first_unconfirmed))
            .chain(self.first_in_flight());
        self.return_items(0, awaited.min().unwrap_or(u64::MAX), cx);
    }

    /// Returns the items before `first`, which leave a replay buffer of the size `buffer`. Those in
    /// flight are kept for as long as a default buffer would hold them besides.
    #[inline(never)]
    pub(super) fn return_evicted(&mut self, first: u64, buffer: Credit, cx: &mut Cx<'_>) {
        let Some(unacknowledged) = &self.unacknowledged else { return };
        let items = buffer.items.saturating_add(limits::TAIL_ITEMS);
        let bytes = buffer.bytes.saturating_add(limits::TAIL_BYTES);
        let oldest = unacknowledged.log.first_within(items, bytes, first);
        let end = self.first_in_flight().map_or(first, |it| it.max(oldest).min(first));
        self.return_items(0, end, cx);
    }

    /// Returns the unacknowledged items in `first..end` to the host.
    pub(super) fn return_items(&mut self, first: u64, end: u64, cx: &mut Cx<'_>) {
        let Some(Unacknowledged { items, log, in_flight }) = &mut self.unacknowledged else {
            return;
        };
        for (first, end) in items.remove(first, end) {
            let mut cursor = log.seek(first);
            debug_assert_eq!(cursor.seq, first, "an unacknowledged item was dropped");
            while cursor.seq < end {
                let left = end - cursor.seq;
                let Some(slice) = log.take(&mut cursor, left, u64::MAX, false) else { break };
                let (items, data) = (slice.items, slice.data);
                cx.out.push(Output::Undelivered { producer: self.id, items, data });
            }
        }
        let oldest = items.first().unwrap_or_else(|| log.next());
        log.drop_before(oldest);
        // A consumer that never acknowledges must not make its ranges grow.
        for ranges in in_flight.values_mut() {
            ranges.remove(0, oldest);
        }
    }

    fn first_in_flight(&self) -> Option<u64> {
        self.unacknowledged.as_ref()?.in_flight.values().filter_map(Ranges::first).min()
    }
}
