//! The state that a consumer's handle and the loop share.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::BytesMut;
use mosaik_proto::{
    PeerId,
    ids::{ConsumerId, SubscriptionId},
    internal::sorted::SortedMap,
    node,
    streams::{Change, Claim, ConsumerConfig, Delivery, JobStatus, Jobs, Request},
    time::Instant,
};

use super::reader::Reader;
use crate::{
    streams::{
        corridor::stage_inputs::StageInputs,
        job_queue::{JobQueue, WorkerConfig},
        subscriptions::{Lag, LagSource, Stats, StreamEvent, Subscriptions},
    },
    sync::{
        event_source::{Inbox, Source},
        inbox::Queued,
        receive_queue::ReceiveQueue,
    },
    telemetry::id_names,
};

/// The size up to which unread batches are joined.
const JOINED_BYTES: usize = 4 * 1024;

/// The items and payload bytes consumed from one subscription, and how many were reported to the
/// core.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    items: u64,
    bytes: u64,
    reported_items: u64,
    reported_bytes: u64,
    /// The remote peer.
    peer: Option<PeerId>,
    /// The number of queued batches.
    batches: usize,
    /// True once the core has given up the producer.
    ended: bool,
}

/// The consumer's counters, protected by the same lock as its received batches.
#[derive(Debug, Default)]
struct Consumption {
    totals_by_id: SortedMap<SubscriptionId, Totals>,
    /// The items and bytes consumed from all subscriptions, including those whose totals were
    /// dropped.
    counted: (u64, u64),
    /// The subscription of the batch that the application is currently reading.
    open: Option<SubscriptionId>,
    /// The total items delivered to this consumer.
    delivered: u64,
    /// The bytes that the application may consume before they are reported to the core: a quarter
    /// of the smallest window.
    report_bytes: u64,
    announced: bool,
    handle: Handle,
    close_reported: bool,
    /// Pending requests for the core; at most one per subscription or job, plus one.
    requests: Vec<Request>,
}

/// What the application has done with its handle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Handle {
    #[default]
    Open,
    /// It wants no new items, and reads those that have arrived.
    Closed,
    Dropped,
}

impl Consumption {
    fn forget_if_done(&mut self, subscription: SubscriptionId) {
        let is_done = |totals: &Totals| totals.ended && totals.batches == 0;
        if self.open != Some(subscription)
            && self.totals_by_id.get(&subscription).is_some_and(is_done)
        {
            self.totals_by_id.remove(&subscription);
        }
    }
}

/// The state of one consumer, shared by its handle and the event loop.
#[derive(Debug)]
pub(crate) struct ConsumerState {
    pub(crate) id: ConsumerId,
    pub(crate) config: ConsumerConfig,
    pub(in crate::streams) reader: Reader,
    pub(crate) subscriptions: Subscriptions,
    /// The counts of items that the application has received, updated with every item.
    pub(super) taken: Stats,
    /// Received batches that the application has not read; bounded by the flow-control window.
    queue: ReceiveQueue<Delivery, Consumption>,
    /// The job queue, if the consumer is a worker.
    job_queue: Option<JobQueue>,
    queued: Queued,
    inbox: Arc<Inbox>,
}

/// The lag is read under the receive queue's lock, and includes the items already read from the
/// current batch.
impl LagSource for ConsumerState {
    fn lag(&self, subscription: SubscriptionId, stats: &Stats) -> Lag {
        let queue = &self.queue.lock().extra;
        let totals = queue.totals_by_id.get(&subscription).copied().unwrap_or_default();
        let mut done = (totals.items, totals.bytes);
        if queue.open == Some(subscription) {
            done.0 += self.taken.datums().saturating_sub(queue.counted.0);
            done.1 += self.taken.bytes().saturating_sub(queue.counted.1);
        }
        Lag::between(done, (stats.datums(), stats.bytes()))
    }
}

