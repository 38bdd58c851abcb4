//! The schedule of a node's Mainline DHT operations: looking up its network, announcing itself and
//! publishing its record.
//!
//! This core runs separately from the [`NodeCore`](crate::node::NodeCore) and only decides when to act. The
//! module `rpc` implements the DHT protocol.

pub mod rpc;
#[cfg(test)]
mod tests;

use alloc::{collections::BTreeSet, vec::Vec};
use core::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use crate::{
    core::{Core, Outbox},
    ids::{NetworkId, PeerId},
    limits,
    reach::{Reachability, RelayMode, is_private},
    rng::Rng,
    support::sorted::SortedMap,
    time::{Instant, TimerQueue},
};

/// The time before a guest's first packet. Each command of a script is a new process, so only this
/// keeps a loop of commands below the DHT's rate limit.
const GUEST_DELAY: Duration = Duration::from_millis(750);
/// The first pauses between lookups, and between the retries of a write.
const QUICK_PAUSE_SECONDS: [u64; 3] = [5, 10, 15];
/// The later pauses, give or take a quarter. A node finds its new address within one, and its peers
/// find the announcement within another, so the DHT follows a change within two minutes.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(40);
/// The least time between a lookup and one that a change causes.
const LOOKUP_SPACING: Duration = Duration::from_secs(5);
/// The number of lookup intervals in which, on average, one of the nodes that have a relay looks
/// for disconnected partitions. Their relays may not use the DHT.
const PARTITION_CHECK_INTERVALS: usize = 15;
/// The backoff in seconds between reads of a peer's record. The last value repeats.
const RESOLVE_BACKOFF_SECONDS: [u64; 8] = [5, 10, 15, 60, 120, 240, 480, 900];
/// The interval between announcements. DHT nodes keep one for about twice as long.
const ANNOUNCE_INTERVAL: Duration = Duration::from_mins(15);
/// The interval at which the record is republished. DHT nodes may drop it after two hours.
const PUBLISH_INTERVAL: Duration = Duration::from_mins(60);
/// The delay before a write, which lets connections come up and batches further changes.
const WRITE_DELAY: Duration = Duration::from_secs(1);

/// The longest random delay before the first lookup, so that nodes that start together do not send
/// one burst.
const START_JITTER_MS: u64 = 1_000;
/// The longest random delay before a connected node publishes its record, besides its spread.
const PUBLISH_JITTER: Duration = Duration::from_secs(20);
/// The number of members up to which a network does not spread its requests.
const SPREAD_FREE_MEMBERS: usize = 4;
/// The least spread of a node behind a NAT, which cannot know how many hosts share its address.
const SPREAD_BEHIND_NAT: Duration = Duration::from_secs(20);
/// The greatest spread, which keeps the first pauses shorter than the later ones.
const SPREAD_MAX: Duration = Duration::from_secs(35);
/// The most reachable members that check in one announcement interval whether enough are announced.
const CHECKERS: usize = 256;
/// The number of lots from which a node draws one.
const LOTS: u64 = 1 << 20;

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
pub(crate) fn may_try(addr: &SocketAddr, bootstrap: &[SocketAddr]) -> bool {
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
    /// A lookup has finished without a [`Listing`].
    LookedUp,
    /// An announcement or a record was stored in the DHT.
    Written,
    /// The announcement could not be stored.
    AnnounceFailed,
    /// The record could not be stored.
    PublishFailed,
    /// The network's [discovery ids](crate::links::Policy::discovery_ids) have changed.
    Renamed,
    /// A lookup has finished, and the DHT has responded.
    Listed(Listing),
}

/// What a lookup has shown of this node's own announcement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The IP address at which the DHT sees this host.
    own_ip: Option<Ipv4Addr>,
    /// True if that address is announced with this node's port.
    has_own: bool,
    /// The number of announced addresses.
    addrs: usize,
}

