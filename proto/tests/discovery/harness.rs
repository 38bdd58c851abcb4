//! A simulated network of discovery cores, in which actions become events after a delay.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mosaik_proto::{
    Core, Outbox, PeerId,
    discovery::{
        Change, Command, CommandError, Config, DiscoveryCore, EndpointAddr, Env, Input, LocalEntry,
        News, Output, Presence, Probe, SignedPeerEntry,
    },
    ids::{LinkId, RequestId, Side},
    links::{DownReason, Paths},
    rng::Rng,
    time::{Instant, Now, TimerQueue, UnixMillis, earliest},
    wire::{self, CloseCode, HEADER_LEN},
};
use mosaik_testkit::net::{Network, Schedule};
pub(crate) use mosaik_testkit::peers::{network, numbered_key as key};

const LATENCY: Duration = Duration::from_millis(5);
const WALL: u64 = 1_700_000_000_000;

pub(crate) fn ms(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

/// Encodes an `ITEMS` payload with these entries.
pub(crate) fn items<'a>(entries: impl IntoIterator<Item = &'a SignedPeerEntry>) -> Vec<u8> {
    entries.into_iter().flat_map(|entry| wire::encode(&(0u32, entry.to_unverified()))).collect()
}

/// Encodes an `ITEMS` payload with this entry and a wrong signature.
pub(crate) fn forged(entry: &SignedPeerEntry) -> Vec<u8> {
    let mut payload = items([entry]);
    *payload.last_mut().unwrap() ^= 1;
    payload
}

/// A simulated node: its core, its editable entry, and a record of its actions.
pub(crate) struct Node {
    pub(crate) core: DiscoveryCore,
    pub(crate) local: LocalEntry,
    pub(crate) up: bool,
    /// The skew of the node's wall clock, in milliseconds.
    pub(crate) wall_offset: i64,
    pub(crate) wanted: BTreeSet<PeerId>,
    pub(crate) news: Vec<(News, PeerId)>,
    pub(crate) gone: Vec<PeerId>,
    pub(crate) changed: Vec<PeerId>,
    pub(crate) replies: BTreeMap<u64, Result<(), CommandError>>,
    pub(crate) raises: usize,
    pub(crate) seeks: Vec<Instant>,
    pub(crate) departed: bool,
    pub(crate) sent: BTreeMap<u8, usize>,
    pub(crate) closes: Vec<CloseCode>,
    pub(crate) wants: usize,
    /// The extra addresses that discovery last supplied for dialling each peer.
    pub(crate) sought: BTreeMap<PeerId, Vec<core::net::SocketAddr>>,
    pub(crate) bytes: usize,
    pub(crate) probes: Vec<Probe>,
    pub(crate) is_looking: bool,
    pub(crate) seeds_until: Option<Instant>,
}

/// The simulated nodes, their links, and the messages in flight.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Node>,
    pub(crate) net: Network,
    pub(crate) trace: Vec<String>,
    queue: Schedule<Due>,
    quiet: bool,
    by_id: BTreeMap<PeerId, usize>,
    timers: TimerQueue<usize>,
}

enum Due {
    Event(usize, Input),
    OnLink(usize, LinkId, Input),
    Dial(usize, PeerId),
    Idle(LinkId),
}

impl World {
    pub(crate) fn new(count: usize) -> Self {
        Self::with(count, |_| Config::default())
    }

    pub(crate) fn with(count: usize, config: impl Fn(usize) -> Config) -> Self {
        let mut world = Self::default();
        for n in 0..count {
            world.join(n, config(n));
        }
        world
    }

    /// Returns two connected nodes and their link.
    pub(crate) fn pair() -> (Self, LinkId) {
        let mut world = Self::new(2);
        world.dial(1, 0);
        world.run_for(Duration::from_secs(1));
        let link = world.net.link(0, 1).unwrap();
        (world, link)
    }

    /// Returns nodes that have all discovered each other through the first one.
    pub(crate) fn mesh(count: usize) -> Self {
        let mut world = Self::new(count);
        (1..count).for_each(|n| world.dial(n, 0));
        world.run_for(Duration::from_secs(5));
        assert!(world.converged());
        world
    }

