//! A local consumer: its subscriptions to producers, and delivery to the application.

mod exclusion;
mod invariants;
mod listing;
mod losses;
mod migration;
mod preference;
mod request;
mod window;
mod worker;

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;
use chrono::{DateTime, Utc};

use self::exclusion::Exclusion;
use super::{
    Backoff, Change, ConsumerConfig, Counter, Delivery, EndReason, Output, Owner,
    context::{Cx, Direction, Route, Timer},
    frames::{self, Accept, Credit, Position, Undecodable, Violation},
    incoming_subscription::{Arrival, Incoming, Phase},
    item,
    remainder::Remainder,
    reports::Report,
    unacked_jobs::UnackedJobs,
};
use crate::{
    authorization::{Denial, Requirements, Stage},
    discovery::PeerEntry,
    ids::{ConsumerId, PeerId, StreamId, SubscriptionId},
    limits,
    preference::Selection,
    schema::layouts::UNKNOWN_DIFFERENCE,
    support::{paths::DownReason, refusals::By, sorted::SortedMap},
    time::Instant,
    wire::{CloseCode, FrameReader},
};

/// One local consumer.
#[derive(Debug)]
pub(super) struct Consumer {
    id: ConsumerId,
    pub(super) config: ConsumerConfig,
    producers: SortedMap<PeerId, Incoming>,
    /// The producer of each subscription. Hosts know producers by the subscription's id.
    subscriptions: SortedMap<SubscriptionId, PeerId>,
    /// The last positions in the producers that the consumer has left, oldest first.
    left: VecDeque<FormerProducer>,
    /// The last refused record of each producer, until it accepts a subscription (STR-50).
    excluded: SortedMap<PeerId, Exclusion>,
    /// The consumer wants all items of the producers that begin after this time (STR-54).
    waiting_since: Instant,
    opened_at: Instant,
    /// The processes that were reported as in STR-57, and whether a subscription withdraws that.
    unreached: SortedMap<(DateTime<Utc>, PeerId), bool>,
    /// The acceptable producers and the best of them, if the consumer has a preference.
    selection: Option<Selection>,
    online: bool,
    /// False once the consumer has left the producers on other nodes (STR-60).
    remote: bool,
    /// The window size in bytes that was last reported in a [`Report::Window`], or else the
    /// configured one.
    smallest_window: u64,
}

impl Consumer {
    /// Creates a consumer and subscribes to all known producers.
    pub(super) fn open(id: ConsumerId, mut config: ConsumerConfig, cx: &mut Cx<'_>) -> Self {
        if config.consumer_group.is_some() {
            config.window_items = config.window_items.min(limits::WORKER_JOBS_MAX);
        }
        let selection = config.preference.take().map(|it| Selection::new(it.ranking, it.producers));
        let mut consumer = Self {
            id,
            smallest_window: config.window_bytes,
            config,
            producers: SortedMap::new(),
            subscriptions: SortedMap::new(),
            left: VecDeque::new(),
            excluded: SortedMap::new(),
            waiting_since: cx.now(),
            opened_at: cx.now(),
            unreached: SortedMap::new(),
            selection,
            online: false,
            remote: true,
        };
        if consumer.selection.is_some() {
            cx.shared.ranked.add(cx.env.catalog.local_id(), id);
        }
        consumer.update_online(cx);
        let stream = consumer.config.stream;
        let known: Vec<_> = cx
            .env
            .catalog
            .peers()
            .filter(|entry| cx.shared.types.find(entry, &stream).stream().is_some())
            .collect();
        for entry in known {
            consumer.on_peer_changed(&entry.id(), Some(entry), cx);
        }
        if consumer.config.own {
            let me = cx.env.catalog.local_id();
            consumer.on_peer_changed(&me, cx.entry(&me), cx);
        }
        consumer
    }

    const fn owner(&self) -> Owner {
        Owner::Consumer(self.id)
    }