impl Listing {
    /// Summarizes a lookup that has found `addrs`, and whose responders see this host at `own_ip`.
    #[must_use]
    pub fn new(
        addrs: &BTreeSet<SocketAddr>,
        own_ip: Option<Ipv4Addr>,
        reach: &Reachability,
    ) -> Self {
        let port = dialable(reach).find(SocketAddr::is_ipv4).map(|addr| addr.port());
        let has_own = own_ip.zip(port).is_some_and(|own| addrs.contains(&own.into()));
        Self { own_ip, has_own, addrs: addrs.len() }
    }
}

/// An operation on the DHT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Pass the addresses announced under the [`info_hash`] to discovery, then report
    /// [`Event::Listed`] or [`Event::LookedUp`].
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
    /// No record is read while this timer is set.
    Resolve,
}

/// The schedule of one node's operations on the DHT.
#[derive(Debug)]
pub struct Schedule {
    rng: Rng,
    timers: TimerQueue<Timer>,
    is_guest: bool,
    alone: bool,
    /// The number of members when the node last had a link. They all may share its IP address.
    crowd: usize,
    /// A random number below `LOTS`. The reachable members with the lowest ones are announced.
    lot: u64,
    lot_drawn: Instant,
    /// The number of lookups that were due since the node started, or last noticed a change.
    looks: usize,
    last_lookup: Option<Instant>,
    last_announcement: Option<Instant>,
    /// The result of the latest successful lookup.
    listing: Listing,
    /// The number of consecutive failed writes.
    failures: usize,
    /// The IPv4 address whose port is announced.
    announced: Option<SocketAddr>,
    record: Record,
    /// True if the pending publication has already had its random delay.
    publish_delayed: bool,
    /// For each peer whose record was wanted: the number of reads and the time of the last.
    sought: SortedMap<PeerId, (usize, Instant)>,
    /// The peers whose records are to be read, at most `DHT_SOUGHT`.
    unread: Vec<PeerId>,
}

impl Schedule {
    /// Creates a schedule whose first operation is a lookup, at a random time within a second.
    #[must_use]
    pub fn new(mut rng: Rng, now: Instant) -> Self {
        let mut timers = TimerQueue::new();
        timers.set(Timer::LookUp, Some(now + Duration::from_millis(rng.below(START_JITTER_MS))));
        Self {
            lot: rng.below(LOTS),
            lot_drawn: now,
            rng,
            timers,
            is_guest: false,
            alone: true,
            crowd: 1,
            looks: 0,
            last_lookup: None,
            last_announcement: None,
            listing: Listing::default(),
            failures: 0,
            announced: None,
            record: Record::default(),
            publish_delayed: false,
            sought: SortedMap::new(),
            unread: Vec::new(),
        }
    }

    /// Creates the schedule of a guest, which only reads.
    #[must_use]
    pub fn for_guest(rng: Rng, now: Instant) -> Self {
        let mut schedule = Self { is_guest: true, ..Self::new(rng, now) };
        for timer in [Timer::LookUp, Timer::Resolve] {
            schedule.timers.set(timer, Some(now + GUEST_DELAY));
        }
        schedule
    }

    /// Schedules operations earlier if the node's addresses or connectivity have changed.
    fn follow(&mut self, env: Env<'_>) {
        let Env { now, reach, .. } = env;
        let alone = reach.links.is_empty();
        let announced = dialable(reach).find(SocketAddr::is_ipv4).filter(|_| !self.is_guest);
        if !alone {
            self.crowd = env.members;
        }
        let has_lost_relays = reach.via.is_empty() && !self.record.via.is_empty();
        if has_lost_relays || alone && (!self.alone || announced != self.announced) {
            self.restart_lookups(env);
        }
        if announced != self.announced && self.timers.at(&Timer::Announce).is_some() {
            self.advance(Timer::Announce, now + WRITE_DELAY);
        }
        let addrs = self.moved_addr(reach).into_iter().chain(dialable(reach));
        let addrs = addrs.filter(|addr| !is_private(addr.ip())).take(limits::ADDRS_PER_PEER);
        let record = Record { addrs: addrs.collect(), via: reach.via.clone() };
        // A record without a way to the node helps nobody, and a whole site loses its relay at once.
        if record != self.record && !(has_lost_relays && record.addrs.is_empty()) {
            self.publish_soon(now);
        }
        (self.alone, self.announced, self.record) = (alone, announced, record);
    }

