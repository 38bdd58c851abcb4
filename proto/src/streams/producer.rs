//! A local producer: its subscribers, its log and the window that it gives the host.
//!
//! The [`Producer`] holds the log, the subscriptions and the stage of closing. Each other part owns
//! one concern, keeps its state private, and gets what it needs as arguments:
//!
//! | part | state |
//! |---|---|
//! | [`Window`] | the size of the replay buffer, and how much the host may offer |
//! | [`Audience`] | which items are withheld from which peer |
//! | [`Beginnings`] | the points at which consumers that were waiting may start |
//! | [`Retention`] | where a subscriber starts if items wait for one |
//! | [`ConsumerGroups`] | the groups of workers and their jobs |
//! | [`Unacknowledged`] | the items that may still return to the host |
//! | [`Linger`] | the wait for further subscribers after the last item |
//!
//! The order of the parts matters for new items ([`Producer::offer`]), when a cursor has moved
//! ([`Producer::open_window`]), and at both ends of a subscription ([`Producer::accept`],
//! [`Producer::end`]).

mod beginning;
mod closing;
mod consumer_groups;
mod eviction;
mod exclusion;
mod inspect;
mod linger;
mod retention;
mod start;
mod subscriptions;
mod succession;
mod undelivered;
mod window;
mod workers;

use core::ops::Range;

use bytes::Bytes;

use self::{
    beginning::Beginning, consumer_groups::ConsumerGroups, exclusion::Audience, linger::Linger,
    retention::Retention, start::Beginnings, undelivered::Unacknowledged, window::Window,
};
use super::{
    Change, Counter, Output, Owner, ProducerConfig, StreamKind,
    context::{Cx, Timer},
    disconnected_consumers::DisconnectedConsumers,
    frames::{self, Credit, Position, Undecodable},
    log::{Cursor, Log},
    outgoing_subscription::Outgoing,
    reported_gaps::ReportedGaps,
    reports::Report,
    spans,
    terms::End,
};
use crate::{
    authorization::Requirements,
    discovery::{PeerEntry, PeerEntryVersion},
    ids::{PeerId, ProducerId, SubscriptionId},
    support::sorted::SortedMap,
    time::Instant,
    trace::SpanTable,
    wire::{CloseCode, FrameReader},
};

/// The open subscriptions of a producer, including those of workers.
type Consumers = SortedMap<SubscriptionId, Outgoing>;

/// One local producer.
#[derive(Debug)]
pub(super) struct Producer {
    id: ProducerId,
    pub(super) config: ProducerConfig,
    incarnation: u64,
    log: Log,
    window: Window,
    retention: Option<Retention>,
    beginnings: Beginnings,
    linger: Linger,
    /// The spans of the latest items that are traced.
    pub(super) spans: SpanTable,
    consumers: Consumers,
    disconnected: DisconnectedConsumers,
    audience: Audience,
    reported_gaps: ReportedGaps,
    groups: ConsumerGroups,
    /// Tracked only if the host asks for undelivered items (STR-20).
    unacknowledged: Option<Unacknowledged>,
    online: bool,
    /// The sequence number up to which a pending flush waits for delivery (STR-24).
    awaited: Option<u64>,
    /// The number of items that the host has accepted in all, once it accepts no more (STR-41).
    total: Option<u64>,
    /// When `total` was set.
    sealed_at: Instant,
    /// True once the last handle is dropped. The producer then sends its remaining items and
    /// accepts no new consumers.
    closing: bool,
    /// True once the node is shutting down.
    ending: bool,
    /// True once the time that the node's shutdown has allowed for deliveries is over (STR-27).
    is_cut_off: bool,
}

impl Producer {
    pub(super) fn open(
        id: ProducerId,
        config: ProducerConfig,
        incarnation: u64,
        cx: &mut Cx<'_>,
    ) -> Self {
        let unacknowledged = config.undelivered.then(|| Unacknowledged::new(id));
        let mut producer = Self {
            id,
            window: Window::new(id, &config, cx),
            retention: config.retains.then(Retention::default),
            beginnings: Beginnings::new(cx),
            linger: Linger::new(cx),
            groups: ConsumerGroups::new(id, &config),
            audience: Audience::new(id, &config, cx.now()),
            config,
            unacknowledged,
            incarnation,
            log: Log::default(),
            spans: SpanTable::default(),
            consumers: SortedMap::new(),
            disconnected: DisconnectedConsumers::default(),
            reported_gaps: ReportedGaps::default(),
            online: false,
            awaited: None,
            total: None,
            sealed_at: Instant::ZERO,
            closing: false,
            ending: false,
            is_cut_off: false,
        };
        producer.open_window(cx);
        producer.update_online(cx);
        producer
    }