impl ConsumerState {
    pub(crate) fn new(
        id: ConsumerId,
        mut config: ConsumerConfig,
        worker: Option<WorkerConfig>,
        subscriptions: Subscriptions,
        inbox: Arc<Inbox>,
    ) -> Self {
        let taken = subscriptions.stats();
        let (queue, queued) = (ReceiveQueue::<Delivery, Consumption>::default(), Queued::default());
        queue.lock().extra.report_bytes = config.window_bytes.div_ceil(4);
        config.built_at = Some(subscriptions.clock.mono());
        Self {
            id,
            config,
            reader: Reader::default(),
            subscriptions,
            taken,
            queue,
            job_queue: worker.map(JobQueue::new),
            queued,
            inbox,
        }
    }

    /// Returns the worker's job queue.
    ///
    /// # Panics
    /// If the consumer is not a worker.
    pub(in crate::streams) fn job_queue(&self) -> &JobQueue {
        self.job_queue.as_ref().expect("only workers have a job queue")
    }

    // --- called by the event loop ----------------------------------------------------------

    /// Moves the consumer's pending events for the protocol core into `events`.
    pub(crate) fn take(&self, events: &mut VecDeque<node::Event>) {
        self.queued.clear();
        let queue = &mut self.queue.lock().extra;
        let consumer = self.id;
        if queue.close_reported {
            return queue.requests.clear();
        }
        if !queue.announced {
            queue.announced = true;
            let config = self.config.clone();
            events.push_back(node::Event::OpenConsumer { consumer, config });
        }
        self.progress(queue, events);
        events.extend(queue.requests.drain(..).map(node::Event::Streams));
        if let Some(job_queue) = &self.job_queue {
            job_queue.requests(consumer, || self.subscriptions.clock.mono(), events);
        }
        if queue.handle != Handle::Open {
            queue.close_reported = true;
            events.push_back(node::Event::CloseConsumer(consumer));
        }
    }

    /// Publishes all subscription changes from one event to the handles atomically.
    pub(crate) fn apply(&self, changes: Vec<Change>) {
        let mut gone = Vec::new();
        for change in &changes {
            match change {
                Change::Channel { subscription, peer, .. } => self.listed(*subscription, peer.id()),
                Change::ChannelGone { subscription, .. } => gone.push(*subscription),
                _ => {}
            }
        }
        self.subscriptions.apply(changes);
        for subscription in gone {
            if let Some(job_queue) = &self.job_queue {
                job_queue.lose(subscription);
            }
        }
    }

    /// Records which peer is the producer of a subscription.
    fn listed(&self, subscription: SubscriptionId, peer: PeerId) {
        self.queue.lock().extra.totals_by_id.entry(subscription).or_default().peer = Some(peer);
    }

    /// Takes counts of the items that the application consumed since the last report.
    pub(crate) fn report(&self, events: &mut VecDeque<node::Event>) {
        let queue = &mut self.queue.lock().extra;
        if !queue.close_reported {
            self.progress(queue, events);
        }
    }

    fn progress(&self, queue: &mut Consumption, events: &mut VecDeque<node::Event>) {
        // Items taken from the open batch count as well.
        let (open, counted) = (queue.open, queue.counted);
        for (subscription, totals) in &mut queue.totals_by_id {
            let (mut items, mut bytes) = (totals.items, totals.bytes);
            if open == Some(*subscription) {
                items += self.taken.datums().saturating_sub(counted.0);
                bytes += self.taken.bytes().saturating_sub(counted.1);
            }
            if items > totals.reported_items {
                totals.reported_items = items;
                totals.reported_bytes = bytes;
                let (consumer, subscription) = (self.id, *subscription);
                events.push_back(node::Event::Consumed { consumer, subscription, items, bytes });
            }
        }
    }

