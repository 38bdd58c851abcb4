//! `quinn-proto` and its sockets without tasks: whoever owns an engine drives it.
//!
//! # Theory of operation
//!
//! ```text
//!  socket ── receive ─► endpoint ─► connection ── next ──► events
//!  socket ◄─ flush ◄─────────────── connection ◄─ conn ◄── the owner writes, opens, closes
//! ```
//!
//! An engine reads no clock and waits for no packet. Its owner hands it moments, and calls in this order:
//! [`due`](Engine::due) and [`receive`](Engine::receive), then [`next`](Engine::next) until there are no more events,
//! then [`flush`](Engine::flush). It may sleep when neither `receive` nor `flush` has more to do, until a socket wakes
//! it or until [`deadline`](Engine::deadline). What a run does depends on packets and moments
//! alone, so the tests run in virtual time.
//!
//! Sockets are asked only after they rang their [`Bell`](port::Bell): on some runtimes each question is a system call.
//! A packet for which a socket has no room waits at its port, and the connections behind it as well.
//!
//! Handshakes, and bulk on several connections at once, are shared with [`Helpers`] within `receive` and `flush`. Between
//! calls all connections are with the engine.
//!
//! A connection has one timer, which is moved to earlier moments only. One that fires early finds nothing to do and is set
//! anew; most timers of QUIC move to a later moment with each packet.

mod conn;
mod helpers;
mod lending;
mod mail;
mod port;
mod strays;
pub(super) mod streams;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::Arc,
    time::Instant as StdInstant,
};

use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use mosaik_proto::{
    ids::LinkId,
    time::{Instant, TimerQueue},
    wire::CloseCode,
};
use quinn::{ClientConfig, ServerConfig, VarInt, udp::RecvMeta};
use quinn_proto::{
    ConnectError, Connection, ConnectionError, ConnectionHandle, DatagramEvent, EcnCodepoint,
    EndpointConfig, Event, Incoming,
};

pub(super) use self::helpers::Helpers;
use self::{
    conn::Conn,
    lending::Lending,
    mail::Mail,
    port::{Port, Sent},
    strays::Strays,
};
use super::{close::var_int, socket::Tolerant};

/// Looks at crowded sockets before timers are looked at all the same. What waits in a socket may be the sign of life that a
/// timer misses, if the loop is late.
const PATIENCE: u32 = 16;

/// Connections over a few sockets. Each has the id of the link that it may become.
pub(super) struct Engine {
    /// The moment zero of the owner, as quinn counts time.
    origin: StdInstant,
    ports: Vec<Port>,
    conns: BTreeMap<LinkId, Box<Conn>>,
    /// Number of connections so far, which is the next id.
    made: u64,
    /// Connections that may have events.
    eventful: VecDeque<LinkId>,
    /// Connections that may have packets to send.
    unsent: VecDeque<LinkId>,
    /// Connections that others began, and that nobody has accepted or refused yet.
    attempts: VecDeque<Attempt>,
    /// Connections whose other end has a new address.
    migrated: BTreeMap<LinkId, SocketAddr>,
    pub(super) strays: Strays,
    timers: TimerQueue<LinkId>,
    mail: Mail,
    /// Packets of endpoints, which are sent at once or not at all.
    reply: Vec<u8>,
    lending: Option<Lending>,
}

/// The first packet of a connection that another node begins.
pub(super) struct Attempt {
    port: usize,
    incoming: Incoming,
}

impl Attempt {
    /// The address that the packet names as its source.
    pub(super) fn remote(&self) -> SocketAddr {
        self.incoming.remote_address()
    }

    /// True if the sender has proved that it receives packets at this address.
    pub(super) fn proved(&self) -> bool {
        self.incoming.remote_address_validated()
    }
}

impl Engine {
    /// An engine over these sockets, which wake `owner`. All connections that others begin are offered to it.
    pub(super) fn new(
        sockets: Vec<Arc<Tolerant>>,
        config: &Arc<EndpointConfig>,
        server: &Arc<ServerConfig>,
        owner: &Arc<AtomicWaker>,
    ) -> Self {
        let mail = Mail::new(&sockets, config);
        let open = |socket| Port::new(socket, config, server, owner);
        Self {
            origin: StdInstant::now(),
            ports: sockets.into_iter().map(open).collect(),
            conns: BTreeMap::new(),
            made: 0,
            eventful: VecDeque::new(),
            unsent: VecDeque::new(),
            attempts: VecDeque::new(),
            migrated: BTreeMap::new(),
            strays: Strays::default(),
            timers: TimerQueue::new(),
            mail,
            reply: Vec::new(),
            lending: None,
        }
    }

