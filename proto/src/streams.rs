//! Streams (pub/sub): typed items from producers to consumers, with end-to-end flow control.
//!
//! # Theory of operation
//!
//! A node advertises its streams in its signed entry. A consumer subscribes to every peer that
//! lists its stream and passes its predicate and ticket checks: it connects, opens a channel and
//! sends `SUBSCRIBE`. The producer makes the same checks, and responds with `ACCEPT` or closes the
//! channel with a reason code. Items then flow one way and credit the other.
//!
//! ```text
//! application        core of the producer                    core of the consumer     application
//!  send ─► queue ► Offer ─► log ─► cursor per consumer ─► ITEMS ─► check ─► Deliver ─► queue ► next
//!            ▲               │            ▲                                              │
//!            └─── Window ────┘            └───────────── CREDIT ◄────── Consumed ◄───────┘
//! ```
//!
//! **Batches.** Items travel as contiguous bytes ([`item`]). A batch is encoded once, stored once
//! in the producer's log and shared by reference with every subscriber.
//!
//! **Credit** (STR-05) counts items *and* payload bytes, cumulatively per channel, from what the
//! application has consumed. A consumer that stops reading blocks the producer. An item larger than
//! the remaining credit may be sent alone when half the byte window is free (STR-06).
//!
//! **The log** (STR-07) is bounded. The host may offer at most half of it ahead of the slowest
//! consumer. The other half is the replay buffer (the tail), from which a consumer resumes.
//!
//! **Sequence numbers** (STR-09) count from 0 in each incarnation (run) of a producer. A resuming
//! consumer names the next item that it expects. It either continues there, or is told the exact
//! gap, or is told that the producer restarted. Duplicates are refused.
//!
//! **The beginning** (STR-54). A consumer that was waiting for a producer gets its first items from
//! the log, or counts them. A producer that closes at once lingers for such consumers. Both ends
//! report one that ends before the consumer of an earlier producer has reached it (STR-66).
//!
//! **The end** (STR-41, STR-42). A producer that stops accepting items tells its consumers the
//! total at once, so that they can count what never arrives. A consumer that loses a producer
//! without that number reports a gap of unknown size, and withdraws it if it resumes.
//!
//! **Exclusion** (STR-48). The items of a time in which one end refused the other are withheld, and
//! are a gap for a consumer that returns.
//!
//! **Slow consumers** (STR-08). A consumer that accepts nothing for the producer's lag timeout is
//! disconnected with `STREAM_TOO_SLOW`, so that it cannot block the others.
//!
//! **Lossy streams** (STR-18) apply no backpressure. When a slow consumer's next item is evicted,
//! it skips to the oldest buffered item, and both ends learn the exact gap.
//!
//! **Replay** (STR-19). A new consumer may start within the replay buffer. It is treated as lossy
//! until it has nearly caught up, and applies backpressure from then on.
//!
//! **Undelivered items** (STR-20). On request, the producer tracks the items that no consumer has
//! acknowledged, and returns them to the host once they can no longer be delivered.
//!
//! **Workers** (STR-29). Consumers with the same name form a consumer group with one
//! cursor. Their unconfirmed jobs are stored outside the log, and count against their windows
//! instead of credit.
//!
//! **Preferences** (PREF-09). A consumer with a ranking subscribes only to its best producers, and
//! replaces one that fails or is outranked.
//!
//! | subscription state at the consumer | what ends it |
//! |---|---|
//! | `Unlinked` | the connection is admitted |
//! | `Waiting` | a backoff from 50 ms to 1 s, or a change of either entry |
//! | `Subscribing` | `ACCEPT`, a close, or 5 s |
//! | `Active` | a close, a lost connection, or a failed predicate or ticket check |
//!
//! # Invariants
//!
//! - INV-STR-1: at both ends, sent never exceeds granted, except by one oversized item.
//! - INV-STR-2: sequence numbers increase within a subscription, and every gap is reported.
//! - INV-STR-3: a channel belongs to at most one subscription, and its route is removed with it.
//! - INV-STR-4: a producer's log holds at most its limit, one batch, and its host's window.
//!
//! References: `docs/spec/streams.md` (STR rules). Credit follows HTTP/2 flow control (RFC 9113
//! §5.2) and reactive streams.