    /// Adapts the reports of consumed items to the consumer's smallest window, in bytes.
    pub(crate) fn set_window(&self, bytes: u64) {
        self.queue.lock().extra.report_bytes = bytes.div_ceil(4);
        // What was taken and not yet reported may fill the new window.
        self.notify_loop();
    }

    /// Adds a batch of jobs to the worker's job queue.
    pub(crate) fn deliver_jobs(&self, jobs: &Jobs) {
        if let Some(job_queue) = &self.job_queue {
            job_queue.put(jobs, self.sender(jobs.subscription));
            // A stage that is stopping releases them.
            if job_queue.stage().is_some() {
                self.notify_loop();
            }
        }
    }

    /// Releases the jobs of a subscription that the application has not taken.
    pub(crate) fn recall(&self, subscription: SubscriptionId) {
        let jobs = self.job_queue.as_ref().map_or(0, |job_queue| job_queue.recall(subscription));
        if jobs > 0 {
            let stream = &self.subscriptions.stream;
            tracing::debug!(stream = %id_names::title(stream), jobs, "prefetched jobs were recalled for other workers");
            self.subscriptions.metrics.items_recalled.increment(jobs as u64);
            self.notify_loop();
        }
    }

    /// Applies a new status of a job, and reports a missed deadline.
    pub(crate) fn set_job_status(&self, claim: Claim, status: JobStatus) {
        let applied =
            self.job_queue.as_ref().is_some_and(|job_queue| job_queue.set_status(claim, status));
        if applied && status == JobStatus::TimedOut {
            let stream = &self.subscriptions.stream;
            let number = claim.number;
            let peer = self.sender(claim.subscription);
            tracing::warn!(
                stream = %id_names::title(stream), %peer, job = number,
                "a job was not confirmed in time and was returned to its producer; raise `with_ack_timeout` or call \
                 `Job::extend_deadline` if it needs longer"
            );
            self.subscriptions.metrics.items_timed_out.increment(1);
            self.subscriptions.events.send(StreamEvent::AckTimeout { peer, number });
        }
    }

    pub(crate) fn deliver(&self, delivery: Delivery) {
        let mut queue = self.queue.lock();
        queue.extra.delivered += u64::from(delivery.items);
        if !queue.items.back_mut().is_some_and(|last| append(last, &delivery)) {
            queue.extra.totals_by_id.entry(delivery.subscription).or_default().batches += 1;
            queue.items.push_back(delivery);
        }
        drop(queue);
        self.queue.wake();
    }

    /// Returns the items and bytes that the application has received, and the number of unread
    /// items.
    pub(crate) fn counts(&self) -> (u64, u64, u64) {
        let delivered = self.queue.lock().extra.delivered;
        let taken = self.taken.datums();
        (taken, self.taken.bytes(), delivered.saturating_sub(taken))
    }

    /// True while the application has not taken everything that was delivered.
    pub(crate) fn has_backlog(&self) -> bool {
        let queue = &self.queue.lock().extra;
        queue.handle != Handle::Dropped && queue.delivered > self.taken.datums()
    }

    /// Drops the totals of a subscription that has ended for good, once its items are consumed.
    pub(crate) fn unsubscribed(&self, subscription: SubscriptionId) {
        let queue = &mut self.queue.lock().extra;
        queue.totals_by_id.entry(subscription).and_modify(|totals| totals.ended = true);
        queue.forget_if_done(subscription);
    }

    /// True once neither the application nor the core uses the consumer.
    pub(crate) fn is_gone(&self) -> bool {
        let queue = &self.queue.lock().extra;
        queue.close_reported && queue.handle == Handle::Dropped
    }

    /// Samples the progress of the application.
    pub(crate) fn observe(&self, now: Instant) {
        let (taken, _, unread) = self.counts();
        self.reader.observe(taken, unread, now);
    }

    pub(crate) fn on_shutdown_awaited(&self, waker: &Waker) {
        self.reader.on_shutdown_awaited(waker, self.taken.datums());
    }

