//! An iterative Kademlia lookup.

use alloc::vec::Vec;
use core::{
    array,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::Duration,
};

use ed25519_dalek::{Signature, Signer as _, SigningKey, VerifyingKey};

use super::{
    DhtId, Env, Event, POLL_INTERVAL, Packet, SLOW_AFTER, TIMEOUT, Write,
    bencode::{self, Transaction, Value, dictionary, integer, string},
};
use crate::{
    books::dht::may_try,
    core::{Core, Outbox},
    crypto::SecretKey,
    ids::PeerId,
    limits,
    rng::Rng,
    time::Instant,
};

/// The time after which a request is repeated, once, if the lookup still waits for it.
const REPEAT_AFTER: Duration = Duration::from_secs(1);
/// The time from the first response to the end of a lookup that has not converged.
const DURATION_MAX: Duration = Duration::from_secs(15);
/// The length of a DHT node's id and address in a response.
const NODE_BYTES: usize = 26;
/// The length of the part of its id that an announcer has in common with the rest of its network.
const SHARED_ID_BYTES: usize = 8;

/// What a [`Lookup`] reads.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Subject {
    /// The addresses that are announced under the target.
    Announcements,
    /// The record of this peer. The target is the SHA-1 hash of its key.
    Record(PeerId),
}

/// A search for the DHT nodes that are closest to a target, and for what they store under it.
#[derive(Debug)]
pub struct Lookup {
    subject: Subject,
    target: DhtId,
    client: DhtId,
    rng: Rng,
    bootstrap: Vec<SocketAddr>,
    /// The nodes whose id is unknown, and then the others by their distance.
    nodes: Vec<Node>,
    asked: usize,
    first_response: Option<Instant>,
    next_poll: Option<Instant>,
    /// Sorted, and without duplicates.
    announced: Vec<SocketAddr>,
    /// The highest sequence number of a valid record, and its value.
    record: Option<(i64, Vec<u8>)>,
}

impl Lookup {
    /// Creates a lookup that sends its requests with the id `client`.
    #[must_use]
    pub const fn new(subject: Subject, target: DhtId, client: DhtId, rng: Rng) -> Self {
        Self {
            subject,
            target,
            client,
            rng,
            bootstrap: Vec::new(),
            nodes: Vec::new(),
            asked: 0,
            first_response: None,
            next_poll: Some(Instant::ZERO),
            announced: Vec::new(),
            record: None,
        }
    }

    /// Starts at the configured nodes, and at the [`holders`](Self::holders) of an earlier lookup.
    #[must_use]
    pub fn starting_at(mut self, bootstrap: &[SocketAddrV4], known: &[SocketAddrV4]) -> Self {
        self.bootstrap = bootstrap.iter().copied().map(SocketAddr::V4).collect();
        for addr in known.iter().chain(bootstrap) {
            self.add(specified(*addr, Ipv4Addr::LOCALHOST), None);
        }
        self
    }

    /// Returns the key that is looked up.
    #[must_use]
    pub const fn target(&self) -> DhtId {
        self.target
    }

    /// Returns true if an address from this DHT may be dialled.
    #[must_use]
    pub fn may_try(&self, addr: &SocketAddr) -> bool {
        may_try(addr, &self.bootstrap)
    }

    /// Returns the announced addresses that have been found so far, and may be dialled.
    #[must_use]
    pub fn announced(&self) -> &[SocketAddr] {
        &self.announced
    }

    /// Returns the latest value that has the peer's signature.
    #[must_use]
    pub fn record(&self) -> Option<&[u8]> {
        self.record.as_ref().map(|(_, value)| &value[..])
    }

    /// Returns the closest DHT nodes that have responded and accept writes. Without any, the lookup
    /// has failed.
    #[must_use]
    pub fn holders(&self) -> Vec<SocketAddrV4> {
        let closest = self.closest(&|node| node.token().is_some());
        closest.into_iter().map(|at| self.nodes[at].addr).collect()
    }

    /// Returns true if so many DHT nodes were silent that an empty result proves nothing.
    #[must_use]
    pub fn is_inconclusive(&self) -> bool {
        let silent = self.nodes.iter().filter(|node| node.timeout().is_some()).count();
        self.announced.is_empty() && self.holders().len() < silent.min(limits::DHT_HOLDERS)
    }

    /// Returns the IP address at which most DHT nodes see this host.
    #[must_use]
    pub fn own_ip(&self) -> Option<Ipv4Addr> {
        let votes = self.nodes.iter().filter_map(|node| match node.state {
            State::Responded { own_ip, .. } => own_ip,
            _ => None,
        });
        votes.clone().max_by_key(|ip| votes.clone().filter(|vote| vote == ip).count())
    }

