//! The schedule of a node's Mainline DHT operations: looking up its network, announcing itself and
//! publishing its record.
//!
//! This core runs separately from the [`NodeCore`](crate::node::NodeCore) and only decides when to act. The
//! driver implements the DHT protocol.

#[cfg(test)]
mod tests;

use alloc::{collections::BTreeSet, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use crate::{
    core::{Core, Outbox},
    ids::{NetworkId, PeerId},
    limits,
    reach::{Reachability, RelayMode, is_private},
    rng::Rng,
    support::sorted::SortedMap,
    time::{Instant, TimerQueue},
};

/// The backoff in seconds between lookups of a node without peers. The last value repeats.
const BACKOFF_SECONDS: [u64; 8] = [5, 10, 15, 60, 120, 240, 480, 900];
/// The number of initial lookups made even by a connected node, whose peers may all be on its own
/// host.
const INITIAL_LOOKUPS: usize = 4;
/// The interval at which, on average, one node of a network looks for disconnected partitions.
const PARTITION_CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// The interval between announcements. DHT nodes keep one for about twice as long.
const ANNOUNCE_INTERVAL: Duration = Duration::from_mins(15);
/// The interval at which the record is republished. DHT nodes may drop it after two hours.
const PUBLISH_INTERVAL: Duration = Duration::from_mins(60);
/// The delay before a write, which lets connections come up and batches further changes.
const WRITE_DELAY: Duration = Duration::from_secs(1);

/// The longest random delay before the first lookup, so that nodes that start together do not send
/// one burst.
const START_JITTER_MS: u64 = 1_000;
/// The longest random delay before a connected node publishes its record. Many nodes may share an
/// IP address, and libtorrent bans one that sends 50 packets within 10 s.
const PUBLISH_JITTER_MS: u64 = 20_000;

/// Returns the info hash under which the nodes of a network are announced (REACH-22). Pass each
/// of the node's [discovery ids](crate::links::Policy::discovery_ids).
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

/// Returns true if an address from the DHT may be dialled (REACH-22). Private addresses are allowed
/// only if all `bootstrap` nodes are private, so that the internet cannot direct a node at its own
/// LAN.
#[must_use]
pub fn may_try(addr: &SocketAddr, bootstrap: &[SocketAddr]) -> bool {
    let (ip, private_dht) =
        (addr.ip().to_canonical(), bootstrap.iter().all(|node| is_private(node.ip())));
    addr.port() != 0
        && !ip.is_unspecified()
        && !ip.is_multicast()
        && (private_dht || !is_private(ip))
}

/// A node's DHT record, which anyone who knows the node's id can read (REACH-23).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The public addresses at which the node can be dialled.
    pub addrs: BTreeSet<SocketAddr>,
    /// The peers that introduce or relay connections to the node.
    pub via: Vec<PeerId>,
}

/// The node state that the [`Schedule`] reads while it handles an event.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The current time.
    pub now: Instant,
    /// The node's addresses and links.
    pub reach: &'a Reachability,
    /// The number of known members, this node included.
    pub members: usize,
    /// The number of known members that are publicly reachable.
    pub open: usize,
}

/// An event for the [`Schedule`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A deadline may have passed, or the [`Env`] has changed.
    Changed,
    /// The node wants to connect to this peer but has no address for it.
    Wanted(PeerId),
    /// A lookup has finished and its addresses have been probed.
    LookedUp,
    /// An announcement or a record was stored in the DHT.
    Written,
    /// The announcement could not be stored.
    AnnounceFailed,
    /// The record could not be stored.
    PublishFailed,
    /// The network's [discovery ids](crate::links::Policy::discovery_ids) have changed.
    Renamed,
}

/// An operation on the DHT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Probe the addresses announced under the [`info_hash`], then report [`Event::LookedUp`].
    LookUp,
    /// Announce this port under the [`info_hash`]. The DHT adds the IP address that it sees.
    Announce(u16),
    /// Store this record under the node's key.
    Publish(Record),
    /// Dial the addresses in this peer's record and in the records of its relays.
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
    /// The number of lookups since the node started, changed its address or lost its last link.
    looks: usize,
    /// The number of consecutive failed writes.
    failures: usize,
    /// The IPv4 address whose port is announced.
    announced: Option<SocketAddr>,
    record: Record,
    /// True if the pending publication has already had its random delay.
    publish_delayed: bool,
    /// For each peer whose record was read: the number of reads and the earliest time of the next.
    sought: SortedMap<PeerId, (usize, Instant)>,
}

impl Schedule {
    /// Creates a schedule whose first operation is a lookup, at a random time within a second.
    #[must_use]
    pub fn new(mut rng: Rng, now: Instant) -> Self {
        let mut timers = TimerQueue::new();
        timers.set(Timer::LookUp, Some(now + Duration::from_millis(rng.below(START_JITTER_MS))));
        let (record, sought) = Default::default();
        Self {
            rng,
            timers,
            alone: true,
            looks: 0,
            failures: 0,
            announced: None,
            record,
            publish_delayed: false,
            sought,
        }
    }