    /// Logs the items that the application has left unread. Their producers count them as delivered.
    pub(crate) fn report_unread(&self, is_stopping: bool) {
        let stream = &self.subscriptions.stream;
        match self.counts() {
            (.., 0) => {}
            (.., unread) if is_stopping => tracing::warn!(
                stream = %id_names::title(stream), unread,
                "the node is shutting down before a consumer's items were read; keep reading during \
                 the shutdown, allow more time with `shutdown_within`, or `close` and drain it first"
            ),
            (.., unread) => {
                tracing::info!(stream = %id_names::title(stream), unread, "dropped a consumer with unread items")
            }
        }
    }

    pub(crate) fn never_confirms(&self) -> bool {
        self.job_queue
            .as_ref()
            .is_some_and(|jobs| jobs.never_confirms(self.subscriptions.clock.mono()))
    }

    pub(crate) const fn is_worker(&self) -> bool {
        self.job_queue.is_some()
    }

    /// Ends the consumer after its last delivery. The items that it has received stay readable.
    pub(crate) fn end(&self) {
        self.subscriptions.close();
        self.queue.end();
        if let Some(job_queue) = &self.job_queue {
            job_queue.end();
        }
    }

    /// Returns `true` for a worker that is not a stage of a corridor.
    pub(crate) fn is_plain_worker(&self) -> bool {
        self.job_queue.is_some() && self.stage().is_none()
    }

    pub(super) fn stage(&self) -> Option<&StageInputs> {
        self.job_queue.as_ref()?.stage()
    }

    /// Releases a worker's jobs, and closes it in its next turn.
    pub(crate) fn close_worker(&self) {
        self.queue.lock().extra.handle = Handle::Dropped;
        self.job_queue().stop();
    }

    /// Passes a request to the core in the consumer's next turn.
    pub(crate) fn request(&self, request: Request) {
        self.queue.lock().extra.requests.push(request);
        self.notify_loop();
    }

    /// Adds the consumer to the event loop's ready queue, unless it is already there.
    pub(crate) fn notify_loop(&self) {
        if self.queued.set() {
            self.inbox.push(Source::Consumer(self.id));
        }
    }

    // --- called by the handle --------------------------------------------------------------

    /// STR-62: asks the core to end the subscriptions. The queue ends only after that, because the
    /// core acknowledges items until then.
    pub(super) fn close(&self) {
        if let Some(stage) = self.stage() {
            self.job_queue().stop();
            stage.on_handle_closed();
        } else {
            let mut queue = self.queue.lock();
            queue.extra.handle = queue.extra.handle.max(Handle::Closed);
            // The event loop may not have started, and need not tell the core of this consumer.
            if !queue.extra.announced {
                queue.extra.close_reported = true;
                drop(queue);
                self.end();
            }
        }
        self.notify_loop();
    }

    /// Ends the consumer when its handle is dropped; items that were not taken are lost.
    pub(super) fn leave(&self) {
        self.reader.set_task(None);
        // The releases have to reach the core before the consumer is closed.
        if let Some(job_queue) = &self.job_queue {
            job_queue.stop();
        }
        if let Some(stage) = self.stage() {
            stage.on_handle_dropped();
        } else {
            let mut queue = self.queue.lock();
            queue.extra.handle = Handle::Dropped;
            queue.items.clear();
        }
        self.notify_loop();
    }

    /// Adds to a subscription's consumed totals. Returns `true` if they should be reported to the
    /// core now.
    pub(super) fn count(&self, subscription: SubscriptionId, items: u64, bytes: u64) -> bool {
        let queue = &mut self.queue.lock().extra;
        queue.counted = (queue.counted.0 + items, queue.counted.1 + bytes);
        let Some(totals) = queue.totals_by_id.get_mut(&subscription) else { return false };
        totals.items += items;
        totals.bytes += bytes;
        // The counts that the loop reported for the current batch may be ahead of these totals.
        totals.items.saturating_sub(totals.reported_items) >= self.config.window_items.div_ceil(4)
            || totals.bytes.saturating_sub(totals.reported_bytes) >= queue.report_bytes
    }