    /// Returns the forwarded port at the IP address that the DHT sees. After the router has changed
    /// its address, no peer is left to report that.
    fn moved_addr(&self, reach: &Reachability) -> Option<SocketAddr> {
        let forwarded = reach.confirmed.iter().find(|addr| addr.is_ipv4() && reach.nat)?;
        Some((self.listing.own_ip?, forwarded.port()).into())
    }

    fn restart_lookups(&mut self, env: Env<'_>) {
        let Some(last) = self.last_lookup else { return };
        self.looks = 0;
        let earliest = (env.now + WRITE_DELAY).max(last + LOOKUP_SPACING);
        let delay = self.up_to(self.spread(env.reach));
        self.advance(Timer::LookUp, earliest + delay);
    }

    fn publish_soon(&mut self, now: Instant) {
        // A further change must not cut the random delay short.
        if !self.publish_delayed && !self.is_guest {
            self.advance(Timer::Publish, now + WRITE_DELAY);
        }
    }

    /// Sets a timer, unless it is already set to an earlier time.
    fn advance(&mut self, timer: Timer, at: Instant) {
        self.timers.set(timer, Some(self.timers.at(&timer).map_or(at, |set| set.min(at))));
    }

    fn on_listed(&mut self, listing: Listing, env: Env<'_>) {
        let before = core::mem::replace(&mut self.listing, listing);
        self.follow(env);
        let is_doubtful = self.is_doubtful(env.reach);
        if before.addrs < limits::DHT_CROWDED
            && self.announced.is_some()
            && self.is_crowded_out(env.reach)
        {
            tracing::warn!(
                "the DHT has no room for nodes behind a NAT; if a port is forwarded to this one, \
                 configure its external address (`with_external_addr`, or --external-addr)"
            );
        }
        if before.own_ip.is_none() && self.is_translated(env.reach) && !self.is_guest {
            // The next requests were scheduled before the node knew of its NAT.
            for timer in [Timer::LookUp, Timer::Resolve] {
                let pause = self.pause(0, env.reach);
                self.timers.set(timer, Some(env.now + pause));
            }
        }
        // A lookup says nothing about an announcement that began with it, or later.
        let is_missing = !listing.has_own && self.last_announcement < self.last_lookup;
        if self.timers.at(&Timer::Announce).is_none() || is_missing && self.is_listed(env) {
            // A peer at one of the addresses may show that this node is unreachable.
            let waits = is_doubtful && listing.addrs > 0;
            let delay = if waits { LOOKUP_SPACING } else { WRITE_DELAY };
            self.advance(Timer::Announce, env.now + delay);
        }
        // A DHT that has lost announcements, as a private one does in a restart, has lost records.
        if before.has_own && !listing.has_own && !self.record.addrs.is_empty() {
            self.publish_soon(env.now);
        }
    }

    fn on_failed(&mut self, timer: Timer, env: Env<'_>) {
        let pause = self.pause(self.failures, env.reach);
        self.advance(timer, env.now + pause);
        self.failures += 1;
    }

