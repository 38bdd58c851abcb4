//! The state that a consumer's handle and the loop share.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::{Context, Poll},
};

use mosaik_proto::{
    PeerId,
    ids::{ConsumerId, SubscriptionId},
    node,
    streams::{Change, Claim, ConsumerConfig, Delivery, JobStatus, Jobs, Request, StreamType},
};

use crate::{
    streams::{
        subscriptions::{Channels, Lag, Lagging, Stats, StreamEvent},
        tray::{Tray, WorkerConfig},
    },
    sync::{
        arrivals::Arrivals,
        inbox::Queued,
        source::{Inbox, Source},
    },
};

/// Subscriptions whose tallies are always kept.
const TALLIES: usize = 4_096;

/// Items and payload bytes taken through one subscription, and the part of them that the core
/// knows.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    items: u64,
    bytes: u64,
    reported_items: u64,
    reported_bytes: u64,
    /// The peer at the other end.
    peer: Option<PeerId>,
}

/// The counts that are kept beside the batches that have arrived, under their lock.
#[derive(Debug, Default)]
struct Taking {
    tallies: BTreeMap<SubscriptionId, Tally>,
    /// The sum of all tallies, forgotten ones included.
    counted: (u64, u64),
    /// The subscription whose batch was given out last.
    open: Option<SubscriptionId>,
    /// Items that were delivered in all.
    delivered: u64,
    announced: bool,
    dropped: bool,
    closed_told: bool,
    /// Requests to the core beside events; at most one for each subscription or job, and one more.
    requests: Vec<Request>,
}

/// One consumer, as its handle and the loop share it.
#[derive(Debug)]
pub(crate) struct ConsumerCell {
    pub(crate) id: ConsumerId,
    pub(crate) config: ConsumerConfig,
    /// The type that names the stream.
    of: Option<StreamType>,
    pub(crate) channels: Channels,
    /// Counts of the items that the application took, one by one.
    pub(super) taken: Stats,
    /// Batches that have arrived; bounded by the credit that the core gives.
    lane: Arrivals<Delivery, Taking>,
    /// The items of a worker, which come one by one.
    tray: Option<Tray>,
    queued: Queued,
    inbox: Arc<Inbox>,
}

/// Read under the lane's lock. Items left in the open batch are the difference between those taken
/// and those counted.
impl Lagging for ConsumerCell {
    fn lag(&self, subscription: SubscriptionId, stats: &Stats) -> Lag {
        let lane = &self.lane.lock().side;
        let tally = lane.tallies.get(&subscription).copied().unwrap_or_default();
        let mut done = (tally.items, tally.bytes);
        if lane.open == Some(subscription) {
            done.0 += self.taken.datums().saturating_sub(lane.counted.0);
            done.1 += self.taken.bytes().saturating_sub(lane.counted.1);
        }
        Lag::between(done, (stats.datums(), stats.bytes()))
    }
}

impl ConsumerCell {
    /// A consumer; `own` if it also follows this node's producer.
    pub(crate) fn new(
        id: ConsumerId,
        config: ConsumerConfig,
        of: Option<StreamType>,
        own: bool,
        channels: Channels,
        inbox: Arc<Inbox>,
    ) -> Self {
        let taken = channels.stats();
        let (lane, queued) = (Arrivals::<Delivery, Taking>::default(), Queued::default());
        lane.lock().side.requests.extend(own.then_some(Request::FollowOwn(id)));
        Self { id, config, of, channels, taken, lane, tray: None, queued, inbox }
    }

    /// With these settings the consumer is a worker that shares the items with others.
    pub(crate) fn sharing(mut self, worker: Option<WorkerConfig>) -> Self {
        self.tray = worker.map(Tray::new);
        self
    }

    /// The items of a worker.
    ///
    /// # Panics
    /// If the consumer is none.
    pub(in crate::streams) fn tray(&self) -> &Tray {
        self.tray.as_ref().expect("a worker has a tray")
    }

    // --- the loop's side -------------------------------------------------------------------

