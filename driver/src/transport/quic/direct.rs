//! The default transport: links and channels on an [`Engine`] that the event loop polls directly.
//!
//! # Theory of operation
//!
//! No task sits between the socket and the node. In each iteration, the loop calls
//! [`receive`](PolledDriver::receive), then [`next`](PolledDriver::next) until no events are left,
//! then [`flush`](PolledDriver::flush). The node's responses leave in the same iteration.
//!
//! ```text
//!  engine ── received packets ──► links, channels ── next ──► the node
//!  engine ◄─ flush ◄───────────── links, channels ◄── open, write, close
//!  tasks ─── dial requests ─────► dials, which race a peer's addresses
//! ```
//!
//! A close by the peer takes effect when it is reported to the node, not when it arrives, so the
//! node can still respond to the data before it. New channels are handled after existing ones,
//! because a message on an existing channel may authorize the new one.
//!
//! Data that QUIC cannot accept yet is queued in its channel. The node is told as it drains, and
//! limits how far it writes ahead. Incoming data is read immediately; QUIC's windows and the
//! protocol's credit limit what a peer may send.

mod accept;
mod actions;
mod bulk;
mod channel;
mod dial;
mod dial_requests;
mod engine;
mod fault_injection;
mod flow_id;
mod flow_windows;
mod flows;
mod invariants;
mod link;
mod local_endpoint;
mod nat_traversal;
mod reassembly;
mod rebind;
mod responders;
mod scheduler;
mod sending;
mod shutdown;
mod sockets;
mod system;
mod tcp_links;
mod tcp_source;

use std::{collections::VecDeque, sync::Arc, task::Waker};

use bytes::Bytes;
use mosaik_proto::{
    discovery::SearchEvent,
    ids::{ChannelId, LinkId, Side},
    internal::sorted::SortedMap,
    limits,
    links::{DialError, DownReason},
    node::Event,
    reach::Request,
    time::{Instant, earliest},
    wire::CloseCode,
};
use quinn::{ConnectionError, Dir, StreamId};
use quinn_proto::{Event as QuicEvent, StreamEvent};

pub(super) use self::flow_id::without_label;
use self::{
    accept::IncomingHandshakes,
    bulk::Bulk,
    channel::{Channel, Channels},
    dial::{DialPurpose, Dials, Failed},
    engine::{Engine, stream_io::ReadState},
    fault_injection::FaultInjector,
    flow_windows::{Direction, MIN_SEND_WINDOW, Windows},
    flows::Flows,
    link::{HandshakeResult, Link},
    nat_traversal::Paths,
    rebind::Rebinder,
    tcp_links::{TcpLinks, TcpSetup},
};
pub(crate) use self::{bulk::BulkTurn, local_endpoint::LocalEndpoint, system::System};
pub use self::{fault_injection::LinkHook, sockets::Sockets, system::SimulatedHost};
use super::{
    close_reason::{close_code, dial_error, is_key_rejected, lost},
    config::LINK_WINDOW,
};
use crate::shared::Shared;

/// All links and channels of a node.
pub(crate) struct PolledDriver {
    engine: Engine,
    local: Arc<LocalEndpoint>,
    shared: Arc<Shared>,
    rebinder: Rebinder,
    paths: Paths,
    tcp: TcpLinks,
    bulk: Bulk,
    incoming: IncomingHandshakes,
    dials: Dials,
    flows: Flows,
    links: SortedMap<LinkId, Link>,
    channels: Channels,
    windows: Windows,
    /// Events that the node has not handled.
    events: VecDeque<Event>,
    faults: FaultInjector,
    /// The most recent time supplied by the event loop.
    now: Instant,
}

