//! The use of the Mainline DHT: when a node looks its network up, announces itself, and publishes its record.
//!
//! The host speaks the DHT's protocol; this core stands beside the [`Node`](crate::node::Node) and only says when.

#[cfg(test)]
mod tests;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};

use crate::{
    core::{Core, Outbox},
    ids::{NetworkId, PeerId},
    limits,
    reach::{Reachability, RelayMode, is_private},
    rng::Rng,
    time::{Instant, TimerQueue},
};

/// Seconds between the look-ups of a node that is alone; the last one repeats.
const LONELY: [u64; 8] = [5, 10, 15, 60, 120, 240, 480, 900];
/// Look-ups that are made in company too, which may be no more than the nodes of one host.
const EARLY: usize = 4;
/// Interval in which one node of a network looks for other parts of it.
const ISLANDS: Duration = Duration::from_mins(10);
/// Interval of announcements; nodes of the DHT keep one for about twice as long.
const ANNOUNCE: Duration = Duration::from_mins(15);
/// Interval of records; nodes of the DHT may drop one after two hours.
const PUBLISH: Duration = Duration::from_mins(60);
/// Delay before a write, in which links come up and further changes join it.
const SETTLE: Duration = Duration::from_secs(1);

/// REACH-22: the key under which the nodes of a network are announced.
#[must_use]
pub fn info_hash(network: &NetworkId) -> [u8; 20] {
    let mut hash = [0; 20];
    blake3::Hasher::new()
        .update(b"mosaik dht 1")
        .update(network.as_bytes())
        .finalize_xof()
        .fill(&mut hash);
    hash
}

/// REACH-22: true if an address from the DHT that is entered at `bootstrap` may be tried. Strangers on the internet
/// must not point a node at its own local network.
#[must_use]
pub fn may_try(addr: &SocketAddr, bootstrap: &[SocketAddr]) -> bool {
    let (ip, private_dht) =
        (addr.ip().to_canonical(), bootstrap.iter().all(|node| is_private(node.ip())));
    addr.port() != 0
        && !ip.is_unspecified()
        && !ip.is_multicast()
        && (private_dht || !is_private(ip))
}

/// REACH-23: the record of a node, which everybody who knows its id can read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The public addresses at which the node can be dialled.
    pub addrs: BTreeSet<SocketAddr>,
    /// The members through which it is called.
    pub via: Vec<PeerId>,
}

/// The facts of one step.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The present moment.
    pub now: Instant,
    /// The node's addresses and links.
    pub reach: &'a Reachability,
    /// The number of known members, this node included.
    pub members: usize,
    /// The number of those that strangers can dial.
    pub open: usize,
}

/// An event for the [`Schedule`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A deadline may have passed, or the facts have changed.
    Changed,
    /// The node wants a link to a peer of which it knows no address.
    Wanted(PeerId),
    /// A look-up is over, and what it found was tried.
    LookedUp,
    /// The DHT took an announcement or a record.
    Written,
    /// The DHT did not take the announcement.
    AnnounceFailed,
    /// The DHT did not take the record.
    PublishFailed,
}

/// An operation on the DHT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Try those who are announced under the [`info_hash`]; answered by [`Event::LookedUp`].
    LookUp,
    /// Announce this port under the [`info_hash`]. The DHT adds the IP address that it sees.
    Announce(u16),
    /// Store this record under the node's key.
    Publish(Record),
    /// Try the addresses in the record of this peer, or else those of its `via`.
    Resolve(PeerId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    LookUp,
    Announce,
    Publish,
}

/// The schedule of one node's operations on the DHT.
#[derive(Debug)]
pub struct Schedule {
    rng: Rng,
    timers: TimerQueue<Timer>,
    alone: bool,
    /// Look-ups since the node began, moved, or lost its last link.
    looks: usize,
    /// Writes that failed in a row.
    failures: usize,
    /// The IPv4 address whose port is announced.
    door: Option<SocketAddr>,
    record: Record,
    /// For each peer that was resolved: how often, and when it may be again.
    sought: BTreeMap<PeerId, (usize, Instant)>,
}

impl Schedule {
    /// A schedule that begins with a look-up.
    #[must_use]
    pub fn new(rng: Rng, now: Instant) -> Self {
        let mut timers = TimerQueue::new();
        timers.set(Timer::LookUp, Some(now));
        let (record, sought) = Default::default();
        Self { rng, timers, alone: true, looks: 0, failures: 0, door: None, record, sought }
    }