    /// Takes all events for the core.
    pub(crate) fn take(&self, events: &mut VecDeque<node::Event>) {
        self.queued.lower();
        let lane = &mut self.lane.lock().side;
        let consumer = self.id;
        if !lane.announced {
            lane.announced = true;
            let config = self.config.clone();
            let stream = config.stream;
            let named = self.of.map(|of| Request::NameType { stream, of });
            events.extend(named.map(node::Event::Streams));
            if let Some(tray) = &self.tray {
                let share = Request::Share { consumer, crew: tray.crew().to_owned() };
                events.extend([share, Request::Track(consumer)].map(node::Event::Streams));
            }
            events.push_back(node::Event::OpenConsumer { consumer, config });
        }
        self.progress(lane, events);
        events.extend(lane.requests.drain(..).map(node::Event::Streams));
        if let Some(tray) = &self.tray {
            tray.requests(consumer, events);
        }
        if lane.dropped && !lane.closed_told {
            lane.closed_told = true;
            events.push_back(node::Event::CloseConsumer(consumer));
        }
    }

    /// Makes the changes of a step visible, all at once.
    pub(crate) fn apply(&self, changes: Vec<Change>) {
        let mut gone = Vec::new();
        for change in &changes {
            match change {
                Change::Channel { subscription, peer, .. } => self.listed(*subscription, peer.id()),
                Change::ChannelGone { subscription, .. } => gone.push(*subscription),
                _ => {}
            }
        }
        self.channels.apply(changes);
        for subscription in gone {
            self.unlisted(subscription);
            if let Some(tray) = &self.tray {
                tray.lose(subscription);
            }
        }
    }

    /// Notes the peer whose items come through a subscription.
    fn listed(&self, subscription: SubscriptionId, peer: PeerId) {
        self.lane.lock().side.tallies.entry(subscription).or_default().peer = Some(peer);
    }

    /// Takes counts of the items that the application consumed since the last report.
    pub(crate) fn report(&self, events: &mut VecDeque<node::Event>) {
        self.progress(&mut self.lane.lock().side, events);
    }

    fn progress(&self, lane: &mut Taking, events: &mut VecDeque<node::Event>) {
        // Items taken from the open batch count as well.
        let (open, counted) = (lane.open, lane.counted);
        for (subscription, tally) in &mut lane.tallies {
            let (mut items, mut bytes) = (tally.items, tally.bytes);
            if open == Some(*subscription) {
                items += self.taken.datums().saturating_sub(counted.0);
                bytes += self.taken.bytes().saturating_sub(counted.1);
            }
            if items > tally.reported_items {
                tally.reported_items = items;
                tally.reported_bytes = bytes;
                let (consumer, subscription) = (self.id, *subscription);
                events.push_back(node::Event::Consumed { consumer, subscription, items, bytes });
            }
        }
    }

    /// Adds items for a worker.
    pub(crate) fn deliver_jobs(&self, jobs: &Jobs) {
        if let Some(tray) = &self.tray {
            tray.put(jobs);
        }
    }

    /// Releases the jobs of a subscription that the application has not taken.
    pub(crate) fn recall(&self, subscription: SubscriptionId) {
        let jobs = self.tray.as_ref().map_or(0, |tray| tray.recall(subscription));
        if jobs > 0 {
            let stream = &self.channels.stream;
            tracing::debug!(%stream, jobs, "prefetched jobs were recalled for other workers");
            self.channels.metrics.items_recalled.increment(jobs as u64);
            self.announce();
        }
    }

    /// Applies a new status of a job, and reports a missed deadline.
    pub(crate) fn set_job_status(&self, claim: Claim, status: JobStatus) {
        let applied = self.tray.as_ref().is_some_and(|tray| tray.set_status(claim, status));
        if applied && status == JobStatus::TimedOut {
            let (stream, number) = (&self.channels.stream, claim.number);
            let peer = self.sender(claim.subscription);
            tracing::warn!(
                %stream, %peer, job = number,
                "a job was not confirmed in time and was returned to its producer; raise `with_ack_timeout` or call \
                 `Job::extend_deadline` if it needs longer"
            );
            self.channels.metrics.items_timed_out.increment(1);
            self.channels.events.send(StreamEvent::AckTimeout { peer, number });
        }
    }

