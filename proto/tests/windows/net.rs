//! Whole nodes on links with a rate and a delay, in virtual time.
//!
//! A link serves its channels in turn and has no queue of its own. As real drivers may, it reports
//! drained bytes only in steps of `DRAIN_REPORT`.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mosaik_proto::{
    Core as _, Outbox,
    discovery::{Command, Draft, EndpointAddr, LocalEntry},
    ids::{ChannelId, LinkId, RequestId, Side},
    limits,
    links::DownReason,
    node::{Action, Config, Event, NodeCore, Output},
    time::Instant,
    wire::CloseCode,
};

use crate::{
    apps::Apps,
    common::{WALL, clock, local, network},
};

pub(crate) const MIB: u64 = 1024 * 1024;
/// The interval at which links and applications act.
pub(crate) const TICK: Duration = Duration::from_millis(1);
/// The minimum number of bytes that a channel sends in its turn.
const PACKET: usize = 1_200;

/// The properties of every link, in each direction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Path {
    /// Bytes per tick.
    pub(crate) rate: usize,
    pub(crate) rtt: Duration,
    /// One packet in this many is lost, in both directions. Its retransmission takes two round trips
    /// and delays the packets behind it.
    pub(crate) loss_every: Option<usize>,
}

pub(crate) fn path(mbit: usize, rtt_ms: u64) -> Path {
    Path { rate: mbit * 125, rtt: Duration::from_millis(rtt_ms), loss_every: None }
}

/// One direction of a link.
#[derive(Default)]
struct Wire {
    /// The channels with bytes to send, in the order of their turns.
    turns: VecDeque<ChannelId>,
    arrivals: VecDeque<(Instant, Event)>,
    packets: usize,
}

/// One end of a channel.
struct End {
    other: (usize, ChannelId),
    unsent: VecDeque<Bytes>,
    unreported: u64,
}

pub(crate) struct Net {
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<NodeCore>,
    pub(crate) apps: Vec<Apps>,
    /// The most memory that each node has reserved.
    pub(crate) peak: Vec<u64>,
    /// The codes with which channels were closed.
    pub(crate) closed: Vec<CloseCode>,
    path: Path,
    entries: Vec<LocalEntry>,
    links: BTreeMap<LinkId, (usize, usize)>,
    wires: BTreeMap<(usize, usize), Wire>,
    ends: BTreeMap<(usize, ChannelId), End>,
    next_id: u64,
}

impl Net {
    /// Starts connected nodes with this memory budget each.
    pub(crate) fn new(nodes: u8, path: Path, budget: u64) -> Self {
        Self::with_budgets(&vec![budget; nodes.into()], path)
    }

    /// Starts a connected node for each memory budget.
    pub(crate) fn with_budgets(budgets: &[u64], path: Path) -> Self {
        let nodes = budgets.len() as u8;
        let name = |node| char::from(b'a' + node).to_string();
        let entries: Vec<_> = (0..nodes).map(|node| local(&name(node), network(), WALL)).collect();
        let start = |(seed, entry): (u8, &LocalEntry)| {
            let now = clock(Instant::ZERO);
            NodeCore::new(Config::default(), network(), entry.id(), [seed; 32], now)
                .with_memory_budget(budgets[usize::from(seed)])
        };
        let mut net = Self {
            now: Instant::ZERO,
            nodes: (0..).zip(&entries).map(start).collect(),
            apps: entries.iter().map(|_| Apps::default()).collect(),
            peak: vec![0; entries.len()],
            closed: Vec::new(),
            path,
            entries,
            links: BTreeMap::new(),
            wires: BTreeMap::new(),
            ends: BTreeMap::new(),
            next_id: 0,
        };
        (0..net.nodes.len()).for_each(|node| net.edit(node, |_| {}));
        let peers = net.entries[1..].iter().map(|entry| EndpointAddr::from(entry.id())).collect();
        net.step(0, Event::Discovery { request: RequestId(1), command: Command::Dial(peers) });
        net.run_ms(2_000);
        net
    }

    /// Changes a node's advertised entry.
    pub(crate) fn edit(&mut self, node: usize, edit: impl FnOnce(&mut Draft<'_>)) {
        self.entries[node].edit(clock(self.now).wall, edit).unwrap();
        self.step(node, Event::LocalEntry(self.entries[node].signed().clone()));
    }

    /// Handles an event, and the application's immediate reactions to it.
    pub(crate) fn step(&mut self, node: usize, event: Event) {
        let (mut events, mut out) = (VecDeque::from([event]), Outbox::new());
        while let Some(event) = events.pop_front() {
            self.nodes[node].handle(clock(self.now), event, &mut out);
            self.peak[node] = self.peak[node].max(self.nodes[node].memory_reserved());
            for output in out.drain() {
                if let Output::Action(action) = &output {
                    self.transport(node, action);
                }
                self.apps[node].on_output(output, self.now, &mut events);
            }
            if events.is_empty() {
                events.extend(self.apps[node].next_offer());
            }
        }
    }

    pub(crate) fn run_ms(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now + TICK;
            for pair in self.wires.keys().copied().collect::<Vec<_>>() {
                self.transmit(pair);
                self.receive(pair);
            }
            for node in 0..self.nodes.len() {
                if self.nodes[node].deadline().is_some_and(|at| at <= self.now) {
                    self.step(node, Event::Timeout);
                }
                self.apps[node].tick().into_iter().for_each(|event| self.step(node, event));
            }
        }
    }

