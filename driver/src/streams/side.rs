//! The loop's side of streams: events of producers and consumers for the core, and the core's
//! actions.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ConsumerId, ProducerId, StreamId},
    limits::BATCH_BYTES,
    node::Event,
    streams::{Change, Counter, Delivery, Owner, Report, Request},
    time::Instant,
    wire::CloseCode,
};

use super::{
    consumer::cell::ConsumerCell, producer::cell::ProducerCell, registry::Registry,
    subscriptions::Channels, waiting::Waiting,
};
use crate::{sync::lane::Taken, trace};

/// Batches taken from one producer per turn.
const BATCHES: usize = 4;
/// Longest time between two reports of the items that a slow application took, well within a
/// producer's lag timeout.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// The producers and consumers that the loop has met.
#[derive(Debug)]
pub(crate) struct Side {
    registry: Arc<Registry>,
    producers: BTreeMap<ProducerId, Arc<ProducerCell>>,
    /// One producer of each stream, whose metrics count the items sent.
    sending: BTreeMap<StreamId, Arc<ProducerCell>>,
    consumers: BTreeMap<ConsumerId, Arc<ConsumerCell>>,
    /// Events of consumers for the core, or an offer behind its spans; empty between turns.
    events: VecDeque<Event>,
    /// When to ask consumers for items that were taken; `None` while no consumer has a backlog.
    report_at: Option<Instant>,
    /// Changes of the present step that handles see, applied together at its end.
    changes: BTreeMap<Owner, Vec<Change>>,
    waiting: Waiting,
}

/// A producer at its turn.
#[derive(Debug)]
pub(crate) struct ProducerTurn {
    cell: Arc<ProducerCell>,
    /// Looks into the lane that are left; `None` when the lane is done.
    looks: Option<usize>,
    /// True once it was asked for waiting senders and for a `flush`.
    asked: bool,
    /// A request that has to follow the opening.
    setup: Option<Request>,
}

/// A consumer at its turn.
#[derive(Debug)]
pub(crate) struct ConsumerTurn {
    cell: Arc<ConsumerCell>,
    closed: bool,
}

impl Side {
    pub(crate) fn new(registry: Arc<Registry>) -> Self {
        Self {
            registry,
            producers: BTreeMap::new(),
            sending: BTreeMap::new(),
            consumers: BTreeMap::new(),
            events: VecDeque::new(),
            report_at: None,
            changes: BTreeMap::new(),
            waiting: Waiting::default(),
        }
    }

    // --- turns: each answers with events until there are none --------------------------------

    /// Begins a producer's turn: it has items, waiting senders, or an end.
    pub(crate) fn producer(&self, id: ProducerId) -> Option<ProducerTurn> {
        let known = self.producers.get(&id).map(Arc::clone);
        let cell = known.or_else(|| self.registry.meet_producer(id))?;
        Some(ProducerTurn { cell, looks: Some(BATCHES + 1), asked: false, setup: None })
    }

