//! A local consumer: the producers that it follows, and the items for the application.

mod moves;
mod work;

use alloc::{
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};

use bytes::Bytes;

use self::work::first_frame;
use super::{
    Action, Backoff, Change, ConsumerConfig, Counter, Delivery, EndReason, Owner, State,
    context::{Cx, Route, Timer, Way},
    frames::{self, Accept, Credit, Position, Undecodable, Violation},
    held::Held,
    incoming::{Arrival, Incoming, Phase},
    item,
    reports::Report,
};
use crate::{
    discovery::PeerEntry,
    ids::{ConsumerId, PeerId, StreamId, SubscriptionId},
    limits,
    paths::DownReason,
    refusals::By,
    tickets::Refusal,
    wire::{CloseCode, FrameReader},
};

/// One local consumer.
#[derive(Debug)]
pub(super) struct Consumer {
    id: ConsumerId,
    pub(super) config: ConsumerConfig,
    producers: BTreeMap<PeerId, Incoming>,
    /// The producer of each subscription. Hosts know producers by the subscription's id.
    subscriptions: BTreeMap<SubscriptionId, PeerId>,
    /// Positions in producers that left the catalog, should they come back; oldest first.
    left: VecDeque<(PeerId, Position)>,
    online: bool,
    /// True if our own node is followed as well (STR-26).
    own: bool,
    /// The name under which it shares the items with others (STR-29).
    crew: Option<String>,
    /// True if the host handles recalls and gated jobs (STR-34).
    tracked: bool,
}

impl Consumer {
    /// Opens a consumer and begins to follow all producers that are known.
    pub(super) fn open(id: ConsumerId, mut config: ConsumerConfig, cx: &mut Cx<'_>) -> Self {
        let crew = cx.shared.crews.remove(&id);
        if crew.is_some() {
            config.window_items = config.window_items.min(limits::WORKER_JOBS_MAX);
        }
        let mut consumer = Self {
            id,
            config,
            producers: BTreeMap::new(),
            subscriptions: BTreeMap::new(),
            left: VecDeque::new(),
            online: false,
            own: false,
            crew,
            tracked: cx.shared.tracked.remove(&id),
        };
        consumer.update_online(cx);
        let stream = consumer.config.stream;
        let known: Vec<_> = cx
            .env
            .catalog
            .peers()
            .filter(|entry| cx.shared.types.find(entry, &stream).stream().is_some())
            .collect();
        for entry in known {
            consumer.consider(&entry.id(), Some(entry), cx);
        }
        consumer
    }

    /// STR-26: begins to follow our own node as it does others.
    pub(super) fn follow_own(&mut self, cx: &mut Cx<'_>) {
        self.own = true;
        let me = cx.env.catalog.local_id();
        self.consider(&me, cx.entry(&me), cx);
    }

    const fn owner(&self) -> Owner {
        Owner::Consumer(self.id)
    }

    /// True if the subscription to a peer is active; `None` if the peer is not followed.
    pub(super) fn state(&self, peer: &PeerId) -> Option<bool> {
        self.producers.get(peer).map(Incoming::is_active)
    }