    fn on_wanted(&mut self, peer: PeerId, Env { now, reach, .. }: Env<'_>) {
        // A node that has joined the network hears of a returning peer by gossip.
        let longest = if is_cut_off(reach) { LOOKUP_INTERVAL } else { Duration::MAX };
        let is_due = |(reads, last): (usize, Instant)| {
            let seconds = RESOLVE_BACKOFF_SECONDS[reads.min(RESOLVE_BACKOFF_SECONDS.len()) - 1];
            last + Duration::from_secs(seconds).min(longest) <= now
        };
        if self.sought.len() >= limits::DHT_SOUGHT {
            self.sought.retain(|other, reads| !is_due(*reads) || *other == peer);
        }
        let earlier = self.sought.get(&peer).copied();
        let has_room = self.sought.len() < limits::DHT_SOUGHT;
        let is_queued = self.unread.contains(&peer);
        if earlier.map_or(has_room, is_due) && !is_queued && self.unread.len() < limits::DHT_SOUGHT
        {
            self.sought.insert(peer, (earlier.map_or(1, |(reads, _)| reads + 1), now));
            self.unread.push(peer);
            if self.timers.at(&Timer::Resolve).is_none() {
                // All members miss a peer at the same time.
                let delay = self.up_to(self.spread(reach));
                self.advance(Timer::Resolve, now + delay);
            }
        }
    }

    /// Emits the operation of an expired timer. Returns the delay until the timer fires again.
    fn on_timer(
        &mut self,
        timer: Timer,
        env: Env<'_>,
        out: &mut Outbox<Operation>,
    ) -> Option<Duration> {
        let spread = self.spread(env.reach);
        Some(match timer {
            Timer::LookUp => {
                if self.lot_drawn + ANNOUNCE_INTERVAL <= env.now {
                    (self.lot, self.lot_drawn) = (self.rng.below(LOTS), env.now);
                }
                if self.takes_turn(env) {
                    self.last_lookup = Some(env.now);
                    out.push(Operation::LookUp);
                }
                self.looks += 1;
                self.pause(self.looks - 1, env.reach)
            }
            Timer::Announce => {
                if let Some(addr) = self.announced.filter(|_| self.is_listed(env)) {
                    self.last_announcement = Some(env.now);
                    out.push(Operation::Announce(addr.port()));
                }
                self.rng.jittered(ANNOUNCE_INTERVAL, 15)
            }
            // The spread is unknown until the first lookup has ended.
            Timer::Publish if self.timers.at(&Timer::Announce).is_none() => WRITE_DELAY,
            Timer::Publish if !self.publish_delayed => {
                self.publish_delayed = true;
                spread / 2 + self.up_to(if self.alone { spread } else { PUBLISH_JITTER + spread })
            }
            Timer::Publish => {
                self.publish_delayed = false;
                // Storing a signed record would tell DHT nodes the IP address of a hidden node's key.
                if env.reach.mode != RelayMode::Only {
                    out.push(Operation::Publish(self.record.clone()));
                }
                self.rng.jittered(PUBLISH_INTERVAL, 12)
            }
            Timer::Resolve => {
                self.unread.retain(|peer| !env.reach.links.contains_key(peer));
                if self.unread.is_empty() {
                    return None;
                }
                out.push(Operation::Resolve(self.unread.remove(0)));
                spread / 2 + self.up_to(spread)
            }
        })
    }

    /// Returns true if this node makes a lookup that is due.
    fn takes_turn(&mut self, env: Env<'_>) -> bool {
        let interval = ANNOUNCE_INTERVAL * (1 + env.open / CHECKERS) as u32;
        let is_outdated = |last: Instant| self.announced.is_some() && last + interval <= env.now;
        // An announced node checks its announcement, and meets those of other partitions.
        if self.alone || self.last_lookup.is_none_or(is_outdated) || self.is_listed(env) {
            true
        } else if is_cut_off(env.reach) {
            self.rng.below(env.members as u64) < limits::DHT_LISTED as u64
        } else {
            self.rng.below((env.members * PARTITION_CHECK_INTERVALS) as u64) == 0
        }
    }

    /// Returns true if this node should be announced.
    fn is_listed(&self, env: Env<'_>) -> bool {
        let is_drawn = self.lot * (env.open as u64) < LOTS * limits::DHT_LISTED as u64;
        // The members with the lowest lots may not use the DHT.
        let is_needed = self.listing.own_ip.is_some() && self.listing.addrs < limits::DHT_LISTED;
        self.announced.is_some()
            && (self.alone || is_drawn || is_needed)
            && !self.is_crowded_out(env.reach)
    }