    /// Counts an item that a worker took.
    pub(in crate::streams) fn count_job(&self, subscription: SubscriptionId, bytes: u64) {
        self.taken.add(1, bytes);
        self.subscriptions.metrics.taken(1, bytes);
        self.count(subscription, 1, bytes);
    }

    /// Returns the peer id of a subscription's producer.
    pub(in crate::streams) fn sender(&self, subscription: SubscriptionId) -> PeerId {
        let peer =
            self.queue.lock().extra.totals_by_id.get(&subscription).and_then(|totals| totals.peer);
        peer.expect("a subscription is listed before items come through it")
    }

    /// Reports items that the application cannot decode, to both ends.
    pub(in crate::streams) fn undecodable(
        &self,
        subscription: SubscriptionId,
        peer: PeerId,
        more: u64,
        last: u64,
        datum: &'static str,
    ) {
        self.subscriptions.report_local_decode_error(peer, more, last, datum);
        let requests = &mut self.queue.lock().extra.requests;
        let consumer = self.id;
        let reported = requests.iter_mut().find_map(|request| match request {
            Request::Undecodable { subscription: of, items, last, .. } if *of == subscription => {
                Some((items, last))
            }
            _ => None,
        });
        // STR-40: a worker names every job, so that the producer can send each to another worker.
        match reported.filter(|_| self.job_queue.is_none()) {
            Some((items, at)) => (*items, *at) = (*items + more, last),
            None => {
                requests.push(Request::Undecodable { consumer, subscription, items: more, last })
            }
        }
    }

    pub(super) fn next_batch(&self, cx: Option<&mut Context<'_>>) -> Poll<Option<Delivery>> {
        let waker = cx.as_ref().map(|cx| cx.waker());
        let next = self.queue.poll_next(cx, |queue, batch| {
            queue.totals_by_id.entry(batch.subscription).and_modify(|totals| totals.batches -= 1);
            if let Some(previous) = queue.open.replace(batch.subscription) {
                queue.forget_if_done(previous);
            }
        });
        self.reader.on_poll(waker, matches!(next, Poll::Ready(Some(_))));
        next
    }
}