impl PolledDriver {
    pub(crate) fn new(sockets: Sockets, shared: &Arc<Shared>) -> Self {
        let Sockets { local, sockets, tcp, faults } = sockets;
        let mut engine = local.engine(sockets);
        Self {
            bulk: Bulk::new(tcp.as_ref().and_then(TcpSetup::for_bulk), &local),
            tcp: tcp.map(|tcp| TcpLinks::new(tcp, &mut engine, &local)).unwrap_or_default(),
            engine,
            rebinder: Rebinder::default(),
            flows: Flows::default(),
            paths: Paths::default(),
            incoming: IncomingHandshakes::new(&local),
            // The cores have the other three quarters.
            windows: Windows::new(local.memory_budget / 4),
            local,
            shared: Arc::clone(shared),
            dials: Dials::default(),
            links: SortedMap::new(),
            channels: Channels::default(),
            events: VecDeque::new(),
            faults,
            now: Instant::ZERO,
        }
    }

    /// Returns the state that is shared with tasks outside the event loop.
    #[cfg(feature = "conformance")]
    pub(crate) const fn local(&self) -> &Arc<LocalEndpoint> {
        &self.local
    }

    // --- polling ---------------------------------------------------------------------------

    /// Sets the task to wake when there is something to do.
    pub(crate) fn watch(&self, waker: &Waker) {
        self.local.dial_requests.watch(waker);
    }

    /// Receives packets, and handles timers and dial requests. Returns true if it should be called
    /// again immediately.
    pub(crate) fn receive(&mut self, now: Instant) -> bool {
        if now > self.now + limits::LAG_MIN {
            self.check_lag(now);
        }
        self.now = now;
        let mut more = self.engine.receive(now);
        if !self.engine.should_defer_timers() {
            self.engine.on_timeout(now);
        }
        more |= self.incoming.accept_one(&mut self.engine, now);
        for (purpose, mut targets) in self.local.dial_requests.take() {
            self.flows.assign(&mut targets, &mut self.engine, &self.local, now);
            let failed = self.dials.begin(purpose, targets, &mut self.engine, now);
            self.dial_failed(failed);
        }
        while let Some(failed) = self.dials.next_due(&mut self.engine, now) {
            self.dial_failed(Some(failed));
        }
        self.flows.expire(&mut self.engine, now);
        self.watch_paths(now);
        self.report_rtts();
        self.watch_tcp();
        self.shrink_idle_windows();
        self.rebinder.rebind_failed(&mut self.engine, &self.local, now);
        while let Some(link) = self.faults.next_disconnect() {
            self.engine.close(link, now, CloseCode::UNEXPECTED);
            self.events.push_back(Event::LinkDown { link, reason: DownReason::Lost });
        }
        more
    }

