//! Links and channels over an [`Engine`], for an event loop that drives its transport itself.
//!
//! # Theory of operation
//!
//! There are no tasks between a packet and the node: what arrives becomes events in the turn in which it is taken from the
//! socket, and what the node answers leaves in the same turn, behind all of its events. The loop calls
//! [`receive`](Polled::receive), [`next`](Polled::next) until there is nothing more, and [`flush`](Polled::flush).
//!
//! ```text
//!  engine ── packets of a turn ──► links, channels ── next ──► the node
//!  engine ◄─ flush ◄────────────── links, channels ◄── open, write, close
//!  tasks ─── orders ─────────────► dials: the addresses of a peer race
//! ```
//!
//! An end is carried out when the node is told of it, not when it arrives: the node may still answer what came ahead of it.
//! New channels are looked at behind those that are known, because a peer that opens one may have said on another what
//! gives it the right to.
//!
//! Bytes that a connection does not take wait at their channel until it does. The node hears when they are taken, which
//! bounds them. Streams are read at once: the windows of QUIC and the credit of the cores bound what a peer may send.
//!
//! Limits for strangers, the race over addresses, close codes and dead sockets are as with
//! [`QuicTransport`](super::QuicTransport), but for one thing: there is no way to use a link from elsewhere.

mod actions;
mod channel;
mod dials;
mod farewell;
mod held;
mod link;
mod orders;
mod place;
mod ports;
mod reach;
mod strangers;
mod transport;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::Waker,
};

use bytes::Bytes;
use mosaik_proto::{
    discovery::SearchEvent,
    ids::{ChannelId, LinkId, Side},
    links::{DialError, DownReason},
    node::Event,
    reach::Request,
    time::{Instant, earliest},
    wire::CloseCode,
};
use quinn::{ConnectionError, Dir, StreamId};
use quinn_proto::{Event as QuicEvent, StreamEvent};

#[cfg(feature = "conformance")]
pub(crate) use self::held::Hand;
pub use self::transport::{PolledTransport, Sockets};
use self::{
    channel::{Channel, Channels},
    dials::{Dials, Failed, Goal},
    held::Held,
    link::{Link, Proof},
    place::Place,
    ports::Ports,
    reach::Paths,
    strangers::Strangers,
};
use super::{
    close::{close_code, dial_error, is_key_rejected, lost},
    engine::{
        Engine,
        streams::{self, Rest},
    },
};
use crate::shared::Shared;

/// All links and channels of a node.
pub(crate) struct Polled {
    engine: Engine,
    place: Arc<Place>,
    shared: Arc<Shared>,
    ports: Ports,
    paths: Paths,
    strangers: Strangers,
    dials: Dials,
    links: BTreeMap<LinkId, Link>,
    channels: Channels,
    /// Events that the node has not handled.
    events: VecDeque<Event>,
    held: Held,
    /// The latest moment that we were told.
    now: Instant,
}

impl Polled {
    pub(crate) fn new(sockets: Sockets, shared: &Arc<Shared>) -> Self {
        let Sockets { place, sockets, held } = sockets;
        Self {
            engine: place.engine(sockets),
            ports: Ports::default(),
            paths: Paths::default(),
            strangers: Strangers::new(&place),
            place,
            shared: Arc::clone(shared),
            dials: Dials::default(),
            links: BTreeMap::new(),
            channels: Channels::default(),
            events: VecDeque::new(),
            held,
            now: Instant::ZERO,
        }
    }

    /// The part that tasks beside the loop need.
    pub(crate) const fn place(&self) -> &Arc<Place> {
        &self.place
    }

    // --- turns -----------------------------------------------------------------------------

    /// Sets the task to wake when there is something to do.
    pub(crate) fn watch(&self, waker: &Waker) {
        self.place.orders.watch(waker);
    }

