//! The event loop's handler for streams: produces the events of producers and consumers, and
//! executes the core's actions.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ConsumerId, ProducerId, StreamId},
    internal::sorted::SortedMap,
    limits::BATCH_BYTES,
    node::{Event, NodeCore},
    streams::{Change, Counter, Delivery, EndReason, Owner, Report, Request},
    time::{Instant, earliest},
    wire::CloseCode,
};

use super::{
    StreamEvent,
    consumer::shared_state::ConsumerState,
    corridor::loop_handler::{Corridors, NewParts},
    drain::ConsumerDrain,
    handle::Streams,
    producer::shared_state::ProducerState,
    queue_sampler::QueueSampler,
    registry::Registry,
    stall_log::StallMonitor,
    subscriptions::Subscriptions,
};
use crate::{
    shared::Lifecycle,
    sync::send_queue::Dequeued,
    telemetry::{id_names, trace},
};

/// The maximum number of batches taken from one producer per turn of the event loop.
const BATCHES: usize = 4;
/// The maximum interval between a slow consumer's progress reports. It is well below a producer's
/// lag timeout.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The event loop's state for all open producers and consumers.
#[derive(Debug)]
pub(crate) struct LoopHandler {
    registry: Arc<Registry>,
    producers: SortedMap<ProducerId, Arc<ProducerState>>,
    /// One producer of each stream, whose metrics count the items sent.
    sending: SortedMap<StreamId, Arc<ProducerState>>,
    consumers: SortedMap<ConsumerId, Arc<ConsumerState>>,
    /// Queued consumer events, or an offer that follows its tracing spans; empty between turns.
    events: VecDeque<Event>,
    /// The time of the next progress report of consumers; `None` while no consumer has unread
    /// items.
    report_at: Option<Instant>,
    /// Subscription changes from the current event, which are published to handles together.
    changes: SortedMap<Owner, Vec<Change>>,
    /// The consumers' events that follow those of the changes.
    later_events: Vec<(ConsumerId, StreamEvent)>,
    /// Requests that the core gets before the next event of any producer.
    requests: VecDeque<Request>,
    corridors: Corridors,
    new_corridor_parts: Arc<NewParts>,
    stalls: StallMonitor,
    queues: QueueSampler,
}

/// The progress of one producer's turn in the event loop.
#[derive(Debug)]
pub(crate) struct ProducerTurn {
    state: Arc<ProducerState>,
    /// True once the core knows the producer.
    is_open: bool,
    /// The remaining reads of the send queue in this turn; `None` when it is done.
    reads_left: Option<usize>,
    /// True once this turn has checked for blocked senders and a pending `flush`.
    checked_waiters: bool,
    /// The count of accepted items, to send right after the producer is opened.
    accepted: Option<Request>,
}

/// The progress of one consumer's turn in the event loop.
#[derive(Debug)]
pub(crate) struct ConsumerTurn {
    state: Arc<ConsumerState>,
    closed: bool,
}

impl LoopHandler {
    pub(crate) fn new(streams: Streams) -> Self {
        let observer = Arc::downgrade(&streams.registry);
        streams.registry.shared.observe_credentials(observer);
        Self {
            registry: streams.registry,
            new_corridor_parts: streams.new_corridor_parts,
            producers: SortedMap::new(),
            sending: SortedMap::new(),
            consumers: SortedMap::new(),
            events: VecDeque::new(),
            report_at: None,
            changes: SortedMap::new(),
            later_events: Vec::new(),
            requests: VecDeque::new(),
            corridors: Corridors::default(),
            stalls: StallMonitor::default(),
            queues: QueueSampler::default(),
        }
    }

    // --- turns: each returns events until none are left -------------------------------------

    /// Starts the turn of a producer that has new items or blocked senders, or was closed.
    pub(crate) fn producer(&self, id: ProducerId) -> Option<ProducerTurn> {
        let known = self.producers.get(&id).map(Arc::clone);
        let is_open = known.is_some();
        let state = known.or_else(|| self.registry.take_new_producer(id))?;
        Some(ProducerTurn {
            state,
            is_open,
            reads_left: Some(BATCHES + 1),
            checked_waiters: false,
            accepted: None,
        })
    }