    const fn owner(&self) -> Owner {
        Owner::Producer(self.id)
    }

    /// Returns `true` if the producer is closed and has no consumers left.
    pub(super) fn is_done(&self) -> bool {
        self.closing
            && self.linger.is_over()
            && self.consumers.is_empty()
            && self.disconnected.have(self.log.next())
            && self.groups.is_empty()
    }

    /// Appends a batch from the host to the log, and sends it to the consumers.
    pub(super) fn offer(&mut self, items: u32, payload: u64, data: Bytes, cx: &mut Cx<'_>) {
        assert!(!self.window.is_shut(), "the host offers only what the window allows");
        // Exclusions begin at the end of the log, so they must be known before it grows (STR-48).
        while self.audience.awaits_count() {
            self.on_accepted(self.log.next());
        }
        if self.audience.take_due_review(cx.now()) {
            self.review_audience(cx);
        }
        let before = self.log.next();
        if before == 0 {
            self.beginnings.on_first_offered(cx.now());
        }
        if let Some(unacknowledged) = &mut self.unacknowledged {
            unacknowledged.append(items, payload, data.clone(), cx.now());
        }
        self.log.append(items, payload, data, cx.now());
        self.window.on_offered(items, payload);
        if before == 0 {
            self.announce(cx);
        }
        self.pump_all(cx);
        // STR-20: items that find no subscriber return to the host at once.
        let nobody = self.consumers.is_empty() && self.groups.is_empty();
        let is_lost = nobody && self.config.kind == StreamKind::Lossless;
        if let Some(unacknowledged) = self.unacknowledged.as_mut().filter(|_| is_lost) {
            unacknowledged.return_items(before, self.log.next(), cx);
        }
        // Last, because sending has moved the cursors that bound the window.
        self.open_window(cx);
    }

    // --- the subscribers' inputs -----------------------------------------------------------

    /// Handles a frame from one of the consumers.
    pub(super) fn on_frame(
        &mut self,
        subscription: SubscriptionId,
        kind: u8,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        if consumer.group.is_some() {
            return self.on_worker_frame(subscription, kind, payload, cx);
        }
        if kind == frames::HAVE || kind == frames::UNDECODABLE {
            return self.on_control_frame(subscription, kind, payload, cx);
        }
        if kind == frames::RESIZE {
            return self.on_resize(subscription, payload, cx);
        }
        let before = consumer.consumed_bytes();
        let granted = match kind {
            frames::CREDIT => frames::read::<Credit>(payload).ok(),
            _ => None,
        };
        if granted.is_some_and(|total| consumer.grant(total).is_ok()) {
            consumer.note_progress(before, cx.now());
            self.pump(subscription, cx);
            self.open_window(cx);
        } else {
            self.on_violation(subscription, cx);
        }
    }

    /// Handles a `RESIZE` frame of a consumer.
    fn on_resize(&mut self, id: SubscriptionId, payload: &[u8], cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        let before = consumer.consumed_bytes();
        if !frames::read(payload).is_ok_and(|resize| consumer.resize(resize).is_ok()) {
            return self.on_violation(id, cx);
        }
        consumer.note_progress(before, cx.now());
        // A grown window is usable only as far as the buffer has grown.
        self.window.resize_buffer(&mut self.consumers);
        self.pump(id, cx);
        self.open_window(cx);
    }

    /// Ends the subscription of a consumer that broke the protocol.
    pub(super) fn on_violation(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        cx.out.push(Output::Count(Counter::Violation(self.config.stream)));
        self.end(subscription, End::Close(CloseCode::PROTOCOL_VIOLATION), cx);
    }

