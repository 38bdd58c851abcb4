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
mod requests;
mod spans;
mod terms;
mod timeouts;
mod type_matching;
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
    requests::{Milestone, Request},
    terms::{EndReason, Replay, StreamKind, Terms},
    type_matching::StreamType,
    type_mismatch::Difference,
};

/// The sans-I/O state machine for streams (pub/sub). See the module's documentation.
#[derive(Debug)]
pub struct StreamsCore {
    me: PeerId,
    producers: SortedMap<ProducerId, Producer>,
    /// The open producer of each stream. Closing producers are not included.
    serving: SortedMap<StreamId, ProducerId>,
    /// Producers that are closing.
    closing: SortedSet<(StreamId, ProducerId)>,
    consumers: SortedMap<ConsumerId, Consumer>,
    by_stream: SortedSet<(StreamId, ConsumerId)>,
    shared: Shared,
    /// True if a consumer has ever subscribed to this node's own producers.
    follows_own: bool,
}

impl StreamsCore {
    /// Creates a core with no producers or consumers.
    #[must_use]
    pub const fn new(me: PeerId, rng: Rng) -> Self {
        Self {
            me,
            producers: SortedMap::new(),
            serving: SortedMap::new(),
            closing: SortedSet::new(),
            consumers: SortedMap::new(),
            by_stream: SortedSet::new(),
            shared: Shared::new(rng),
            follows_own: false,
        }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }

    // --- producers -------------------------------------------------------------------------

    fn open_producer(
        &mut self,
        env: Env<'_>,
        id: ProducerId,
        config: ProducerConfig,
        out: &mut Outbox<Output>,
    ) {
        assert!(
            self.producers.len() < limits::STREAMS,
            "the host must not exceed `limits::STREAMS` producers"
        );
        // Wall time distinguishes incarnations across restarts; within a process they must rise.
        let incarnation = env.now.wall.0.max(self.shared.last_incarnation + 1);
        self.shared.last_incarnation = incarnation;
        self.serving.insert(config.stream, id);
        let mut cx = Cx { env, shared: &mut self.shared, out };
        let producer = Producer::open(id, config, incarnation, &mut cx);
        self.producers.insert(id, producer);
    }

    fn close_producer(&mut self, env: Env<'_>, id: ProducerId, out: &mut Outbox<Output>) {
        let Some(producer) = self.producers.get(&id) else { return };
        let stream = producer.config.stream;
        if self.serving.get(&stream) == Some(&id) {
            self.serving.remove(&stream);
        }
        self.closing.insert((stream, id));
        if self.closing.len() > limits::LINGERING_PRODUCERS {
            self.with_producer(env, id, out, Producer::end_linger);
        }
        self.with_producer(env, id, out, Producer::close);
    }

    fn withdraw_producer(&mut self, env: Env<'_>, id: ProducerId, out: &mut Outbox<Output>) {
        self.with_producer(env, id, out, Producer::withdraw);
        self.close_producer(env, id, out);
    }

