//! Drives `quinn-proto` connections over UDP sockets, polled by its owner instead of by tasks.
//!
//! # Theory of operation
//!
//! ```text
//!  socket ── receive ─► endpoint ─► connection ── next ──► events
//!  socket ◄─ flush ◄─────────────── connection ◄─ conn ◄── the owner writes, opens, closes
//! ```
//!
//! The owner supplies the current time and calls [`on_timeout`](Engine::on_timeout) and
//! [`receive`](Engine::receive), then [`next`](Engine::next) until no events are left, then
//! [`flush`](Engine::flush). When neither `receive` nor `flush` has more work, it may sleep until a
//! socket wakes it or until [`deadline`](Engine::deadline). Behaviour depends only on packets and
//! timestamps, so the tests run in virtual time.
//!
//! A socket is polled only after it has woken its [`SocketWaker`](endpoint::SocketWaker), because
//! each poll is a system call on some runtimes. When a socket's send buffer is full, the rejected
//! packet is queued and the socket's connections wait until it is writable.
//!
//! A *port* is a socket with its own QUIC endpoint. Where TCP carries a link, it does so as a virtual
//! socket, so the engine treats it as one more port. [`TcpPorts`] has the exceptions.
//!
//! No call visits all connections to find work. Whatever may give one an event or a packet to send
//! puts it into a queue, and a flag in the connection keeps it from being queued twice.
//!
//! Within `receive` and `flush`, a [`WorkerPool`] processes handshakes and concurrent bulk
//! transfers in parallel. The engine has all its connections back when the call returns.
//!
//! Each connection has one timer, which is only ever moved earlier, because most QUIC timers move
//! later with every packet. A timer that fires early does nothing and is set again.

mod connection;
mod endpoint;
mod invariants;
mod keep_alive;
mod overload;
mod parallel;
mod recv_buffers;
mod stale_packets;
pub(super) mod stream_io;
mod tcp_ports;
#[cfg(test)]
mod tests;
mod unanswered_closes;
mod worker_pool;

use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant as StdInstant},
};

use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use mosaik_proto::{
    ids::LinkId,
    internal::{AcceptQueue, RttReport, sorted::SortedMap, tcp::watchdog},
    time::{Instant, TimerQueue},
    wire::CloseCode,
};
use quinn::{ClientConfig, ServerConfig, VarInt, udp::RecvMeta};
use quinn_proto::{
    ConnectError, Connection, ConnectionError, DatagramEvent, EcnCodepoint, EndpointConfig, Event,
    Incoming,
};

pub(super) use self::worker_pool::WorkerPool;
use self::{
    connection::{Conn, Sent, Traffic},
    endpoint::EndpointSocket,
    parallel::Parallelism,
    recv_buffers::RecvBuffers,
    stale_packets::StalePacketSources,
    tcp_ports::TcpPorts,
};
use crate::transport::quic::{close_reason::var_int, config::MTU_MIN, socket::ResilientSocket};

/// The number of consecutive busy receives after which timers run anyway. Until then they are
/// deferred: if the loop is late, a packet waiting in a socket may be the one that prevents a
/// timeout.
const MAX_BUSY_RECEIVES: u32 = 16;

/// A set of QUIC connections over a few sockets. Each connection is identified by its future link
/// id.
pub(super) struct Engine {
    /// The `std` instant that corresponds to the owner's time zero.
    origin: StdInstant,
    ports: Vec<EndpointSocket>,
    tcp: TcpPorts,
    conns: SortedMap<LinkId, Box<Conn>>,
    /// The number of connections created so far, which is also the next id.
    next_id: u64,
    /// Connections that may have events.
    eventful: VecDeque<LinkId>,
    /// Connections that may have packets to send.
    unsent: VecDeque<LinkId>,
    /// Incoming connection attempts that have not been accepted or refused yet.
    attempts: AcceptQueue<Attempt>,
    /// Connections whose peer has migrated, with the new address.
    migrated: SortedMap<LinkId, SocketAddr>,
    /// Connections that have lost packets, with their counters.
    losses: SortedMap<LinkId, Traffic>,
    /// Connections whose round-trip time has changed.
    rtts: SortedMap<LinkId, RttReport>,
    /// Connections whose silence has begun (true) or ended (false).
    silences: VecDeque<(LinkId, bool)>,
    pub(super) stale_sources: StalePacketSources,
    timers: TimerQueue<LinkId>,
    recv_buffers: RecvBuffers,
    /// A scratch buffer for stateless responses, which are sent immediately or dropped.
    reply: Vec<u8>,
    parallelism: Option<Parallelism>,
    /// True if a whole turn of bulk data was sent or received since this was last taken.
    is_busy: bool,
}