    /// Adds or restarts the node with key `n`.
    pub(crate) fn join(&mut self, n: usize, config: Config) {
        self.join_with_clock(n, config, 0);
    }

    /// Adds or restarts a node whose wall clock is `wall_offset` milliseconds ahead.
    pub(crate) fn join_with_clock(&mut self, n: usize, config: Config, wall_offset: i64) {
        let mut now = self.clock();
        now.wall.0 = now.wall.0.saturating_add_signed(wall_offset);
        let local = LocalEntry::new(network(), key(n), now.wall);
        let seed = Rng::new([n as u8; 32]);
        let core = DiscoveryCore::new(config, network(), local.id(), seed, now);
        let entry = local.signed().clone();
        let node = Node {
            core,
            local,
            up: true,
            wall_offset,
            wanted: BTreeSet::new(),
            news: Vec::new(),
            gone: Vec::new(),
            changed: Vec::new(),
            replies: BTreeMap::new(),
            raises: 0,
            seeks: Vec::new(),
            departed: false,
            sent: BTreeMap::new(),
            closes: Vec::new(),
            wants: 0,
            sought: BTreeMap::new(),
            bytes: 0,
            probes: Vec::new(),
            is_looking: false,
            seeds_until: None,
        };
        if n < self.nodes.len() {
            self.nodes[n] = node;
        } else {
            self.by_id.insert(node.local.id(), n);
            self.nodes.push(node);
        }
        self.step(n, Input::Local(entry));
    }

    pub(crate) fn clock(&self) -> Now {
        Now { mono: self.now, wall: UnixMillis(WALL + self.now.as_millis()) }
    }

    /// Returns the current time as node `n` sees it.
    pub(crate) fn clock_of(&self, n: usize) -> Now {
        let mut now = self.clock();
        now.wall.0 = now.wall.0.saturating_add_signed(self.nodes[n].wall_offset);
        now
    }

    pub(crate) fn id(&self, n: usize) -> PeerId {
        self.nodes[n].local.id()
    }

    pub(crate) fn index(&self, peer: &PeerId) -> Option<usize> {
        self.by_id.get(peer).copied()
    }

    /// Disables the trace, which is too large in big networks.
    pub(crate) fn quiet(&mut self) {
        self.quiet = true;
    }

    pub(crate) fn dial(&mut self, n: usize, to: usize) {
        let peer = EndpointAddr::from(self.id(to));
        self.command(n, 1_000_000 + to as u64, Command::Dial(vec![peer]));
    }

    pub(crate) fn command(&mut self, n: usize, request: u64, command: Command) {
        self.step(n, Input::Command { request: RequestId(request), command });
    }

    pub(crate) fn sync_with(&mut self, n: usize, request: u64, to: PeerId) {
        self.command(n, request, Command::SyncWith(to.into()));
    }

    pub(crate) fn edit(&mut self, n: usize, tag: &str) -> SignedPeerEntry {
        let wall = self.clock_of(n).wall;
        let changed = self.nodes[n].local.edit(wall, |draft| {
            draft.tags().insert(tag.into());
            draft.addrs().insert(([10, 0, 0, 1], n as u16 + 1).into());
        });
        assert!(changed.unwrap());
        let entry = self.nodes[n].local.signed().clone();
        self.step(n, Input::Local(entry.clone()));
        entry
    }

    pub(crate) fn depart(&mut self, n: usize) {
        let tombstone = self.nodes[n].local.depart(self.clock_of(n).wall);
        self.step(n, Input::Depart(tombstone));
    }

    /// Kills a node. Its peers detect the lost links one second later.
    pub(crate) fn kill(&mut self, n: usize) {
        self.nodes[n].up = false;
        self.net.links_of(n).into_iter().for_each(|link| self.lose(link, Duration::from_secs(1)));
    }

