//! A local producer: whom it serves, which items it keeps, how many it may be offered.

mod closing;
mod crews;
mod inspect;
mod moves;

use alloc::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::{
    Action, Change, Counter, Owner, ProducerConfig, State, StreamKind,
    absent::Absentees,
    context::{Cx, Route, Timer, Way},
    crew::Crew,
    frames::{self, Accept, Credit, Position, Subscribe, Undecodable, Wish},
    log::{Cursor, Log},
    outgoing::Outgoing,
    reports::{Report, Work},
    spans,
    terms::{End, EndReason},
    unsent::Unsent,
};
use crate::{
    discovery::PeerEntry,
    ids::{ChannelId, ProducerId, SubscriptionId},
    refusals::By,
    trace::SpanTable,
    wire::{CloseCode, FrameReader},
};

/// One local producer.
#[derive(Debug)]
pub(super) struct Producer {
    id: ProducerId,
    pub(super) config: ProducerConfig,
    incarnation: u64,
    log: Log,
    /// The spans of the latest items that are traced.
    pub(super) spans: SpanTable,
    consumers: BTreeMap<SubscriptionId, Outgoing>,
    absent: Absentees,
    /// Consumers that share the items among them, by the name that they have in common (STR-29).
    crews: BTreeMap<Arc<str>, Crew>,
    /// What the host was told of them last.
    work: Work,
    /// How often an item was handed out again.
    repeats: u64,
    /// The delivery limit of jobs (STR-39).
    pub(super) max_deliveries: Option<u32>,
    /// The first item that a crew left undone. Neither it nor a later one is reported as arrived.
    undone_from: u64,
    /// Items that went to nobody; kept only if the host wants to know (STR-20).
    unsent: Option<Unsent>,
    /// Items and bytes that the host may offer in all, as last told.
    window: Credit,
    offered: Credit,
    online: bool,
    /// The number behind the last item whose arrival the host waits for (STR-24).
    awaited: Option<u64>,
    /// True once the last handle is gone: send what there is, accept nobody, then end.
    closing: bool,
    /// True once the node ends.
    ending: bool,
}

impl Producer {
    pub(super) fn open(
        id: ProducerId,
        config: ProducerConfig,
        incarnation: u64,
        cx: &mut Cx<'_>,
    ) -> Self {
        let unsent = config.undelivered.then(Unsent::default);
        let mut producer = Self {
            id,
            config,
            unsent,
            incarnation,
            log: Log::default(),
            spans: SpanTable::default(),
            consumers: BTreeMap::new(),
            absent: Absentees::default(),
            crews: BTreeMap::new(),
            work: Work::default(),
            repeats: 0,
            max_deliveries: None,
            undone_from: u64::MAX,
            window: Credit::default(),
            offered: Credit::default(),
            online: false,
            awaited: None,
            closing: false,
            ending: false,
        };
        producer.open_window(cx);
        producer.update_online(cx);
        producer
    }

    const fn owner(&self) -> Owner {
        Owner::Producer(self.id)
    }

    /// True if the producer is closed and has nobody left to serve.
    pub(super) fn is_done(&self) -> bool {
        self.closing
            && self.consumers.is_empty()
            && self.absent.have(self.log.next())
            && self.crews.is_empty()
    }

    /// STR-03: checks whether a peer may consume. If not, it does not learn whether there is room.
    pub(super) fn admit(
        &self,
        entry: &PeerEntry,
        wish: &Wish,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let moves = matches!(wish, Wish::All(all) if self.moved(&entry.id(), all).is_some());
        if self.closing && !moves && !self.expects(&entry.id(), wish) {
            return Err(CloseCode::STREAM_NOT_FOUND);
        }
        if !self.config.require.accepts(&cx.info(entry)) {
            return Err(CloseCode::STREAM_NOT_ALLOWED);
        }
        if let Err(refusal) = cx.tickets(&self.config.validators, entry) {
            return Err(refusal.code_for(entry, CloseCode::STREAM_NOT_ALLOWED));
        }
        if self.consumers.len() >= self.config.max_consumers && !moves {
            return Err(CloseCode::STREAM_NO_CAPACITY);
        }
        Ok(())
    }