    /// The next event or request of a producer.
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
        if turn.setup.is_some() {
            return turn.setup.take().map(Event::Streams);
        }
        if let Some(event) = self.next_of_lane(turn) {
            if matches!(event, Event::Offer { .. })
                && let Some(spans) = turn.cell.channels.tracer.outgoing()
            {
                self.events.push_back(event);
                return Some(Event::Streams(Request::Spans { producer: turn.cell.id, spans }));
            }
            return Some(event);
        }
        if std::mem::replace(&mut turn.asked, true) {
            return None;
        }
        let cell = &turn.cell;
        if cell.waits.is_watched() {
            self.waiting.watch(cell, now);
        }
        let producer = cell.id;
        cell.receipts.next().map(|upto| Event::Streams(Request::Await { producer, upto }))
    }

    /// Takes the next entry of the lane.
    fn next_of_lane(&mut self, turn: &mut ProducerTurn) -> Option<Event> {
        let (cell, looks) = (&turn.cell, turn.looks?);
        if looks == 0 {
            turn.looks = None;
            cell.announce();
            return None;
        }
        let taken = cell.take();
        // A batch that is not full has emptied the lane, and the next item announces the producer
        // again. Looking at once would fight the sender for the lane and make batches of a few
        // items.
        let more = match &taken {
            Taken::Open => {
                self.producers.insert(cell.id, Arc::clone(cell));
                self.sending.insert(cell.channels.stream, Arc::clone(cell));
                turn.setup = cell.delivery_limit();
                true
            }
            // The end of a producer comes after its last batch.
            Taken::Batch { data, .. } => data.len() >= BATCH_BYTES as usize || cell.has_ended(),
            // The core reports when it is done with the producer.
            Taken::Close | Taken::Nothing => false,
        };
        turn.looks = more.then(|| looks - 1);
        cell.event(taken)
    }

    /// Begins a consumer's turn: it was opened, took items, or was closed.
    pub(crate) fn consumer(&mut self, id: ConsumerId) -> Option<ConsumerTurn> {
        let cell = match self.consumers.get(&id) {
            Some(cell) => Arc::clone(cell),
            None => {
                let cell = self.registry.meet_consumer(id)?;
                self.consumers.insert(id, Arc::clone(&cell));
                cell
            }
        };
        cell.take(&mut self.events);
        let closed = matches!(self.events.back(), Some(Event::CloseConsumer(_)));
        Some(ConsumerTurn { cell, closed })
    }

    /// The next event or request of a consumer.
    pub(crate) fn next_of_consumer(&mut self, turn: &mut ConsumerTurn) -> Option<Event> {
        let event = self.events.pop_front();
        if event.is_none() && turn.closed {
            self.consumers.remove(&turn.cell.id);
            turn.cell.channels.close();
        }
        event
    }

    // --- time ------------------------------------------------------------------------------

    /// The moment at which [`on_time`](Self::on_time) has work.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.report_at.into_iter().chain(self.waiting.next).min()
    }

    /// Does the work that is due. [`next_report`](Self::next_report) may have reports afterwards.
    pub(crate) fn on_time(&mut self, now: Instant) {
        if self.waiting.next.is_some_and(|at| at <= now) {
            let consumers = &self.consumers;
            let own = |stream: &StreamId| consumers.values().any(|c| c.channels.stream == *stream);
            self.waiting.look(now, own);
        }
        if self.report_at.is_some_and(|at| at <= now) {
            // Consumers that still have a backlog set the time again.
            self.report_at = None;
            for cell in self.consumers.values().filter(|cell| cell.has_backlog()) {
                self.report_at = Some(now + REPORT_EVERY);
                cell.report(&mut self.events);
            }
        }
    }

    /// The next report of items that slow applications took.
    pub(crate) fn next_report(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    // --- the end ---------------------------------------------------------------------------

    /// Accepts no more items. Returns the producers whose accepted items are to be taken, some of
    /// which the loop may not have seen.
    pub(crate) fn accept_no_more(&self) -> Vec<ProducerId> {
        let open = self.registry.open_producers();
        open.iter().for_each(|cell| cell.accept_no_more());
        open.iter().map(|cell| cell.id).collect()
    }

    /// Ends all workers. Returns them, because the core has to hear their last words.
    pub(crate) fn stop_working(&self) -> Vec<ConsumerId> {
        let workers = self.consumers.values().filter(|cell| cell.stop_working());
        workers.map(|cell| cell.id).collect()
    }

    /// True if every producer is finished.
    pub(crate) fn has_delivered(&self) -> bool {
        self.producers.is_empty()
    }

    /// Reports which consumer misses what, because there is no more time.
    pub(crate) fn tell_undelivered(&self) {
        self.producers.values().for_each(|cell| cell.tell_undelivered());
    }

    /// Ends all producers and consumers, also producers without a handle.
    pub(crate) fn end(&self) {
        self.registry.end();
        self.producers.values().for_each(|cell| cell.end());
    }

    // --- actions ---------------------------------------------------------------------------

    pub(crate) fn deliver(&mut self, delivery: Delivery, now: Instant) {
        if let Some(cell) = self.consumers.get(&delivery.consumer) {
            cell.deliver(delivery);
            self.report_at.get_or_insert(now + REPORT_EVERY);
        }
    }

    pub(crate) fn open_window(&self, producer: ProducerId, items: u64, bytes: u64) {
        if let Some(cell) = self.producers.get(&producer) {
            cell.open_window(items, bytes);
        }
    }

    pub(crate) fn undelivered(&self, producer: ProducerId, data: Bytes) {
        if let Some(cell) = self.producers.get(&producer) {
            cell.undelivered(data);
        }
    }

    pub(crate) fn finished(&mut self, producer: ProducerId) {
        let Some(cell) = self.producers.remove(&producer) else { return };
        cell.channels.close();
        cell.receipts.end();
        let stream = cell.channels.stream;
        if self.sending.get(&stream).is_some_and(|sending| sending.id == producer) {
            // A producer that was closed before may still send under the same name.
            let mut others = self.producers.values();
            match others.find(|other| other.channels.stream == stream) {
                Some(other) => self.sending.insert(stream, Arc::clone(other)),
                None => self.sending.remove(&stream),
            };
        }
    }

    /// Shows a change to handles: counts at once, because they are on the hot path, the rest when
    /// the step is [published](Self::publish).
    pub(crate) fn change(&mut self, change: Change) {
        let owner = owner(&change);
        if !matches!(change, Change::Progress { .. }) {
            self.changes.entry(owner).or_default().push(change);
        } else if let Some(channels) = self.channels_of(owner) {
            channels.progress(&change);
        }
    }

    /// Makes the changes of the step visible, for each producer or consumer all at once.
    pub(crate) fn publish(&mut self) {
        while let Some((owner, changes)) = self.changes.pop_first() {
            match owner {
                Owner::Producer(id) => {
                    if let Some(cell) = self.producers.get(&id) {
                        cell.apply(changes);
                    }
                }
                Owner::Consumer(id) => {
                    if let Some(cell) = self.consumers.get(&id) {
                        cell.apply(changes);
                    }
                }
            }
        }
    }

    fn channels_of(&self, owner: Owner) -> Option<&Channels> {
        match owner {
            Owner::Producer(id) => self.producers.get(&id).map(|cell| &cell.channels),
            Owner::Consumer(id) => self.consumers.get(&id).map(|cell| &cell.channels),
        }
    }

    /// Shows a report of streams, which come beside actions.
    pub(crate) fn report(&self, report: Report) {
        match report {
            Report::Jobs(jobs) => {
                if let Some(cell) = self.consumers.get(&jobs.consumer) {
                    cell.deliver_jobs(&jobs);
                }
            }
            Report::Recall { consumer, subscription } => {
                if let Some(cell) = self.consumers.get(&consumer) {
                    cell.recall(subscription);
                }
            }
            Report::Job { consumer, claim, status } => {
                if let Some(cell) = self.consumers.get(&consumer) {
                    cell.set_job_status(claim, status);
                }
            }
            Report::DeadLetter(job) => {
                if let Some(cell) = self.producers.get(&job.producer) {
                    cell.dead_letter(job);
                }
            }
            Report::Spans { consumer, subscription, spans } => {
                if let Some(cell) = self.consumers.get(&consumer) {
                    cell.channels.tracer.arrived(subscription.0, spans);
                }
            }
            Report::Work { producer, work } => {
                if let Some(cell) = self.producers.get(&producer) {
                    cell.show_work(work);
                }
            }
            Report::Undone { producer, items } => {
                if let Some(cell) = self.producers.get(&producer) {
                    cell.channels.undone(items);
                }
            }
            Report::Arrived { producer, upto } => {
                if let Some(cell) = self.producers.get(&producer)
                    && cell.receipts.arrived(upto)
                {
                    cell.announce();
                }
            }
            Report::Undecodable { producer, subscription, items, last } => {
                if let Some(cell) = self.producers.get(&producer) {
                    cell.channels.undecodable_there(subscription, items, last);
                }
            }
            Report::Missed { producer, peer, first, last } => {
                if let Some(cell) = self.producers.get(&producer) {
                    cell.channels.left_behind(peer, first, last);
                }
            }
            _ => {}
        }
    }

    pub(crate) fn count(&self, counter: Counter) {
        let node = &self.registry.shared.metrics.streams;
        let of = |stream: &StreamId| self.sending.get(stream).map(|cell| &cell.channels.metrics);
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
                tracing::debug!(stream = %stream, %code, "a consumer was refused");
                if let Some(metrics) = of(&stream) {
                    metrics.rejected.increment(1);
                }
            }
            Counter::Refused(code) => {
                node.rejected.increment(1);
                if code == CloseCode::PROTOCOL_VIOLATION {
                    tracing::warn!("a peer broke the stream protocol");
                    node.violations.increment(1);
                }
            }
            Counter::Dropped { stream, items } => {
                if let Some(metrics) = of(&stream) {
                    metrics.items_dropped.increment(items);
                }
            }
            Counter::Violation(stream) => {
                tracing::warn!(stream = %stream, "a peer broke the stream protocol");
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