/// An incoming connection attempt.
pub(super) struct Attempt {
    port: usize,
    incoming: Incoming,
}

impl Attempt {
    /// Returns the source address of the attempt, which may be spoofed.
    pub(super) fn remote(&self) -> SocketAddr {
        self.incoming.remote_address()
    }

    /// Returns true if the sender's address has been validated.
    pub(super) fn validated(&self) -> bool {
        self.incoming.remote_address_validated()
    }
}

impl Engine {
    /// Creates an engine that listens on these sockets. They wake `owner` when they become ready.
    pub(super) fn new(
        sockets: Vec<Arc<ResilientSocket>>,
        config: &Arc<EndpointConfig>,
        server: &Arc<ServerConfig>,
        owner: &Arc<AtomicWaker>,
    ) -> Self {
        let recv_buffers = RecvBuffers::new(&sockets, config);
        let open = |socket| EndpointSocket::new(socket, config, server, owner);
        Self {
            origin: StdInstant::now(),
            ports: sockets.into_iter().map(open).collect(),
            tcp: TcpPorts::default(),
            conns: SortedMap::new(),
            next_id: 0,
            eventful: VecDeque::new(),
            unsent: VecDeque::new(),
            attempts: AcceptQueue::default(),
            migrated: SortedMap::new(),
            losses: SortedMap::new(),
            rtts: SortedMap::new(),
            silences: VecDeque::new(),
            stale_sources: StalePacketSources::default(),
            timers: TimerQueue::new(),
            recv_buffers,
            reply: Vec::new(),
            parallelism: None,
            is_busy: false,
        }
    }

    // --- input and events ------------------------------------------------------------------

    /// Receives a batch of packets from each socket. Returns true if more may be waiting.
    pub(super) fn receive(&mut self, now: Instant) -> bool {
        let mut more = false;
        for at in 0..self.ports.len() {
            if self.ports[at].readiness.take_ready() {
                // After a single packet the socket is usually empty. Checking now saves the owner a
                // loop iteration.
                more |= match self.receive_at(at, now) {
                    Some(1) => {
                        self.ports[at].readiness.take_ready() && self.receive_at(at, now).is_some()
                    }
                    count => count.is_some(),
                };
            }
        }
        self.recv_buffers.streak = if more { self.recv_buffers.streak.wrapping_add(1) } else { 0 };
        more
    }

    /// Makes the next [`receive`](Self::receive) read a connection's socket without being woken.
    pub(super) fn read_eagerly(&mut self, id: LinkId) {
        if let Some(port) = self.conns.get(&id).map(|conn| &mut self.ports[conn.port]) {
            port.is_eager = true;
            port.readiness.set_ready();
        }
    }

    /// Returns true if bulk data has moved since the last call.
    pub(super) fn take_busy(&mut self) -> bool {
        std::mem::take(&mut self.is_busy)
    }

    /// Returns true if the sockets should be drained further before timers fire.
    pub(super) const fn should_defer_timers(&self) -> bool {
        !self.recv_buffers.streak.is_multiple_of(MAX_BUSY_RECEIVES)
    }