    // --- what happened ---------------------------------------------------------------------

    /// Takes a batch of packets from each socket. True if there may be more.
    pub(super) fn receive(&mut self, now: Instant) -> bool {
        let mut more = false;
        for at in 0..self.ports.len() {
            if self.ports[at].bell.answer() {
                let now = self.std(now);
                // Behind a lone packet a socket is mostly empty, and to learn that now saves the owner a round.
                more |= match self.receive_at(at, now) {
                    Some(1) => self.ports[at].bell.answer() && self.receive_at(at, now).is_some(),
                    count => count.is_some(),
                };
            }
        }
        self.mail.streak = if more { self.mail.streak.wrapping_add(1) } else { 0 };
        more
    }

    /// True if packets that still wait in the sockets should be taken before timers fire.
    pub(super) const fn is_crowded(&self) -> bool {
        !self.mail.streak.is_multiple_of(PATIENCE)
    }

    /// Has connections do what is due.
    pub(super) fn due(&mut self, now: Instant) {
        while let Some(id) = self.timers.pop_due(now) {
            let std = self.std(now);
            if let Some(conn) = self.conns.get_mut(&id) {
                conn.on_time(now, std);
                self.touch(id);
            }
        }
    }

    /// The moment at which [`due`](Self::due) may have something to do.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// The next event of a connection. One that was closed here has none any more, but for what it had before.
    pub(super) fn next(&mut self) -> Option<(LinkId, Event)> {
        while let Some(id) = self.eventful.front().copied() {
            if let Some(conn) = self.conns.get_mut(&id) {
                if let Some(event) = conn.next() {
                    return Some((id, event));
                }
                self.forget_drained(id);
            }
            self.eventful.pop_front();
        }
        None
    }

    /// The next connection that another node begins. It has to be accepted, refused or retried.
    pub(super) fn next_attempt(&mut self) -> Option<Attempt> {
        self.attempts.pop_front()
    }

    /// The next connection whose other end has a new address.
    pub(super) fn next_migrated(&mut self) -> Option<(LinkId, SocketAddr)> {
        self.migrated.pop_first()
    }

    /// True if others wait for an answer.
    pub(super) fn has_attempts(&self) -> bool {
        !self.attempts.is_empty()
    }

    /// The socket that gives nothing but errors, if there is one.
    pub(super) fn dead_port(&self) -> Option<usize> {
        self.ports.iter().position(Port::is_dead)
    }

    /// True if nothing is left: the other ends of all connections were told of their ends.
    pub(super) fn is_idle(&self) -> bool {
        self.conns.is_empty()
    }

    /// Number of packets that connections had to send.
    #[cfg(test)]
    fn datagrams(&self) -> u64 {
        self.conns.values().map(|conn| conn.inner.stats().udp_tx.datagrams).sum()
    }

    // --- what the owner does ---------------------------------------------------------------

    /// A connection, for its streams and windows; [`flush`](Self::flush) sends what comes of it.
    pub(super) fn conn(&mut self, id: LinkId) -> Option<&mut Connection> {
        let conn = self.conns.get_mut(&id)?;
        if !std::mem::replace(&mut conn.unsent, true) {
            self.unsent.push_back(id);
        }
        Some(&mut conn.inner)
    }

    /// Begins a connection from one of the sockets.
    pub(super) fn connect(
        &mut self,
        port: usize,
        now: Instant,
        config: ClientConfig,
        remote: SocketAddr,
        name: &str,
    ) -> Result<LinkId, ConnectError> {
        let now = self.std(now);
        let (handle, conn) = self.ports[port].endpoint.connect(now, config, remote, name)?;
        Ok(self.add(port, handle, conn, None))
    }