    /// STR-24, STR-25: handles a consumer's `HAVE` or `UNDECODABLE` frame.
    fn on_control_frame(
        &mut self,
        subscription: SubscriptionId,
        kind: u8,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        let sent = consumer.cursor.seq;
        match frames::read::<Undecodable>(payload) {
            _ if kind == frames::HAVE && payload.is_empty() && consumer.on_have() => {
                if let Some(unacknowledged) = &mut self.unacknowledged
                    && consumer.acknowledged.is_some()
                {
                    cx.publish(consumer.progress(Owner::Producer(self.id), subscription));
                    unacknowledged.acknowledge(subscription, consumer.first_unconfirmed);
                    unacknowledged.request(subscription, consumer, cx);
                    unacknowledged.return_evicted(self.log.first(), self.window.buffer(), cx);
                }
                if self.closing {
                    self.pump(subscription, cx);
                }
            }
            // The report may be about an earlier incarnation, which sent more items.
            Ok(Undecodable { items, last }) if kind == frames::UNDECODABLE => {
                if last < sent && items <= sent {
                    let producer = self.id;
                    let report = Report::Undecodable { producer, subscription, items, last };
                    cx.shared.reports.push(report);
                }
            }
            _ => self.on_violation(subscription, cx),
        }
    }

    /// Returns the frame reader of a consumer's channel.
    pub(super) fn reader(&mut self, subscription: SubscriptionId) -> Option<&mut FrameReader> {
        self.consumers.get_mut(&subscription).map(|consumer| &mut consumer.reader)
    }

    pub(super) fn on_drained(&mut self, subscription: SubscriptionId, bytes: u32, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        consumer.drained(bytes);
        if consumer.group.is_some() {
            return self.unblock(subscription, cx);
        }
        // A consumer that reads slowly is not stalled: no timeout depends on item size.
        if consumer.stalled_since.is_some() {
            consumer.stalled_since = Some(cx.env.now.mono);
        }
        self.pump(subscription, cx);
        self.open_window(cx);
    }

    /// STR-08: disconnects a consumer that could not be sent anything for the whole lag timeout.
    pub(super) fn check_lag(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get(&subscription) else { return };
        let Some(since) = consumer.stalled_since else { return };
        let at = since + self.config.lag_timeout + self.closing_grace();
        if at > cx.now() {
            return cx.set_timer(Timer::Lag(self.id, subscription), Some(at));
        }
        let items = self.log.next() - consumer.cursor.seq;
        if items == 0 {
            // The consumer was sent every item, but has not acknowledged them.
            if !self.is_cut_off {
                self.report_missed(consumer.peer, consumer.known(), cx);
            }
            return self.end(subscription, End::Close(CloseCode::GRACEFUL_SHUTDOWN), cx);
        }
        let stream = self.config.stream;
        cx.out.push(Output::Count(Counter::Dropped { stream, items }));
        // STR-18: no consumer is too slow for a lossy producer, but the producer must be able to
        // close.
        let lossy = self.config.kind == StreamKind::Lossy;
        let code = if lossy { CloseCode::GRACEFUL_SHUTDOWN } else { CloseCode::STREAM_TOO_SLOW };
        if consumer.group.is_none() && !self.is_cut_off {
            // A node that leaves does not deliver the items in transit either.
            let first = if cx.is_leaving() { consumer.known() } else { consumer.cursor.seq };
            self.report_missed(consumer.peer, first, cx);
        }
        self.end(subscription, End::Close(code), cx);
    }

    // --- delivery --------------------------------------------------------------------------

    fn pump_all(&mut self, cx: &mut Cx<'_>) {
        // Ids are dense enough that walking them needs no list of its own.
        let mut next = SubscriptionId(0);
        while let Some((&subscription, _)) = self.consumers.range(next..).next() {
            self.pump(subscription, cx);
            next = SubscriptionId(subscription.0 + 1);
        }
        if !self.groups.is_empty() {
            self.assign_jobs(cx);
        }
    }