    /// Returns the write that announces a port under the target.
    #[must_use]
    pub fn announce(self, key: &SecretKey, port: u16) -> Write {
        let Self { mut client, target, .. } = self;
        // A `mainline` server keeps one announcement for each id.
        let own = blake3::derive_key("mosaik dht announcer 1", &key.to_bytes());
        client[SHARED_ID_BYTES..].copy_from_slice(&own[SHARED_ID_BYTES..20]);
        self.write("announce_peer", &|token| {
            dictionary(&[
                ("id", string(&client)),
                ("info_hash", string(&target)),
                ("port", integer(port.into())),
                ("token", string(token)),
            ])
        })
    }

    /// Returns the write that replaces the record, even if the clock has been set back (REACH-23).
    #[must_use]
    pub fn publish(self, key: &SecretKey, value: &[u8], unix_micros: i64) -> Write {
        let Self { client, target, .. } = self;
        let next = self.record.as_ref().map_or(0, |(stored, _)| stored.saturating_add(1));
        let sequence = next.max(unix_micros);
        let key = SigningKey::from_bytes(&key.to_bytes());
        let signature = key.sign(&bencode::signed_part(sequence, value));
        self.write("put", &|token| {
            dictionary(&[
                ("id", string(&client)),
                ("k", string(key.verifying_key().as_bytes())),
                ("seq", integer(sequence)),
                ("sig", string(&signature.to_bytes())),
                ("target", string(&target)),
                ("token", string(token)),
                ("v", string(value)),
            ])
        })
    }

    fn write(mut self, method: &str, arguments: &dyn Fn(&[u8]) -> Vec<u8>) -> Write {
        let mut requests = Vec::new();
        for at in self.closest(&|node| node.token().is_some()) {
            let transaction = self.transaction();
            let node = &self.nodes[at];
            let arguments = arguments(node.token().unwrap_or_default());
            let bytes = bencode::request(method, arguments, transaction);
            requests.push((transaction, Packet { node: node.addr, bytes }));
        }
        self.rng.shuffle(&mut requests);
        Write::new(requests)
    }

    fn transaction(&mut self) -> Transaction {
        (self.rng.next_u64() as u32).to_be_bytes()
    }

    fn on_received(&mut self, packet: &Packet, now: Instant) {
        let message = Value(&packet.bytes);
        let Some(at) = self.nodes.iter().position(|node| {
            node.addr == packet.node
                && matches!(node.state, State::Asked { .. })
                && message.array("t") == Some(node.transaction)
        }) else {
            return;
        };
        let response = message.field("r").and_then(|body| Some((body, body.array("id")?)));
        let Some((body, id)) = response else {
            self.nodes[at].state = State::Refused;
            return;
        };
        self.first_response.get_or_insert(now);
        self.nodes.remove(at);
        let token = body.field("token").and_then(Value::bytes).map(Vec::from);
        let own_ip = message.field("ip").and_then(|ip| Some(*address(ip.bytes()?)?.ip()));
        self.insert(packet.node, Some(id), State::Responded { token, own_ip });

        let closer = body.field("nodes").and_then(Value::bytes).unwrap_or_default();
        for node in closer.as_chunks::<NODE_BYTES>().0.iter().take(limits::DHT_REFERRALS) {
            let addr = address(&node[20..]).map(|addr| specified(addr, *packet.node.ip()));
            if let Some(addr) = addr.filter(|addr| self.may_try(&(*addr).into())) {
                self.add(addr, node.first_chunk().copied());
            }
        }
        match self.subject {
            Subject::Announcements => self.read_announcements(body),
            Subject::Record(peer) => self.record = self.record.take().max(verified(body, &peer)),
        }
    }

    fn read_announcements(&mut self, body: Value<'_>) {
        let values = body.field("values").into_iter().flat_map(Value::list);
        for addr in values.filter_map(|value| address(value.bytes()?)).map(SocketAddr::V4) {
            if let Err(at) = self.announced.binary_search(&addr)
                && self.announced.len() < limits::DHT_ADDRS
                && self.may_try(&addr)
            {
                self.announced.insert(at, addr);
            }
        }
    }

    fn add(&mut self, addr: SocketAddrV4, id: Option<DhtId>) {
        // An entry with our own id is a node of this network, which answers no request.
        let is_ours = id.is_some_and(|id| id.starts_with(&self.client[..SHARED_ID_BYTES]));
        if !is_ours && self.nodes.iter().all(|node| node.addr != addr) {
            self.insert(addr, id, State::Known);
        }
    }

    fn insert(&mut self, addr: SocketAddrV4, id: Option<DhtId>, state: State) {
        let distance = id.map(|id| array::from_fn(|at| id[at] ^ self.target[at]));
        let is_bound = id.is_some_and(|id| is_bound(&id, *addr.ip()));
        let node = Node { addr, distance, is_bound, transaction: self.transaction(), state };
        self.nodes.insert(self.nodes.partition_point(|it| it.distance <= distance), node);
    }