    /// The peers that this consumer follows.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.producers.keys().copied()
    }

    /// STR-02: looks at a peer anew: follow it, go on, or leave it.
    pub(super) fn consider(&mut self, peer: &PeerId, entry: Option<&PeerEntry>, cx: &mut Cx<'_>) {
        if !self.own && *peer == cx.env.catalog.local_id() {
            return;
        }
        let Some(entry) = entry else { return self.on_gone(peer, cx) };
        cx.set_timer(Timer::Leave(self.id, *peer), None);
        let listed = cx.shared.types.find(entry, &self.config.stream).stream();
        if listed.is_none() && !self.producers.contains_key(peer) {
            return;
        }
        if !self.config.require.accepts(&cx.info(entry)) {
            return self.leave(peer, EndReason::NotAllowed, cx);
        }
        if let Err(refusal) = cx.tickets(&self.config.validators, entry) {
            return self.refuse(peer, entry, refusal, cx);
        }
        let stream = match (listed, self.producers.get(peer)) {
            (Some(stream), _) => stream,
            // STR-13: a producer that closes is not advertised any more but still sends what it
            // accepted; it ends the channel itself.
            (None, Some(incoming)) if incoming.channel().is_some() => return,
            (None, Some(incoming)) if incoming.owed => incoming.stream,
            (None, _) => return self.leave(peer, EndReason::NotProduced, cx),
        };
        if !self.producers.contains_key(peer) {
            self.follow(entry, stream, cx);
        }
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let changed = incoming.entry != *entry;
        incoming.entry = entry.clone();
        incoming.stream = stream;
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
        self.check_tickets(peer, cx);
        self.update_online(cx);
    }

    fn follow(&mut self, entry: &PeerEntry, stream: StreamId, cx: &mut Cx<'_>) {
        let peer = entry.id();
        let window = Credit { items: self.config.window_items, bytes: self.config.window_bytes };
        let known = self.left.iter().position(|(left, _)| *left == peer);
        let position = known.and_then(|at| self.left.remove(at)).map(|(_, position)| position);
        let subscription = cx.next_subscription();
        let mut incoming = Incoming::new(subscription, entry.clone(), stream, window, position);
        incoming.held = self.crew.is_some().then(|| Held::new(window));
        self.producers.insert(peer, incoming);
        self.subscriptions.insert(subscription, peer);
        cx.follow(peer, self.id);
    }

    /// STR-12: leaves a peer that is not in the catalog any more, after a while: what it sent
    /// before it left may still be under way. Should it come back, it continues where it stopped. A
    /// producer that was lost with its link may expect us as long as that (STR-28).
    fn on_gone(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get(peer) else { return };
        let patience = match incoming.channel() {
            Some(_) => limits::FAREWELL,
            None if incoming.owed => limits::RETURN,
            None => return self.leave(peer, EndReason::UnknownPeer, cx),
        };
        let timer = Timer::Leave(self.id, *peer);
        if cx.shared.timers.at(&timer).is_none() {
            cx.set_timer(timer, Some(cx.now() + patience));
        }
    }

    /// TKT-04: leaves a producer because of its tickets, and tells it why.
    fn refuse(&mut self, peer: &PeerId, entry: &PeerEntry, refusal: Refusal, cx: &mut Cx<'_>) {
        cx.refused((Way::In, self.config.stream, *peer), By::Us, refusal.code());
        let code = refusal.code_for(entry, CloseCode::STREAM_NOT_ALLOWED);
        self.leave_with(peer, EndReason::NotAllowed, code, cx);
        if refusal.may_pass() {
            let again = cx.now() + limits::TICKET_LOOK;
            cx.set_timer(Timer::ProducerTickets(self.id, *peer), Some(again));
        }
    }

    /// Subscribes if there is a link; else waits for one.
    pub(super) fn attempt(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if incoming.channel().is_some() {
            return;
        }
        if self.crew.is_some() && !frames::shares(&incoming.entry) {
            return self.refuse_unshared(peer, cx);
        }
        let timer = Timer::Attempt(self.id, *peer);
        if !incoming.can_take() {
            // The application still has a window full; `on_consumed` tries again.
            incoming.phase = Phase::Waiting;
            return cx.set_timer(timer, Some(cx.now() + limits::RESUBSCRIBE_MAX));
        }
        let Some(channel) = cx.open(peer, Route::Consumer(self.id, *peer)) else {
            incoming.phase = Phase::Unlinked;
            return cx.set_timer(timer, None);
        };
        incoming.phase = Phase::Subscribing(channel, FrameReader::new());
        let (head, body) = first_frame(incoming, &self.config, self.crew.as_ref(), self.tracked);
        cx.write(channel, head, body);
        cx.set_timer(timer, Some(cx.now() + limits::SUBSCRIBE_TIMEOUT));
    }

    /// Serves the attempt timer of a peer: the answer is overdue, or the wait is over.
    pub(super) fn on_attempt_timer(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get(peer) else { return };
        match incoming.phase {
            Phase::Subscribing(channel, _) => {
                cx.close(channel, CloseCode::TIMEOUT);
                cx.refused((Way::In, self.config.stream, *peer), By::Us, CloseCode::TIMEOUT);
                self.interrupted(peer, EndReason::TimedOut, cx);
            }
            Phase::Waiting | Phase::Unlinked => self.attempt(peer, cx),
            Phase::Active(..) => {}
        }
    }

    /// Notes that a producer closed the channel.
    pub(super) fn on_channel_down(&mut self, peer: &PeerId, reason: DownReason, cx: &mut Cx<'_>) {
        if reason.is_move() && self.begin_move(peer, cx) {
            return;
        }
        if let DownReason::Closed(code) = reason {
            cx.refused((Way::In, self.config.stream, *peer), By::Them, code);
        }
        self.interrupted(peer, reason.into(), cx);
    }

    /// Notes that the link to a producer is gone; its channels ended before.
    pub(super) fn on_disconnected(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if incoming.channel().is_none() {
            incoming.phase = Phase::Unlinked;
            cx.set_timer(Timer::Attempt(self.id, *peer), None);
        }
    }

    /// Reads a frame from a producer.
    pub(super) fn on_frame(&mut self, peer: &PeerId, kind: u8, payload: Bytes, cx: &mut Cx<'_>) {
        let result = match kind {
            frames::ACCEPT => self.on_accept(peer, &payload, cx),
            frames::ITEMS => self.on_items(peer, payload, cx),
            frames::JOBS => self.on_jobs(peer, payload, cx),
            frames::ORDER => self.on_order(peer, &payload, cx),
            frames::SPANS => self.on_spans(peer, &payload, cx),
            frames::ASK => self.on_ask(peer, cx),
            _ => Err(Violation),
        };
        if result.is_err() {
            self.on_violation(peer, cx);
        }
    }

    /// Ends the channel to a producer that broke the protocol, and waits before the next attempt.
    pub(super) fn on_violation(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        cx.out.push(Action::Count(Counter::Violation(self.config.stream)));
        if let Some(channel) = self.producers.get(peer).and_then(Incoming::channel) {
            cx.close(channel, CloseCode::PROTOCOL_VIOLATION);
        }
        self.interrupted(peer, EndReason::Violation, cx);
    }

    /// The reader of the channel to a producer.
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
        let arrival = incoming.accepted(accept)?;
        if let Some(held) = incoming.held.as_mut().filter(|_| arrival.restarted) {
            held.clear();
        }
        let phase = core::mem::replace(&mut incoming.phase, Phase::Unlinked);
        if let Phase::Subscribing(channel, reader) = phase {
            incoming.phase = Phase::Active(channel, reader);
        }
        if core::mem::take(&mut incoming.moving) {
            cx.set_timer(Timer::ProducerMoved(self.id, *peer), None);
        }
        cx.set_timer(Timer::Attempt(self.id, *peer), None);
        cx.shared.refusals.forget(&(Way::In, self.config.stream, *peer));
        self.list(peer, cx);
        self.report(peer, arrival, cx);
        self.update_online(cx);
        self.regrant(peer, cx);
        self.say(peer, cx);
        Ok(())
    }

    /// STR-05: sends a new grant, if what the application took makes it worth a frame.
    fn regrant(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if let (Some(grant), Some(channel)) = (incoming.regrant(), incoming.channel()) {
            let (head, body) = frames::message(frames::CREDIT, &grant);
            incoming.owe(head.len() + body.len());
            cx.write(channel, head, body);
        }
    }

    /// Notes that the transport took bytes of ours: there may be room for a grant that had to wait.
    pub(super) fn on_drained(&mut self, peer: &PeerId, bytes: u32, cx: &mut Cx<'_>) {
        if let Some(incoming) = self.producers.get_mut(peer) {
            incoming.drained(bytes);
            self.regrant(peer, cx);
            self.say(peer, cx);
        }
    }

    /// STR-24: answers a producer that asks what we have, which covers all that it sent before.
    fn on_ask(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> Result<(), Violation> {
        let incoming = self.producers.get_mut(peer).ok_or(Violation)?;
        // A producer that asks again before it was answered could make us write without end.
        if !incoming.is_active() || incoming.asked || incoming.held.is_some() {
            return Err(Violation);
        }
        incoming.asked = true;
        self.say(peer, cx);
        Ok(())
    }

    /// STR-25: notes that the application could not decode items.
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
        self.say(&peer, cx);
    }

    /// Tells a producer what it has to know besides grants, if it reads that and the transport
    /// takes it.
    fn say(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        while let Some((channel, (head, body))) = incoming.next_word() {
            incoming.owe(head.len() + body.len());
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
        if !incoming.is_active() || incoming.held.is_some() {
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
        cx.out.push(Action::Deliver(delivery));
        let (owner, Credit { items, bytes }) = (self.owner(), delivered);
        cx.publish(Change::Progress { owner, subscription, items, bytes, next, before: 0 });
        Ok(())
    }

    /// Notes how much the application took: running totals of one subscription.
    pub(super) fn on_consumed(
        &mut self,
        subscription: SubscriptionId,
        total: Credit,
        cx: &mut Cx<'_>,
    ) {
        let Some(peer) = self.subscriptions.get(&subscription).copied() else { return };
        let Some(incoming) = self.producers.get_mut(&peer) else { return };
        let could_take = incoming.can_take();
        incoming.consumed(total);
        let again = !could_take && incoming.can_take() && matches!(incoming.phase, Phase::Waiting);
        self.regrant(&peer, cx);
        if again {
            self.attempt(&peer, cx);
        }
    }

    /// STR-11: leaves a producer whose tickets are over, or says when to look again.
    pub(super) fn check_tickets(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.config.validators.is_empty() {
            return;
        }
        let Some(incoming) = self.producers.get(peer) else {
            return self.consider(peer, cx.entry(peer), cx);
        };
        match cx.tickets(&self.config.validators, &incoming.entry) {
            Ok(verdict) => {
                let at = cx.ticket_check(verdict);
                cx.set_timer(Timer::ProducerTickets(self.id, *peer), at);
            }
            Err(refusal) => {
                let entry = incoming.entry.clone();
                self.refuse(peer, &entry, refusal, cx);
            }
        }
    }

    /// Stops following a peer.
    pub(super) fn leave(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        self.leave_with(peer, reason, reason.code(), cx);
    }

    /// Stops following a peer, which is told this code.
    fn leave_with(&mut self, peer: &PeerId, reason: EndReason, code: CloseCode, cx: &mut Cx<'_>) {
        if let Some(channel) = self.producers.get(peer).and_then(Incoming::channel) {
            cx.close(channel, code);
        }
        self.hide(peer, reason, cx);
        if let Some(incoming) = self.producers.remove(peer) {
            self.subscriptions.remove(&incoming.subscription);
            // STR-12: the position is kept, also in a producer that does not fit any more: it may
            // fit again, and must not send anything twice, whatever the replay of a first visit.
            if let Some(position) = incoming.position() {
                if self.left.len() >= limits::REMEMBERED_PRODUCERS {
                    self.left.pop_front();
                }
                self.left.push_back((*peer, position));
            }
            cx.set_timer(Timer::Leave(self.id, *peer), None);
            cx.set_timer(Timer::Attempt(self.id, *peer), None);
            cx.set_timer(Timer::ProducerTickets(self.id, *peer), None);
            cx.set_timer(Timer::Ack(self.id, *peer), None);
            cx.unfollow(*peer, self.id);
            self.update_online(cx);
        }
    }

    /// Leaves all producers, because the handle is gone or the node ends.
    pub(super) fn close(&mut self, cx: &mut Cx<'_>) {
        for peer in self.peers().collect::<Vec<_>>() {
            self.take_leave(&peer, cx);
        }
    }

    /// Gives up the channel to a producer, which is hidden and tried again after a while (STR-10).
    fn interrupted(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        if let Some(held) = &mut incoming.held {
            held.lose();
        }
        let stream = incoming.stream;
        incoming.owed = reason == EndReason::LinkLost && (incoming.is_active() || incoming.owed);
        let owed = incoming.owed;
        let advertised = |entry: &PeerEntry| entry.produces(&stream) || owed;
        let over = cx.shared.timers.at(&Timer::Leave(self.id, *peer)).is_some()
            || !cx.entry(peer).is_some_and(advertised);
        if over {
            incoming.phase = Phase::Unlinked;
            return self.leave(peer, reason, cx);
        }
        let Backoff { min, max } = self.config.backoff;
        let min = min.max(limits::RESUBSCRIBE_FLOOR);
        let doubled = min.saturating_mul(1 << incoming.failures.min(8));
        let wait = cx.shared.rng.jittered(doubled.min(max), 4).max(min);
        incoming.failures = incoming.failures.saturating_add(1);
        let at = cx.now() + wait;
        incoming.phase = Phase::Waiting;
        cx.set_timer(Timer::Attempt(self.id, *peer), Some(at));
        self.hide(peer, reason, cx);
        self.update_online(cx);
    }

    /// Shows a subscription to the application as it is now.
    fn list(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let owner = self.owner();
        let Some(incoming) = self.producers.get_mut(peer).filter(|it| !it.moving) else { return };
        let subscription = incoming.subscription;
        let active = incoming.is_active();
        let state = if active { State::Connected } else { State::Connecting };
        let (peer, terms) = (incoming.entry.clone(), incoming.terms.filter(|_| active));
        cx.publish(Change::Channel { owner, subscription, peer, state, terms });
        let fresh = !core::mem::replace(&mut incoming.listed, true);
        // A subscription that is shown again goes on with the counts that it had.
        let Credit { items, bytes } = incoming.delivered;
        if let Some(position) = incoming.position().filter(|_| fresh && items > 0) {
            let next = position.next;
            cx.publish(Change::Progress { owner, subscription, items, bytes, next, before: 0 });
        }
    }

    /// Hides a subscription from the application, and says why (STR-21).
    fn hide(&mut self, peer: &PeerId, reason: EndReason, cx: &mut Cx<'_>) {
        let owner = self.owner();
        let Some(incoming) = self.producers.get_mut(peer) else { return };
        let subscription = incoming.subscription;
        incoming.moving = false;
        if core::mem::replace(&mut incoming.listed, false) {
            cx.publish(Change::ChannelGone { owner, subscription, reason });
        }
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
        let connected = self.producers.values().filter(|it| it.is_active() || it.moving);
        let online = self.config.online_when.is_met(connected.map(|incoming| &incoming.entry));
        if online != self.online {
            self.online = online;
            let owner = self.owner();
            cx.publish(Change::Online { owner, online });
        }
    }
}