    /// Accepts a connection whose handshake has to be complete `by` then. `None` if it failed at once.
    pub(super) fn accept(
        &mut self,
        attempt: Attempt,
        now: Instant,
        config: Arc<ServerConfig>,
        by: Instant,
    ) -> Option<LinkId> {
        let (now, at) = (self.std(now), attempt.port);
        let port = &mut self.ports[at];
        self.reply.clear();
        match port.endpoint.accept(attempt.incoming, now, &mut self.reply, Some(config)) {
            Ok((handle, conn)) => Some(self.add(at, handle, conn, Some(by))),
            Err(error) => {
                error.response.iter().for_each(|transmit| port.reply(transmit, &self.reply));
                None
            }
        }
    }

    /// Tells the other end that there is no place for it.
    pub(super) fn refuse(&mut self, attempt: Attempt) {
        let port = &mut self.ports[attempt.port];
        self.reply.clear();
        let transmit = port.endpoint.refuse(attempt.incoming, &mut self.reply);
        port.reply(&transmit, &self.reply);
    }

    /// Has the other end prove its address and begin anew. One that proved it already is refused.
    pub(super) fn retry(&mut self, attempt: Attempt) {
        let port = &mut self.ports[attempt.port];
        self.reply.clear();
        match port.endpoint.retry(attempt.incoming, &mut self.reply) {
            Ok(transmit) => port.reply(&transmit, &self.reply),
            Err(error) => {
                self.refuse(Attempt { port: attempt.port, incoming: error.into_incoming() });
            }
        }
    }

    /// Closes a connection and tells the other end the code.
    pub(super) fn close(&mut self, id: LinkId, now: Instant, code: CloseCode) {
        let (now, reason) = (self.std(now), code.name().unwrap_or_default());
        if let Some(conn) = self.conn(id) {
            conn.close(now, var_int(code), Bytes::from_static(reason.as_bytes()));
        }
    }

    /// Gives a connection up without a reason.
    pub(super) fn abandon(&mut self, id: LinkId, now: Instant) {
        let now = self.std(now);
        if let Some(conn) = self.conn(id) {
            conn.close(now, VarInt::from_u32(0), Bytes::new());
        }
    }

    /// Sends a packet on a path that may be another one now. Packets larger than QUIC's least have to be proved on it anew.
    pub(super) fn probe_path(&mut self, id: LinkId, now: Instant) {
        let now = self.std(now);
        let Some(conn) = self.conn(id) else { return };
        if conn.current_mtu() > 1_200 && !conn.remote_address().ip().is_loopback() {
            conn.path_changed(now);
        }
        conn.ping();
    }

    /// Closes all connections.
    pub(super) fn close_all(&mut self, now: Instant, code: CloseCode) {
        for id in self.conns.keys().copied().collect::<Vec<_>>() {
            self.close(id, now, code);
        }
    }

    /// Adds a socket that is configured like the first, and returns its number.
    pub(super) fn add_port(
        &mut self,
        socket: Arc<Tolerant>,
        server: &Arc<ServerConfig>,
        listens: bool,
        owner: &Arc<AtomicWaker>,
    ) -> usize {
        let config = Arc::new(self.ports[0].endpoint.config().clone());
        let mut port = Port::new(socket, &config, server, owner);
        if !listens {
            port.endpoint.set_server_config(None);
        }
        port.waker.wake_by_ref();
        self.ports.push(port);
        self.ports.len() - 1
    }

