//! A transport with a fixed delay for whole node cores.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    Core as _,
    discovery::{Command, Draft, EndpointAddr, LocalEntry},
    ids::{RequestId, Side},
    links::{DialError, DownReason},
    node::{Action, Config, Event, NodeCore},
    time::Instant,
};

use super::{Network, Schedule, written};
use crate::peers::{WALL, clock, local, network};

/// Node cores, and the events in flight between them.
///
/// A harness takes events from [`next_event`](Self::next_event), passes each to its core, and gives
/// the resulting actions to [`execute`](Self::execute).
#[derive(Debug, Default)]
pub struct Nodes {
    /// The virtual time.
    pub now: Instant,
    /// The core of each node.
    pub cores: Vec<NodeCore>,
    /// The peer record of each node.
    pub entries: Vec<LocalEntry>,
    /// The links and channels between the nodes.
    pub net: Network,
    /// The events in flight, each with the node that receives it.
    pub queue: Schedule<(usize, Event)>,
    /// The nodes that cannot be dialed and receive no events.
    pub dead: BTreeSet<usize>,
    /// The time that each event is in flight.
    pub delay: Duration,
    /// The round-trip time that new links report.
    pub rtt: Duration,
}

impl Nodes {
    /// Creates unconnected nodes with these [names](crate::peers) and the default configuration.
    pub fn new(names: &[&str], seed: u8, delay: Duration, rtt: Duration) -> Self {
        let entries: Vec<_> = names.iter().map(|name| local(name, network(), WALL)).collect();
        let start = |entry: &LocalEntry| {
            NodeCore::new(
                Config::default(),
                network(),
                entry.id(),
                [seed; 32],
                clock(Instant::ZERO),
            )
        };
        Self { cores: entries.iter().map(start).collect(), entries, delay, rtt, ..Self::default() }
    }

    /// Edits a node's peer record, and returns the event that passes it to the node's core.
    pub fn edit(&mut self, node: usize, edit: impl FnOnce(&mut Draft<'_>)) -> Event {
        self.entries[node].edit(clock(self.now).wall, edit).expect("the record is small enough");
        Event::LocalEntry(self.entries[node].signed().clone())
    }

    /// Returns the event that makes a core dial this node.
    pub fn dial(&self, node: usize) -> Event {
        let command = Command::Dial(vec![EndpointAddr::from(self.entries[node].id())]);
        Event::Discovery { request: RequestId(node as u64), command }
    }

    /// Advances time to the next event and returns it, or to `end` if none is due until then.
    ///
    /// When a timer is due, every node gets a timeout, so that cores also see early timeouts.
    pub fn next_event(&mut self, end: Instant) -> Option<(usize, Event)> {
        loop {
            match self.queue.pop_due(self.now) {
                Some((node, _)) if self.dead.contains(&node) => continue,
                Some(event) => return Some(event),
                None => {}
            }
            let alive = (0..self.cores.len()).filter(|node| !self.dead.contains(node));
            let timer = alive.filter_map(|node| self.cores[node].deadline()).min();
            let due = self.queue.next_at();
            let Some(next) = due.into_iter().chain(timer).min().filter(|at| *at <= end) else {
                self.now = end;
                return None;
            };
            self.now = self.now.max(next);
            if due != Some(next) {
                let nodes = 0..self.cores.len();
                nodes.for_each(|node| self.queue.push(self.now, (node, Event::Timeout)));
            }
        }
    }

    /// Executes an action of a node if it concerns the transport, and ignores it otherwise.
    pub fn execute(&mut self, node: usize, action: &Action) {
        match *action {
            Action::Dial { peer, .. } => {
                match self.entries.iter().position(|entry| entry.id() == peer) {
                    Some(other) if !self.dead.contains(&other) => self.connect(node, other),
                    _ => self.send(node, Event::DialFailed { peer, reason: DialError::Timeout }),
                }
            }
            Action::OpenChannel { link, channel, .. } => {
                let Some((other, channel)) = self.net.open(link, (node, channel)) else { return };
                self.send(other, Event::ChannelUp { link, channel });
            }
            Action::Write { channel, head, ref body } => {
                let Some((_, (other, theirs))) = self.net.route((node, channel)) else { return };
                let chunk = written(head, body);
                let bytes = chunk.len() as u32;
                self.send(other, Event::Data { channel: theirs, chunk });
                self.send(node, Event::Drained { channel, bytes });
            }
            Action::CloseChannel { channel, code } => {
                let Some((_, (other, channel))) = self.net.route((node, channel)) else { return };
                self.send(other, Event::ChannelDown { channel, reason: DownReason::Closed(code) });
            }
            Action::CloseLink { link, code } => {
                let Some(other) = self.net.peer(link, node) else { return };
                self.net.disconnect(link);
                self.send(other, Event::LinkDown { link, reason: DownReason::Closed(code) });
            }
            _ => {}
        }
    }

    /// Establishes a link, and reports it to both nodes.
    pub fn connect(&mut self, dialer: usize, listener: usize) {
        let (link, rtt) = (self.net.connect(dialer, listener), self.rtt);
        for (at, of, side) in [(dialer, listener, Side::Dialer), (listener, dialer, Side::Listener)]
        {
            let (peer, binding) = (self.entries[of].id(), [link.0 as u8; 32]);
            self.send(at, Event::LinkUp { link, peer, side, rtt, binding });
        }
    }

    /// Breaks all links of a node, and drops the data in flight on them.
    pub fn lose_links(&mut self, node: usize) {
        for link in self.net.links_of(node) {
            let (a, b) = self.net.disconnect(link).expect("the link was just listed");
            let ends = [self.net.ends(link, a), self.net.ends(link, b)].concat();
            let lost = self.queue.extract(|(at, event)| {
                matches!(event, Event::Data { channel, .. } | Event::Drained { channel, .. }
                    if ends.contains(&(*at, *channel)))
            });
            lost.for_each(drop);
            ends.into_iter().for_each(|end| _ = self.net.close(end));
            for at in [a, b] {
                self.send(at, Event::LinkDown { link, reason: DownReason::Timeout });
            }
        }
    }

    fn send(&mut self, to: usize, event: Event) {
        self.queue.push(self.now + self.delay, (to, event));
    }
}