    fn with_producer(
        &mut self,
        env: Env<'_>,
        id: ProducerId,
        out: &mut Outbox<Output>,
        act: impl FnOnce(&mut Producer, &mut Cx<'_>),
    ) {
        let Some(producer) = self.producers.get_mut(&id) else { return };
        let cx = &mut Cx { env, shared: &mut self.shared, out };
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

    fn open_consumer(
        &mut self,
        env: Env<'_>,
        id: ConsumerId,
        config: ConsumerConfig,
        out: &mut Outbox<Output>,
    ) {
        assert!(
            self.consumers.len() < limits::STREAMS,
            "the host must not exceed `limits::STREAMS` consumers"
        );
        if let Some(item_type) = &config.item_type {
            self.shared.types.learn(config.stream, **item_type);
        }
        self.by_stream.insert((config.stream, id));
        self.follows_own |= config.own;
        let mut cx = Cx { env, shared: &mut self.shared, out };
        let consumer = Consumer::open(id, config, &mut cx);
        self.consumers.insert(id, consumer);
    }

    fn close_consumer(&mut self, env: Env<'_>, id: ConsumerId, out: &mut Outbox<Output>) {
        if let Some(mut consumer) = self.consumers.remove(&id) {
            let stream = consumer.config.stream;
            self.by_stream.remove(&(stream, id));
            consumer.close(&mut Cx { env, shared: &mut self.shared, out });
            if self.consumers_of(stream).next().is_none() {
                self.shared.types.forget(&stream);
            }
        }
    }

    fn consumers_of(&self, stream: StreamId) -> impl Iterator<Item = ConsumerId> + Clone + '_ {
        let range = (stream, ConsumerId(0))..=(stream, ConsumerId(u64::MAX));
        self.by_stream.range(range).map(|(_, id)| *id)
    }

    fn with_consumer(
        &mut self,
        env: Env<'_>,
        id: ConsumerId,
        out: &mut Outbox<Output>,
        act: impl FnOnce(&mut Consumer, &mut Cx<'_>),
    ) {
        if let Some(consumer) = self.consumers.get_mut(&id) {
            act(consumer, &mut Cx { env, shared: &mut self.shared, out });
        }
    }

    // --- peers -----------------------------------------------------------------------------

    fn on_own_record(&mut self, env: Env<'_>, ours: &PeerEntry, out: &mut Outbox<Output>) {
        for producer in self.producers.values_mut() {
            producer.on_own_record(ours);
        }
        let Some(before) = self.shared.records.set_ours(ours, env.now.mono) else { return };
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        for producer in self.producers.values_mut() {
            producer.on_credentials_changed(before.update_version(), cx);
        }
        for consumer in self.consumers.values_mut() {
            consumer.on_credentials_changed(cx);
        }
    }

    /// STR-02: re-evaluates all subscriptions to and from a peer whose entry changed.
    fn on_peer_changed(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Output>) {
        let ranking: Vec<_> = self.shared.ranked.of(&peer).collect();
        for id in &ranking {
            self.with_consumer(env, *id, out, |consumer, cx| consumer.review_soon(cx));
        }
        let ours = env.catalog.local().map(SignedPeerEntry::entry).filter(|_| peer == self.me);
        let entry = ours.or_else(|| env.catalog.get(&peer));
        if peer != self.me {
            self.shared.records.set_known(peer, entry.is_some(), env.now.mono);
        }
        if let Some(ours) = ours {
            self.on_own_record(env, ours, out);
        }
        let restricted = self.shared.restricted.iter().copied();
        for id in restricted.chain(self.shared.audiences.of(&peer)).collect::<SortedSet<_>>() {
            self.with_producer(env, id, out, |producer, cx| match entry {
                Some(entry) => producer.on_audience_changed(entry, cx),
                None => producer.on_audience_left(&peer),
            });
        }
        if peer == self.me && !self.follows_own {
            return;
        }
        let mut concerned: SortedSet<_> = self.shared.followers.of(&peer).chain(ranking).collect();
        if let Some(entry) = entry {
            for stream in entry.streams().iter().chain(entry.hidden_streams()) {
                concerned.extend(self.consumers_of(*stream));
            }
            if entry.has_further_streams() {
                let consumed = self.by_stream.iter().filter(|(stream, _)| entry.produces(stream));
                concerned.extend(consumed.map(|(_, id)| *id));
            }
            for stream in self.shared.types.namesakes(entry) {
                concerned.extend(self.consumers_of(stream));
            }
        }
        for id in concerned {
            self.with_consumer(env, id, out, |consumer, cx| {
                consumer.on_peer_changed(&peer, entry, cx)
            });
        }
        let subscriptions: Vec<_> = self.shared.subscribers.of(&peer).collect();
        for at_one in subscriptions.chunk_by(|(one, _), (other, _)| one == other) {
            self.with_producer(env, at_one[0].0, out, |producer, cx| {
                producer.on_peer_changed(at_one.iter().map(|(_, id)| *id), entry, cx);
            });
        }
    }

    fn on_disconnected(&mut self, env: Env<'_>, peer: PeerId, out: &mut Outbox<Output>) {
        self.shared.channels.on_disconnected(&peer);
        for id in self.shared.followers.of(&peer).collect::<Vec<_>>() {
            self.with_consumer(env, id, out, |consumer, cx| consumer.on_disconnected(&peer, cx));
        }
        for (id, subscription) in self.shared.subscribers.of(&peer).collect::<Vec<_>>() {
            self.with_producer(env, id, out, |producer, cx| {
                producer.on_disconnected(subscription, cx);
            });
        }
    }

    // --- channels --------------------------------------------------------------------------

    fn on_data(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        mut chunk: Bytes,
        out: &mut Outbox<Output>,
    ) {
        match self.shared.channels.first_frame(channel, &mut chunk, frames::to_producer) {
            Some(Ok(opened)) => self.on_subscribe(env, opened, out),
            Some(Err(_)) => self.refuse(env, channel, CloseCode::PROTOCOL_VIOLATION, out),
            None => {}
        }
        // The owner may change with each frame, so it is looked up every time.
        while let Some(route) = self.shared.channels.owner(channel) {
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
                Err(_) => return self.on_malformed(env, route, out),
            };
            match route {
                Route::Producer(id, subscription) => {
                    self.with_producer(env, id, out, |producer, cx| {
                        producer.on_frame(subscription, frame.kind, &frame.payload, cx);
                    });
                }
                Route::Consumer(id, peer) => self.with_consumer(env, id, out, |consumer, cx| {
                    consumer.on_frame(&peer, frame.kind, frame.payload, cx);
                }),
            }
        }
    }

    /// Closes a channel that received malformed frames. Other channels are not affected.
    fn on_malformed(&mut self, env: Env<'_>, route: Route, out: &mut Outbox<Output>) {
        match route {
            Route::Producer(id, subscription) => {
                self.with_producer(env, id, out, |producer, cx| {
                    producer.on_violation(subscription, cx);
                });
            }
            Route::Consumer(id, peer) => {
                self.with_consumer(env, id, out, |consumer, cx| consumer.on_violation(&peer, cx));
            }
        }
    }

    /// STR-03: handles the subscription request in the first frame of a channel.
    fn on_subscribe(&mut self, env: Env<'_>, opened: Opened, out: &mut Outbox<Output>) {
        let Opened { peer, channel, frame, reader } = opened;
        let Ok((request, layout)) = SubscribeRequest::read_typed(frame.kind, &frame.payload) else {
            return self.refuse(env, channel, CloseCode::PROTOCOL_VIOLATION, out);
        };
        let stream = request.stream();
        let serving = self.producer_for(env, &peer, &request, out);
        let mut cx = Cx { env, shared: &mut self.shared, out };
        let Some(entry) = cx.entry(&peer) else {
            return self.refuse(env, channel, CloseCode::UNKNOWN_PEER, out);
        };
        let of = (Direction::Out, stream, peer);
        let Some(producer) = serving.and_then(|id| self.producers.get_mut(&id)) else {
            // STR-56: its former consumers ask again while a producer lingers.
            if request.known_incarnation().is_none() {
                cx.refused(of, By::Us, CloseCode::STREAM_NOT_FOUND);
            }
            return self.refuse(env, channel, CloseCode::STREAM_NOT_FOUND, out);
        };
        let admitted = producer.admit(entry, &request, &mut cx);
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
            return out.extend(
                [Counter::Rejected(stream, code), Counter::Refused(code)].map(Output::Count),
            );
        }
        let accepted = match (admitted, &request) {
            (Ok(()), SubscribeRequest::All(subscribe)) => {
                producer.accept(entry.clone(), channel, reader, subscribe, &mut cx)
            }
            (Ok(()), SubscribeRequest::Worker(share)) => {
                producer.accept_worker(entry.clone(), channel, reader, share, &mut cx)
            }
            (Err(code), _) => Err(code),
        };
        let accepted = accepted.map(|id| producer.welcome(id, peer, &request, &mut cx));
        let Err(code) = accepted else {
            cx.shared.refusals.forget(&of);
            if let Some(id) = serving {
                self.on_accepted(env, stream, id, out);
            }
            return;
        };
        cx.refused(of, By::Us, code);
        out.push(Output::Count(Counter::Rejected(stream, code)));
        // TKT-10: peers outside the zone must not learn that the stream exists.
        let has = |zone: &Presence| zone.streams.contains(&stream);
        let hidden = env.catalog.conceals_from(&peer, has, &mut self.shared.resources, env.now);
        let code = if hidden { CloseCode::STREAM_NOT_FOUND } else { code };
        self.refuse(env, channel, code, out);
    }