    /// Accepts an admitted consumer. It is counted before it is told (STR-04).
    pub(super) fn accept(
        &mut self,
        entry: PeerEntry,
        channel: ChannelId,
        reader: FrameReader,
        subscribe: &Subscribe,
        cx: &mut Cx<'_>,
    ) -> Result<SubscriptionId, CloseCode> {
        let resume = subscribe.resume.filter(|at| self.is_mine(*at));
        if resume.is_some_and(|at| at.next > self.log.next()) {
            return Err(CloseCode::PROTOCOL_VIOLATION);
        }
        // STR-09, STR-19: begins where the consumer stopped; else as far back as it asks for and
        // the tail goes.
        let wanted = self.log.next().saturating_sub(subscribe.replay);
        let wanted = resume.map_or(wanted, |at| at.next);
        let cursor = self.log.seek(wanted.max(self.log.first()));
        let (peer, kind) = (entry.id(), self.config.kind);
        let mut consumer = Outgoing::new(peer, entry, channel, reader, subscribe, (cursor, kind))
            .map_err(|_| CloseCode::PROTOCOL_VIOLATION)?;
        consumer.replaying = resume.is_none() && cursor.seq < self.log.next();
        let moved = self.moved(&peer, subscribe);
        if let Some(moved) = moved {
            self.take_over(moved, &mut consumer, cx);
        } else if let Some(lost) = resume.and_then(|at| self.absent.take_back(&peer, at.next)) {
            cx.shared.subscribers.remove(&peer, &(self.id, lost));
            cx.set_timer(Timer::Absent(self.id, lost), None);
        }
        consumer.reads_asks = frames::reads_words(&consumer.entry);
        let subscription = self.enlist(moved, consumer, cursor.seq, cx);
        if let Some(at) = resume {
            self.missed(subscription, at.next, cursor.seq, cx);
        }
        self.check_tickets(subscription, cx);
        self.pump(subscription, cx);
        Ok(subscription)
    }

    /// Counts a consumer, and then tells it where it begins.
    fn enlist(
        &mut self,
        known: Option<SubscriptionId>,
        mut consumer: Outgoing,
        next: u64,
        cx: &mut Cx<'_>,
    ) -> SubscriptionId {
        let subscription = known.unwrap_or_else(|| cx.next_subscription());
        let start = Position { incarnation: self.incarnation, next };
        let accept = Accept { start, kind: self.config.kind };
        let (head, body) = frames::message(frames::ACCEPT, &accept);
        consumer.owe(head.len() + body.len());
        let (owner, state, terms) = (self.owner(), State::Connected, Some(consumer.terms));
        let (channel, peer) = (consumer.channel, consumer.entry.clone());
        self.consumers.insert(subscription, consumer);
        cx.shared.channels.assign(channel, Route::Producer(self.id, subscription));
        cx.shared.subscribers.add(peer.id(), (self.id, subscription));
        cx.publish(Change::Channel { owner, subscription, peer, state, terms });
        self.update_online(cx);
        cx.write(channel, head, body);
        cx.out.push(Action::Count(Counter::Accepted(self.config.stream)));
        subscription
    }

    /// Takes a batch from the host.
    pub(super) fn offer(&mut self, items: u32, payload: u64, data: Bytes, cx: &mut Cx<'_>) {
        assert!(
            self.offered.items < self.window.items && self.offered.bytes < self.window.bytes,
            "the host offers only what the window allows"
        );
        let before = self.log.next();
        self.log.append(items, payload, data);
        self.offered.items += u64::from(items);
        self.offered.bytes += payload;
        if let Some(unsent) = &mut self.unsent {
            unsent.add(before, self.log.next());
        }
        self.pump_all(cx);
        let nobody = self.consumers.is_empty() && self.crews.is_empty();
        if nobody && self.config.kind == StreamKind::Lossless {
            self.undelivered(before, self.log.next(), cx);
        }
        self.open_window(cx);
    }

    /// Reads a frame of one of the consumers.
    pub(super) fn on_frame(
        &mut self,
        subscription: SubscriptionId,
        kind: u8,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        if consumer.crew.is_some() {
            return self.on_worker_frame(subscription, kind, payload, cx);
        }
        if kind == frames::HAVE || kind == frames::UNDECODABLE {
            return self.on_word(subscription, kind, payload, cx);
        }
        let granted = match kind {
            frames::CREDIT => frames::read::<Credit>(payload).ok(),
            _ => None,
        };
        if granted.is_some_and(|total| consumer.grant(total).is_ok()) {
            self.pump(subscription, cx);
            self.open_window(cx);
        } else {
            self.on_violation(subscription, cx);
        }
    }

    /// Ends the subscription of a consumer that broke the protocol.
    pub(super) fn on_violation(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        cx.out.push(Action::Count(Counter::Violation(self.config.stream)));
        self.end(subscription, End::Close(CloseCode::PROTOCOL_VIOLATION), cx);
    }