    /// Breaks a link. Both ends detect that after the given delay.
    pub(crate) fn lose(&mut self, link: LinkId, after: Duration) {
        let Some((a, b)) = self.net.disconnect(link) else { return };
        for (n, other) in [(a, b), (b, a)] {
            let reason = DownReason::Timeout;
            let event = Input::Disconnected { peer: self.id(other), link, reason };
            self.push(after, Due::Event(n, event));
        }
    }

    /// Cuts (or heals) every path between two sets of nodes.
    pub(crate) fn partition(&mut self, left: &[usize], right: &[usize], cut: bool) {
        for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b))) {
            if !cut {
                self.net.heal(a, b);
                continue;
            }
            self.net.cut(a, b);
            if let Some(link) = self.net.link(a, b) {
                self.lose(link, Duration::from_secs(1));
            }
        }
    }

    /// Hands a frame to a node as if the other end of the link had sent it.
    pub(crate) fn inject(
        &mut self,
        to: usize,
        link: LinkId,
        kind: u8,
        payload: impl Into<bytes::Bytes>,
    ) {
        let peer = self.id(self.net.peer(link, to).unwrap());
        self.step(to, Input::Frame { peer, link, kind, payload: payload.into() });
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = earliest([self.queue.next_at(), self.timers.next()])
            && at <= end
        {
            self.now = self.now.max(at);
            if let Some(due) = self.queue.pop_due(at) {
                self.carry(due);
            } else if let Some(n) = self.timers.pop_due(at) {
                self.step(n, Input::Timeout);
            }
        }
        self.now = end;
    }

    pub(crate) fn step(&mut self, n: usize, event: Input) {
        if !self.nodes[n].up {
            return;
        }
        self.handle(n, event);
    }

    /// Replaces the set of zones in which a node takes part.
    pub(crate) fn enter_zones(&mut self, n: usize, ours: Vec<Presence>) {
        self.handle(n, Input::Zones(ours));
    }

    fn handle(&mut self, n: usize, input: Input) {
        let now = self.clock_of(n);
        let paths = Paths::default();
        let mut out = Outbox::new();
        self.nodes[n].core.handle(Env { now, paths: &paths }, input, &mut out);
        self.timers.set(n, self.nodes[n].core.deadline());
        for action in out.drain() {
            if !self.quiet {
                self.trace.push(format!("{:?} {n} {action:?}", self.now));
            }
            self.act(n, action);
        }
    }

    fn push(&mut self, after: Duration, due: Due) {
        self.queue.push(self.now + after, due);
    }

    fn act(&mut self, n: usize, action: Output) {
        let now = self.clock_of(n);
        let node = &mut self.nodes[n];
        match action {
            Output::Want { peer, addrs } => {
                node.wants += 1;
                node.sought.insert(peer, addrs);
                node.wanted.insert(peer);
                self.push(LATENCY, Due::Dial(n, peer));
            }
            Output::Unwant(peer) => {
                assert!(node.wanted.remove(&peer), "INV-DISC-9");
                let other = self.index(&peer);
                if let Some(link) = other.and_then(|other| self.net.link(n, other)) {
                    self.push(Duration::from_millis(500), Due::Idle(link));
                }
            }
            Output::Send { link, kind, payload } => {
                *node.sent.entry(kind).or_insert(0) += 1;
                node.bytes += payload.len() + HEADER_LEN;
                let Some(to) = self.net.peer(link, n) else { return };
                let bytes = (payload.len() + HEADER_LEN) as u32;
                let peer = self.id(n);
                let frame = Input::Frame { peer, link, kind, payload };
                self.push(LATENCY, Due::OnLink(to, link, frame));
                self.push(LATENCY, Due::OnLink(n, link, Input::Drained { link, bytes }));
            }
            Output::Close { link, code } => {
                node.closes.push(code);
                self.close(n, link, code);
            }
            Output::Retire(link) => self.close(n, link, CloseCode::GRACEFUL_SHUTDOWN),
            Output::Changed(peer) => node.changed.push(peer),
            Output::Publish(Change::Entry { entry, news, .. }) => {
                node.news.extend(news.map(|news| (news, entry.id())));
            }
            Output::Publish(Change::Gone { peer, departed }) => {
                if departed {
                    node.gone.push(peer);
                }
            }
            Output::Publish(Change::Unsigned(_) | Change::UnsignedGone(_)) => {}
            Output::Reply { request, result } => {
                assert!(node.replies.insert(request.0, result).is_none(), "INV-DISC-10");
            }
            Output::Raise { above } => {
                node.raises += 1;
                node.local.correct_dates(node.core.date_correction());
                node.local.raise(now.wall, above);
                let entry = node.local.signed().clone();
                self.push(Duration::ZERO, Due::Event(n, Input::Local(entry)));
            }
            Output::Seek => node.seeks.push(self.now),
            Output::Search(status) => {
                node.is_looking = status.looking == Some(true);
                node.seeds_until = status.seeds_until;
                node.probes.extend(status.probes);
            }
            Output::Count(_) | Output::Role(..) | Output::SearchDue => {}
            Output::Departed => {
                node.departed = true;
                for link in self.net.links_of(n) {
                    self.close(n, link, CloseCode::GRACEFUL_SHUTDOWN);
                }
                self.nodes[n].up = false;
            }
        }
    }

    fn close(&mut self, n: usize, link: LinkId, code: CloseCode) {
        let Some(other) = self.net.peer(link, n) else { return };
        self.net.disconnect(link);
        let (me, peer) = (self.id(n), self.id(other));
        let local = Input::Disconnected { peer, link, reason: DownReason::Local(code) };
        let remote = Input::Disconnected { peer: me, link, reason: DownReason::Closed(code) };
        self.push(Duration::ZERO, Due::Event(n, local));
        self.push(LATENCY, Due::Event(other, remote));
    }

    fn carry(&mut self, due: Due) {
        match due {
            Due::Event(n, event) => self.step(n, event),
            Due::OnLink(n, link, event) => {
                if self.net.links().contains_key(&link) {
                    self.step(n, event);
                }
            }
            Due::Idle(link) => {
                let Some((a, b)) = self.net.links().get(&link).copied() else { return };
                let (ida, idb) = (self.id(a), self.id(b));
                if !self.nodes[a].wanted.contains(&idb) && !self.nodes[b].wanted.contains(&ida) {
                    self.close(a, link, CloseCode::IDLE);
                }
            }
            Due::Dial(n, peer) => self.connect(n, peer),
        }
    }

    fn connect(&mut self, n: usize, peer: PeerId) {
        if !self.nodes[n].up || !self.nodes[n].wanted.contains(&peer) {
            return;
        }
        let reachable = self.index(&peer).filter(|other| {
            self.nodes[*other].up && !self.nodes[*other].departed && !self.net.is_cut(n, *other)
        });
        let Some(other) = reachable else {
            self.push(Duration::from_millis(700), Due::Dial(n, peer));
            return self.step(n, Input::Unreachable { peer, foreign: false });
        };
        if self.net.link(n, other).is_some() {
            // Check again later, because a wanted link is redialled when it is lost.
            return self.push(Duration::from_millis(500), Due::Dial(n, peer));
        }
        let link = self.net.connect(n, other);
        for (at, from, side) in [(n, other, Side::Dialer), (other, n, Side::Listener)] {
            let entry = self.nodes[from].local.signed().clone();
            let event = Input::Connected { peer: self.id(from), link, side, entry };
            self.push(LATENCY, Due::OnLink(at, link, event));
        }
        self.push(Duration::from_millis(500), Due::Dial(n, peer));
    }

    /// True if `n` sees `other` with its latest entry.
    pub(crate) fn sees(&self, n: usize, other: usize) -> bool {
        let latest = self.nodes[other].local.signed();
        self.nodes[n].core.catalog().signed(&latest.id()) == Some(latest)
    }

    /// Returns true if every running node's catalog holds exactly the other running nodes.
    pub(crate) fn converged(&self) -> bool {
        let up: Vec<usize> = (0..self.nodes.len()).filter(|n| self.nodes[*n].up).collect();
        up.iter().all(|n| {
            self.nodes[*n].core.catalog().signed_count() == up.len() - 1
                && up.iter().all(|other| n == other || self.sees(*n, *other))
        })
    }
}