    fn refuse(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        code: CloseCode,
        out: &mut Outbox<Output>,
    ) {
        out.push(Output::Count(Counter::Refused(code)));
        Cx { env, shared: &mut self.shared, out }.close(channel, code);
    }

    fn on_drained(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        bytes: u32,
        out: &mut Outbox<Output>,
    ) {
        match self.shared.channels.owner(channel) {
            Some(Route::Producer(id, subscription)) => {
                self.with_producer(env, id, out, |producer, cx| {
                    producer.on_drained(subscription, bytes, cx);
                });
            }
            Some(Route::Consumer(id, peer)) => {
                self.with_consumer(env, id, out, |c, cx| c.on_drained(&peer, bytes, cx));
            }
            None => {}
        }
    }

    fn on_channel_down(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        reason: DownReason,
        out: &mut Outbox<Output>,
    ) {
        match self.shared.channels.end(channel) {
            Some(Route::Producer(id, subscription)) => {
                self.with_producer(env, id, out, |p, cx| {
                    p.on_channel_down(subscription, reason, cx);
                });
            }
            Some(Route::Consumer(id, peer)) => {
                self.with_consumer(env, id, out, |c, cx| c.on_channel_down(&peer, reason, cx));
            }
            None => {}
        }
    }

    fn on_shutdown(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        self.serving.clear();
        for id in self.producers.keys().copied().collect::<Vec<_>>() {
            self.with_producer(env, id, out, Producer::cut_off);
            self.close_producer(env, id, out);
            self.with_producer(env, id, out, Producer::end_all);
        }
        // Local consumers are about to close, so they learn now what they will not get.
        self.deliver_loopback(env, out);
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.with_consumer(env, id, out, Consumer::report_at_shutdown);
            self.close_consumer(env, id, out);
        }
    }
}