    /// Sends a consumer as many items as its credit and channel capacity allow.
    fn pump(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let (disconnects, usable) = (self.disconnects_stalled(), self.window.usable());
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        if consumer.group.is_some() || consumer.migrating {
            return;
        }
        let (stream, channel) = (self.config.stream, consumer.channel);
        let mut progress = false;
        let owner = Owner::Producer(self.id);
        consumer.send_resized(cx);
        let withheld = self.audience.withheld_from(&consumer.peer);
        while let Some(frame) = consumer.next(&self.log, usable, withheld) {
            if let Some((first, last)) = frame.gap {
                cx.publish(Change::Gap { owner, subscription, first, last });
                if self.config.kind == StreamKind::Lossy {
                    let items = last - first + 1;
                    cx.out.push(Output::Count(Counter::Dropped { stream, items }));
                }
            }
            if let Some(unacknowledged) = &mut self.unacknowledged {
                if consumer.acknowledged.is_some() {
                    unacknowledged.on_sent(subscription, frame.first, frame.items);
                } else {
                    unacknowledged.remove(frame.first, frame.items);
                }
            }
            let (items, bytes) = (frame.items, frame.payload as u32);
            spans::send(&self.spans, (frame.first, items), consumer, cx);
            cx.write(channel, frame.head, frame.body);
            cx.out.push(Output::Count(Counter::Sent { stream, items, bytes }));
            progress = true;
        }
        let behind = consumer.cursor.seq < self.log.next();
        if !behind {
            if let Some((first, last)) = consumer.announce_gap(cx) {
                cx.publish(Change::Gap { owner, subscription, first, last });
                progress = true;
            }
            if consumer.stalled_since.take().is_some() {
                cx.shared.timers.cancel(&Timer::Lag(self.id, subscription));
            }
        } else if progress || consumer.stalled_since.is_none() {
            let fresh = consumer.stalled_since.replace(cx.env.now.mono).is_none();
            if fresh && disconnects {
                let at = cx.env.now.mono + self.config.lag_timeout;
                cx.set_timer(Timer::Lag(self.id, subscription), Some(at));
            }
        }
        if progress {
            cx.publish(consumer.progress(owner, subscription));
            if let Some(unacknowledged) = &self.unacknowledged {
                unacknowledged.request(subscription, consumer, cx);
            }
        }
        if consumer.replaying {
            self.check_replay(subscription);
        }
        if self.closing && !behind {
            self.finish_subscription(subscription, cx);
        }
    }

    /// STR-19: ends a replay once the consumer is at most a quarter of the log behind, or no
    /// further behind than one that applies backpressure.
    fn check_replay(&mut self, subscription: SubscriptionId) {
        let held = self.consumers.values().filter(|consumer| consumer.applies_backpressure());
        let held = held.map(|consumer| consumer.cursor.seq).min();
        let end = self.log.end();
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        let Cursor { seq, payload, .. } = consumer.cursor;
        let near = end.seq - seq <= self.config.tail_items / 4
            && end.payload - payload <= self.config.tail_bytes / 4;
        consumer.replaying = !near && held.is_none_or(|held| seq < held);
    }

    /// Trims the log, and tells the host how much more it may offer (STR-07).
    pub(super) fn open_window(&mut self, cx: &mut Cx<'_>) {
        // First, because the buffer's size decides both what is kept and what may be offered.
        self.window.resize_buffer(&mut self.consumers);
        let (slowest, retains) = (self.slowest(), self.retention.is_some());
        let first = self.window.first_to_keep(slowest.seq, retains, &self.log, &self.consumers);
        if let Some(unacknowledged) = &mut self.unacknowledged {
            unacknowledged.return_evicted(first, self.window.buffer(), cx);
        }
        // The window's reservation counts what the log holds, so the log is trimmed before.
        self.log.drop_before(first);
        self.window.open(slowest, &self.log, &self.consumers, self.closing, cx);
    }

    /// Returns the position of the slowest consumer that the producer waits for.
    #[inline]
    fn slowest(&self) -> Cursor {
        let end = self.log.end();
        if self.config.kind == StreamKind::Lossy {
            return end;
        }
        let holding = self.consumers.values().filter(|consumer| consumer.applies_backpressure());
        let slowest = holding.map(|consumer| consumer.cursor).min_by_key(|cursor| cursor.seq);
        let slowest = slowest.unwrap_or(end);
        if self.groups.is_empty() { slowest } else { self.groups.slowest(slowest) }
    }

    fn update_online(&mut self, cx: &mut Cx<'_>) {
        let online = self.config.online_when.is_met(self.consumers.values().map(|c| &c.entry));
        if online != self.online {
            self.online = online;
            let owner = self.owner();
            cx.publish(Change::Online { owner, online });
        }
    }

    /// STR-24: starts a flush, which completes when every consumer has received the items before
    /// `upto`.
    pub(super) const fn wait_for(&mut self, upto: u64) {
        self.awaited = Some(upto);
    }