    /// Handles the connection timers that have expired.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        while let Some(id) = self.timers.pop_due(now) {
            let std = self.std(now);
            if let Some(conn) = self.conns.get_mut(&id) {
                conn.on_time(now, std);
                self.silences.extend(conn.poll_keep_alive(now, std).then_some((id, true)));
                conn.poll_rtt(now);
                self.watch(id, now, watchdog::Event::Timeout);
                self.touch(id);
            }
        }
    }

    /// Returns the time at which [`on_timeout`](Self::on_timeout) must be called next.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// Returns the next connection event. A locally closed connection yields only the events that
    /// it had already queued.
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

    /// Returns the oldest incoming connection attempt. The caller must accept, refuse or retry it.
    pub(super) fn next_attempt(&mut self) -> Option<Attempt> {
        self.attempts.pop_oldest()
    }

    /// Returns the next connection whose peer has migrated, with the new address.
    pub(super) fn next_migrated(&mut self) -> Option<(LinkId, SocketAddr)> {
        self.migrated.pop_first()
    }

    /// Returns the next connection that has lost packets, with its counters.
    pub(super) fn next_loss(&mut self) -> Option<(LinkId, Traffic)> {
        self.losses.pop_first()
    }

    /// Returns the round-trip time to report for a connection.
    pub(super) fn rtt(&self, id: LinkId) -> Option<Duration> {
        self.conns.get(&id).map(|conn| conn.rtt())
    }

    /// Returns the next connection whose round-trip time has changed.
    pub(super) fn next_rtt(&mut self) -> Option<(LinkId, RttReport)> {
        self.rtts.pop_first()
    }

    /// Returns true if incoming connection attempts are waiting.
    pub(super) fn has_attempts(&self) -> bool {
        !self.attempts.is_empty()
    }

    /// Returns the index of a socket that fails persistently, if there is one.
    pub(super) fn dead_port(&self) -> Option<usize> {
        self.ports.iter().position(EndpointSocket::is_dead)
    }

    /// Returns true if a connection uses the socket with this index.
    pub(super) fn has_connection_at(&self, port: usize) -> bool {
        self.conns.values().any(|conn| conn.port == port)
    }

    /// Returns the index of a connection's socket.
    pub(super) fn port_of(&self, id: LinkId) -> Option<usize> {
        self.conns.get(&id).map(|conn| conn.port)
    }

    /// Returns true if all connections have closed and finished draining.
    pub(super) fn is_idle(&self) -> bool {
        self.conns.is_empty()
    }

    /// Returns the number of datagrams that the connections have produced.
    #[cfg(test)]
    fn datagrams(&self) -> u64 {
        self.conns.values().map(|conn| conn.inner.stats().udp_tx.datagrams).sum()
    }

    // --- commands --------------------------------------------------------------------------

    /// Returns a connection, and queues it so that the next [`flush`](Self::flush) sends its
    /// packets.
    pub(super) fn conn(&mut self, id: LinkId) -> Option<&mut Connection> {
        let conn = self.conns.get_mut(&id)?;
        if !std::mem::replace(&mut conn.unsent, true) {
            self.unsent.push_back(id);
        }
        Some(&mut conn.inner)
    }

    /// Returns the size of the largest buffer that holds data which has just become readable.
    pub(super) const fn largest_datagram(&self) -> usize {
        self.recv_buffers.largest
    }

    /// Starts an outgoing connection from the socket with index `port`.
    pub(super) fn connect(
        &mut self,
        port: usize,
        now: Instant,
        config: ClientConfig,
        remote: SocketAddr,
        name: &str,
    ) -> Result<LinkId, ConnectError> {
        let std = self.std(now);
        let (handle, conn) = self.ports[port].endpoint.connect(std, config, remote, name)?;
        Ok(self.add(Conn::new(conn, port, handle, None, now)))
    }

    /// Accepts a connection whose handshake must complete before `by`. Returns `None` if it fails
    /// immediately.
    pub(super) fn accept(
        &mut self,
        attempt: Attempt,
        now: Instant,
        config: Arc<ServerConfig>,
        by: Instant,
    ) -> Option<LinkId> {
        let (std, at) = (self.std(now), attempt.port);
        let port = &mut self.ports[at];
        self.reply.clear();
        match port.endpoint.accept(attempt.incoming, std, &mut self.reply, Some(config)) {
            Ok((handle, conn)) => Some(self.add(Conn::new(conn, at, handle, Some(by), now))),
            Err(error) => {
                error.response.iter().for_each(|transmit| port.reply(transmit, &self.reply));
                None
            }
        }
    }

    /// Rejects a connection attempt with `CONNECTION_REFUSED`.
    pub(super) fn refuse(&mut self, attempt: Attempt) {
        let port = &mut self.ports[attempt.port];
        self.reply.clear();
        let transmit = port.endpoint.refuse(attempt.incoming, &mut self.reply);
        port.reply(&transmit, &self.reply);
    }

    /// Drops a connection attempt without a response.
    pub(super) fn ignore(&mut self, attempt: Attempt) {
        self.ports[attempt.port].endpoint.ignore(attempt.incoming);
    }

    /// Sends a QUIC Retry to validate the sender's address. Refuses the attempt if the address is
    /// already validated.
    pub(super) fn retry(&mut self, attempt: Attempt) {
        let port = &mut self.ports[attempt.port];
        self.reply.clear();
        match port.endpoint.retry(attempt.incoming, &mut self.reply) {
            Ok(transmit) => port.reply(&transmit, &self.reply),
            Err(error) => {
                self.refuse(Attempt { incoming: error.into_incoming(), ..attempt });
            }
        }
    }

    /// Closes a connection and sends `code` to the peer.
    pub(super) fn close(&mut self, id: LinkId, now: Instant, code: CloseCode) {
        let (now, reason) = (self.std(now), code.name().unwrap_or_default());
        // Keep the datagram with the close, to send it again if it is lost. TCP loses none, and would
        // need a new connection for that.
        if let Some(conn) = self.conns.get_mut(&id).filter(|conn| !self.tcp.contains(conn.port))
            && !conn.inner.is_handshaking()
            && !conn.inner.is_closed()
        {
            conn.close_datagram = Some(Vec::new());
        }
        if let Some(conn) = self.conn(id) {
            conn.close(now, var_int(code), Bytes::from_static(reason.as_bytes()));
        }
    }

    /// Closes a connection with code zero and no reason.
    pub(super) fn abandon(&mut self, id: LinkId, now: Instant) {
        let now = self.std(now);
        if let Some(conn) = self.conn(id) {
            conn.close(now, VarInt::from_u32(0), Bytes::new());
        }
    }

    /// Pings the peer after a possible path change.
    pub(super) fn probe_path(&mut self, id: LinkId, now: Instant) {
        self.expect_response(id, now);
        if let Some(conn) = self.conn(id) {
            conn.ping();
        }
    }

    /// Resets the path state of a link with an MTU above QUIC's minimum, so that the MTU is
    /// discovered again.
    pub(super) fn reset_path(&mut self, id: LinkId, now: Instant) {
        let now = self.std(now);
        let Some(conn) = self.conn(id) else { return };
        if conn.current_mtu() > 1_200 && !conn.remote_address().ip().is_loopback() {
            conn.path_changed(now);
        }
    }

    /// Closes all connections.
    pub(super) fn close_all(&mut self, now: Instant, code: CloseCode) {
        for id in self.conns.keys().copied().collect::<Vec<_>>() {
            self.close(id, now, code);
        }
    }

    /// Adds a socket with the same endpoint configuration as the first, and returns its index.
    pub(super) fn add_port(
        &mut self,
        socket: Arc<ResilientSocket>,
        server: &Arc<ServerConfig>,
        listens: bool,
        owner: &Arc<AtomicWaker>,
    ) -> usize {
        let mut config = self.ports[0].endpoint.config().clone();
        if listens {
            // Such a socket is carried by connections, so its resets cannot be misdirected. They
            // tell a peer at once that a load balancer has chosen the wrong node (TCP-23).
            config.min_reset_interval(Duration::ZERO);
        }
        let mut port = EndpointSocket::new(socket, &Arc::new(config), server, owner);
        if !listens {
            port.endpoint.set_server_config(None);
        }
        port.waker.wake_by_ref();
        self.ports.push(port);
        self.ports.len() - 1
    }

    /// Replaces the socket with index `port`. Its connections continue on the new socket.
    pub(super) fn rebind(&mut self, port: usize, socket: Arc<ResilientSocket>) {
        self.ports[port].rebind(socket);
        let of_port = self.conns.iter().filter(|(_, conn)| conn.port == port);
        for id in of_port.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(conn) = self.conn(id) {
                conn.local_address_changed();
            }
        }
    }

    /// Sends pending packets. Returns true if a connection has more to send and its socket is
    /// writable.
    pub(super) fn flush(&mut self, now: Instant) -> bool {
        let now = self.std(now);
        for port in &mut self.ports {
            if (port.is_full() || !port.waiting.is_empty()) && port.has_room() {
                self.unsent.extend(port.waiting.drain(..));
            }
        }
        // Each queued connection gets one turn. One that has more goes to the back, and waits for the
        // next call, so that a bulk sender cannot keep the owner from receiving.
        for _ in 0..self.send_in_parallel(now) {
            let Some(id) = self.unsent.pop_front() else { break };
            self.send(id, now);
        }
        !self.unsent.is_empty()
    }

    // --- internals -------------------------------------------------------------------------

    fn std(&self, now: Instant) -> StdInstant {
        self.origin + now.since(Instant::ZERO)
    }

    fn add(&mut self, conn: Conn) -> LinkId {
        let id = LinkId(self.next_id);
        self.next_id += 1;
        self.ports[conn.port].attach(conn.handle, id);
        self.conns.insert(id, Box::new(conn));
        self.touch(id);
        id
    }

    /// Queues a connection to be polled for events and for packets to send.
    fn touch(&mut self, id: LinkId) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        conn.readable = None;
        if !std::mem::replace(&mut conn.eventful, true) {
            self.eventful.push_back(id);
        }
        if !std::mem::replace(&mut conn.unsent, true) {
            self.unsent.push_back(id);
        }
    }

    /// Processes one batch from the socket with index `at`. Returns its number of datagrams,
    /// or `None` if the socket was empty.
    fn receive_at(&mut self, at: usize, now: Instant) -> Option<usize> {
        // Taken out, because `on_packet` borrows the whole engine.
        let mut recv_buffers = std::mem::take(&mut self.recv_buffers);
        let count = recv_buffers.take_from(&mut self.ports[at]);
        self.is_busy |= count.is_some_and(|count| recv_buffers.is_bulk(count));
        if let Some(parallelism) = &mut self.parallelism {
            parallelism.bulk = recv_buffers.is_bulk_of_several(count.unwrap_or(0));
        }
        // Earlier datagrams have been read once no connection has events.
        let mut largest = if self.eventful.is_empty() { 0 } else { recv_buffers.largest };
        for (meta, mut data) in recv_buffers.datagrams(count.unwrap_or(0)) {
            largest = largest.max(data.len());
            // The kernel may have joined packets of one sender, all but the last `stride` bytes long.
            let stride = meta.stride.max(1);
            while data.len() > stride {
                self.on_packet(at, now, meta, data.split_to(stride));
            }
            self.on_packet(at, now, meta, data);
        }
        recv_buffers.largest = largest;
        self.recv_buffers = recv_buffers;
        self.receive_in_parallel(now);
        count
    }

    /// Routes a packet through the endpoint of the socket with index `at`, and processes it.
    ///
    /// A packet of a known connection passes three stages:
    ///
    /// 1. **Arrival.** Keep-alives, the TCP watchdog and the loss sampler need only know that it came,
    ///    so they run here, whoever decrypts it. After a full packet, the acknowledgement may exceed the
    ///    congestion window, or two ends that both send bulk data could block each other.
    /// 2. **Processing.** Handshakes, and bulk data of several senders, cost enough to be worth other
    ///    threads, and are set aside until the end of the batch. A packet from another address never is,
    ///    because the next stage needs its result at once.
    /// 3. **Migration.** Anyone can forge a source address. The peer has moved only if quinn has
    ///    authenticated the packet and changed the connection's address, for which it has no event.
    fn on_packet(&mut self, at: usize, now: Instant, meta: &RecvMeta, packet: BytesMut) {
        // A node for TCP only still has UDP sockets, but they serve only its own host.
        if self.tcp.drops(at, meta) {
            return;
        }
        let std = self.std(now);
        let port = &mut self.ports[at];
        let ecn = meta.ecn.and_then(|ecn| EcnCodepoint::from_bits(ecn as u8));
        self.reply.clear();
        // Only established connections use short headers (RFC 9000, section 17.3).
        let short = packet.first().is_some_and(|byte| byte & 0x80 == 0);
        let is_full = packet.len() >= usize::from(MTU_MIN);
        // The endpoint consumes the packet, and a migration below may need it again.
        let copy = (!short).then(|| packet.clone());
        let event = port.endpoint.handle(std, meta.addr, meta.dst_ip, ecn, packet, &mut self.reply);
        // The sender has an established connection that this endpoint does not know.
        if short && !matches!(event, Some(DatagramEvent::ConnectionEvent(..))) {
            // A load balancer may have led our dial to the wrong node. The watchdog can dial again.
            if self.tcp.is_outgoing(at) {
                return self.tcp.note_stray(meta.addr);
            }
            // It may have known an earlier process on this port, so a new group waits to meet it.
            self.stale_sources.note(meta.addr, self.tcp.contains(at));
        }
        let (handle, event) = match event {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => (handle, event),
            Some(DatagramEvent::NewConnection(incoming)) => {
                return self.attempts.push(Attempt { port: at, incoming }, now);
            }
            Some(DatagramEvent::Response(transmit)) => return port.reply(&transmit, &self.reply),
            None => return,
        };
        // A handle without a link has drained, and is kept because the peer may have missed its close.
        let Some(id) = port.link(handle) else { return port.repeat_close(handle, meta) };
        let Some(conn) = self.conns.get_mut(&id) else { return };
        // 1. Arrival.
        conn.owes_ack |= short && is_full;
        if conn.on_received(now) {
            self.silences.push_back((id, false));
        }
        if let Some(action) = conn.watch(now, watchdog::Event::Received) {
            self.tcp.actions.push_back((id, action));
        }
        if let Some(traffic) = conn.sample_loss(now) {
            self.losses.insert(id, traffic);
        }
        // 2. Processing.
        let elsewhere = conn.inner.remote_address() != meta.addr;
        match self.parallelism.as_mut().filter(|_| !elsewhere) {
            Some(parallelism) if parallelism.bulk || conn.inner.is_handshaking() => {
                parallelism.arrived.entry(id).or_default().push(event);
            }
            _ => {
                if let Some(report) = conn.receive(now, event) {
                    self.rtts.entry(id).or_default().merge(report);
                }
            }
        }
        // 3. Migration.
        if elsewhere && conn.inner.remote_address() == meta.addr {
            conn.on_path_changed();
            self.migrated.insert(id, meta.addr);
            // quinn credits a coalesced datagram to the old path, so the new one could send nothing
            // (RFC 9000, section 8). A duplicate changes only that credit, and cannot migrate again.
            if let Some(copy) = copy {
                self.on_packet(at, now, meta, copy);
            }
        }
        self.touch(id);
    }

    /// Gives a connection one turn to send.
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
        conn.on_turn_ended(sent);
        match sent {
            Sent::All => {}
            Sent::Some => {
                self.is_busy |= conn.busy;
                conn.unsent = true;
                self.unsent.push_back(id);
            }
            // The flag stays set, so that nothing queues it before `flush` finds room in the socket.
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

    /// Removes a connection once it has drained and all its events have been returned.
    fn forget_drained(&mut self, id: LinkId) {
        if self.conns.get(&id).is_some_and(|conn| conn.drained && !conn.eventful) {
            self.conns.remove(&id);
            self.timers.cancel(&id);
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        while let Some(attempt) = self.attempts.pop_oldest() {
            self.ignore(attempt);
        }
    }
}

/// Returns the event that reports a handshake timeout.
const fn handshake_timeout() -> Event {
    Event::ConnectionLost { reason: ConnectionError::TimedOut }
}