impl Core for StreamsCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let start = out.len();
        match event {
            Input::Timeout => self.on_timeout(env, out),
            // With a link there is a round-trip time, which predicates may ask for.
            Input::Connected { peer, .. } => self.on_peer_changed(env, peer, out),
            Input::Disconnected { peer, .. } => self.on_disconnected(env, peer, out),
            Input::PeerChanged(peer) => self.on_peer_changed(env, peer, out),
            Input::Accepted { peer, channel } => {
                self.shared.channels.accept(peer, channel, env.now.mono);
            }
            Input::Data { channel, chunk } => self.on_data(env, channel, chunk, out),
            Input::Drained { channel, bytes } => self.on_drained(env, channel, bytes, out),
            Input::ChannelDown { channel, reason } => {
                self.on_channel_down(env, channel, reason, out);
            }
            Input::OpenProducer { producer, config } => {
                self.open_producer(env, producer, config, out);
            }
            Input::CloseProducer(producer) => {
                self.with_producer(env, producer, out, Producer::seal_offered);
                self.close_producer(env, producer, out);
            }
            Input::OpenConsumer { consumer, config } => {
                self.open_consumer(env, consumer, config, out);
            }
            Input::CloseConsumer(consumer) => self.close_consumer(env, consumer, out),
            Input::Offer { producer, items, payload, data } => {
                self.with_producer(env, producer, out, |p, cx| p.offer(items, payload, data, cx));
            }
            Input::Consumed { consumer, subscription, items, bytes } => {
                self.with_consumer(env, consumer, out, |c, cx| {
                    c.on_consumed(subscription, Credit { items, bytes }, cx);
                });
            }
            Input::Request(request) => self.on_request(env, request, out),
            Input::MemoryShort => self.watch_budget(env.now.mono),
            Input::Shutdown => self.on_shutdown(env, out),
        }
        self.deliver_loopback(env, out);
        if !self.shared.reports.is_empty() {
            self.shared.reports.flush(start, out);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let all = [self.shared.timers.next(), self.shared.channels.deadline()];
        earliest(all)
    }
}