    /// Brings operations forward for what has changed.
    fn follow(&mut self, Env { now, reach, .. }: Env<'_>) {
        let (alone, door) = (reach.links.is_empty(), dialable(reach).find(SocketAddr::is_ipv4));
        if alone && (!self.alone || door != self.door) {
            self.looks = 0;
            self.advance(Timer::LookUp, now + SETTLE);
        }
        if door != self.door && self.timers.at(&Timer::Announce).is_some() {
            self.advance(Timer::Announce, now + SETTLE);
        }
        let addrs = dialable(reach)
            .filter(|addr| !is_private(addr.ip()))
            .take(limits::ADDRS_PER_PEER)
            .collect();
        let record = Record { addrs, via: reach.via.clone() };
        if record != self.record {
            self.advance(Timer::Publish, now + SETTLE);
        }
        (self.alone, self.door, self.record) = (alone, door, record);
    }

    /// Sets a timer, unless it is due earlier.
    fn advance(&mut self, timer: Timer, at: Instant) {
        self.timers.set(timer, Some(self.timers.at(&timer).map_or(at, |set| set.min(at))));
    }

    fn on_failed(&mut self, timer: Timer, now: Instant) {
        self.advance(timer, now + pause(self.failures));
        self.failures += 1;
    }

    fn on_wanted(&mut self, peer: PeerId, now: Instant, out: &mut Outbox<Operation>) {
        if self.sought.len() >= limits::DHT_SOUGHT {
            self.sought.retain(|other, (_, again)| *again > now || *other == peer);
        }
        let (tries, again) = self.sought.get(&peer).copied().unwrap_or((0, now));
        if again <= now && (tries > 0 || self.sought.len() < limits::DHT_SOUGHT) {
            self.sought.insert(peer, (tries + 1, now + pause(tries)));
            out.push(Operation::Resolve(peer));
        }
    }

    /// Does what is due. Returns the time until it is due again.
    fn on_timer(&mut self, timer: Timer, env: Env<'_>, out: &mut Outbox<Operation>) -> Duration {
        match timer {
            Timer::LookUp => {
                let few = if self.looks < EARLY { limits::DHT_LISTED } else { 1 };
                if self.alone || self.looks == 0 || self.is_drawn(few, env.members) {
                    out.push(Operation::LookUp);
                }
                self.looks += 1;
                if self.alone || self.looks < EARLY {
                    pause(self.looks - 1)
                } else {
                    self.rng.jittered(ISLANDS, 10)
                }
            }
            Timer::Announce => {
                if self.alone || self.is_drawn(limits::DHT_LISTED, env.open) {
                    out.extend(self.door.map(|door| Operation::Announce(door.port())));
                }
                self.rng.jittered(ANNOUNCE, 15)
            }
            Timer::Publish => {
                out.push(Operation::Publish(self.record.clone()));
                self.rng.jittered(PUBLISH, 12)
            }
        }
    }

    /// True for `few` out of `all` nodes, on average.
    fn is_drawn(&mut self, few: usize, all: usize) -> bool {
        self.rng.below(all.max(1) as u64) < few as u64
    }
}

impl Core for Schedule {
    type Env<'a> = Env<'a>;
    type Event = Event;
    type Action = Operation;

    fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Operation>) {
        self.follow(env);
        match event {
            // Before its first look-up every node takes itself for the only one.
            Event::LookedUp if self.timers.at(&Timer::Announce).is_none() => {
                self.advance(Timer::Announce, env.now + SETTLE)
            }
            Event::Changed | Event::LookedUp => {}
            Event::Wanted(peer) => self.on_wanted(peer, env.now, out),
            Event::Written => self.failures = 0,
            Event::AnnounceFailed => self.on_failed(Timer::Announce, env.now),
            Event::PublishFailed => self.on_failed(Timer::Publish, env.now),
        }
        while let Some(timer) = self.timers.pop_due(env.now) {
            let again = self.on_timer(timer, env, out);
            self.timers.set(timer, Some(env.now + again));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }
}

fn pause(tries: usize) -> Duration {
    Duration::from_secs(LONELY[tries.min(LONELY.len() - 1)])
}

/// The addresses that strangers may be given, the surest first. A node that nobody has checked counts as open, or the
/// first of a network would never be found.
fn dialable(reach: &Reachability) -> impl Iterator<Item = SocketAddr> {
    let open = reach.open != Some(false) && reach.mode != RelayMode::Only;
    let interfaces =
        |loopback| reach.interfaces.iter().filter(move |addr| addr.ip().is_loopback() == loopback);
    let outer = reach.confirmed.iter().chain(&reach.stated).chain(&reach.mapped);
    outer.chain(interfaces(false)).chain(interfaces(true)).copied().filter(move |_| open)
}