mod autotune;
mod closing_producers;
mod condition;
mod consumer;
mod consumer_group;
mod context;
mod diagnostics;
mod disconnected_consumers;
mod events;
mod frames;
mod incoming_subscription;
mod interest;
mod invariants;
pub mod item;
mod jobs;
mod log;
mod loopback;
mod memory_pressure;
mod outgoing_subscription;
mod producer;
mod ranges;
pub(crate) mod records;
mod remainder;
mod reported_gaps;
mod reports;
pub(crate) mod requests;
mod spans;
mod terms;
mod timeouts;
pub(crate) mod type_matching;
pub(crate) mod type_mismatch;
mod unacked_jobs;
mod visitors;
mod withheld;

use alloc::vec::Vec;

use bytes::Bytes;

pub(crate) use self::frames::to_producer as first_frame_limit;
use self::{
    consumer::Consumer,
    context::{Cx, Direction, Route, Shared},
    frames::{Credit, SubscribeRequest},
    loopback::LoopbackEvent,
    producer::Producer,
};
pub use crate::authorization::Predicate;
use crate::{
    core::{Core, Outbox},
    discovery::{PeerEntry, Presence, SignedPeerEntry},
    ids::{ChannelId, ConsumerId, PeerId, ProducerId, StreamId},
    limits,
    rng::Rng,
    support::{
        channels::Opened,
        paths::DownReason,
        refusals::By,
        resources::Resources,
        sorted::{SortedMap, SortedSet},
    },
    time::{Instant, earliest},
    wire::CloseCode,
};

pub use self::{
    condition::Condition,
    events::{
        Backoff, Change, ConsumerConfig, Counter, Criteria, Delivery, Env, Input, Output, Owner,
        Preference, ProducerConfig, State,
    },
    jobs::{Claim, DeadJob, DeadLetterReason, JobStatus, JobUpdate},
    reports::{Jobs, Report, Work},
    requests::Request,
    terms::{EndReason, Replay, StreamKind, Terms},
    type_mismatch::Difference,
};

/// The sans-I/O state machine for streams (pub/sub). See the module's documentation.
#[derive(Debug)]
pub struct StreamsCore {
    endpoints: Endpoints,
    shared: Shared,
}

/// The producers and consumers of a node, to which the core routes each event.
#[derive(Debug)]
struct Endpoints {
    me: PeerId,
    producers: SortedMap<ProducerId, Producer>,
    /// The open producer of each stream. Closing producers are not included.
    serving: SortedMap<StreamId, ProducerId>,
    /// Producers that are closing.
    closing: SortedSet<(StreamId, ProducerId)>,
    consumers: SortedMap<ConsumerId, Consumer>,
    by_stream: SortedSet<(StreamId, ConsumerId)>,
    /// True if a consumer has ever subscribed to this node's own producers.
    follows_own: bool,
}

impl StreamsCore {
    /// Creates a core with no producers or consumers.
    #[must_use]
    pub fn new(me: PeerId, rng: Rng) -> Self {
        let endpoints = Endpoints {
            me,
            producers: SortedMap::new(),
            serving: SortedMap::new(),
            closing: SortedSet::new(),
            consumers: SortedMap::new(),
            by_stream: SortedSet::new(),
            follows_own: false,
        };
        Self { endpoints, shared: Shared::new(rng) }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }
}

