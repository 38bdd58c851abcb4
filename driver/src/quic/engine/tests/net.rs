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
    quic::{
        config,
        engine::Engine,
        packets::{POLLED_MTU_MAX, Way},
        socket::Tolerant,
        tls,
    },
    sync::cell::lock,
};

/// Time for a handshake that another node begins.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

type Packet = (SocketAddr, Vec<u8>);

/// A socket without a system.
#[derive(Debug)]
pub(super) struct Wire {
    addr: SocketAddr,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    arrived: VecDeque<Packet>,
    sent: Vec<Packet>,
    /// Calls that find room until time moves on.
    room: usize,
    refused: usize,
    taken: u64,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Wire {
    /// Number of calls for which there was no room.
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

impl AsyncUdpSocket for Wire {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Room(self))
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
struct Room(Arc<Wire>);

impl UdpPoller for Room {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = lock(&self.0.state);
        if state.room > 0 {
            return Poll::Ready(Ok(()));
        }
        state.writer = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// The answer of a node to those who begin a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Door {
    Open,
    /// Open for those who prove their address.
    Proof,
    Shut,
}

pub(super) struct Node {
    pub(super) engine: Engine,
    pub(super) wire: Arc<Wire>,
    pub(super) door: Door,
    key: SecretKey,
}

/// Two nodes, and everything between them.
pub(super) struct Net {
    pub(super) now: Instant,
    pub(super) nodes: [Node; 2],
    /// Packets of a million that are lost.
    pub(super) loss: u32,
    /// Calls for which a socket has room at one moment.
    pub(super) room: usize,
    /// What both nodes take their path for, and the largest packet that really passes.
    pub(super) way: Way,
    pub(super) mtu: usize,
    /// True if packets overtake each other.
    pub(super) jitter: bool,
    rng: Rng,
    flying: BTreeMap<(Instant, u64), (SocketAddr, Packet)>,
    packets: u64,
    trace: String,
}

impl Net {
    pub(super) fn new(seed: u8) -> Self {
        let node = |number: u8| {
            let key = SecretKey::from_bytes(&[number; 32]);
            let addr = SocketAddr::from((Ipv4Addr::new(10, 0, 0, number), 1));
            let wire = Arc::new(Wire { addr, state: Mutex::default() });
            wire.make_room(usize::MAX);
            let mut endpoint = config::endpoint(POLLED_MTU_MAX);
            endpoint.rng_seed(Some([seed ^ number; 32]));
            let socket = Arc::new(Tolerant::new(Arc::clone(&wire) as _));
            let server = config::server(&key, POLLED_MTU_MAX).expect("a configuration").other;
            let engine = Engine::new(vec![socket], &Arc::new(endpoint), &server, &Arc::default());
            Node { engine, wire, door: Door::Open, key }
        };
        Self {
            now: Instant::ZERO,
            nodes: [node(1), node(2)],
            loss: 0,
            way: Way::Other,
            mtu: usize::MAX,
            jitter: true,
            room: usize::MAX,
            rng: Rng::new([seed; 32]),
            flying: BTreeMap::new(),
            packets: 0,
            trace: String::new(),
        }
    }

    /// Has the first node dial the second.
    pub(super) fn dial(&mut self) -> LinkId {
        let [one, other] = &mut self.nodes;
        let config =
            config::client(&one.key, POLLED_MTU_MAX).expect("a configuration").on(self.way).clone();
        let (to, name) = (other.wire.addr, tls::server_name(&other.key.public()));
        one.engine.connect(0, self.now, config, to, &name).expect("a connection")
    }

    /// The next event of a node, as time goes by. `None` if there is none until `end`.
    pub(super) fn next(&mut self, end: Instant) -> Option<(usize, LinkId, Event)> {
        loop {
            let mut more = false;
            for at in 0..self.nodes.len() {
                let engine = &mut self.nodes[at].engine;
                engine.due(self.now);
                more |= engine.receive(self.now);
                self.answer_the_door(at);
                if let Some((id, event)) = self.nodes[at].engine.next() {
                    self.note(format_args!("node {at}: {id:?} {event:?}"));
                    return Some((at, id, event));
                }
            }
            for at in 0..self.nodes.len() {
                more |= self.nodes[at].engine.flush(self.now);
                self.carry(at);
            }
            if !more && !self.move_on(end) {
                return None;
            }
        }
    }

    /// Runs until `end` without looking at events.
    pub(super) fn run(&mut self, end: Instant) {
        while self.next(end).is_some() {}
        self.now = self.now.max(end);
    }

    /// Everything that happened, with its moments and the sizes of packets, in one number.
    pub(super) fn trace(&self) -> Digest {
        Digest::hash(self.trace.as_bytes())
    }

    fn note(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.trace, "{:?} {line}", self.now).expect("a string has room");
    }

    fn answer_the_door(&mut self, at: usize) {
        let Node { engine, door, key, .. } = &mut self.nodes[at];
        while let Some(attempt) = engine.next_attempt() {
            match door {
                Door::Shut => engine.refuse(attempt),
                Door::Proof if !attempt.proved() => engine.retry(attempt),
                Door::Proof | Door::Open => {
                    let config = config::server(key, POLLED_MTU_MAX)
                        .expect("a configuration")
                        .on(self.way)
                        .clone();
                    engine.accept(attempt, self.now, config, self.now + PATIENCE).expect("valid");
                }
            }
        }
    }

    /// Takes the packets that a node sent.
    fn carry(&mut self, at: usize) {
        let wire = Arc::clone(&self.nodes[at].wire);
        let sent = std::mem::take(&mut lock(&wire.state).sent);
        for (to, data) in sent {
            let lost = self.rng.chance(self.loss) || data.len() > self.mtu;
            self.note(format_args!("node {at}: {} bytes, lost: {lost}", data.len()));
            if !lost {
                let delay = Duration::from_millis(11);
                let delay = if self.jitter { self.rng.jittered(delay, 11) } else { delay };
                self.packets += 1;
                self.flying.insert((self.now + delay, self.packets), (to, (wire.addr, data)));
            }
        }
    }

    /// Moves time to the next packet or deadline. False if there is none until `end`.
    fn move_on(&mut self, end: Instant) -> bool {
        let due = self.nodes.iter().filter_map(|node| node.engine.deadline());
        let next = due.chain(self.flying.keys().next().map(|(at, _)| *at)).min();
        let Some(next) = next.filter(|next| *next <= end) else { return false };
        self.now = self.now.max(next);
        for node in &self.nodes {
            node.wire.make_room(self.room);
        }
        while let Some(entry) = self.flying.first_entry().filter(|entry| entry.key().0 <= self.now)
        {
            let (to, packet) = entry.remove();
            let node = self.nodes.iter().find(|node| node.wire.addr == to);
            node.expect("a node of this network").wire.deliver(packet);
        }
        true
    }
}