    /// Returns the next event for the node. Events are produced one at a time, because handling one
    /// may close the link or channel of a later one.
    pub(crate) fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.events.pop_front() {
                if self.apply_close(&event) {
                    return Some(event);
                }
            } else if let Some((link, event)) = self.engine.next() {
                self.on_event(link, event);
            } else if let Some((link, silent)) = self.engine.next_silence() {
                return Some(Event::LinkSilent { link, silent });
            } else if let Some(link) = self.channels.writable.pop_first() {
                self.serve_queue(link);
            } else if let Some(addr) = self.engine.stale_sources.take() {
                return Some(Event::Search(SearchEvent::Stray(addr)));
            } else {
                let link = self.channels.opened.pop_front()?;
                self.accept(link);
            }
        }
    }

    /// Sends pending records and packets. Returns true if more work can be done immediately.
    pub(crate) fn flush(&mut self, now: Instant) -> bool {
        self.flush_bulk() | self.flush_packets(now) | !self.events.is_empty()
    }

    /// Like [`flush`](Self::flush), without the records.
    pub(crate) fn flush_packets(&mut self, now: Instant) -> bool {
        self.engine.flush(now) | self.fill_tunnels()
    }

    /// Returns the time at which [`receive`](Self::receive) must be called next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let all = [
            self.engine.deadline(),
            self.dials.deadline(),
            self.flows.deadline(),
            self.rebinder.deadline(),
            self.paths.stall_timers.next(),
            self.windows.deadline(),
            self.tcp.next_check,
            self.bulk.timers.next(),
        ];
        earliest(all)
    }

    /// Keeps the time in which this node was not run from counting against handshakes (LINK-48).
    #[cold]
    fn check_lag(&mut self, now: Instant) {
        let Some(deadline) = self.deadline() else { return };
        let lag = now.since(deadline.max(self.now));
        if lag > limits::LAG_MIN {
            self.dials.on_lag(lag, now);
            self.engine.on_lag(lag, now);
            self.events.push_back(Event::Lag(lag));
        }
    }

    fn report_rtts(&mut self) {
        while let Some((link, report)) = self.engine.next_rtt() {
            if self.links.contains_key(&link) {
                self.events.extend(report.floor.map(|rtt| Event::LinkMinRtt { link, rtt }));
                self.events.extend(report.estimate.map(|rtt| Event::LinkRtt { link, rtt }));
            }
        }
    }

    /// Returns the windows of links that no longer need them to their minimum.
    fn shrink_idle_windows(&mut self) {
        for (id, direction) in self.windows.expire(self.now) {
            let Some((link, conn)) = self.links.get_mut(&id).zip(self.engine.conn(id)) else {
                continue;
            };
            match direction {
                Direction::Send => link.send_window = MIN_SEND_WINDOW,
                Direction::Receive => link.receive_window.resize(conn, LINK_WINDOW.into()),
            }
            // A link that still has a backlog renews its grant.
            self.serve_queue(id);
        }
    }

    /// Applies the close that an event reports, if any. Returns false if the node has already
    /// closed that link or channel.
    fn apply_close(&mut self, event: &Event) -> bool {
        match event {
            Event::ChannelDown { channel, reason } => {
                let open = self.channels.by_id.get(channel).is_some_and(Channel::is_open);
                // Close our sending direction too.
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
            QuicEvent::Stream(StreamEvent::Opened { dir: Dir::Uni }) => self.read_control(link),
            QuicEvent::Stream(StreamEvent::Available { dir: Dir::Uni }) => self.write_control(link),
            QuicEvent::Stream(StreamEvent::Readable { id }) if id.dir() == Dir::Uni => {
                self.read_control(link);
            }
            QuicEvent::Stream(StreamEvent::Writable { id }) if id.dir() == Dir::Uni => {
                self.write_control(link);
            }
            QuicEvent::Stream(StreamEvent::Opened { .. }) => self.channels.opened.push_back(link),
            QuicEvent::Stream(StreamEvent::Available { .. }) => self.open_waiting(link),
            QuicEvent::Stream(StreamEvent::Readable { id }) => self.read(link, id),
            QuicEvent::Stream(StreamEvent::Writable { id }) => {
                if let Some(channel) = self.channel_of(link, id) {
                    self.on_writable(channel);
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
        let handshake = self.engine.conn(id).and_then(|conn| HandshakeResult::of(conn));
        if let Some(permit) = self.incoming.connected(id, handshake.is_some()) {
            match handshake.filter(|handshake| self.faults.on_link_up(id, handshake.peer)) {
                Some(handshake) => self.link_up(id, Side::Listener, &handshake, Some(permit)),
                None => self.engine.abandon(id, self.now),
            }
            return;
        }
        let Some(handshake) = handshake else {
            self.engine.abandon(id, self.now);
            return self.attempt_failed(id, DialError::WrongPeer);
        };
        match self.dials.won(id, &mut self.engine, self.now) {
            Some(purpose)
                if purpose.link().is_some() && self.faults.on_link_up(id, handshake.peer) =>
            {
                self.link_up(id, Side::Dialer, &handshake, None);
            }
            Some(DialPurpose::Check(peer, addr)) => {
                self.engine.close(id, self.now, CloseCode::SUCCESS);
                self.events.push_back(Event::Reach(Request::Checked { peer, addr, open: true }));
            }
            Some(
                purpose @ (DialPurpose::Link { .. }
                | DialPurpose::HolePunch(_)
                | DialPurpose::Probe(_)
                | DialPurpose::Tunnel(_)),
            ) => {
                self.engine.abandon(id, self.now);
                self.dial_failed(Some((purpose, DialError::Timeout)));
            }
            Some(DialPurpose::Identify(answer)) => {
                self.engine.close(id, self.now, CloseCode::SUCCESS);
                answer.change(|answer| *answer = Some(Ok(handshake.peer)));
            }
            None => {}
        }
    }

    fn on_lost(&mut self, id: LinkId, reason: &ConnectionError) {
        if self.links.contains_key(&id) {
            // Report the channels that were opened before the link closed.
            self.accept(id);
            self.events.push_back(Event::LinkDown { link: id, reason: lost(reason) });
        } else if !self.incoming.lost(id, reason) {
            self.attempt_failed(id, dial_error(reason));
        } else if is_key_rejected(reason)
            && let Some(addr) = self.engine.conn(id).map(|conn| conn.remote_address())
        {
            let is_tcp = self.engine.tcp_remote(id).is_some();
            self.engine.stale_sources.note(addr, is_tcp);
        }
    }

    fn attempt_failed(&mut self, id: LinkId, error: DialError) {
        let failed = self.dials.lost(id, error, &mut self.engine, self.now);
        self.dial_failed(failed);
    }

    fn dial_failed(&mut self, failed: Option<Failed>) {
        match failed {
            Some((DialPurpose::Link { peer, .. }, reason)) => {
                self.events.push_back(Event::DialFailed { peer, reason });
            }
            Some((DialPurpose::Identify(answer), reason)) => {
                answer.change(|answer| *answer = Some(Err(reason)));
            }
            Some((DialPurpose::Check(peer, addr), reason)) => {
                // A peer that refuses the check as busy is still reachable.
                let open = matches!(reason, DialError::Closed(_));
                self.events.push_back(Event::Reach(Request::Checked { peer, addr, open }));
            }
            Some((
                DialPurpose::HolePunch(_) | DialPurpose::Probe(_) | DialPurpose::Tunnel(_),
                _,
            ))
            | None => {}
        }
    }

    // --- incoming data ---------------------------------------------------------------------

    /// Accepts the channels that the peer has opened on a link.
    fn accept(&mut self, id: LinkId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        let Some(conn) = self.engine.conn(id) else { return };
        let mut streams = Vec::new();
        while let Some(stream) = conn.streams().accept(Dir::Bi) {
            let channel = ChannelId::driver(self.channels.accepted);
            self.channels.accepted += 1;
            link.accepted += 1;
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

    /// Reads all available data from a stream, and queues events for the data and for the stream's
    /// end.
    fn read(&mut self, id: LinkId, stream: StreamId) {
        let Some(link) = self.links.get_mut(&id) else { return };
        if link.poll_rtt_report(self.now) {
            self.events.extend(self.engine.rtt(id).map(|rtt| Event::LinkRtt { link: id, rtt }));
        }
        let Some(conn) = self.engine.conn(id) else { return };
        if let Some(at) = link.flow.as_mut().and_then(|flow| flow.arrived(self.now)) {
            self.paths.stall_timers.set(id, Some(at));
        }
        if link.has_waiting_record() {
            self.bulk.readable.insert(id);
        }
        let Some(channel) = link.channels.get(&stream).copied() else { return };
        let Some(state) = self.channels.by_id.get_mut(&channel).filter(|state| state.is_open())
        else {
            return;
        };
        let window = &mut link.receive_window;
        let rest = state.reader.read(conn, stream, window, &mut self.channels.chunks);
        if state.reader.is_too_fragmented() {
            self.channels.chunks.clear();
            return self.close_for(id, CloseCode::PROTOCOL_VIOLATION);
        }
        let ingress = self.channels.chunks.iter().map(Bytes::len).sum::<usize>();
        state.bulk.read += ingress as u64;
        if ingress > 0 {
            self.bulk.on_read(&state.bulk);
        }
        self.shared.metrics.links.ingress.increment(ingress as u64);
        self.windows.on_received(id, conn, window, ingress, self.now);
        let datagram = self.engine.largest_datagram();
        let chunks = state.arrived(&mut self.channels.chunks, datagram, rest != ReadState::Open);
        chunks.for_each(|chunk| self.events.push_back(Event::Data { channel, chunk }));
        let reason = match rest {
            ReadState::Open => return,
            ReadState::Finished => DownReason::Finished,
            ReadState::Reset(code) => DownReason::Closed(close_code(code)),
        };
        self.events.push_back(Event::ChannelDown { channel, reason });
    }
}
