//! Returns the items that no consumer has acknowledged to the host (STR-20).

use bytes::Bytes;

use crate::{
    ids::{ProducerId, SubscriptionId},
    limits,
    streams::{
        Output,
        context::{Cx, Timer},
        frames::Credit,
        log::Log,
        outgoing_subscription::Outgoing,
        ranges::Ranges,
    },
    support::sorted::SortedMap,
    time::Instant,
};

/// The items that were neither acknowledged nor returned.
#[derive(Debug)]
pub(super) struct Unacknowledged {
    producer: ProducerId,
    items: Ranges,
    /// Their batches. The producer's log shares these, but may evict items that are in flight.
    log: Log,
    /// What each current or disconnected consumer was sent and has not acknowledged.
    in_flight: SortedMap<SubscriptionId, Ranges>,
}

impl Unacknowledged {
    pub(super) fn new(producer: ProducerId) -> Self {
        Self {
            producer,
            items: Ranges::default(),
            log: Log::default(),
            in_flight: SortedMap::new(),
        }
    }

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

    /// Asks a consumer to acknowledge the items that it has in flight.
    pub(super) fn request(&self, id: SubscriptionId, consumer: &mut Outgoing, cx: &mut Cx<'_>) {
        if let Some(first) = self.in_flight.get(&id).and_then(Ranges::first) {
            consumer.ask(first, cx);
        }
    }

    /// Takes the position at which a consumer resumes as the last acknowledgement of `former`.
    pub(super) fn on_resume(&mut self, former: SubscriptionId, next: u64, total: Option<u64>) {
        // STR-41: a consumer that has given up the rest also asks for the end.
        if total != Some(next) {
            self.acknowledge(former, next);
        }
        self.in_flight.remove(&former);
    }

    /// Stops expecting acknowledgements from a subscription, and returns its items at `at`.
    pub(super) fn give_up(&mut self, id: SubscriptionId, at: Instant, cx: &mut Cx<'_>) {
        self.in_flight.remove(&id);
        let timer = Timer::Undelivered(self.producer);
        if cx.shared.timers.at(&timer).is_none_or(|set| at < set) {
            cx.set_timer(timer, Some(at));
        }
    }

    /// Returns the items that are neither in flight nor needed by a subscriber at one of `positions`.
    pub(super) fn return_abandoned(
        &mut self,
        positions: impl Iterator<Item = u64>,
        cx: &mut Cx<'_>,
    ) {
        let awaited = positions.chain(self.first_in_flight()).min();
        self.return_items(0, awaited.unwrap_or(u64::MAX), cx);
    }

    /// Returns the items before `first`, which leave a replay buffer of the size `buffer`. Those in
    /// flight are kept for as long as a default buffer would hold them besides.
    #[inline(never)]
    pub(super) fn return_evicted(&mut self, first: u64, buffer: Credit, cx: &mut Cx<'_>) {
        let items = buffer.items.saturating_add(limits::TAIL_ITEMS);
        let bytes = buffer.bytes.saturating_add(limits::TAIL_BYTES);
        let oldest = self.log.first_within(items, bytes, first);
        let end = self.first_in_flight().map_or(first, |it| it.max(oldest).min(first));
        self.return_items(0, end, cx);
    }

    /// Returns the unacknowledged items in `first..end` to the host.
    pub(super) fn return_items(&mut self, first: u64, end: u64, cx: &mut Cx<'_>) {
        let Self { producer, items, log, in_flight } = self;
        for (first, end) in items.remove(first, end) {
            let mut cursor = log.seek(first);
            debug_assert_eq!(cursor.seq, first, "an unacknowledged item was dropped");
            while cursor.seq < end {
                let left = end - cursor.seq;
                let Some(slice) = log.take(&mut cursor, left, u64::MAX, false) else { break };
                let (items, data) = (slice.items, slice.data);
                cx.out.push(Output::Undelivered { producer: *producer, items, data });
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
        self.in_flight.values().filter_map(Ranges::first).min()
    }
}