/// Appends a small batch to the unread one before it. Returns false if they must stay apart.
///
/// A window counts payload, and a batch of one small item takes many times its payload (WIN-15).
fn append(last: &mut Delivery, next: &Delivery) -> bool {
    let is_joined = last.subscription == next.subscription
        && last.first + u64::from(last.items) == next.first
        && last.data.len() + next.data.len() <= JOINED_BYTES;
    if is_joined {
        let mut data = BytesMut::from(std::mem::take(&mut last.data));
        data.extend_from_slice(&next.data);
        last.data = data.freeze();
        last.items += next.items;
    }
    is_joined
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use mosaik_proto::{NetworkId, PeerId, ids::StreamId};

    use super::*;
    use crate::{
        runtime::clock::Clock,
        sync::{budget::Budget, loop_monitor::LoopMonitor},
        telemetry::metrics::NodeMetrics,
    };

    fn state() -> ConsumerState {
        let stream = StreamId::zero();
        let metrics = NodeMetrics::new(&NetworkId::zero()).stream(&stream, None, false);
        let me = PeerId::from_bytes([1; 32]);
        let monitor =
            LoopMonitor::new(Box::new(Clock::frozen()), false, ::metrics::Counter::noop());
        let budget = Budget::shared(&Arc::new(monitor));
        let subscriptions =
            Subscriptions::new(stream, None, me, false, Clock::frozen(), budget, metrics);
        let config = ConsumerConfig::new(stream);
        ConsumerState::new(ConsumerId(1), config, None, subscriptions, Arc::default())
    }

    /// Totals survive a reconnect. The core counts cumulatively, so a reset would lose credit
    /// permanently.
    #[test]
    fn consumed_totals_survive_a_reconnect() {
        let (state, subscription) = (state(), SubscriptionId(7));
        let mut events = VecDeque::new();
        let peer = PeerId::from_bytes([2; 32]);
        state.listed(subscription, peer);
        state.count(subscription, 3, 30);
        state.take(&mut events);
        state.listed(subscription, peer);
        state.count(subscription, 2, 20);
        state.take(&mut events);
        let totals: Vec<_> = events
            .iter()
            .filter_map(|event| match event {
                node::Event::Consumed { items, bytes, .. } => Some((*items, *bytes)),
                _ => None,
            })
            .collect();
        assert_eq!(totals, [(3, 30), (5, 50)]);
    }

    /// Items read from the current batch are reported exactly once, even before the batch is
    /// finished.
    #[test]
    fn totals_go_with_the_last_item_of_an_ended_subscription() {
        let (state, consumer) = (state(), ConsumerId(1));
        let known = || Vec::from_iter(state.queue.lock().extra.totals_by_id.keys().map(|id| id.0));
        for subscription in [1, 2, 3].map(SubscriptionId) {
            state.listed(subscription, PeerId::from_bytes([2; 32]));
            if subscription.0 < 3 {
                let data = Bytes::from_static(b"\0\x01a");
                state.deliver(Delivery { consumer, subscription, first: 0, items: 1, data });
            }
            state.unsubscribed(subscription);
        }
        assert!(state.next_batch(None).is_ready());
        assert_eq!(known(), [1, 2], "one batch is open, and one is queued");
        assert!(state.next_batch(None).is_ready());
        assert_eq!(known(), [2]);
    }

    #[test]
    fn win_15_unread_small_batches_are_joined_unless_items_lie_between_them() {
        let (state, consumer) = (state(), ConsumerId(1));
        let item = Bytes::from_static(b"\0\x02ab");
        let numbers = (0..1_500).map(|first| (7, first)).chain([(7, 1_501), (8, 1_502)]);
        for (subscription, first) in numbers {
            let subscription = SubscriptionId(subscription);
            state.deliver(Delivery { consumer, subscription, first, items: 1, data: item.clone() });
        }
        for (first, items) in [(0, 1_024), (1_024, 476), (1_501, 1), (1_502, 1)] {
            let Poll::Ready(Some(batch)) = state.next_batch(None) else { panic!("at {first}") };
            assert_eq!((batch.first, batch.items), (first, items));
            assert_eq!(batch.data, item.repeat(items as usize));
        }
        assert!(state.queue.lock().extra.totals_by_id.values().all(|totals| totals.batches == 0));
    }

    #[test]
    fn an_open_batch_is_reported_item_by_item() {
        let (state, consumer, subscription) = (state(), ConsumerId(1), SubscriptionId(7));
        let data = Bytes::from_static(b"\0\x01a\0\x01b\0\x01c");
        state.deliver(Delivery { consumer, subscription, first: 0, items: 3, data });
        assert!(state.next_batch(None).is_ready() && state.has_backlog());
        let mut events = VecDeque::new();
        let mut reported = |state: &ConsumerState| {
            state.report(&mut events);
            events
                .drain(..)
                .map(|event| match event {
                    node::Event::Consumed { items, bytes, .. } => (items, bytes),
                    other => panic!("{other:?}"),
                })
                .collect::<Vec<_>>()
        };
        state.taken.add(1, 1);
        assert_eq!(reported(&state), [(1, 1)]);
        assert_eq!(reported(&state), []);
        state.taken.add(2, 2);
        assert_eq!(reported(&state), [(3, 3)]);
        assert!(!state.count(subscription, 3, 3) && !state.has_backlog());
        assert_eq!(reported(&state), [], "items that were already reported are not reported again");
    }
}