    /// Sends `ASK` frames for a pending flush, and reports to the host once every consumer has all
    /// items.
    pub(super) fn ask(&mut self, cx: &mut Cx<'_>) {
        let Some(upto) = self.awaited.filter(|upto| *upto <= self.log.next()) else { return };
        let mut arrived = self.disconnected.have(upto) && self.groups.have_done(upto);
        let consumers = self.consumers.values_mut().filter(|consumer| consumer.group.is_none());
        for consumer in consumers.filter(|consumer| !consumer.has_all(upto)) {
            arrived = false;
            consumer.ask(upto, cx);
        }
        if arrived {
            if let Some(retention) = &mut self.retention {
                if self.consumers.is_empty() && self.groups.is_empty() {
                    return;
                }
                retention.on_flushed(upto);
            }
            self.awaited = None;
            self.return_abandoned(cx);
            cx.shared.reports.push(Report::Arrived { producer: self.id, upto });
        }
    }

    /// Returns the items of a lossless producer that no subscriber is going to acknowledge.
    pub(super) fn return_abandoned(&mut self, cx: &mut Cx<'_>) {
        let is_lossless = self.config.kind == StreamKind::Lossless;
        let Some(unacknowledged) = self.unacknowledged.as_mut().filter(|_| is_lossless) else {
            return;
        };
        let readers = self.consumers.values().filter(|it| it.group.is_none());
        let positions = readers
            .map(|it| it.cursor.seq)
            .chain(self.groups.by_name().values().map(|it| it.cursor.seq))
            .chain(self.disconnected.all().map(|(_, it)| it.first_unconfirmed));
        unacknowledged.return_abandoned(positions, cx);
    }

    /// Returns `true` if stalled consumers are disconnected (STR-08, STR-18).
    const fn disconnects_stalled(&self) -> bool {
        match self.config.kind {
            StreamKind::Lossless => self.config.disconnect_lagging,
            StreamKind::Lossy => self.closing,
        }
    }

    /// Returns `true` if a resume position belongs to this incarnation of the producer.
    fn is_current_incarnation(&self, at: Position) -> bool {
        at.incarnation == self.incarnation
    }

    // --- inputs that go to a part ----------------------------------------------------------

    /// Handles the host's count of accepted items, at which the oldest change takes effect.
    pub(super) fn on_accepted(&mut self, total: u64) {
        let total = total.max(self.log.next());
        self.audience.on_accepted(total);
        self.groups.on_accepted(total);
    }

    pub(super) fn on_audience_changed(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) {
        let required = requirements(&self.config);
        self.audience.on_entry_changed(entry, required, &self.consumers, &self.log, cx);
    }

    pub(super) fn on_audience_left(&mut self, peer: &PeerId) {
        self.audience.on_entry_removed(peer, &self.log);
    }

    pub(super) fn review_audience(&mut self, cx: &mut Cx<'_>) {
        self.audience.review(requirements(&self.config), &self.consumers, &self.log, cx);
    }

    pub(super) const fn on_first_item(&mut self, sent_at: Instant) {
        self.beginnings.on_first_sent(sent_at);
    }

    /// Handles the host's count of the items that it accepted before a change of credentials.
    pub(super) fn on_credentials_reported(
        &mut self,
        version: PeerEntryVersion,
        first: u64,
        changed_at: Instant,
        cx: &mut Cx<'_>,
    ) {
        let change = Beginning { at: cx.now(), delay: cx.now().since(changed_at), first };
        self.beginnings.on_credentials_reported(version, change);
        self.review_linger(cx);
    }

    pub(super) fn on_own_record(&mut self, ours: &PeerEntry) {
        self.beginnings.on_own_record(ours.produces(&self.config.stream));
    }

    pub(super) fn on_credentials_changed(&mut self, before: PeerEntryVersion, cx: &Cx<'_>) {
        self.beginnings.on_credentials_changed(before, self.total, &self.log, cx);
    }

    /// Shrinks the replay buffer when departed consumers have had their time to resume.
    pub(super) fn on_buffer_timer(&mut self, cx: &mut Cx<'_>) {
        self.window.forget_departed();
        self.open_window(cx);
    }
}

fn requirements(config: &ProducerConfig) -> Requirements<'_> {
    Requirements { predicate: &config.require, validators: &config.validators }
}

/// STR-09: reports the items that a subscriber has missed, if there are any.
fn report_gap(of: ProducerId, subscription: SubscriptionId, gap: Range<u64>, cx: &mut Cx<'_>) {
    if !gap.is_empty() {
        let (owner, first, last) = (Owner::Producer(of), gap.start, gap.end - 1);
        cx.publish(Change::Gap { owner, subscription, first, last });
    }
}