    /// Returns whether the subscription to a peer is active, or `None` if this consumer does not
    /// subscribe to the peer.
    pub(super) fn state(&self, peer: &PeerId) -> Option<bool> {
        self.producers.get(peer).map(Incoming::is_active)
    }

    /// Returns the peers that this consumer subscribes to.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.producers.keys().copied()
    }

    /// STR-02: re-evaluates a peer, and starts, keeps or ends the subscription to it.
    pub(super) fn on_peer_changed(
        &mut self,
        peer: &PeerId,
        entry: Option<&PeerEntry>,
        cx: &mut Cx<'_>,
    ) {
        let follows =
            if *peer == cx.env.catalog.local_id() { self.config.own } else { self.remote };
        if !follows {
            return;
        }
        let Some(entry) = entry else { return self.on_gone(peer, cx) };
        cx.set_timer(Timer::Leave(self.id, *peer), None);
        if self.producers.get(peer).is_some_and(|it| it.entry.started_at() != entry.started_at()) {
            self.report_unreached(peer, EndReason::UnknownPeer, cx);
        }
        let listed = cx.shared.types.find(entry, &self.config.stream).stream();
        let is_subscribed = self.producers.contains_key(peer);
        if listed.is_none() {
            self.remove_candidate(peer, cx);
        }
        if listed.is_none() && !is_subscribed || !self.authorize(entry, cx) {
            return;
        }
        if listed.is_some() && !self.add_candidate(entry, cx) && !is_subscribed {
            return;
        }
        let stream = match (listed, self.producers.get_mut(peer)) {
            (Some(stream), _) => stream,
            // STR-13: a producer that closes is not advertised any more but still sends what it
            // accepted; it ends the channel itself.
            (None, Some(incoming)) if incoming.channel().is_some() => {
                // Later checks must see a renewed ticket.
                return incoming.entry.clone_from(entry);
            }
            (None, Some(incoming)) if incoming.needs_resume => incoming.stream,
            (None, _) => return self.leave(peer, EndReason::NotProduced, cx),
        };
        if !is_subscribed {
            self.follow(entry, stream, cx);
        }
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let changed = incoming.entry != *entry;
        incoming.entry = entry.clone();
        incoming.stream = stream;
        if changed
            && !incoming.may_miss_items()
            && !incoming.can_take()
            && incoming.channel().is_none()
        {
            // STR-57: this may be the next producer, which can end before the window has room.
            incoming.interest.unanswered_since.get_or_insert_with(|| cx.now());
        }
        match incoming.phase {
            Phase::Unlinked => {
                self.list(peer, cx);
                self.attempt(peer, cx);
            }
            // The entry changed, so the reason of the refusal may be gone.
            Phase::Waiting => self.attempt(peer, cx),
            Phase::Subscribing(..) | Phase::Active(..) if changed => self.list(peer, cx),
            Phase::Subscribing(..) | Phase::Active(..) => {}
        }
        self.update_online(cx);
    }

    fn follow(&mut self, entry: &PeerEntry, stream: StreamId, cx: &mut Cx<'_>) {
        let peer = entry.id();
        let window = Credit { items: self.config.window_items, bytes: self.config.window_bytes };
        let accepted_by = self.former(&peer).and_then(|former| former.accepted_by);
        // A position that is not resumed still limits the start, until the producer has accepted.
        let known = if self.starts_afresh(&peer) { None } else { self.take_former(&peer) };
        let position = known.map(|former| former.position);
        let subscription = cx.next_subscription();
        let mut incoming = Incoming::new(subscription, entry.clone(), stream, window, position);
        incoming.remainder = known.map(|former| former.remainder).unwrap_or_default();
        incoming.accepted_by = accepted_by;
        incoming.interest = self.interest_in(entry, cx);
        if known.is_some_and(|it| it.remainder.unknown && it.started_at == entry.started_at()) {
            // The loss of this producer is already reported.
            incoming.interest.unanswered_since = None;
        }
        incoming.unacked = self.config.consumer_group.is_some().then(|| UnackedJobs::new(window));
        self.producers.insert(peer, incoming);
        self.subscriptions.insert(subscription, peer);
        cx.follow(peer, self.id);
    }

    fn former(&self, peer: &PeerId) -> Option<&FormerProducer> {
        self.left.iter().find(|former| former.peer == *peer)
    }

    fn take_former(&mut self, peer: &PeerId) -> Option<FormerProducer> {
        let at = self.left.iter().position(|former| former.peer == *peer)?;
        self.left.remove(at)
    }

    /// STR-12: unsubscribes from a peer that left the catalog, after a delay for items still in
    /// flight. If the peer returns, the subscription resumes. After a lost connection the delay is
    /// as long as the producer waits for us (STR-28).
    fn on_gone(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.remove_candidate(peer, cx);
        let Some(incoming) = self.producers.get(peer) else { return };
        let grace = match incoming.channel() {
            Some(_) => limits::FAREWELL,
            None if incoming.needs_resume => limits::RETURN,
            None => return self.leave(peer, EndReason::UnknownPeer, cx),
        };
        let timer = Timer::Leave(self.id, *peer);
        if cx.shared.timers.at(&timer).is_none() {
            cx.set_timer(timer, Some(cx.now() + grace));
        }
    }

    /// STR-11: checks a producer and schedules the next check. If it is not authorized, unsubscribes
    /// with the reason (TKT-04) and returns `false`.
    fn authorize(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) -> bool {
        let (peer, config) = (entry.id(), &self.config);
        let required = Requirements { predicate: &config.require, validators: &config.validators };
        let stage = Stage::open_if(self.producers.contains_key(&peer));
        let decision = cx.authorize(required, entry, stage);
        if let Err(Denial::Ticket(refusal)) = decision.outcome {
            cx.refused((Direction::In, config.stream, peer), By::Us, refusal.code());
        }
        if let Err(code) = decision.with_code(CloseCode::STREAM_NOT_ALLOWED) {
            self.exclude(entry, cx);
            self.remove_candidate(&peer, cx);
            self.leave_with(&peer, EndReason::NotAllowed, code, cx);
        } else if let Some(exclusion) = self.excluded.get_mut(&peer) {
            exclusion.ended_at.get_or_insert_with(|| cx.now());
        }
        cx.set_timer(Timer::RecheckProducer(self.id, peer), decision.recheck);
        decision.outcome.is_ok()
    }

    /// Subscribes to a producer if it is connected, or else waits for the connection.
    pub(super) fn attempt(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if incoming.channel().is_some() {
            return;
        }
        self.prepare_window(peer, cx);
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let timer = Timer::Attempt(self.id, *peer);
        if !incoming.can_take() {
            // The application's window is still full; `on_consumed` retries.
            incoming.phase = Phase::Waiting;
            return cx.set_timer(timer, Some(cx.now() + limits::RESUBSCRIBE_MAX));
        }
        let Some(channel) = cx.open(peer, Route::Consumer(self.id, *peer)) else {
            incoming.phase = Phase::Unlinked;
            return cx.set_timer(timer, None);
        };
        if self.config.consumer_group.is_some() {
            cx.mark_jobs(channel);
        }
        incoming.phase = Phase::Subscribing(channel, FrameReader::new());
        if let Some(request) = self.request(peer, cx) {
            let layouts = self.config.layouts.as_ref();
            let (head, body) = request.typed_frame(layouts.map_or(&[], |it| &it.encoded[..]));
            cx.write(channel, head, body);
        }
        cx.set_timer(timer, Some(cx.now() + limits::SUBSCRIBE_TIMEOUT));
    }

    /// Handles the end of a subscription attempt's timeout or backoff.
    pub(super) fn on_attempt_timer(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get(peer) else { return };
        match incoming.phase {
            Phase::Subscribing(channel, _) => {
                cx.close(channel, CloseCode::TIMEOUT);
                cx.refused((Direction::In, self.config.stream, *peer), By::Us, CloseCode::TIMEOUT);
                self.interrupted(peer, EndReason::TimedOut, cx);
            }
            Phase::Waiting | Phase::Unlinked => self.attempt(peer, cx),
            Phase::Active(..) => {}
        }
    }

    /// Handles a channel that the producer closed.
    pub(super) fn on_channel_down(&mut self, peer: &PeerId, reason: DownReason, cx: &mut Cx<'_>) {
        if reason.is_move() && self.begin_migration(peer, cx) {
            return;
        }
        if let DownReason::Closed(code) = reason
            && !reason.is_move()
        {
            self.on_refused(peer, code, cx);
        }
        self.exclude_if_denied(peer, reason, cx);
        self.interrupted(peer, reason.into(), cx);
    }

    fn on_refused(&mut self, peer: &PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        incoming.interest.saw_start = false;
        incoming.interest.is_standby |= code == CloseCode::STREAM_NO_CAPACITY;
        if code.denies_access() || incoming.interest.is_standby {
            incoming.interest.unanswered_since = None;
            incoming.remainder.has_successor = false;
        }
        // STR-56: a producer that has ended is still advertised while it lingers.
        if code != CloseCode::STREAM_NOT_FOUND || incoming.remainder.end.is_none() {
            cx.refused((Direction::In, self.config.stream, *peer), By::Them, code);
        }
    }

    /// Handles a lost connection to a producer. Its channels have already been reported as closed.
    pub(super) fn on_disconnected(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.review_soon(cx);
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if incoming.channel().is_none() {
            incoming.phase = Phase::Unlinked;
            cx.set_timer(Timer::Attempt(self.id, *peer), None);
        }
    }

    /// Handles a frame from a producer.
    pub(super) fn on_frame(&mut self, peer: &PeerId, kind: u8, payload: Bytes, cx: &mut Cx<'_>) {
        let result = match kind {
            frames::ACCEPT => self.on_accept(peer, &payload, cx),
            frames::ITEMS => self.on_items(peer, payload, cx),
            frames::JOBS => self.on_jobs(peer, payload, cx),
            frames::ORDER => self.on_order(peer, &payload, cx),
            frames::SPANS => self.on_spans(peer, &payload, cx),
            frames::RESIZED => self.on_resized(peer),
            frames::END => self.on_end(peer, &payload),
            frames::SKIPPED => self.on_skipped(peer, &payload, cx),
            frames::SUCCEEDED | frames::BYPASSED => self.on_succession(peer, kind, cx),
            frames::ASK => self.on_ask(peer, cx),
            frames::OTHER_TYPE => self.on_other_type(peer, &payload, cx),
            _ => Err(Violation),
        };
        if result.is_err() {
            self.on_violation(peer, cx);
        }
    }

    /// Closes the channel to a producer that violated the protocol, and resubscribes after a
    /// backoff.
    pub(super) fn on_violation(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        cx.out.push(Output::Count(Counter::Violation(self.config.stream)));
        if let Some(channel) = self.producers.get(peer).and_then(Incoming::channel) {
            cx.close(channel, CloseCode::PROTOCOL_VIOLATION);
        }
        self.interrupted(peer, EndReason::Violation, cx);
    }

    /// Returns the frame reader of the channel to a producer.
    pub(super) fn reader(&mut self, peer: &PeerId) -> Option<&mut FrameReader> {
        match &mut self.producers.get_mut(peer)?.phase {
            Phase::Subscribing(_, reader) | Phase::Active(_, reader) => Some(reader),
            Phase::Unlinked | Phase::Waiting => None,
        }
    }

    fn on_accept(
        &mut self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        if !matches!(incoming.phase, Phase::Subscribing(..)) {
            return Err(Violation);
        }
        let accept = frames::read::<Accept>(payload).map_err(|_| Violation)?;
        let Position { incarnation, next } = accept.start;
        if incoming.position().is_some_and(|at| at.incarnation == incarnation && next < at.next) {
            return Err(Violation);
        }
        self.excluded.remove(peer);
        self.take_former(peer);
        self.on_resumed(peer, incarnation, cx);
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        let arrival = incoming.accepted(accept)?;
        incoming.accepted_by = cx.env.paths.process_start(peer);
        incoming.interest.on_accepted();
        if let Some(unacked) = incoming.unacked.as_mut().filter(|_| arrival.restarted) {
            unacked.clear();
        }
        let phase = core::mem::replace(&mut incoming.phase, Phase::Unlinked);
        if let Phase::Subscribing(channel, reader) = phase {
            incoming.phase = Phase::Active(channel, reader);
        }
        if core::mem::take(&mut incoming.migrating) {
            cx.set_timer(Timer::ProducerMigration(self.id, *peer), None);
        }
        cx.set_timer(Timer::Attempt(self.id, *peer), None);
        cx.shared.refusals.forget(&(Direction::In, self.config.stream, *peer));
        self.list(peer, cx);
        self.report(peer, arrival, cx);
        self.update_online(cx);
        self.regrant(peer, cx);
        self.send_control(peer, cx);
        self.review(cx);
        Ok(())
    }

    /// STR-64: handles the refusal of a producer whose items this consumer would misread.
    fn on_other_type(
        &mut self,
        peer: &PeerId,
        theirs: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        let (Phase::Subscribing(channel, _), Some(ours)) = (&incoming.phase, &self.config.layouts)
        else {
            return Err(Violation);
        };
        cx.close(*channel, CloseCode::STREAM_OTHER_TYPE);
        incoming.interest.saw_start = false;
        let difference = ours.difference(theirs).unwrap_or_else(|| UNKNOWN_DIFFERENCE.into());
        cx.refused_type((Direction::In, self.config.stream, *peer), ours, &difference);
        self.interrupted(peer, CloseCode::STREAM_OTHER_TYPE.into(), cx);
        Ok(())
    }

    /// STR-05: sends a credit grant if the application has consumed enough.
    fn regrant(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if let (Some((head, body)), Some(channel)) = (incoming.next_grant(), incoming.channel()) {
            incoming.add_undrained(head.len() + body.len());
            cx.write(channel, head, body);
        }
    }

    /// Records that the transport accepted bytes, and sends any frames that were waiting for room.
    pub(super) fn on_drained(&mut self, peer: &PeerId, bytes: u32, cx: &mut Cx<'_>) {
        if let Some(incoming) = self.producers.get_mut(peer) {
            incoming.drained(bytes);
            self.regrant(peer, cx);
            self.send_control(peer, cx);
        }
    }

    /// STR-24: responds to an `ASK` frame, acknowledging all items that the producer sent before
    /// it.
    fn on_ask(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        // A producer that asks again before it was answered could make us write without end.
        if !incoming.is_active() || incoming.asked || incoming.unacked.is_some() {
            return Err(Violation);
        }
        incoming.asked = true;
        self.send_control(peer, cx);
        Ok(())
    }

    /// STR-25: records that the application could not decode items, and notifies the producer.
    pub(super) fn on_undecodable(
        &mut self,
        subscription: SubscriptionId,
        more: Undecodable,
        cx: &mut Cx<'_>,
    ) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let Some(incoming) = self.producers.get_mut(&peer) else { return };
        incoming.undecodable.items += more.items;
        incoming.undecodable.last = more.last;
        self.send_control(&peer, cx);
    }

    /// Sends the pending control frames other than grants, as far as the channel has room.
    fn send_control(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        while let Some((channel, (head, body))) = incoming.next_control_frame() {
            incoming.add_undrained(head.len() + body.len());
            cx.write(channel, head, body);
        }
    }

    fn on_spans(&self, peer: &PeerId, payload: &[u8], cx: &mut Cx<'_>) -> Result<(), Violation> {
        let incoming = self.producers.get(peer).filter(|it| it.is_active()).ok_or(Violation)?;
        let spans = frames::read(payload).map_err(|_| Violation)?;
        let (consumer, subscription) = (self.id, incoming.subscription);
        cx.shared.reports.push(Report::Spans { consumer, subscription, spans });
        Ok(())
    }

    fn on_items(
        &mut self,
        peer: &PeerId,
        payload: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        if !incoming.is_active() || incoming.unacked.is_some() {
            return Err(Violation);
        }
        let (first, items, data) = frames::read_items(payload).map_err(|_| Violation)?;
        let payload = item::payload(&data, items).map_err(|_| Violation)?;
        let arrival = incoming.receive(first, items, payload)?;
        let subscription = incoming.subscription;
        let delivered = incoming.delivered;
        let next = first + u64::from(items);
        self.report(peer, arrival, cx);
        let delivery = Delivery { consumer: self.id, subscription, first, items, data };
        cx.out.push(Output::Deliver(delivery));
        let (owner, Credit { items, bytes }) = (self.owner(), delivered);
        cx.publish(Change::Progress { owner, subscription, items, bytes, next, before: 0 });
        Ok(())
    }

    /// Records the total items and bytes that the application has consumed from one subscription.
    pub(super) fn on_consumed(
        &mut self,
        subscription: SubscriptionId,
        total: Credit,
        cx: &mut Cx<'_>,
    ) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let Some(incoming) = self.producers.get_mut(&peer) else { return };
        let could_take = incoming.can_take();
        let taken = incoming.consumed(total);
        let again = !could_take && incoming.can_take() && matches!(incoming.phase, Phase::Waiting);
        if incoming.auto.is_some() {
            self.tune(&peer, taken, cx);
        }
        self.regrant(&peer, cx);
        if again {
            self.extend_resume_timer(&peer, cx);
            self.attempt(&peer, cx);
        }
    }

    /// STR-11: checks a producer again, although its record has not changed.
    pub(super) fn recheck(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        match self.producers.get(peer).map(|incoming| incoming.entry.clone()) {
            Some(entry) => _ = self.authorize(&entry, cx),
            None => self.on_peer_changed(peer, cx.entry(peer), cx),
        }
    }

    /// Ends the subscription to a peer.
    pub(super) fn leave(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        self.leave_with(peer, reason, reason.code(), cx);
    }

    /// Ends the subscription to a peer with this close code.
    fn leave_with(&mut self, peer: &PeerId, reason: EndReason, code: CloseCode, cx: &mut Cx<'_>) {
        if let Some(channel) = self.producers.get(peer).and_then(Incoming::channel) {
            cx.close(channel, code);
        }
        self.vacate_place(peer, cx);
        self.report_unreached(peer, reason, cx);
        self.report_remainder(peer, cx);
        self.hide(peer, reason, cx);
        if let Some(incoming) = self.producers.remove(peer) {
            let (consumer, subscription) = (self.id, incoming.subscription);
            self.subscriptions.remove(&subscription);
            cx.shared.reports.jobs.push(Report::Unsubscribed { consumer, subscription });
            // STR-12: keep the position even for a producer that no longer qualifies. If it
            // qualifies again the position gives the size of the gap.
            if let Some(position) = incoming.position() {
                if self.left.len() >= limits::REMEMBERED_PRODUCERS
                    && let Some(forgotten) = self.left.pop_front()
                {
                    // If that producer returns, it must not send its first items again.
                    self.waiting_since = self.waiting_since.max(forgotten.left_at);
                }
                let remainder = incoming.remainder;
                self.left.push_back(FormerProducer {
                    peer: *peer,
                    position,
                    accepted_by: incoming.accepted_by,
                    remainder,
                    left_at: cx.now(),
                    started_at: incoming.entry.started_at(),
                });
            }
            cx.set_timer(Timer::Leave(self.id, *peer), None);
            cx.set_timer(Timer::Attempt(self.id, *peer), None);
            cx.set_timer(Timer::RecheckProducer(self.id, *peer), None);
            cx.set_timer(Timer::Ack(self.id, *peer), None);
            cx.set_timer(Timer::Window(self.id, *peer), None);
            self.release(peer, cx);
            self.update_online(cx);
        }
    }

    /// Ends all subscriptions, because the handle was dropped or the node is shutting down.
    pub(super) fn close(&mut self, cx: &mut Cx<'_>) {
        self.end_selection(cx);
        for peer in self.peers().collect::<Vec<_>>() {
            self.decline(&peer, cx);
        }
    }

    /// STR-60: ends all subscriptions but the one to this node's own producer.
    pub(super) fn unsubscribe(&mut self, cx: &mut Cx<'_>) {
        let me = cx.env.catalog.local_id();
        self.remote = false;
        // A preference that has passed over the local producer must not fall back to it.
        self.config.own &= self.selection.is_none() || self.producers.contains_key(&me);
        self.end_selection(cx);
        for peer in self.peers().filter(|peer| *peer != me).collect::<Vec<_>>() {
            self.report_if_over(&peer, cx);
            self.decline(&peer, cx);
        }
    }

    fn decline(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        // A consumer that leaves does not want further items, so it misses none.
        if let Some(incoming) = self.producers.get_mut(peer) {
            incoming.remainder.end = incoming.position().map(|at| at.next);
        }
        self.unsubscribe_gracefully(peer, cx);
    }

    /// Marks a subscription as disconnected, and retries it after a backoff (STR-10).
    fn interrupted(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        self.vacate_place(peer, cx);
        // A consumer that is too slow would be so for any producer.
        if reason != EndReason::TooSlow {
            self.fail_over(peer, cx);
        }
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if let Some(unacked) = &mut incoming.unacked {
            unacked.lose();
        }
        let stream = incoming.stream;
        incoming.needs_resume =
            reason == EndReason::LinkLost && (incoming.is_active() || incoming.needs_resume);
        let needs_resume = incoming.needs_resume;
        let advertised = |entry: &PeerEntry| entry.produces(&stream) || needs_resume;
        let over = cx.shared.timers.at(&Timer::Leave(self.id, *peer)).is_some()
            || !cx.entry(peer).is_some_and(advertised);
        if over {
            incoming.phase = Phase::Unlinked;
            return self.leave(peer, reason, cx);
        }
        let Backoff { min, max } = self.config.backoff;
        let min = min.max(limits::RESUBSCRIBE_FLOOR);
        let delay = Backoff { min, max }.delay(incoming.failures);
        let wait = cx.shared.rng.jittered(delay, 4).max(min);
        incoming.failures = incoming.failures.saturating_add(1);
        let at = cx.now() + wait;
        incoming.phase = Phase::Waiting;
        incoming.account();
        cx.set_timer(Timer::Attempt(self.id, *peer), Some(at));
        self.account_for_interruption(peer, reason, cx);
        self.hide(peer, reason, cx);
        self.update_online(cx);
    }

    fn report(&self, peer: &PeerId, arrival: Arrival, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get(peer) else { return };
        let (owner, subscription) = (self.owner(), incoming.subscription);
        if arrival.restarted {
            cx.publish(Change::Restarted { owner, subscription });
        }
        if let Some((first, last)) = arrival.gap {
            cx.publish(Change::Gap { owner, subscription, first, last });
        }
    }

    fn update_online(&mut self, cx: &mut Cx<'_>) {
        let connected = self.producers.values().filter(|it| it.is_active() || it.migrating);
        let online = self.config.online_when.is_met(connected.map(|incoming| &incoming.entry));
        if online != self.online {
            self.online = online;
            let owner = self.owner();
            cx.publish(Change::Online { owner, online });
        }
    }
}

/// Where a consumer stopped in the items of a producer that it has left.
#[derive(Clone, Copy, Debug)]
struct FormerProducer {
    peer: PeerId,
    position: Position,
    accepted_by: Option<i64>,
    remainder: Remainder,
    left_at: Instant,
    /// The start of its process.
    started_at: DateTime<Utc>,
}