    pub(crate) fn deliver(&self, delivery: Delivery) {
        self.lane.deliver(delivery, |lane, delivery| lane.delivered += u64::from(delivery.items));
    }

    /// The items and bytes that the application took, and the items that wait for it.
    pub(crate) fn counts(&self) -> (u64, u64, u64) {
        let delivered = self.lane.lock().side.delivered;
        let taken = self.taken.datums();
        (taken, self.taken.bytes(), delivered.saturating_sub(taken))
    }

    /// True while the application has not taken everything that was delivered.
    pub(crate) fn has_backlog(&self) -> bool {
        let lane = &self.lane.lock().side;
        !lane.dropped && lane.delivered > self.taken.datums()
    }

    /// Handles a subscription that is not listed any more. Its tally stays, because the core may
    /// resume it, and counts in running totals. Only in a long life with many producers are the
    /// oldest forgotten.
    fn unlisted(&self, subscription: SubscriptionId) {
        let mut lane = self.lane.lock();
        if lane.side.tallies.len() > TALLIES {
            let waits = lane.items.iter().any(|batch| batch.subscription == subscription);
            if !waits && lane.side.open != Some(subscription) {
                lane.side.tallies.remove(&subscription);
            }
        }
    }

    /// Ends the consumer with its node.
    pub(crate) fn end(&self) {
        self.channels.close();
        self.lane.end();
        if let Some(tray) = &self.tray {
            tray.end();
        }
    }

    /// Ends the consumer if it is a worker.
    pub(crate) fn stop_working(&self) -> bool {
        let Some(tray) = &self.tray else { return false };
        self.lane.lock().side.dropped = true;
        tray.clear();
        tray.end();
        true
    }

    /// Puts the consumer into the loop's inbox.
    pub(crate) fn announce(&self) {
        if self.queued.raise() {
            self.inbox.push(Source::Consumer(self.id));
        }
    }

    // --- the handle's side -----------------------------------------------------------------

    /// Ends the consumer when its handle is dropped; items that were not taken are lost.
    pub(super) fn leave(&self) {
        // The releases have to reach the core before the consumer is closed.
        if let Some(tray) = &self.tray {
            tray.clear();
        }
        {
            let mut lane = self.lane.lock();
            lane.side.dropped = true;
            lane.items.clear();
        }
        self.announce();
    }

    /// Adds to the tally of a subscription. True if the core should know now, and not when the loop
    /// looks next.
    pub(super) fn count(&self, subscription: SubscriptionId, items: u64, bytes: u64) -> bool {
        let lane = &mut self.lane.lock().side;
        lane.counted = (lane.counted.0 + items, lane.counted.1 + bytes);
        let tally = lane.tallies.entry(subscription).or_default();
        tally.items += items;
        tally.bytes += bytes;
        // Counts that the loop reported for an open batch may be ahead of the tally.
        tally.items.saturating_sub(tally.reported_items) >= self.config.window_items.div_ceil(4)
            || tally.bytes.saturating_sub(tally.reported_bytes)
                >= self.config.window_bytes.div_ceil(4)
    }

    /// Counts an item that a worker took.
    pub(in crate::streams) fn count_job(&self, subscription: SubscriptionId, bytes: u64) {
        self.taken.add(1, bytes);
        self.channels.metrics.taken(1, bytes);
        self.count(subscription, 1, bytes);
    }

    /// The peer that sends through a subscription.
    pub(in crate::streams) fn sender(&self, subscription: SubscriptionId) -> PeerId {
        let peer = self.lane.lock().side.tallies.get(&subscription).and_then(|tally| tally.peer);
        peer.expect("a subscription is listed before items come through it")
    }