    fn is_crowded_out(&self, reach: &Reachability) -> bool {
        self.listing.addrs >= limits::DHT_CROWDED && self.is_doubtful(reach)
    }

    /// Returns true if the DHT sees this node behind a NAT, and no port is known to be forwarded.
    fn is_doubtful(&self, reach: &Reachability) -> bool {
        let mut forwarded = reach.confirmed.iter().chain(&reach.stated).chain(&reach.mapped);
        self.is_translated(reach) && !forwarded.any(SocketAddr::is_ipv4)
    }

    /// Returns true if the DHT sees an IP address that no interface has.
    fn is_translated(&self, reach: &Reachability) -> bool {
        let is_local =
            |ip: Ipv4Addr| ip.is_loopback() || reach.interfaces.iter().any(|it| it.ip() == ip);
        !self.listing.own_ip.is_none_or(is_local)
    }

    /// Returns the time over which the hosts that may share this node's IP address spread a request.
    fn spread(&self, reach: &Reachability) -> Duration {
        let members = Duration::from_secs(self.crowd.saturating_sub(SPREAD_FREE_MEMBERS) as u64);
        let is_shared = self.is_translated(reach) && !self.is_guest;
        members.clamp(if is_shared { SPREAD_BEHIND_NAT } else { Duration::ZERO }, SPREAD_MAX)
    }

    /// Returns the pause that follows a number of earlier ones.
    fn pause(&mut self, earlier: usize, reach: &Reachability) -> Duration {
        match QUICK_PAUSE_SECONDS.get(earlier) {
            // Responses are then large, and libtorrent sends only 8,000 bytes per second.
            _ if self.is_crowded_out(reach) => self.rng.jittered(LOOKUP_INTERVAL * 2, 4),
            Some(seconds) => Duration::from_secs(*seconds) + self.up_to(self.spread(reach)),
            None => self.rng.jittered(LOOKUP_INTERVAL, 4),
        }
    }

    fn up_to(&mut self, longest: Duration) -> Duration {
        Duration::from_millis(self.rng.below(longest.as_millis() as u64))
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
            Event::Listed(listing) => self.on_listed(listing, env),
            Event::Wanted(peer) => self.on_wanted(peer, env),
            Event::Renamed => {
                self.restart_lookups(env);
                if self.timers.at(&Timer::Announce).is_some() {
                    let delay = WRITE_DELAY + self.up_to(self.spread(env.reach));
                    self.advance(Timer::Announce, env.now + delay);
                }
            }
            Event::Written => self.failures = 0,
            Event::AnnounceFailed => self.on_failed(Timer::Announce, env),
            Event::PublishFailed => self.on_failed(Timer::Publish, env),
        }
        while let Some(timer) = self.timers.pop_due(env.now) {
            let again = self.on_timer(timer, env, out);
            self.timers.set(timer, again.map(|again| env.now + again));
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }
}

/// Returns true if nothing shows that the node is connected beyond its own site.
fn is_cut_off(reach: &Reachability) -> bool {
    reach.links.is_empty() || reach.via.is_empty() && (reach.nat || reach.open != Some(true))
}

/// Returns the addresses that may be published, the most reliable first. A node whose reachability
/// is untested counts as reachable, because otherwise the first node of a network could never be
/// found.
fn dialable(reach: &Reachability) -> impl Iterator<Item = SocketAddr> {
    let open = reach.open != Some(false) && reach.mode != RelayMode::Only;
    let interfaces =
        |loopback| reach.interfaces.iter().filter(move |addr| addr.ip().is_loopback() == loopback);
    // A check stays valid until a peer reports another address, so a mapping may be more recent.
    let remapped = reach
        .mapped
        .iter()
        .filter(|addr| !is_private(addr.ip()) && reach.stated.is_empty() && is_cut_off(reach));
    let outer = remapped.chain(&reach.confirmed).chain(&reach.stated).chain(&reach.mapped);
    outer.chain(interfaces(false)).chain(interfaces(true)).copied().filter(move |_| open)
}