    /// Puts another socket in the place of one. Connections go on over it.
    pub(super) fn rebind(&mut self, port: usize, socket: Arc<Tolerant>) {
        self.ports[port].rebind(socket);
        let of_port = self.conns.iter().filter(|(_, conn)| conn.port == port);
        for id in of_port.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(conn) = self.conn(id) {
                conn.local_address_changed();
            }
        }
    }

    /// Sends what connections have to send. True if some have more and their sockets have room.
    pub(super) fn flush(&mut self, now: Instant) -> bool {
        let now = self.std(now);
        for port in &mut self.ports {
            if (port.is_full() || !port.waiting.is_empty()) && port.has_room() {
                self.unsent.extend(port.waiting.drain(..));
            }
        }
        for _ in 0..self.send_in_parallel(now) {
            let Some(id) = self.unsent.pop_front() else { break };
            self.send(id, now);
        }
        !self.unsent.is_empty()
    }

    // --- inside ----------------------------------------------------------------------------

    fn std(&self, now: Instant) -> StdInstant {
        self.origin + now.since(Instant::ZERO)
    }

    fn add(
        &mut self,
        port: usize,
        handle: ConnectionHandle,
        inner: Connection,
        by: Option<Instant>,
    ) -> LinkId {
        let id = LinkId(self.made);
        self.made += 1;
        self.ports[port].attach(handle, id);
        self.conns.insert(id, Box::new(Conn::new(inner, port, handle, by)));
        self.touch(id);
        id
    }

    /// Notes that a connection may have events, and packets to send.
    fn touch(&mut self, id: LinkId) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        if !std::mem::replace(&mut conn.eventful, true) {
            self.eventful.push_back(id);
        }
        if !std::mem::replace(&mut conn.unsent, true) {
            self.unsent.push_back(id);
        }
    }

    fn receive_at(&mut self, at: usize, now: StdInstant) -> Option<usize> {
        let mut mail = std::mem::take(&mut self.mail);
        let count = mail.take_from(&mut self.ports[at]);
        if let Some(lending) = &mut self.lending {
            lending.bulk = mail.is_bulk_of_several(count.unwrap_or(0));
        }
        for (meta, mut data) in mail.letters(count.unwrap_or(0)) {
            let stride = meta.stride.max(1);
            while data.len() > stride {
                self.on_packet(at, now, meta, data.split_to(stride));
            }
            self.on_packet(at, now, meta, data);
        }
        self.mail = mail;
        self.receive_in_parallel();
        count
    }

    fn on_packet(&mut self, at: usize, now: StdInstant, meta: &RecvMeta, packet: BytesMut) {
        let port = &mut self.ports[at];
        let ecn = meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8));
        self.reply.clear();
        // Only established connections use short headers (RFC 9000, section 17.3).
        let short = packet.first().is_some_and(|byte| byte & 0x80 == 0);
        let event = port.endpoint.handle(now, meta.addr, meta.dst_ip, ecn, packet, &mut self.reply);
        if short && !matches!(event, Some(DatagramEvent::ConnectionEvent(..))) {
            self.strays.note(meta.addr);
        }
        match event {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                let Some(id) = port.link(handle) else { return };
                if let Some(conn) = self.conns.get_mut(&id) {
                    let elsewhere = conn.inner.remote_address() != meta.addr;
                    match self.lending.as_mut().filter(|_| !elsewhere) {
                        Some(lending) if lending.bulk || conn.inner.is_handshaking() => {
                            lending.arrived.entry(id).or_default().push(event);
                        }
                        _ => conn.inner.handle_event(event),
                    }
                    if elsewhere && conn.inner.remote_address() == meta.addr {
                        self.migrated.insert(id, meta.addr);
                    }
                    self.touch(id);
                }
            }
            Some(DatagramEvent::NewConnection(incoming)) => {
                self.attempts.push_back(Attempt { port: at, incoming });
            }
            Some(DatagramEvent::Response(transmit)) => port.reply(&transmit, &self.reply),
            None => {}
        }
    }

    fn send(&mut self, id: LinkId, now: StdInstant) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        let port = &mut self.ports[conn.port];
        port.exchange(conn);
        let sent = port.transmit(conn, now);
        self.on_sent(id, sent);
    }

    /// Queues a connection for its next turn to send, and sets its timer.
    fn on_sent(&mut self, id: LinkId, sent: Sent) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        conn.unsent = false;
        match sent {
            Sent::All => {}
            Sent::Some => {
                conn.unsent = true;
                self.unsent.push_back(id);
            }
            Sent::Full => {
                conn.unsent = true;
                self.ports[conn.port].waiting.push(id);
            }
        }
        let due = conn.deadline(self.origin);
        let (armed, drained) = (self.timers.at(&id), conn.drained);
        if due.is_some_and(|due| armed.is_none_or(|armed| due < armed)) {
            self.timers.set(id, due);
        }
        if drained {
            self.forget_drained(id);
        }
    }

    /// Forgets a connection that has ended and has told everything.
    fn forget_drained(&mut self, id: LinkId) {
        if self.conns.get(&id).is_some_and(|conn| conn.drained && !conn.eventful) {
            self.conns.remove(&id);
            self.timers.cancel(&id);
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        for Attempt { port, incoming } in self.attempts.drain(..) {
            self.ports[port].endpoint.ignore(incoming);
        }
    }
}

/// The event of a connection whose handshake took too long.
const fn too_late() -> Event {
    Event::ConnectionLost { reason: ConnectionError::TimedOut }
}