    /// Reports items that the application cannot decode, to both ends.
    pub(in crate::streams) fn undecodable(
        &self,
        subscription: SubscriptionId,
        more: u64,
        last: u64,
        datum: &'static str,
    ) {
        self.channels.undecodable_here(self.sender(subscription), more, last, datum);
        let requests = &mut self.lane.lock().side.requests;
        let consumer = self.id;
        let told = requests.iter_mut().find_map(|request| match request {
            Request::Undecodable { subscription: of, items, last, .. } if *of == subscription => {
                Some((items, last))
            }
            _ => None,
        });
        // STR-40: a worker names every job, so that the producer can send each to another worker.
        match told.filter(|_| self.tray.is_none()) {
            Some((items, at)) => (*items, *at) = (*items + more, last),
            None => {
                requests.push(Request::Undecodable { consumer, subscription, items: more, last })
            }
        }
    }

    pub(super) fn next_batch(&self, cx: Option<&mut Context<'_>>) -> Poll<Option<Delivery>> {
        self.lane.poll_next(cx, |lane, batch| {
            lane.open = Some(batch.subscription);
            lane.tallies.entry(batch.subscription).or_default();
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use mosaik_proto::{NetworkId, PeerId, ids::StreamId};

    use super::*;
    use crate::{clock::Clock, metrics::NodeMetrics};

    /// The core counts in running totals per subscription, across lost links: a tally that began at
    /// zero again would take credit away for good.
    #[test]
    fn tallies_outlive_a_lost_link() {
        let stream = StreamId::zero();
        let metrics = NodeMetrics::new(&NetworkId::zero()).stream(&stream, false);
        let me = PeerId::from_bytes([1; 32]);
        let channels = Channels::new(stream, me, false, Clock::still(), metrics);
        let config = ConsumerConfig::new(stream);
        let cell = ConsumerCell::new(ConsumerId(1), config, None, false, channels, Arc::default());
        let subscription = SubscriptionId(7);
        let mut events = VecDeque::new();
        cell.count(subscription, 3, 30);
        cell.take(&mut events);
        cell.unlisted(subscription);
        cell.count(subscription, 2, 20);
        cell.take(&mut events);
        let totals: Vec<_> = events
            .iter()
            .filter_map(|event| match event {
                node::Event::Consumed { items, bytes, .. } => Some((*items, *bytes)),
                _ => None,
            })
            .collect();
        assert_eq!(totals, [(3, 30), (5, 50)]);
    }

    /// However slow the application, items that it took from the open batch are reported, once.
    #[test]
    fn an_open_batch_is_reported_item_by_item() {
        let stream = StreamId::zero();
        let metrics = NodeMetrics::new(&NetworkId::zero()).stream(&stream, false);
        let me = PeerId::from_bytes([1; 32]);
        let channels = Channels::new(stream, me, false, Clock::still(), metrics);
        let (consumer, subscription) = (ConsumerId(1), SubscriptionId(7));
        let config = ConsumerConfig::new(stream);
        let cell = ConsumerCell::new(consumer, config, None, false, channels, Arc::default());
        let data = Bytes::from_static(b"\0\x01a\0\x01b\0\x01c");
        cell.deliver(Delivery { consumer, subscription, first: 0, items: 3, data });
        assert!(cell.next_batch(None).is_ready() && cell.has_backlog());
        let mut events = VecDeque::new();
        let mut told = |cell: &ConsumerCell| {
            cell.report(&mut events);
            events
                .drain(..)
                .map(|event| match event {
                    node::Event::Consumed { items, bytes, .. } => (items, bytes),
                    other => panic!("{other:?}"),
                })
                .collect::<Vec<_>>()
        };
        cell.taken.add(1, 1);
        assert_eq!(told(&cell), [(1, 1)]);
        assert_eq!(told(&cell), []);
        cell.taken.add(2, 2);
        assert_eq!(told(&cell), [(3, 3)]);
        assert!(!cell.count(subscription, 3, 3) && !cell.has_backlog());
        assert_eq!(told(&cell), [], "what was counted afterwards was told before");
    }
}