    /// Returns the producer's next event for the node, or `None` when its turn is over.
    pub(crate) fn next_of_producer(
        &mut self,
        turn: &mut ProducerTurn,
        now: Instant,
    ) -> Option<Event> {
        if trace::ENABLED
            && let Some(offer) = self.events.pop_front()
        {
            return Some(offer);
        }
        if let Some(request) = turn.accepted.take().or_else(|| self.requests.pop_front()) {
            return Some(Event::Streams(request));
        }
        if turn.is_open
            && let Some(request) = turn.state.take_beginning()
        {
            return Some(Event::Streams(request));
        }
        if let Some(event) = self.next_of_send_queue(turn) {
            if matches!(event, Event::Offer { .. })
                && let Some(spans) = turn.state.subscriptions.tracer.outgoing()
            {
                self.events.push_back(event);
                return Some(Event::Streams(Request::Spans { producer: turn.state.id, spans }));
            }
            return Some(event);
        }
        // Reading the send queue has cleared the wake-up of a change that came just before.
        if let Some(request) = turn.state.take_beginning() {
            return Some(Event::Streams(request));
        }
        if let Some(seal) = turn.state.take_seal() {
            return Some(Event::Streams(seal));
        }
        if std::mem::replace(&mut turn.checked_waiters, true) {
            return None;
        }
        let state = &turn.state;
        if state.blocked_senders.is_watched() {
            self.stalls.watch(state, now);
        }
        let producer = state.id;
        state.receipts.next().map(|upto| Event::Streams(Request::Await { producer, upto }))
    }

    /// Takes the next entry of the producer's send queue as an event.
    fn next_of_send_queue(&mut self, turn: &mut ProducerTurn) -> Option<Event> {
        let (state, reads_left) = (&turn.state, turn.reads_left?);
        if reads_left == 0 {
            turn.reads_left = None;
            state.notify_loop();
            return None;
        }
        let producer = state.id;
        let (event, more) = match state.take() {
            Dequeued::Open => {
                self.producers.insert(producer, Arc::clone(state));
                self.sending.insert(state.subscriptions.stream, Arc::clone(state));
                turn.accepted = Some(Request::Accepted { producer, total: state.accepted() });
                turn.is_open = true;
                (Some(Event::OpenProducer { producer, config: state.config.clone() }), true)
            }
            Dequeued::Batch { items, payload, data } => {
                // A partial batch has emptied the send queue, and the next item wakes the loop again.
                // Reading again now would contend with the sender and produce tiny batches. But the
                // end of a producer comes after its last batch.
                let more = data.len() >= BATCH_BYTES as usize || state.has_ended();
                (Some(Event::Offer { producer, items, payload, data }), more)
            }
            // The core reports when it is done with the producer.
            Dequeued::Close => (Some(Event::CloseProducer(producer)), false),
            Dequeued::Nothing => (None, false),
        };
        turn.reads_left = more.then(|| reads_left - 1);
        event
    }

    /// Starts the turn of a consumer that was opened, read items or was closed.
    pub(crate) fn consumer(&mut self, id: ConsumerId) -> Option<ConsumerTurn> {
        let state = match self.consumers.get(&id) {
            Some(state) => Arc::clone(state),
            None => {
                let state = self.registry.take_new_consumer(id)?;
                self.consumers.insert(id, Arc::clone(&state));
                state
            }
        };
        state.take(&mut self.events);
        let closed = matches!(self.events.back(), Some(Event::CloseConsumer(_)));
        Some(ConsumerTurn { state, closed })
    }

    /// Returns the consumer's next event for the node, or `None` when its turn is over.
    pub(crate) fn next_of_consumer(&mut self, turn: &mut ConsumerTurn) -> Option<Event> {
        let event = self.events.pop_front();
        if event.is_none() {
            if turn.closed {
                turn.state.end();
            }
            if turn.state.is_gone() {
                self.consumers.remove(&turn.state.id);
                let lifecycle = &self.registry.shared.lifecycle;
                turn.state.report_unread(lifecycle.read(|now| *now != Lifecycle::Running));
            }
            self.corridors.wake(Owner::Consumer(turn.state.id));
        }
        event
    }

    /// Lets corridors react to the changes of a step or turn.
    #[inline]
    pub(crate) fn run_corridors(&mut self, now: Instant) {
        self.new_corridor_parts.move_to(&mut self.corridors);
        self.corridors.run(now, &mut self.requests);
    }

    // --- time ------------------------------------------------------------------------------

