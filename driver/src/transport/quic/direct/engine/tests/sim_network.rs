//! A network in virtual time, and the sockets of its nodes.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Write as _,
    io::{self, IoSliceMut},
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Duration,
};

use mosaik_proto::{Digest, crypto::SecretKey, ids::LinkId, rng::Rng, time::Instant};
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};
use quinn_proto::Event;

use crate::{
    sync::watch::lock,
    transport::quic::{
        CongestionControl,
        config::{self, Profile},
        direct::engine::Engine,
        mtu::{POLLED_MTU_MAX, PathKind},
        socket::ResilientSocket,
        tls,
    },
};

/// The timeout for an incoming handshake.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

const PROFILE: Profile<'_> = Profile::new(CongestionControl::Adaptive, None);

type Packet = (SocketAddr, Vec<u8>);

/// An in-memory UDP socket.
#[derive(Debug)]
pub(super) struct SimSocket {
    addr: SocketAddr,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    arrived: VecDeque<Packet>,
    sent: Vec<Packet>,
    /// The number of sends that succeed before virtual time advances.
    room: usize,
    refused: usize,
    taken: u64,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl SimSocket {
    /// Returns the number of sends that failed because the socket was full.
    pub(super) fn refused(&self) -> usize {
        lock(&self.state).refused
    }

    /// Number of packets that were sent.
    pub(super) fn taken(&self) -> u64 {
        lock(&self.state).taken
    }

    fn deliver(&self, packet: Packet) {
        let reader = {
            let mut state = lock(&self.state);
            state.arrived.push_back(packet);
            state.reader.take()
        };
        reader.iter().for_each(Waker::wake_by_ref);
    }

    fn make_room(&self, room: usize) {
        let writer = {
            let mut state = lock(&self.state);
            state.room = room;
            state.writer.take()
        };
        writer.iter().for_each(Waker::wake_by_ref);
    }
}

impl AsyncUdpSocket for SimSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(WritablePoller(self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.room == 0 {
            state.refused += 1;
            return Err(io::ErrorKind::WouldBlock.into());
        }
        state.room -= 1;
        let size = transmit.segment_size.unwrap_or(transmit.contents.len());
        let packets = transmit.contents.chunks(size);
        state.taken += packets.len() as u64;
        state.sent.extend(packets.map(|packet| (transmit.destination, packet.to_vec())));
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let mut state = lock(&self.state);
        let count = state.arrived.len().min(bufs.len());
        if count == 0 {
            state.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        for (at, (from, data)) in state.arrived.drain(..count).enumerate() {
            bufs[at][..data.len()].copy_from_slice(&data);
            meta[at] = RecvMeta { addr: from, len: data.len(), stride: data.len(), ..meta[at] };
        }
        Poll::Ready(Ok(count))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }

    fn may_fragment(&self) -> bool {
        false
    }

    fn max_transmit_segments(&self) -> usize {
        3
    }
}

#[derive(Debug)]
struct WritablePoller(Arc<SimSocket>);

impl UdpPoller for WritablePoller {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0.state);
        if state.room > 0 {
            return Poll::Ready(Ok(()));
        }
        state.writer = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// How a node responds to incoming connection attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AcceptPolicy {
    Open,
    /// Accepts a connection only after validating the sender's address.
    AfterRetry,
    Refuse,
}

pub(super) struct Node {
    pub(super) engine: Engine,
    pub(super) udp: Arc<SimSocket>,
    pub(super) accept_policy: AcceptPolicy,
    key: SecretKey,
}

/// Two nodes and the simulated network between them.
pub(super) struct Net {
    pub(super) now: Instant,
    pub(super) nodes: [Node; 2],
    /// The packet loss rate, in parts per million.
    pub(super) loss: u32,
    /// The number of sends that a socket accepts before virtual time advances.
    pub(super) room: usize,
    /// The kind of path that both nodes assume. `mtu` is the path's actual limit.
    pub(super) path_kind: PathKind,
    pub(super) mtu: usize,
    /// True if packet delays vary, which reorders packets.
    pub(super) jitter: bool,
    /// The port from which the first node's packets arrive, as behind a NAT. Packets to its other
    /// ports are lost.
    pub(super) mapped_port: u16,
    rng: Rng,
    in_flight: BTreeMap<(Instant, u64), (SocketAddr, Packet)>,
    packets: u64,
    trace: String,
}

impl Net {
    pub(super) fn new(seed: u8) -> Self {
        let node = |number: u8| {
            let key = SecretKey::from_bytes(&[number; 32]);
            let addr = SocketAddr::from((Ipv4Addr::new(10, 0, 0, number), 1));
            let udp = Arc::new(SimSocket { addr, state: Mutex::default() });
            udp.make_room(usize::MAX);
            let mut endpoint = config::endpoint(POLLED_MTU_MAX);
            endpoint.rng_seed(Some([seed ^ number; 32]));
            let socket = Arc::new(ResilientSocket::new(Arc::clone(&udp) as _));
            let server = config::server(&key, PROFILE).expect("a configuration").other;
            let engine = Engine::new(vec![socket], &Arc::new(endpoint), &server, &Arc::default());
            Node { engine, udp, accept_policy: AcceptPolicy::Open, key }
        };
        Self {
            now: Instant::ZERO,
            nodes: [node(1), node(2)],
            loss: 0,
            path_kind: PathKind::Other,
            mtu: usize::MAX,
            jitter: true,
            room: usize::MAX,
            mapped_port: 1,
            rng: Rng::new([seed; 32]),
            in_flight: BTreeMap::new(),
            packets: 0,
            trace: String::new(),
        }
    }