    /// Returns the bytes that wait in the channels of a node.
    pub(crate) fn unsent(&self, node: usize) -> u64 {
        let ends = self.ends.iter().filter(|((owner, _), _)| *owner == node);
        ends.flat_map(|(_, end)| &end.unsent).map(|chunk| chunk.len() as u64).sum()
    }

    /// Ends all links, and drops the data in flight.
    pub(crate) fn cut(&mut self) {
        self.wires.clear();
        self.ends.clear();
        for (link, pair) in std::mem::take(&mut self.links) {
            for node in <[usize; 2]>::from(pair) {
                self.step(node, Event::LinkDown { link, reason: DownReason::Timeout });
            }
        }
    }

    fn send(&mut self, pair: (usize, usize), event: Event) {
        let wire = self.wires.entry(pair).or_default();
        let mut at = self.now + self.path.rtt / 2;
        if let (Event::Data { chunk, .. }, Some(every)) = (&event, self.path.loss_every) {
            wire.packets += chunk.len().div_ceil(PACKET);
            if wire.packets >= every {
                (wire.packets, at) = (wire.packets % every, at + 2 * self.path.rtt);
            }
        }
        wire.arrivals.push_back((at, event));
    }

    fn receive(&mut self, pair: (usize, usize)) {
        let now = self.now;
        while let Some(wire) = self.wires.get_mut(&pair)
            && let Some((_, event)) = wire.arrivals.pop_front_if(|(at, _)| *at <= now)
        {
            self.step(pair.1, event);
        }
    }

    fn transmit(&mut self, pair: (usize, usize)) {
        let mut left = self.path.rate;
        while left > 0
            && let Some(wire) = self.wires.get_mut(&pair)
            && let Some(channel) = wire.turns.pop_front()
        {
            let Some(end) = self.ends.get_mut(&(pair.0, channel)) else { continue };
            let Some(first) = end.unsent.front_mut() else { continue };
            let turn = (self.path.rate / (wire.turns.len() + 1)).max(PACKET);
            let chunk = first.split_to(first.len().min(left).min(turn));
            end.unsent.pop_front_if(|first| first.is_empty());
            wire.turns.extend((!end.unsent.is_empty()).then_some(channel));
            left -= chunk.len();
            end.unreported += chunk.len() as u64;
            let due = end.unreported >= limits::DRAIN_REPORT;
            let drained = due.then(|| std::mem::take(&mut end.unreported) as u32);
            let data = Event::Data { channel: end.other.1, chunk };
            self.send(pair, data);
            if let Some(bytes) = drained {
                self.step(pair.0, Event::Drained { channel, bytes });
            }
        }
    }

    fn transport(&mut self, node: usize, action: &Action) {
        self.next_id += 1;
        match *action {
            Action::Dial { peer, .. } => {
                let other = self.entries.iter().position(|entry| entry.id() == peer).unwrap();
                let (link, rtt) = (LinkId(self.next_id), self.path.rtt);
                self.links.insert(link, (node, other));
                for (from, to, side) in [(other, node, Side::Dialer), (node, other, Side::Listener)]
                {
                    let (peer, binding) = (self.entries[from].id(), [link.0 as u8; 32]);
                    self.send((from, to), Event::LinkUp { link, peer, side, rtt, binding });
                }
            }
            Action::OpenChannel { link, channel, .. } => {
                let Some(&(a, b)) = self.links.get(&link) else { return };
                let theirs = (if a == node { b } else { a }, ChannelId::driver(self.next_id));
                for (end, other) in [((node, channel), theirs), (theirs, (node, channel))] {
                    self.ends.insert(end, End { other, unsent: VecDeque::new(), unreported: 0 });
                }
                self.send((node, theirs.0), Event::ChannelUp { link, channel: theirs.1 });
            }
            Action::Write { channel, head, ref body } => {
                let Some(end) = self.ends.get_mut(&(node, channel)) else { return };
                if end.unsent.is_empty() {
                    self.wires.entry((node, end.other.0)).or_default().turns.push_back(channel);
                }
                let parts = [Bytes::copy_from_slice(head.as_slice()), body.clone()];
                end.unsent.extend(parts.into_iter().filter(|part| !part.is_empty()));
            }
            Action::CloseChannel { channel, code } => {
                self.closed.push(code);
                let Some(End { other, .. }) = self.ends.remove(&(node, channel)) else { return };
                let reason = DownReason::Closed(code);
                self.send((node, other.0), Event::ChannelDown { channel: other.1, reason });
            }
            Action::CloseLink { link, code } => {
                let Some((a, b)) = self.links.remove(&link) else { return };
                let (other, reason) = (if a == node { b } else { a }, DownReason::Closed(code));
                self.send((node, other), Event::LinkDown { link, reason });
            }
            _ => {}
        }
    }
}