    /// Returns when [`on_time`](Self::on_time) must next be called.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        earliest([self.report_at, self.stalls.next, self.queues.next, self.corridors.deadline()])
    }

    /// Updates the metrics of job queues, if that is due.
    #[inline]
    pub(crate) fn sample_queues(&mut self, node: &NodeCore, now: Instant) {
        if self.queues.is_due(now) {
            self.queues.sample(node, &self.producers, &self.registry.shared.metrics, now);
        }
    }

    /// Checks for stalled sends and collects the progress of slow consumers, if either is due. Call
    /// [`next_report`](Self::next_report) afterwards.
    pub(crate) fn on_time(&mut self, now: Instant) {
        self.corridors.on_time(now);
        self.run_corridors(now);
        if self.stalls.next.is_some_and(|at| at <= now) {
            let consumers = &self.consumers;
            let own =
                |stream: &StreamId| consumers.values().any(|c| c.subscriptions.stream == *stream);
            self.stalls.check(now, own);
        }
        if self.report_at.is_some_and(|at| at <= now) {
            // Consumers that still have a backlog set the time again.
            self.report_at = None;
            self.consumers.values().for_each(|state| state.observe(now));
            for state in self.consumers.values().filter(|state| state.has_backlog()) {
                self.report_at = Some(now + REPORT_INTERVAL);
                state.report(&mut self.events);
            }
        }
    }

    /// Returns the next progress report of a slow consumer.
    pub(crate) fn next_report(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    // --- shutdown --------------------------------------------------------------------------

    /// Gives the stages of corridors until `by` to deliver the results of their inputs.
    pub(crate) fn stop_corridors(&mut self, by: Instant, now: Instant) {
        self.corridors.stop(by);
        self.run_corridors(now);
    }

    pub(crate) fn begin_drain(&self, now: Instant) -> ConsumerDrain {
        ConsumerDrain::new(now, self.producers.values().cloned().collect())
    }

    /// Runs [`ConsumerDrain::check`], and lets corridors react.
    pub(crate) fn check_drain(
        &mut self,
        drain: &mut ConsumerDrain,
        is_working: bool,
        now: Instant,
    ) -> Vec<ConsumerId> {
        let leaving = drain.check(&self.consumers, is_working, now);
        self.run_corridors(now);
        leaving
    }

    /// Makes all producers, or only that of one stream, reject new items, except those that corridors
    /// close later. Returns their ids, so that the loop takes the items that they have accepted.
    pub(crate) fn close_input(&self, only: Option<StreamId>) -> Vec<ProducerId> {
        let held = self.corridors.held_producers();
        let mut open = self.registry.open_producers();
        open.retain(|state| !held.contains(&state.id));
        if let Some(stream) = only {
            open.retain(|state| state.subscriptions.stream == stream && !state.has_ended());
        }
        open.iter().for_each(|state| state.close_input());
        open.iter().map(|state| state.id).collect()
    }

    /// Stops all workers and returns their ids, so that their final acknowledgements reach the
    /// core.
    pub(crate) fn stop_workers(&self) -> Vec<ConsumerId> {
        let workers = self.consumers.values().filter(|state| state.is_plain_worker());
        workers.clone().for_each(|state| state.close_worker());
        workers.map(|state| state.id).collect()
    }

    /// Returns `true` once every producer has delivered its items and closed.
    pub(crate) fn has_delivered(&self) -> bool {
        self.producers.is_empty()
    }

    /// Reports the items that are still queued because the shutdown deadline has passed.
    pub(crate) fn report_undelivered(&self) {
        self.producers.values().for_each(|state| state.report_undelivered());
    }

    /// Closes all producers and consumers, including producers whose handles were dropped.
    pub(crate) fn end(&self) {
        self.consumers.values().for_each(|state| state.report_unread(true));
        self.registry.end();
        self.producers.values().for_each(|state| state.end());
    }

    // --- actions ---------------------------------------------------------------------------

    pub(crate) fn deliver(&mut self, delivery: Delivery, now: Instant) {
        if let Some(state) = self.consumers.get(&delivery.consumer) {
            state.deliver(delivery);
            self.corridors.wake(Owner::Consumer(state.id));
            self.report_at.get_or_insert(now + REPORT_INTERVAL);
        }
    }

    pub(crate) fn open_window(&self, producer: ProducerId, items: u64, bytes: u64) {
        if let Some(state) = self.producers.get(&producer) {
            state.open_window(items, bytes);
        }
    }

    pub(crate) fn undelivered(&self, producer: ProducerId, data: Bytes) {
        if let Some(state) = self.producers.get(&producer) {
            state.undelivered(data);
        }
    }

    pub(crate) fn finished(&mut self, producer: ProducerId) {
        let Some(state) = self.producers.remove(&producer) else { return };
        if state.unoffered() > 0 {
            // A shutdown has cut the producer off, and the registry knows it only if it has a handle.
            state.end();
        }
        state.subscriptions.close();
        state.receipts.end();
        self.registry.set_lingers(&state, false);
        self.corridors.wake(Owner::Producer(producer));
        self.queues.on_change(producer);
        let stream = state.subscriptions.stream;
        if self.sending.get(&stream).is_some_and(|sending| sending.id == producer) {
            // A producer that was closed before may still send under the same name.
            let mut others = self.producers.values();
            match others.find(|other| other.subscriptions.stream == stream) {
                Some(other) => self.sending.insert(stream, Arc::clone(other)),
                None => self.sending.remove(&stream),
            };
        }
    }

    /// Records a subscription change. Counters are updated immediately, because they are on the hot
    /// path; other changes wait for [`publish`](Self::publish).
    pub(crate) fn change(&mut self, change: Change) {
        let owner = owner(&change);
        if !matches!(change, Change::Progress { .. }) {
            self.changes.entry(owner).or_default().push(change);
        } else if let Some(subscriptions) = self.subscriptions_of(owner) {
            subscriptions.progress(&change);
        }
    }

    /// Publishes the recorded changes to handles, atomically for each producer or consumer.
    pub(crate) fn publish(&mut self) {
        self.log_unknown_gaps();
        while let Some((owner, changes)) = self.changes.pop_first() {
            self.corridors.wake(owner);
            match owner {
                Owner::Producer(id) if let Some(state) = self.producers.get(&id) => {
                    state.apply(changes);
                    self.queues.on_change(id);
                }
                Owner::Consumer(id) if let Some(state) = self.consumers.get(&id) => {
                    state.apply(changes)
                }
                Owner::Producer(_) | Owner::Consumer(_) => {}
            }
        }
        for (consumer, event) in std::mem::take(&mut self.later_events) {
            self.with_consumer(consumer, |state| state.subscriptions.events.send(event));
        }
    }

    /// Logs the current event's gaps of unknown size, whose causes are among its changes.
    fn log_unknown_gaps(&self) {
        for (consumer, event) in &self.later_events {
            let owner = Owner::Consumer(*consumer);
            if let StreamEvent::UnknownGap { peer } = event
                && let Some(subscriptions) = self.subscriptions_of(owner)
            {
                let mut changes = self.changes.get(&owner).into_iter().flatten();
                let is_planned = changes.any(|change| {
                    matches!(change, Change::ChannelGone { reason: EndReason::NotAllowed, .. })
                });
                subscriptions.log_unknown_gap(*peer, is_planned);
            }
        }
    }

    fn subscriptions_of(&self, owner: Owner) -> Option<&Subscriptions> {
        match owner {
            Owner::Producer(id) => self.producers.get(&id).map(|state| &state.subscriptions),
            Owner::Consumer(id) => self.consumers.get(&id).map(|state| &state.subscriptions),
        }
    }

    /// Passes a report of the streams core to the producer or consumer that it concerns.
    pub(crate) fn report(&mut self, report: Report) {
        match report {
            Report::Jobs(jobs) => self.with_consumer(jobs.consumer, |it| it.deliver_jobs(&jobs)),
            Report::Window { consumer, bytes } => {
                self.with_consumer(consumer, |it| it.set_window(bytes));
            }
            Report::Recall { consumer, subscription } => {
                self.with_consumer(consumer, |it| it.recall(subscription));
            }
            Report::Job { consumer, claim, status } => {
                self.with_consumer(consumer, |it| it.set_job_status(claim, status));
            }
            Report::Gap { consumer, subscription, peer, first, last } => {
                self.with_consumer(consumer, |it| {
                    it.subscriptions.report_gap(subscription, peer, first, last);
                });
            }
            Report::UnknownGap { consumer, peer } => {
                self.with_consumer(consumer, |it| it.subscriptions.count_unknown_gap());
                self.later_events.push((consumer, StreamEvent::UnknownGap { peer }));
            }
            Report::Switched { consumer, from, to } => {
                self.later_events.push((consumer, StreamEvent::Switched { from, to }));
            }
            Report::Unsubscribed { consumer, subscription } => {
                self.with_consumer(consumer, |it| it.unsubscribed(subscription));
            }
            Report::GapResolved { consumer } => {
                self.with_consumer(consumer, |it| it.subscriptions.resolve_unknown_gap());
            }
            Report::Spans { consumer, subscription, spans } => {
                self.with_consumer(consumer, |it| {
                    it.subscriptions.tracer.arrived(subscription.0, spans);
                });
            }
            Report::GapRepeated { producer, items } => {
                self.with_producer(producer, |it| it.subscriptions.discount_next_gap(items));
            }
            Report::CountAccepted { producer } => self.count_accepted(producer),
            Report::Linger { producer, lingers } => self.set_lingers(producer, lingers),
            Report::DeadLetter(job) => self.with_producer(job.producer, |it| it.dead_letter(job)),
            Report::Work { producer, work } => {
                self.with_producer(producer, |it| it.record_work(work));
            }
            Report::Undone { producer, items } => {
                self.with_producer(producer, |it| it.subscriptions.undone(items));
            }
            Report::Arrived { producer, upto } => self.with_producer(producer, |it| {
                if it.receipts.arrived(upto) {
                    it.notify_loop();
                }
            }),
            Report::Undecodable { producer, subscription, items, last } => {
                self.with_producer(producer, |it| {
                    it.subscriptions.report_remote_decode_error(subscription, items, last);
                });
            }
            Report::Missed { producer, peer, first, last } => {
                self.with_producer(producer, |it| {
                    it.subscriptions.report_unacknowledged(peer, first, last);
                });
            }
        }
    }

    fn set_lingers(&self, producer: ProducerId, lingers: bool) {
        if let Some(state) = self.producers.get(&producer) {
            self.registry.set_lingers(state, lingers);
        }
    }

    fn count_accepted(&mut self, producer: ProducerId) {
        if let Some(state) = self.producers.get(&producer) {
            self.requests.push_back(Request::Accepted { producer, total: state.accepted() });
            state.notify_loop();
        }
    }

    fn with_consumer(&mut self, id: ConsumerId, act: impl FnOnce(&ConsumerState)) {
        self.corridors.wake(Owner::Consumer(id));
        if let Some(state) = self.consumers.get(&id) {
            act(state);
        }
    }

    fn with_producer(&mut self, id: ProducerId, act: impl FnOnce(&ProducerState)) {
        self.corridors.wake(Owner::Producer(id));
        if let Some(state) = self.producers.get(&id) {
            act(state);
        }
    }

    pub(crate) fn count(&self, counter: Counter) {
        let node = &self.registry.shared.metrics.streams;
        let of =
            |stream: &StreamId| self.sending.get(stream).map(|state| &state.subscriptions.metrics);
        match counter {
            Counter::Sent { stream, items, bytes } => {
                if let Some(metrics) = of(&stream) {
                    metrics.sent(u64::from(items), u64::from(bytes));
                }
            }
            Counter::Accepted(stream) => {
                node.accepted.increment(1);
                if let Some(metrics) = of(&stream) {
                    metrics.accepted.increment(1);
                }
            }
            Counter::Rejected(stream, code) => {
                tracing::debug!(stream = %id_names::title(&stream), %code, "a consumer was refused");
                if let Some(metrics) = of(&stream) {
                    metrics.rejected.increment(1);
                }
            }
            Counter::Refused(code) => {
                node.rejected.increment(1);
                if code == CloseCode::PROTOCOL_VIOLATION {
                    tracing::warn!("a peer violated the stream protocol");
                    node.violations.increment(1);
                }
            }
            Counter::Dropped { stream, items } => {
                if let Some(metrics) = of(&stream) {
                    metrics.items_dropped.increment(items);
                }
            }
            Counter::Violation(stream) => {
                tracing::warn!(stream = %id_names::title(&stream), "a peer violated the stream protocol");
                node.violations.increment(1);
            }
        }
    }
}

/// The producer or consumer that a change is about.
const fn owner(change: &Change) -> Owner {
    match change {
        Change::Channel { owner, .. }
        | Change::ChannelGone { owner, .. }
        | Change::Online { owner, .. }
        | Change::Progress { owner, .. }
        | Change::Gap { owner, .. }
        | Change::Restarted { owner, .. } => *owner,
    }
}