    /// Starts a connection from the first node to the second.
    pub(super) fn dial(&mut self) -> LinkId {
        let [one, other] = &mut self.nodes;
        let config =
            config::client(&one.key, PROFILE).expect("a configuration").on(self.path_kind).clone();
        let (to, name) = (other.udp.addr, tls::server_name(&other.key.public()));
        one.engine.connect(0, self.now, config, to, &name).expect("a connection")
    }

    /// Advances time until a node has an event, and returns it. Returns `None` if there is none
    /// before `end`.
    pub(super) fn next(&mut self, end: Instant) -> Option<(usize, LinkId, Event)> {
        loop {
            let mut more = false;
            for at in 0..self.nodes.len() {
                let engine = &mut self.nodes[at].engine;
                engine.on_timeout(self.now);
                more |= engine.receive(self.now);
                self.handle_attempts(at);
                if let Some((id, event)) = self.nodes[at].engine.next() {
                    self.note(format_args!("node {at}: {id:?} {event:?}"));
                    return Some((at, id, event));
                }
            }
            for at in 0..self.nodes.len() {
                more |= self.nodes[at].engine.flush(self.now);
                self.transmit(at);
            }
            if !more && !self.advance(end) {
                return None;
            }
        }
    }

    /// Runs until `end` without looking at events.
    pub(super) fn run(&mut self, end: Instant) {
        while self.next(end).is_some() {}
        self.now = self.now.max(end);
    }

    /// Delivers the first node's pending packets at once and from a new port, as after a change of
    /// its NAT mapping. Each datagram passes through `edit`.
    pub(super) fn deliver_from_new_port(&mut self, edit: fn(Vec<u8>) -> Vec<u8>) {
        let [one, other] = &mut self.nodes;
        one.engine.flush(self.now);
        let from = SocketAddr::new(one.udp.addr.ip(), one.udp.addr.port() + 1);
        for (_, data) in std::mem::take(&mut lock(&one.udp.state).sent) {
            other.udp.deliver((from, edit(data)));
        }
    }

    /// Puts a node's pending packets into the other's socket, and returns their number.
    pub(super) fn deliver_now(&mut self, from: usize) -> usize {
        self.nodes[from].engine.flush(self.now);
        let udp = &self.nodes[from].udp;
        let sent = std::mem::take(&mut lock(&udp.state).sent);
        let count = sent.len();
        for (_, data) in sent {
            self.nodes[1 - from].udp.deliver((udp.addr, data));
        }
        count
    }

    /// Returns a hash of all events and packet sizes, with their timestamps.
    pub(super) fn trace(&self) -> Digest {
        Digest::hash(self.trace.as_bytes())
    }

    fn note(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.trace, "{:?} {line}", self.now).expect("writing to a string cannot fail");
    }

    fn handle_attempts(&mut self, at: usize) {
        let Node { engine, accept_policy, key, .. } = &mut self.nodes[at];
        while let Some(attempt) = engine.next_attempt() {
            match accept_policy {
                AcceptPolicy::Refuse => engine.refuse(attempt),
                AcceptPolicy::AfterRetry if !attempt.validated() => engine.retry(attempt),
                AcceptPolicy::AfterRetry | AcceptPolicy::Open => {
                    let config = config::server(key, PROFILE)
                        .expect("a configuration")
                        .on(self.path_kind)
                        .clone();
                    engine
                        .accept(attempt, self.now, config, self.now + HANDSHAKE_TIMEOUT)
                        .expect("valid");
                }
            }
        }
    }

    /// Takes the packets that a node sent, and drops them or schedules their delivery.
    fn transmit(&mut self, at: usize) {
        let udp = Arc::clone(&self.nodes[at].udp);
        let sent = std::mem::take(&mut lock(&udp.state).sent);
        let mapped = SocketAddr::new(self.nodes[0].udp.addr.ip(), self.mapped_port);
        let from = if at == 0 { mapped } else { udp.addr };
        for (to, data) in sent {
            let is_unmapped = at == 1 && to != mapped;
            let lost = self.rng.chance(self.loss) || data.len() > self.mtu || is_unmapped;
            self.note(format_args!("node {at}: {} bytes, lost: {lost}", data.len()));
            if !lost {
                let delay = Duration::from_millis(11);
                let delay = if self.jitter { self.rng.jittered(delay, 11) } else { delay };
                self.packets += 1;
                self.in_flight.insert((self.now + delay, self.packets), (to, (from, data)));
            }
        }
    }

    /// Advances time to the next packet or deadline. Returns false if there is none before `end`.
    fn advance(&mut self, end: Instant) -> bool {
        let due = self.nodes.iter().filter_map(|node| node.engine.deadline());
        let next = due.chain(self.in_flight.keys().next().map(|(at, _)| *at)).min();
        let Some(next) = next.filter(|next| *next <= end) else { return false };
        self.now = self.now.max(next);
        for node in &self.nodes {
            node.udp.make_room(self.room);
        }
        while let Some(entry) =
            self.in_flight.first_entry().filter(|entry| entry.key().0 <= self.now)
        {
            let (to, packet) = entry.remove();
            let node = self.nodes.iter().find(|node| node.udp.addr.ip() == to.ip());
            node.expect("a node of this network").udp.deliver(packet);
        }
        true
    }
}