    /// Takes what has arrived, and does what is due. True if there may be more at once.
    pub(crate) fn receive(&mut self, now: Instant) -> bool {
        self.now = now;
        let mut more = self.engine.receive(now);
        if !self.engine.is_crowded() {
            self.engine.due(now);
        }
        more |= self.strangers.meet(&mut self.engine, now);
        for (goal, ways) in self.place.orders.take() {
            let failed = self.dials.begin(goal, ways, &mut self.engine, now);
            self.dial_failed(failed);
        }
        while let Some(failed) = self.dials.next_due(&mut self.engine, now) {
            self.dial_failed(Some(failed));
        }
        self.watch_paths(now);
        self.ports.mend(&mut self.engine, &self.place, now);
        while let Some(link) = self.held.next_cut() {
            self.engine.close(link, now, CloseCode::UNEXPECTED);
            self.events.push_back(Event::LinkDown { link, reason: DownReason::Lost });
        }
        more
    }

    /// The next event for the node. Any of them may make it close what later ones are about.
    pub(crate) fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.events.pop_front() {
                if self.still_matters(&event) {
                    return Some(event);
                }
            } else if let Some((link, event)) = self.engine.next() {
                self.on_event(link, event);
            } else if let Some(addr) = self.engine.strays.take() {
                return Some(Event::Search(SearchEvent::Stray(addr)));
            } else {
                let link = self.channels.opened.pop_front()?;
                self.accept(link);
            }
        }
    }

    /// Sends what there is to send. True if there is more and it may leave at once.
    pub(crate) fn flush(&mut self, now: Instant) -> bool {
        self.engine.flush(now) | self.fill_tunnels()
    }

    /// The moment at which [`receive`](Self::receive) has something to do.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let all = [
            self.engine.deadline(),
            self.dials.deadline(),
            self.ports.deadline(),
            self.paths.lulls.next(),
        ];
        earliest(all)
    }

    /// Carries out the end that an event reports. False if the node ended the same thing before.
    fn still_matters(&mut self, event: &Event) -> bool {
        match event {
            Event::ChannelDown { channel, reason } => {
                let open = self.channels.by_id.get(channel).is_some_and(Channel::is_open);
                // The other direction has no use any more.
                let code = match reason {
                    DownReason::Finished => CloseCode::SUCCESS,
                    _ => CloseCode::CANCELLED,
                };
                self.close_channel(*channel, code);
                open
            }
            Event::LinkDown { link, .. } => self.forget_link(*link),
            _ => true,
        }
    }

    // --- events of QUIC --------------------------------------------------------------------

    fn on_event(&mut self, link: LinkId, event: QuicEvent) {
        match event {
            QuicEvent::Connected => self.on_connected(link),
            QuicEvent::ConnectionLost { reason } => self.on_lost(link, &reason),
            QuicEvent::Stream(StreamEvent::Opened { .. }) => self.channels.opened.push_back(link),
            QuicEvent::Stream(StreamEvent::Available { .. }) => self.open_waiting(link),
            QuicEvent::Stream(StreamEvent::Readable { id }) => self.read(link, id),
            QuicEvent::Stream(StreamEvent::Writable { id }) => {
                if let Some(channel) = self.channel_of(link, id) {
                    self.send(channel);
                }
            }
            QuicEvent::Stream(StreamEvent::Stopped { id, error_code }) => {
                if let Some(channel) = self.channel_of(link, id) {
                    self.stopped(channel, close_code(error_code));
                }
            }
            QuicEvent::Stream(StreamEvent::Finished { id }) => {
                if let Some(channel) = self.channel_of(link, id) {
                    self.forget_channel(channel);
                }
            }
            _ => {}
        }
    }

    fn channel_of(&self, link: LinkId, stream: StreamId) -> Option<ChannelId> {
        self.links.get(&link)?.channels.get(&stream).copied()
    }

    fn on_connected(&mut self, id: LinkId) {
        let proof = self.engine.conn(id).and_then(|conn| Proof::of(conn));
        if let Some(permit) = self.strangers.connected(id, proof.is_some()) {
            match proof.filter(|proof| self.held.hold(id, proof.peer)) {
                Some(proof) => self.link_up(id, Side::Listener, &proof, Some(permit)),
                None => self.engine.abandon(id, self.now),
            }
            return;
        }
        let Some(proof) = proof else {
            self.engine.abandon(id, self.now);
            return self.attempt_failed(id, DialError::WrongPeer);
        };
        match self.dials.won(id, &mut self.engine, self.now) {
            Some(goal) if goal.link().is_some() && self.held.hold(id, proof.peer) => {
                self.link_up(id, Side::Dialer, &proof, None);
            }
            Some(Goal::Check(peer, addr)) => {
                self.engine.close(id, self.now, CloseCode::SUCCESS);
                self.events.push_back(Event::Reach(Request::Checked { peer, addr, open: true }));
            }
            Some(goal @ (Goal::Link { .. } | Goal::Round(_) | Goal::Tunnel(_))) => {
                self.engine.abandon(id, self.now);
                self.dial_failed(Some((goal, DialError::Timeout)));
            }
            Some(Goal::Name(answer)) => {
                self.engine.close(id, self.now, CloseCode::SUCCESS);
                answer.change(|answer| *answer = Some(Ok(proof.peer)));
            }
            None => {}
        }
    }

    fn on_lost(&mut self, id: LinkId, reason: &ConnectionError) {
        if self.links.contains_key(&id) {
            // Channels that came ahead of the end are told ahead of it.
            self.accept(id);
            self.events.push_back(Event::LinkDown { link: id, reason: lost(reason) });
        } else if !self.strangers.lost(id, reason) {
            self.attempt_failed(id, dial_error(reason));
        } else if is_key_rejected(reason)
            && let Some(addr) = self.engine.conn(id).map(|conn| conn.remote_address())
        {
            self.engine.strays.note(addr);
        }
    }

    fn attempt_failed(&mut self, id: LinkId, error: DialError) {
        let failed = self.dials.lost(id, error, &mut self.engine, self.now);
        self.dial_failed(failed);
    }

    fn dial_failed(&mut self, failed: Option<Failed>) {
        match failed {
            Some((Goal::Link { peer, .. }, reason)) => {
                self.events.push_back(Event::DialFailed { peer, reason });
            }
            Some((Goal::Name(answer), reason)) => {
                answer.change(|answer| *answer = Some(Err(reason)));
            }
            Some((Goal::Check(peer, addr), reason)) => {
                // A node that is too busy for the check was reached all the same.
                let open = matches!(reason, DialError::Closed(_));
                self.events.push_back(Event::Reach(Request::Checked { peer, addr, open }));
            }
            Some((Goal::Round(_) | Goal::Tunnel(_), _)) | None => {}
        }
    }

    // --- what arrived ----------------------------------------------------------------------

    /// Takes the channels that the other end opened.
    fn accept(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let Some(conn) = self.engine.conn(id) else { return };
        let mut streams = Vec::new();
        while let Some(stream) = conn.streams().accept(Dir::Bi) {
            let channel = ChannelId::driver(self.channels.accepted);
            self.channels.accepted += 1;
            link.channels.insert(stream, channel);
            self.channels.by_id.insert(channel, Channel::accepted(id, stream));
            streams.push((stream, channel));
        }
        link.allow_more(conn);
        for (stream, channel) in streams {
            self.events.push_back(Event::ChannelUp { link: id, channel });
            self.read(id, stream);
        }
    }

    /// Makes events of all bytes that a stream has, and of its end.
    fn read(&mut self, id: LinkId, stream: StreamId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let Some(conn) = self.engine.conn(id) else { return };
        if let Some(rtt) = link.sample_rtt(conn, self.now) {
            self.events.push_back(Event::LinkRtt { link: id, rtt });
        }
        if let Some(at) = link.flow.as_mut().and_then(|flow| flow.arrived(self.now)) {
            self.paths.lulls.set(id, Some(at));
        }
        let Some(channel) = link.channels.get(&stream).copied() else { return };
        let Some(state) = self.channels.by_id.get_mut(&channel).filter(|state| state.is_open())
        else {
            return;
        };
        let rest = streams::read(conn, stream, &mut self.channels.chunks);
        let ingress = self.channels.chunks.iter().map(Bytes::len).sum::<usize>();
        self.shared.metrics.links.ingress.increment(ingress as u64);
        let chunks = state.arrived(&mut self.channels.chunks, rest != Rest::Open);
        chunks.for_each(|chunk| self.events.push_back(Event::Data { channel, chunk }));
        let reason = match rest {
            Rest::Open => return,
            Rest::Finished => DownReason::Finished,
            Rest::Reset(code) => DownReason::Closed(close_code(code)),
        };
        self.events.push_back(Event::ChannelDown { channel, reason });
    }
}