    fn on_polled(&mut self, Env { now, pacer }: Env<'_>, out: &mut Outbox<Packet>) {
        let chosen = self.closest(&|node| match node.state {
            State::Known => true,
            State::Asked { at, is_repeated } => !is_repeated && now < at + SLOW_AFTER,
            _ => node.token().is_some(),
        });
        // A slow node is awaited only if it may be among the closest.
        let is_awaited = |node: &Node| node.timeout().is_some_and(|at| now < at);
        let best = self.closest(&|node| is_awaited(node) || node.token().is_some());
        let mut is_waiting = best.iter().any(|at| is_awaited(&self.nodes[*at]));
        for index in chosen.into_iter().chain(best) {
            let is_repeated = match self.nodes[index].state {
                State::Known if self.asked < limits::DHT_ASKED => false,
                State::Asked { at, is_repeated: false } if now >= at + REPEAT_AFTER => true,
                _ => continue,
            };
            is_waiting = true;
            if pacer.admit(self.nodes[index].addr, now) {
                self.asked += usize::from(!is_repeated);
                self.nodes[index].state = State::Asked { at: now, is_repeated };
                out.push(self.request(&self.nodes[index]));
            }
        }
        let is_in_time = self.first_response.is_none_or(|at| now < at + DURATION_MAX);
        self.next_poll = (is_waiting && is_in_time).then(|| now + POLL_INTERVAL);
    }

    /// Returns the positions of the eligible nodes that are closest, or whose id is unknown. It
    /// adds the closest whose id is bound to their address, because any host can claim other ids.
    fn closest(&self, is_eligible: &dyn Fn(&Node) -> bool) -> Vec<usize> {
        let mut closest = Vec::new();
        let mut all = 0;
        let mut bound = 0;
        for (at, node) in self.nodes.iter().enumerate().filter(|(_, node)| is_eligible(node)) {
            if all < limits::DHT_HOLDERS || node.is_bound && bound < limits::DHT_HOLDERS {
                closest.push(at);
            }
            all += usize::from(node.distance.is_some());
            bound += usize::from(node.is_bound);
        }
        closest
    }

    fn request(&self, node: &Node) -> Packet {
        let (method, key) = match self.subject {
            Subject::Announcements => ("get_peers", "info_hash"),
            Subject::Record(_) => ("get", "target"),
        };
        let arguments = dictionary(&[("id", string(&self.client)), (key, string(&self.target))]);
        Packet { node: node.addr, bytes: bencode::request(method, arguments, node.transaction) }
    }
}

impl Core for Lookup {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Packet;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Packet>) {
        match event {
            Event::Received(packet) => self.on_received(&packet, env.now),
            Event::Polled => self.on_polled(env, out),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.next_poll
    }
}

#[derive(Debug)]
struct Node {
    addr: SocketAddrV4,
    distance: Option<DhtId>,
    is_bound: bool,
    transaction: Transaction,
    state: State,
}

#[derive(Debug)]
enum State {
    Known,
    Asked { at: Instant, is_repeated: bool },
    Responded { token: Option<Vec<u8>>, own_ip: Option<Ipv4Addr> },
    Refused,
}

impl Node {
    /// Returns the token with which the node accepts a write.
    fn token(&self) -> Option<&[u8]> {
        let State::Responded { token, .. } = &self.state else { return None };
        token.as_deref()
    }

    fn timeout(&self) -> Option<Instant> {
        let State::Asked { at, is_repeated } = self.state else { return None };
        Some(at + if is_repeated { TIMEOUT - REPEAT_AFTER } else { TIMEOUT })
    }
}

fn address(bytes: &[u8]) -> Option<SocketAddrV4> {
    let [ip @ .., high, low]: [u8; 6] = bytes.try_into().ok()?;
    Some(SocketAddrV4::new(ip.into(), u16::from_be_bytes([high, low])))
}

/// Replaces 0.0.0.0, under which the nodes of a `mainline` test network know each other.
const fn specified(addr: SocketAddrV4, host: Ipv4Addr) -> SocketAddrV4 {
    if addr.ip().is_unspecified() { SocketAddrV4::new(host, addr.port()) } else { addr }
}

/// Returns the sequence number and the value in a response, if `peer` has signed them.
fn verified(body: Value<'_>, peer: &PeerId) -> Option<(i64, Vec<u8>)> {
    let sequence = body.field("seq")?.integer()?;
    let value = body.field("v")?.bytes()?;
    let signature = Signature::from_bytes(&body.array("sig")?);
    let key = VerifyingKey::from_bytes(peer.as_bytes()).ok()?;
    key.verify_strict(&bencode::signed_part(sequence, value), &signature).ok()?;
    Some((sequence, value.into()))
}

/// Returns true if the first 21 bits of an id are the CRC-32C that BEP 42 derives from `ip`.
pub(super) fn is_bound(id: &DhtId, ip: Ipv4Addr) -> bool {
    let input = (ip.to_bits() & 0x030f_3fff) | (u32::from(id[19]) << 29);
    let crc = !(0..32).fold(!input.swap_bytes(), |crc, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78));
    crc >> 11 == u32::from_be_bytes([id[0], id[1], id[2], 0]) >> 11
}