impl Endpoints {
    fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        match input {
            Input::Timeout => self.on_timeout(cx),
            // With a link there is a round-trip time, which predicates may ask for.
            Input::Connected { peer, .. } => self.on_peer_changed(peer, cx),
            Input::Disconnected { peer, .. } => self.on_disconnected(peer, cx),
            Input::PeerChanged(peer) => self.on_peer_changed(peer, cx),
            Input::Accepted { peer, channel } => {
                cx.shared.channels.accept(peer, channel, cx.now());
            }
            Input::Data { channel, chunk } => self.on_data(channel, chunk, cx),
            Input::Drained { channel, bytes } => self.on_drained(channel, bytes, cx),
            Input::ChannelDown { channel, reason } => {
                self.on_channel_down(channel, reason, cx);
            }
            Input::OpenProducer { producer, config } => {
                self.open_producer(producer, config, cx);
            }
            Input::CloseProducer(producer) => {
                self.with_producer(producer, cx, Producer::seal_offered);
                self.close_producer(producer, cx);
            }
            Input::OpenConsumer { consumer, config } => {
                self.open_consumer(consumer, config, cx);
            }
            Input::CloseConsumer(consumer) => self.close_consumer(consumer, cx),
            Input::Offer { producer, items, payload, data } => {
                self.with_producer(producer, cx, |p, cx| p.offer(items, payload, data, cx));
            }
            Input::Consumed { consumer, subscription, items, bytes } => {
                self.with_consumer(consumer, cx, |c, cx| {
                    c.on_consumed(subscription, Credit { items, bytes }, cx);
                });
            }
            Input::Request(request) => self.on_request(request, cx),
            Input::MemoryShort => cx.watch_budget(),
            Input::Shutdown => self.on_shutdown(cx),
        }
        self.deliver_loopback(cx);
    }

    // --- producers -------------------------------------------------------------------------

    fn open_producer(&mut self, id: ProducerId, config: ProducerConfig, cx: &mut Cx<'_>) {
        assert!(
            self.producers.len() < limits::STREAMS,
            "the host must not exceed `limits::STREAMS` producers"
        );
        // Wall time distinguishes incarnations across restarts; within a process they must rise.
        let incarnation = cx.env.now.wall.0.max(cx.shared.last_incarnation + 1);
        cx.shared.last_incarnation = incarnation;
        self.serving.insert(config.stream, id);
        let producer = Producer::open(id, config, incarnation, cx);
        self.producers.insert(id, producer);
    }

    fn close_producer(&mut self, id: ProducerId, cx: &mut Cx<'_>) {
        let Some(producer) = self.producers.get(&id) else { return };
        let stream = producer.config.stream;
        if self.serving.get(&stream) == Some(&id) {
            self.serving.remove(&stream);
        }
        self.closing.insert((stream, id));
        if self.closing.len() > limits::LINGERING_PRODUCERS {
            self.with_producer(id, cx, Producer::end_linger);
        }
        self.with_producer(id, cx, Producer::close);
    }

    fn withdraw_producer(&mut self, id: ProducerId, cx: &mut Cx<'_>) {
        self.with_producer(id, cx, Producer::withdraw);
        self.close_producer(id, cx);
    }

    fn with_producer(
        &mut self,
        id: ProducerId,
        cx: &mut Cx<'_>,
        act: impl FnOnce(&mut Producer, &mut Cx<'_>),
    ) {
        let Some(producer) = self.producers.get_mut(&id) else { return };
        act(producer, cx);
        producer.ask(cx);
        producer.ask_while_leaving(cx);
        producer.update_groups_timer(cx);
        producer.update_linger(cx);
        if producer.is_done() {
            producer.finish(cx);
            self.closing.remove(&(producer.config.stream, id));
            self.producers.remove(&id);
        }
    }

    // --- consumers -------------------------------------------------------------------------

    fn open_consumer(&mut self, id: ConsumerId, config: ConsumerConfig, cx: &mut Cx<'_>) {
        assert!(
            self.consumers.len() < limits::STREAMS,
            "the host must not exceed `limits::STREAMS` consumers"
        );
        if let Some(item_type) = &config.item_type {
            cx.shared.types.learn(config.stream, **item_type);
        }
        self.by_stream.insert((config.stream, id));
        self.follows_own |= config.own;
        let consumer = Consumer::open(id, config, cx);
        self.consumers.insert(id, consumer);
    }

    fn close_consumer(&mut self, id: ConsumerId, cx: &mut Cx<'_>) {
        if let Some(mut consumer) = self.consumers.remove(&id) {
            let stream = consumer.config.stream;
            self.by_stream.remove(&(stream, id));
            consumer.close(cx);
            if self.consumers_of(stream).next().is_none() {
                cx.shared.types.forget(&stream);
            }
        }
    }

    fn consumers_of(&self, stream: StreamId) -> impl Iterator<Item = ConsumerId> + Clone + '_ {
        let range = (stream, ConsumerId(0))..=(stream, ConsumerId(u64::MAX));
        self.by_stream.range(range).map(|(_, id)| *id)
    }

    fn with_consumer(
        &mut self,
        id: ConsumerId,
        cx: &mut Cx<'_>,
        act: impl FnOnce(&mut Consumer, &mut Cx<'_>),
    ) {
        if let Some(consumer) = self.consumers.get_mut(&id) {
            act(consumer, cx);
        }
    }

    // --- peers -----------------------------------------------------------------------------

    fn on_own_record(&mut self, ours: &PeerEntry, cx: &mut Cx<'_>) {
        for producer in self.producers.values_mut() {
            producer.on_own_record(ours);
        }
        let Some(before) = cx.shared.records.set_ours(ours, cx.now()) else { return };
        for producer in self.producers.values_mut() {
            producer.on_credentials_changed(before.update_version(), cx);
        }
        for consumer in self.consumers.values_mut() {
            consumer.on_credentials_changed(cx);
        }
    }

    /// STR-02: re-evaluates all subscriptions to and from a peer whose entry changed.
    fn on_peer_changed(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let ranking: Vec<_> = cx.shared.ranked.of(&peer).collect();
        for id in &ranking {
            self.with_consumer(*id, cx, |consumer, cx| consumer.review_soon(cx));
        }
        let ours = cx.env.catalog.local().map(SignedPeerEntry::entry).filter(|_| peer == self.me);
        let entry = ours.or_else(|| cx.env.catalog.get(&peer));
        if peer != self.me {
            cx.shared.records.set_known(peer, entry.is_some(), cx.now());
        }
        if let Some(ours) = ours {
            self.on_own_record(ours, cx);
        }
        let restricted = cx.shared.restricted.iter().copied();
        for id in restricted.chain(cx.shared.audiences.of(&peer)).collect::<SortedSet<_>>() {
            self.with_producer(id, cx, |producer, cx| match entry {
                Some(entry) => producer.on_audience_changed(entry, cx),
                None => producer.on_audience_left(&peer),
            });
        }
        if peer == self.me && !self.follows_own {
            return;
        }
        let mut concerned: SortedSet<_> = cx.shared.followers.of(&peer).chain(ranking).collect();
        if let Some(entry) = entry {
            for stream in entry.streams().iter().chain(entry.hidden_streams()) {
                concerned.extend(self.consumers_of(*stream));
            }
            if entry.has_further_streams() {
                let consumed = self.by_stream.iter().filter(|(stream, _)| entry.produces(stream));
                concerned.extend(consumed.map(|(_, id)| *id));
            }
            for stream in cx.shared.types.namesakes(entry) {
                concerned.extend(self.consumers_of(stream));
            }
        }
        for id in concerned {
            self.with_consumer(id, cx, |consumer, cx| consumer.on_peer_changed(&peer, entry, cx));
        }
        let subscriptions: Vec<_> = cx.shared.subscribers.of(&peer).collect();
        for at_one in subscriptions.chunk_by(|(one, _), (other, _)| one == other) {
            self.with_producer(at_one[0].0, cx, |producer, cx| {
                producer.on_peer_changed(at_one.iter().map(|(_, id)| *id), entry, cx);
            });
        }
    }

    fn on_disconnected(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        cx.shared.channels.on_disconnected(&peer);
        for id in cx.shared.followers.of(&peer).collect::<Vec<_>>() {
            self.with_consumer(id, cx, |consumer, cx| consumer.on_disconnected(&peer, cx));
        }
        for (id, subscription) in cx.shared.subscribers.of(&peer).collect::<Vec<_>>() {
            self.with_producer(id, cx, |producer, cx| {
                producer.on_disconnected(subscription, cx);
            });
        }
    }

    // --- channels --------------------------------------------------------------------------

    fn on_data(&mut self, channel: ChannelId, mut chunk: Bytes, cx: &mut Cx<'_>) {
        match cx.shared.channels.first_frame(channel, &mut chunk, frames::to_producer) {
            Some(Ok(opened)) => self.on_subscribe(opened, cx),
            Some(Err(_)) => cx.refuse(channel, CloseCode::PROTOCOL_VIOLATION),
            None => {}
        }
        // The owner may change with each frame, so it is looked up every time.
        while let Some(route) = cx.shared.channels.owner(channel) {
            let (reader, limit): (_, fn(u8) -> Option<u32>) = match route {
                Route::Producer(id, subscription) => {
                    let producer = self.producers.get_mut(&id);
                    (producer.and_then(|p| p.reader(subscription)), frames::to_producer)
                }
                Route::Consumer(id, peer) => {
                    let consumer = self.consumers.get_mut(&id);
                    (consumer.and_then(|c| c.reader(&peer)), frames::to_consumer)
                }
            };
            let Some(reader) = reader else { return };
            let frame = match reader.read(&mut chunk, limit) {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(_) => return self.on_malformed(route, cx),
            };
            match route {
                Route::Producer(id, subscription) => {
                    self.with_producer(id, cx, |producer, cx| {
                        producer.on_frame(subscription, frame.kind, &frame.payload, cx);
                    });
                }
                Route::Consumer(id, peer) => self.with_consumer(id, cx, |consumer, cx| {
                    consumer.on_frame(&peer, frame.kind, frame.payload, cx);
                }),
            }
        }
    }

    /// Closes a channel that received malformed frames. Other channels are not affected.
    fn on_malformed(&mut self, route: Route, cx: &mut Cx<'_>) {
        match route {
            Route::Producer(id, subscription) => {
                self.with_producer(id, cx, |producer, cx| {
                    producer.on_violation(subscription, cx);
                });
            }
            Route::Consumer(id, peer) => {
                self.with_consumer(id, cx, |consumer, cx| consumer.on_violation(&peer, cx));
            }
        }
    }

    /// STR-03: handles the subscription request in the first frame of a channel.
    fn on_subscribe(&mut self, opened: Opened, cx: &mut Cx<'_>) {
        let Opened { peer, channel, frame, reader } = opened;
        let Ok((request, layout)) = SubscribeRequest::read_typed(frame.kind, &frame.payload) else {
            return cx.refuse(channel, CloseCode::PROTOCOL_VIOLATION);
        };
        let stream = request.stream();
        let serving = self.producer_for(&peer, &request, cx);
        let Some(entry) = cx.entry(&peer) else {
            return cx.refuse(channel, CloseCode::UNKNOWN_PEER);
        };
        let of = (Direction::Out, stream, peer);
        let Some(producer) = serving.and_then(|id| self.producers.get_mut(&id)) else {
            // STR-56: its former consumers ask again while a producer lingers.
            if request.known_incarnation().is_none() {
                cx.refused(of, By::Us, CloseCode::STREAM_NOT_FOUND);
            }
            return cx.refuse(channel, CloseCode::STREAM_NOT_FOUND);
        };
        let admitted = producer.admit(entry, &request, cx);
        // STR-63: only a consumer that may have the items learns their type.
        if let Some(ours) = producer.config.layouts.as_ref().filter(|_| admitted.is_ok())
            && let Some(difference) = ours.difference(&layout)
        {
            cx.refused_type(of, ours, &difference);
            let (head, body) = frames::raw(frames::OTHER_TYPE, ours.encoded.clone());
            cx.write(channel, head, body);
            // Any other code would discard the frame.
            cx.close(channel, CloseCode::SUCCESS);
            let code = CloseCode::STREAM_OTHER_TYPE;
            return cx.out.extend(
                [Counter::Rejected(stream, code), Counter::Refused(code)].map(Output::Count),
            );
        }
        let accepted = match (admitted, &request) {
            (Ok(()), SubscribeRequest::All(subscribe)) => {
                producer.accept(entry.clone(), channel, reader, subscribe, cx)
            }
            (Ok(()), SubscribeRequest::Worker(share)) => {
                producer.accept_worker(entry.clone(), channel, reader, share, cx)
            }
            (Err(code), _) => Err(code),
        };
        let accepted = accepted.map(|id| producer.welcome(id, peer, &request, cx));
        let Err(code) = accepted else {
            cx.shared.refusals.forget(&of);
            if let Some(id) = serving {
                self.on_accepted(stream, id, cx);
            }
            return;
        };
        cx.refused(of, By::Us, code);
        cx.out.push(Output::Count(Counter::Rejected(stream, code)));
        // TKT-10: peers outside the zone must not learn that the stream exists.
        let has = |zone: &Presence| zone.streams.contains(&stream);
        let hidden = cx.env.catalog.conceals_from(&peer, has, &mut cx.shared.resources, cx.env.now);
        let code = if hidden { CloseCode::STREAM_NOT_FOUND } else { code };
        cx.refuse(channel, code);
    }

    fn on_drained(&mut self, channel: ChannelId, bytes: u32, cx: &mut Cx<'_>) {
        match cx.shared.channels.owner(channel) {
            Some(Route::Producer(id, subscription)) => {
                self.with_producer(id, cx, |producer, cx| {
                    producer.on_drained(subscription, bytes, cx);
                });
            }
            Some(Route::Consumer(id, peer)) => {
                self.with_consumer(id, cx, |c, cx| c.on_drained(&peer, bytes, cx));
            }
            None => {}
        }
    }

    fn on_channel_down(&mut self, channel: ChannelId, reason: DownReason, cx: &mut Cx<'_>) {
        match cx.shared.channels.end(channel) {
            Some(Route::Producer(id, subscription)) => {
                self.with_producer(id, cx, |p, cx| {
                    p.on_channel_down(subscription, reason, cx);
                });
            }
            Some(Route::Consumer(id, peer)) => {
                self.with_consumer(id, cx, |c, cx| c.on_channel_down(&peer, reason, cx));
            }
            None => {}
        }
    }

    /// STR-26: delivers the queued events of all loopback channels.
    fn deliver_loopback(&mut self, cx: &mut Cx<'_>) {
        while let Some((channel, due)) = cx.shared.loopback.pop() {
            match due {
                LoopbackEvent::Accepted => cx.shared.channels.accept(self.me, channel, cx.now()),
                LoopbackEvent::Data(from, head, body) => {
                    let bytes = (head.len() + body.len()) as u32;
                    self.on_data(channel, Bytes::copy_from_slice(head.as_slice()), cx);
                    self.on_data(channel, body, cx);
                    self.on_drained(from, bytes, cx);
                }
                LoopbackEvent::Down(code) => {
                    self.on_channel_down(channel, DownReason::Closed(code), cx);
                    cx.shared.loopback.forget(channel);
                }
            }
        }
    }

    fn on_shutdown(&mut self, cx: &mut Cx<'_>) {
        self.serving.clear();
        for id in self.producers.keys().copied().collect::<Vec<_>>() {
            self.with_producer(id, cx, Producer::cut_off);
            self.close_producer(id, cx);
            self.with_producer(id, cx, Producer::end_all);
        }
        // Local consumers are about to close, so they learn now what they will not get.
        self.deliver_loopback(cx);
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.with_consumer(id, cx, Consumer::report_at_shutdown);
            self.close_consumer(id, cx);
        }
    }
}

impl Core for StreamsCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let start = out.len();
        self.endpoints.on_input(event, &mut Cx { env, shared: &mut self.shared, out });
        if !self.shared.reports.is_empty() {
            self.shared.reports.flush(start, out);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        earliest([self.shared.timers.next(), self.shared.channels.deadline()])
    }
}