    /// Schedules operations earlier if the node's addresses or connectivity have changed.
    fn follow(&mut self, Env { now, reach, .. }: Env<'_>) {
        let (alone, announced) =
            (reach.links.is_empty(), dialable(reach).find(SocketAddr::is_ipv4));
        if alone && (!self.alone || announced != self.announced) {
            self.looks = 0;
            self.advance(Timer::LookUp, now + WRITE_DELAY);
        }
        if announced != self.announced && self.timers.at(&Timer::Announce).is_some() {
            self.advance(Timer::Announce, now + WRITE_DELAY);
        }
        let addrs = dialable(reach)
            .filter(|addr| !is_private(addr.ip()))
            .take(limits::ADDRS_PER_PEER)
            .collect();
        let record = Record { addrs, via: reach.via.clone() };
        if record != self.record {
            self.advance(Timer::Publish, now + WRITE_DELAY);
        }
        (self.alone, self.announced, self.record) = (alone, announced, record);
    }

    /// Sets a timer, unless it is already set to an earlier time.
    fn advance(&mut self, timer: Timer, at: Instant) {
        self.timers.set(timer, Some(self.timers.at(&timer).map_or(at, |set| set.min(at))));
    }

    fn on_failed(&mut self, timer: Timer, now: Instant) {
        self.advance(timer, now + backoff(self.failures));
        self.failures += 1;
    }

    fn on_wanted(&mut self, peer: PeerId, now: Instant, out: &mut Outbox<Operation>) {
        if self.sought.len() >= limits::DHT_SOUGHT {
            self.sought.retain(|other, (_, again)| *again > now || *other == peer);
        }
        let (tries, again) = self.sought.get(&peer).copied().unwrap_or((0, now));
        if again <= now && (tries > 0 || self.sought.len() < limits::DHT_SOUGHT) {
            self.sought.insert(peer, (tries + 1, now + backoff(tries)));
            out.push(Operation::Resolve(peer));
        }
    }

    /// Emits the operation of an expired timer. Returns the delay until the timer fires again.
    fn on_timer(&mut self, timer: Timer, env: Env<'_>, out: &mut Outbox<Operation>) -> Duration {
        match timer {
            Timer::LookUp => {
                let few = if self.looks < INITIAL_LOOKUPS { limits::DHT_LISTED } else { 1 };
                if self.alone || self.looks == 0 || self.is_drawn(few, env.members) {
                    out.push(Operation::LookUp);
                }
                self.looks += 1;
                if self.alone || self.looks < INITIAL_LOOKUPS {
                    backoff(self.looks - 1)
                } else {
                    self.rng.jittered(PARTITION_CHECK_INTERVAL, 10)
                }
            }
            Timer::Announce => {
                if self.alone || self.is_drawn(limits::DHT_LISTED, env.open) {
                    out.extend(
                        self.announced.map(|announced| Operation::Announce(announced.port())),
                    );
                }
                self.rng.jittered(ANNOUNCE_INTERVAL, 15)
            }
            Timer::Publish if !self.alone && !self.publish_delayed => {
                self.publish_delayed = true;
                Duration::from_millis(self.rng.below(PUBLISH_JITTER_MS))
            }
            Timer::Publish => {
                self.publish_delayed = false;
                // Storing a signed record would tell DHT nodes the IP address of a hidden node's key.
                if env.reach.mode != RelayMode::Only {
                    out.push(Operation::Publish(self.record.clone()));
                }
                self.rng.jittered(PUBLISH_INTERVAL, 12)
            }
        }
    }

    /// Returns true with probability `few / all`.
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
            // Announce only after the first lookup, because until then every node appears to be
            // alone.
            Event::LookedUp if self.timers.at(&Timer::Announce).is_none() => {
                self.advance(Timer::Announce, env.now + WRITE_DELAY)
            }
            Event::Changed | Event::LookedUp => {}
            Event::Wanted(peer) => self.on_wanted(peer, env.now, out),
            Event::Renamed => {
                self.looks = 0;
                self.advance(Timer::LookUp, env.now + WRITE_DELAY);
                if self.timers.at(&Timer::Announce).is_some() {
                    self.advance(Timer::Announce, env.now + WRITE_DELAY);
                }
            }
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

fn backoff(tries: usize) -> Duration {
    Duration::from_secs(BACKOFF_SECONDS[tries.min(BACKOFF_SECONDS.len() - 1)])
}

/// Returns the addresses that may be published, the most reliable first. A node whose reachability
/// is untested counts as reachable, because otherwise the first node of a network could never be
/// found.
fn dialable(reach: &Reachability) -> impl Iterator<Item = SocketAddr> {
    let open = reach.open != Some(false) && reach.mode != RelayMode::Only;
    let interfaces =
        |loopback| reach.interfaces.iter().filter(move |addr| addr.ip().is_loopback() == loopback);
    let outer = reach.confirmed.iter().chain(&reach.stated).chain(&reach.mapped);
    outer.chain(interfaces(false)).chain(interfaces(true)).copied().filter(move |_| open)
}