    /// STR-24, STR-25: reads that a consumer has all, or what its application could not decode.
    fn on_word(&mut self, subscription: SubscriptionId, kind: u8, payload: &[u8], cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        let sent = consumer.cursor.seq;
        match frames::read::<Undecodable>(payload) {
            _ if kind == frames::HAVE && payload.is_empty() && consumer.has() => {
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

    /// STR-24: notes that the host waits until every consumer has the items before `upto`.
    pub(super) const fn wait_for(&mut self, upto: u64) {
        self.awaited = Some(upto);
    }

    /// Asks consumers what they have while the host waits for that, and tells the host when all
    /// have it.
    pub(super) fn ask(&mut self, cx: &mut Cx<'_>) {
        let Some(upto) = self.awaited.filter(|upto| *upto <= self.log.next()) else { return };
        let mut arrived = self.absent.have(upto)
            && upto <= self.undone_from
            && self.crews.values().all(|crew| !crew.holds || crew.has_done(upto));
        let consumers = self.consumers.values_mut().filter(|consumer| consumer.crew.is_none());
        for consumer in consumers.filter(|consumer| !consumer.has_all(upto)) {
            arrived = false;
            if consumer.may_ask(upto) {
                let (head, body) = frames::bare(frames::ASK);
                consumer.owe(head.len());
                cx.write(consumer.channel, head, body);
            }
        }
        if arrived {
            self.awaited = None;
            cx.shared.reports.push(Report::Arrived { producer: self.id, upto });
        }
    }

    /// The reader of one of the consumers.
    pub(super) fn reader(&mut self, subscription: SubscriptionId) -> Option<&mut FrameReader> {
        self.consumers.get_mut(&subscription).map(|consumer| &mut consumer.reader)
    }

    pub(super) fn on_drained(&mut self, subscription: SubscriptionId, bytes: u32, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        consumer.drained(bytes);
        if consumer.crew.is_some() {
            return self.unblock(subscription, cx);
        }
        // A consumer that takes bytes slowly does not stand still: no timeout depends on size.
        if consumer.stalled_since.is_some() {
            consumer.stalled_since = Some(cx.env.now.mono);
        }
        self.pump(subscription, cx);
        self.open_window(cx);
    }

    /// Ends a subscription.
    pub(super) fn end(&mut self, subscription: SubscriptionId, how: End, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.remove(&subscription) else { return };
        cx.shared.subscribers.remove(&consumer.peer, &(self.id, subscription));
        cx.shared.timers.cancel(&Timer::Lag(self.id, subscription));
        cx.shared.timers.cancel(&Timer::ConsumerMoved(self.id, subscription));
        cx.shared.timers.cancel(&Timer::ConsumerTickets(self.id, subscription));
        if let End::Close(code) = how {
            cx.refused((Way::Out, self.config.stream, consumer.peer), By::Us, code);
            cx.close(consumer.channel, code);
        }
        let (owner, mut reason) = (self.owner(), how.reason());
        if consumer.crew.is_some() && matches!(how, End::Down(_)) && reason == EndReason::Closed {
            // A worker ends in good order, so that its last words arrive.
            reason = EndReason::Cancelled;
        }
        cx.publish(Change::ChannelGone { owner, subscription, reason });
        if let Some(crew) = &consumer.crew {
            self.on_worker_gone(crew, subscription, cx);
        } else if reason == EndReason::LinkLost {
            self.expect_back(subscription, &consumer, cx);
        }
        self.update_online(cx);
        self.open_window(cx);
    }

    /// Looks again at the subscriptions that a peer has or lost here: its entry changed or went.
    pub(super) fn on_peer_changed(
        &mut self,
        subscriptions: impl Iterator<Item = SubscriptionId> + Clone,
        entry: Option<&PeerEntry>,
        cx: &mut Cx<'_>,
    ) {
        for subscription in subscriptions.clone() {
            if self.absent.is_lost(subscription, entry) {
                self.give_up(subscription, cx);
            }
        }
        for subscription in subscriptions {
            if !self.consumers.contains_key(&subscription) {
                continue;
            }
            let Some(entry) = entry else {
                self.end(subscription, End::Close(CloseCode::UNKNOWN_PEER), cx);
                continue;
            };
            if !self.config.require.accepts(&cx.info(entry)) {
                self.end(subscription, End::Close(CloseCode::STREAM_NOT_ALLOWED), cx);
                continue;
            }
            let (owner, peer, state) = (self.owner(), entry.clone(), State::Connected);
            let Some(consumer) = self.consumers.get_mut(&subscription) else { continue };
            consumer.entry = entry.clone();
            let terms = Some(consumer.terms);
            cx.publish(Change::Channel { owner, subscription, peer, state, terms });
            self.check_tickets(subscription, cx);
        }
        self.update_online(cx);
    }

    /// STR-11: closes a subscription whose tickets are over, or says when to look again.
    pub(super) fn check_tickets(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get(&subscription) else { return };
        if self.config.validators.is_empty() {
            return;
        }
        match cx.tickets(&self.config.validators, &consumer.entry) {
            Ok(verdict) => {
                let at = cx.ticket_check(verdict);
                cx.set_timer(Timer::ConsumerTickets(self.id, subscription), at);
            }
            Err(refusal) => {
                let code = refusal.code_for(&consumer.entry, CloseCode::STREAM_NOT_ALLOWED);
                self.end(subscription, End::Close(code), cx);
            }
        }
    }

    /// STR-08: cuts off a consumer that could not be sent anything for the whole lag timeout.
    pub(super) fn check_lag(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let Some(consumer) = self.consumers.get(&subscription) else { return };
        let Some(since) = consumer.stalled_since else { return };
        let at = since + self.config.lag_timeout;
        if at > cx.now() {
            return cx.set_timer(Timer::Lag(self.id, subscription), Some(at));
        }
        let items = self.log.next() - consumer.cursor.seq;
        if items == 0 {
            // The consumer was sent everything and does not say that it has it.
            return self.end(subscription, End::Close(CloseCode::GRACEFUL_SHUTDOWN), cx);
        }
        let stream = self.config.stream;
        cx.out.push(Action::Count(Counter::Dropped { stream, items }));
        // STR-18: a lossy producer waits for nobody, so nobody is too slow; but it has to end.
        let lossy = self.config.kind == StreamKind::Lossy;
        let code = if lossy { CloseCode::GRACEFUL_SHUTDOWN } else { CloseCode::STREAM_TOO_SLOW };
        self.end(subscription, End::Close(code), cx);
    }

    /// True if a consumer that stands still is cut off (STR-08, STR-18).
    const fn is_impatient(&self) -> bool {
        match self.config.kind {
            StreamKind::Lossless => self.config.disconnect_lagging,
            StreamKind::Lossy => self.closing,
        }
    }

    /// STR-20: hands the host those of items `first..end` that went to nobody.
    fn undelivered(&mut self, first: u64, end: u64, cx: &mut Cx<'_>) {
        let Some(unsent) = &mut self.unsent else { return };
        for (first, end) in unsent.remove(first, end) {
            let mut cursor = self.log.seek(first);
            while cursor.seq < end {
                let left = end - cursor.seq;
                let Some(slice) = self.log.take(&mut cursor, left, u64::MAX, false) else { break };
                let (items, data) = (slice.items, slice.data);
                cx.out.push(Action::Undelivered { producer: self.id, items, data });
            }
        }
    }

    /// STR-09: reports a gap, if a consumer asked for `from` and continues behind it at `to`.
    fn missed(&self, subscription: SubscriptionId, from: u64, to: u64, cx: &mut Cx<'_>) {
        if from < to {
            let (owner, first, last) = (self.owner(), from, to - 1);
            cx.publish(Change::Gap { owner, subscription, first, last });
        }
    }

    /// True if a place to resume from is one in our numbering.
    fn is_mine(&self, at: Position) -> bool {
        at.incarnation == self.incarnation
    }

    fn pump_all(&mut self, cx: &mut Cx<'_>) {
        // Ids are dense enough that walking them needs no list of its own.
        let mut next = SubscriptionId(0);
        while let Some((&subscription, _)) = self.consumers.range(next..).next() {
            self.pump(subscription, cx);
            next = SubscriptionId(subscription.0 + 1);
        }
        if !self.crews.is_empty() {
            self.deal_all(cx);
        }
    }

    /// Sends a consumer what its credit and its channel's debt allow.
    fn pump(&mut self, subscription: SubscriptionId, cx: &mut Cx<'_>) {
        let impatient = self.is_impatient();
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        if consumer.crew.is_some() || consumer.moving {
            return;
        }
        let (stream, channel) = (self.config.stream, consumer.channel);
        let mut progress = false;
        let owner = Owner::Producer(self.id);
        while let Some(outgo) = consumer.next(&self.log) {
            if let Some((first, last)) = outgo.gap {
                cx.publish(Change::Gap { owner, subscription, first, last });
                if self.config.kind == StreamKind::Lossy {
                    let items = last - first + 1;
                    cx.out.push(Action::Count(Counter::Dropped { stream, items }));
                }
            }
            if let Some(unsent) = &mut self.unsent {
                unsent.remove(outgo.first, outgo.first + u64::from(outgo.items));
            }
            let (items, bytes) = (outgo.items, outgo.payload as u32);
            spans::send(&self.spans, (outgo.first, items), consumer, cx);
            cx.write(channel, outgo.head, outgo.body);
            cx.out.push(Action::Count(Counter::Sent { stream, items, bytes }));
            progress = true;
        }
        let behind = consumer.cursor.seq < self.log.next();
        if !behind {
            if consumer.stalled_since.take().is_some() {
                cx.shared.timers.cancel(&Timer::Lag(self.id, subscription));
            }
        } else if progress || consumer.stalled_since.is_none() {
            let fresh = consumer.stalled_since.replace(cx.env.now.mono).is_none();
            if fresh && impatient {
                let at = cx.env.now.mono + self.config.lag_timeout;
                cx.set_timer(Timer::Lag(self.id, subscription), Some(at));
            }
        }
        if progress {
            let (sent, earlier) = (consumer.sent, consumer.earlier);
            let (items, bytes) = (sent.items + earlier.items, sent.bytes + earlier.bytes);
            let Cursor { seq: next, payload: before, .. } = consumer.cursor;
            cx.publish(Change::Progress { owner, subscription, items, bytes, next, before });
        }
        if consumer.replaying {
            self.check_replay(subscription);
        }
        if self.closing && !behind {
            self.conclude(subscription, cx);
        }
    }

    /// STR-19: a replay is over, and the consumer one like all others, when it is at most a quarter
    /// of the log behind, or no further than one that is waited for already.
    fn check_replay(&mut self, subscription: SubscriptionId) {
        let held = self.consumers.values().filter(|consumer| consumer.holds());
        let held = held.map(|consumer| consumer.cursor.seq).min();
        let end = self.log.end();
        let Some(consumer) = self.consumers.get_mut(&subscription) else { return };
        let Cursor { seq, payload, .. } = consumer.cursor;
        let near = end.seq - seq <= self.config.tail_items / 4
            && end.payload - payload <= self.config.tail_bytes / 4;
        consumer.replaying = !near && held.is_none_or(|held| seq < held);
    }

    /// Tells the host how much more it may offer: what the log can keep besides the half that is
    /// reserved for consumers that come back (STR-07).
    fn open_window(&mut self, cx: &mut Cx<'_>) {
        let end = self.log.end();
        let slowest = self.slowest();
        let (items, bytes) = (self.config.tail_items, self.config.tail_bytes);
        if self.unsent.is_some() {
            self.undelivered(0, self.log.kept_by_trim(items, bytes, slowest.seq), cx);
        }
        self.log.trim(items, bytes, slowest.seq);
        let half = Credit {
            items: (self.config.tail_items / 2).max(1),
            bytes: (self.config.tail_bytes / 2).max(1),
        };
        let backlog = Credit { items: end.seq - slowest.seq, bytes: end.payload - slowest.payload };
        let window = Credit {
            items: self.offered.items + half.items.saturating_sub(backlog.items),
            bytes: self.offered.bytes + half.bytes.saturating_sub(backlog.bytes),
        };
        // A window that was opened is never taken back; a new consumer starts at the end anyway.
        let window = Credit {
            items: window.items.max(self.window.items),
            bytes: window.bytes.max(self.window.bytes),
        };
        let grown = window.items - self.window.items >= half.items / 4
            || window.bytes - self.window.bytes >= half.bytes / 4
            || self.window.items <= self.offered.items
            || self.window.bytes <= self.offered.bytes;
        if grown && !self.closing && window != self.window {
            self.window = window;
            let Credit { items, bytes } = window;
            cx.out.push(Action::Window { producer: self.id, items, bytes });
        }
    }

    /// The place of the slowest consumer that the producer waits for.
    fn slowest(&self) -> Cursor {
        let end = self.log.end();
        if self.config.kind == StreamKind::Lossy {
            return end;
        }
        let holding = self.consumers.values().filter(|consumer| consumer.holds());
        let slowest = holding.map(|consumer| consumer.cursor).min_by_key(|cursor| cursor.seq);
        let slowest = slowest.unwrap_or(end);
        if self.crews.is_empty() { slowest } else { self.slowest_crew(slowest) }
    }

    fn update_online(&mut self, cx: &mut Cx<'_>) {
        let online = self.config.online_when.is_met(self.consumers.values().map(|c| &c.entry));
        if online != self.online {
            self.online = online;
            let owner = self.owner();
            cx.publish(Change::Online { owner, online });
        }
    }
}
