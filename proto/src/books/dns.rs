//! Finds the peers behind a seed that is configured by host name or address (DISC-58).
//!
//! This core runs separately from the [`NodeCore`](crate::node::NodeCore). It decides when the name is
//! resolved and when its addresses are probed; the driver does both.

mod sampler;
#[cfg(test)]
mod tests;
mod throttle;

use alloc::{collections::BTreeSet, format, string::String, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use self::{
    sampler::{Doubt, HAIRPIN_WAIT, Probes, Sampler},
    throttle::Throttle,
};
use crate::{
    core::{Core, Outbox},
    discovery::{EndpointAddr, NamedSeed, SeedAnswer},
    ids::PeerId,
    limits,
    links::DialError,
    support::{
        address::{Address, TCP_PREFIX},
        sorted::{SortedMap, SortedSet, sort_by_key},
    },
    time::Instant,
    wire::CloseCode,
};

/// The initial interval between probes. Probes overlap, so with QUIC's retransmissions a packet is
/// sent at least every 0.4 s.
const FAST_INTERVAL: Duration = Duration::from_secs(1);
/// How long a missing seed is probed at [`FAST_INTERVAL`].
const FAST_PERIOD: Duration = Duration::from_secs(60);
/// The interval between later probes, at which a packet is sent about every second.
const SLOW_INTERVAL: Duration = Duration::from_millis(2_500);
/// The interval between probes in a large network, where many nodes share the same seed.
const LARGE_NETWORK_INTERVAL: Duration = Duration::from_secs(30);
/// The longest backoff between DNS lookups. The system's resolver may have no cache.
const LOOKUP_BACKOFF_MAX: Duration = Duration::from_secs(15);
/// The longest interval between lookups of a name whose peers are all present.
const REFRESH_MAX: Duration = Duration::from_secs(30);
/// The same in a large network, where many nodes share the same name server.
const LARGE_NETWORK_REFRESH_MAX: Duration = Duration::from_secs(300);
/// The attempts per new flow to a silent address. Its usual flow may lead to a backend that is gone.
const ATTEMPTS_PER_NEW_FLOW: usize = 4;
/// The number of running probes at which no new ones are started.
const PROBES_MAX: usize = 6 * limits::SEED_DIALS;

/// The view of a node's peers that a [`SeedFinder`] needs.
pub trait Peers {
    /// Returns this node's id and addresses.
    fn local(&self) -> &EndpointAddr;
    /// Returns true if there is a link to `peer`.
    fn is_linked(&self, peer: &PeerId) -> bool;
    /// Returns true if `peer` is in the catalog.
    fn is_known(&self, peer: &PeerId) -> bool;
    /// Returns true if the node has no link, other than to monitoring clients.
    fn is_alone(&self) -> bool;
    /// Returns the number of peers in the catalog.
    fn count(&self) -> usize;
    /// Returns true if this node listens at `addr` on its own host.
    fn is_local(&self, addr: Address) -> bool;
    /// Returns true if `addr` is said to be forwarded to this node.
    fn is_external(&self, addr: Address) -> bool;
    /// Returns true if an external address was configured for TCP, and not only inferred from UDP.
    fn has_external_tcp(&self) -> bool;
    /// Returns true if the record of `peer` has `addr`, or `None` if there is no record yet.
    fn advertises(&self, peer: &PeerId, addr: Address) -> Option<bool>;
}

/// An input to the [`SeedFinder`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A deadline may have passed, or the node's peers have changed.
    Changed,
    /// The host's network may have changed, so the backoff starts again.
    Moved,
    /// The result of [`Operation::Resolve`]: the addresses, or the resolver's error message.
    Resolved(Result<Vec<SocketAddr>, String>),
    /// The result of [`Operation::Identify`].
    Identified(SocketAddr, Result<PeerId, DialError>),
}

/// An operation that the [`SeedFinder`] asks the driver to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Resolve the seed's name.
    Resolve,
    /// Find out which peer listens at this address.
    Identify(SocketAddr),
    /// Like [`Identify`](Self::Identify), from a new UDP socket or in a new TCP connection.
    IdentifyInNewFlow(SocketAddr),
    /// Pass the seed's new state to the node.
    Update(NamedSeed),
    /// Pass this peer's address to discovery.
    Found(EndpointAddr),
    /// Log why the seed is unusable. The text continues the words "the seed".
    Warn(String),
    /// Log in the same way, but not as a warning, that the seed may not have started yet.
    Inform(String),
}

/// The state machine that resolves and probes one seed whenever a peer behind it is missing, and
/// resolves it now and then to learn of new ones.
///
/// Its environment is the current time and the node's [`Peers`].
#[derive(Debug)]
pub struct SeedFinder {
    seed: NamedSeed,
    /// The peers behind the name that need no probe.
    present: BTreeSet<PeerId>,
    /// The addresses that have answered, each of which may lead to several peers.
    samplers: SortedMap<SocketAddr, Sampler>,
    resolving: bool,
    /// The number of running probes of each address that has any.
    probes: SortedMap<SocketAddr, usize>,
    /// Ends with the join: a seed that restarts empty listens only briefly for its peers (DISC-57).
    throttle: Option<Throttle>,
    /// The doubt that was last logged.
    doubt: Option<Doubt>,
    /// The current search, while a peer is missing.
    search: Option<Search>,
    /// The problems that were logged during the current search, and if each was expected.
    logged: SortedSet<(String, bool)>,
    /// When the first and the latest lookup began.
    lookups: Option<(Instant, Instant)>,
    next_check: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Search {
    began: Instant,
    last_attempt: Instant,
    next_lookup: Instant,
    attempts: usize,
}

impl SeedFinder {
    /// Creates a finder whose first event starts a lookup.
    #[must_use]
    pub const fn new(seed: NamedSeed) -> Self {
        Self {
            seed,
            present: BTreeSet::new(),
            samplers: SortedMap::new(),
            resolving: false,
            probes: SortedMap::new(),
            throttle: Some(Throttle::new()),
            doubt: None,
            search: None,
            logged: SortedSet::new(),
            lookups: None,
            next_check: Instant::ZERO,
        }
    }

    /// Returns an address of the seed with its transport.
    #[must_use]
    pub fn address(&self, addr: SocketAddr) -> Address {
        if self.seed.name.contains(TCP_PREFIX) { Address::Tcp(addr) } else { Address::Udp(addr) }
    }

    /// Starts an attempt if one is due. Returns when to check again.
    fn check(&mut self, now: Instant, peers: &dyn Peers, out: &mut Outbox<Operation>) -> Instant {
        let alone = peers.is_alone();
        let large = is_large(peers);
        // Large networks close idle links, so there a seed stays present while it is in the catalog.
        let is_present = |peer: &PeerId| {
            *peer == peers.local().id
                || peers.is_linked(peer)
                || large && self.present.contains(peer) && peers.is_known(peer)
        };
        let answered = self.seed.addrs.iter().flatten().filter_map(|(_, answer)| answer.peer());
        self.present = answered.filter(is_present).collect();
        self.throttle.take_if(|_| self.present.iter().any(|peer| *peer != peers.local().id));
        let complete = self.seed.pinned.is_some()
            || self.seed.missing(|peer| self.present.contains(peer)).is_empty();
        if complete && !alone && !self.present.is_empty() {
            (self.search, self.logged) = (None, SortedSet::new());
            if self.is_refresh_due(now, large) {
                self.resolve(now, out);
            }
            return now + SLOW_INTERVAL;
        }
        let first = Search { began: now, last_attempt: now, next_lookup: now, attempts: 0 };
        let mut search = self.search.unwrap_or(first);
        let elapsed = now.since(search.began);
        let interval = match elapsed < FAST_PERIOD {
            _ if large => LARGE_NETWORK_INTERVAL,
            true => FAST_INTERVAL,
            false => SLOW_INTERVAL,
        };
        if self.search.is_some() && now < search.last_attempt + interval {
            return search.last_attempt + interval;
        }
        search.last_attempt = now;
        search.attempts += 1;
        // A slow name server must not delay probes of the addresses that are already known.
        if self.resolving || now < search.next_lookup {
            self.search = Some(search);
            self.probe_missing(now, peers, out);
        } else {
            search.next_lookup = now + LOOKUP_BACKOFF_MAX.min(elapsed / 2);
            self.resolve(now, out);
        }
        self.search = Some(search);
        now + interval
    }

    /// Returns true if the name may have gained hosts since the last lookup. Nodes that start
    /// together can get partial answers, and would otherwise stay in separate networks.
    fn is_refresh_due(&self, now: Instant, large: bool) -> bool {
        let Some((first, latest)) = self.lookups else { return false };
        let longest = if large { LARGE_NETWORK_REFRESH_MAX } else { REFRESH_MAX };
        let interval = (latest.since(first) / 2).clamp(SLOW_INTERVAL, longest);
        let host = self.seed.name.trim_start_matches(TCP_PREFIX);
        let is_fixed = || self.seed.pinned.is_some() || host.parse::<SocketAddr>().is_ok();
        !self.resolving && now >= latest + interval && !is_fixed()
    }

    fn resolve(&mut self, now: Instant, out: &mut Outbox<Operation>) {
        self.resolving = true;
        self.lookups = Some((self.lookups.map_or(now, |(first, _)| first), now));
        out.push(Operation::Resolve);
    }

    fn on_resolved(
        &mut self,
        now: Instant,
        result: Result<Vec<SocketAddr>, String>,
        peers: &dyn Peers,
        out: &mut Outbox<Operation>,
    ) {
        self.resolving = false;
        let mut known = self.seed.addrs.take().unwrap_or_default();
        match result {
            Ok(mut addrs) => {
                // Name servers rotate their answers. Keep the same ones each time, and our own.
                sort_by_key(&mut addrs, |addr| (!is_ours(self.address(*addr), peers), *addr));
                let answer = |addr| (addr, *known.get(&addr).unwrap_or(&SeedAnswer::Pending));
                known = addrs.into_iter().take(limits::SEED_DIALS).map(answer).collect();
            }
            Err(error) => self.log(format!("cannot be resolved: {error}"), false, peers, out),
        }
        self.samplers.retain(|addr, _| known.contains_key(addr));
        self.seed.addrs = Some(known);
        out.push(Operation::Update(self.seed.clone()));
        self.probe_missing(now, peers, out);
    }

    /// Probes all missing addresses at once, so that a dead one does not delay the others.
    fn probe_missing(&mut self, now: Instant, peers: &dyn Peers, out: &mut Outbox<Operation>) {
        if !self.may_probe() {
            return;
        }
        let me = peers.local().id;
        // A few nodes that have met without the seed may have data, and cannot overload it.
        let is_small = !peers.is_alone() && peers.count() <= limits::SMALL_NETWORK_PEERS;
        let attempts = self.search.map_or(1, |search| search.attempts);
        let is_missing =
            |answer: &SeedAnswer| answer.peer().is_none_or(|it| !self.present.contains(&it));
        let missing = self.seed.addrs.iter().flatten().filter(|(_, answer)| is_missing(answer));
        for addr in missing.map(|(addr, _)| *addr).collect::<Vec<_>>() {
            // A node behind a NAT may be unable to dial its own external address, so it counts as
            // the answer. The sampler makes groups wait until that is plausible.
            if is_ours(self.address(addr), peers) {
                self.on_identified(now, addr, Ok(me), peers, out);
                if self.answer(addr) == Some(me) || peers.is_local(self.address(addr)) {
                    continue;
                }
            }
            let has_others = self.probes.contains_key(&addr);
            if self
                .throttle
                .as_ref()
                .is_some_and(|it| !is_small && !it.allows(addr, has_others, now))
            {
                continue;
            }
            self.probe(addr, out);
            let new_flows = match self.samplers.get_mut(&addr) {
                Some(sampler) if sampler.is_shared() => sampler.next_burst(),
                _ => usize::from(attempts.is_multiple_of(ATTEMPTS_PER_NEW_FLOW)),
            };
            self.probe_in_new_flows(addr, new_flows, out);
        }
    }

    fn may_probe(&self) -> bool {
        self.probes.values().sum::<usize>() < PROBES_MAX
    }

    fn probe(&mut self, addr: SocketAddr, out: &mut Outbox<Operation>) {
        *self.probes.entry(addr).or_default() += 1;
        out.push(Operation::Identify(addr));
    }

    fn probe_in_new_flows(&mut self, addr: SocketAddr, count: usize, out: &mut Outbox<Operation>) {
        if count > 0 && self.may_probe() {
            *self.probes.entry(addr).or_default() += count;
            out.extend(core::iter::repeat_n(Operation::IdentifyInNewFlow(addr), count));
        }
    }

    /// Probes the addresses that may lead to further peers. Returns when to do so again.
    fn sample(
        &mut self,
        now: Instant,
        peers: &dyn Peers,
        out: &mut Outbox<Operation>,
    ) -> Option<Instant> {
        if self.seed.pinned.is_some() {
            return None;
        }
        for addr in self.samplers.keys().copied().collect::<Vec<_>>() {
            let address = self.address(addr);
            let Some(peer) = self.answer(addr) else { continue };
            let is_shared = if peer == peers.local().id {
                Some(!peers.is_local(address))
            } else if peers.is_external(address) {
                Some(true)
            } else {
                peers.advertises(&peer, address).map(|is_listed| !is_listed)
            };
            let Some(sampler) = self.samplers.get_mut(&addr) else { continue };
            match sampler.poll(now, is_shared, self.probes.contains_key(&addr), peers) {
                Probes::InNewFlows(count) => self.probe_in_new_flows(addr, count, out),
                Probes::InUsualFlow => self.probe(addr, out),
            }
        }
        let is_sampling = self.samplers.values().any(|sampler| sampler.delays_bootstrap(now));
        let doubt = self.samplers.values().find_map(Sampler::doubt);
        if (self.seed.is_sampling, self.seed.may_hide_peers) != (is_sampling, doubt.is_some()) {
            self.seed.is_sampling = is_sampling;
            self.seed.may_hide_peers = doubt.is_some();
            out.push(Operation::Update(self.seed.clone()));
        }
        if core::mem::replace(&mut self.doubt, doubt) != doubt {
            out.extend(doubt.map(describe).map(Operation::Warn));
        }
        self.samplers.values().filter_map(|sampler| sampler.deadline(now)).min()
    }

    /// Returns the peer that stands for an address.
    fn answer(&self, addr: SocketAddr) -> Option<PeerId> {
        self.seed.addrs.as_ref()?.get(&addr)?.peer()
    }

    /// Records that a peer is at an address. If several are, one that is present stands for it, and
    /// this node only if it seems to be alone there.
    fn record(&mut self, now: Instant, addr: SocketAddr, peer: PeerId, peers: &dyn Peers) {
        let me = peers.local().id;
        let is_local = peers.is_local(self.address(addr));
        let before = self.answer(addr).filter(|before| *before != me);
        let sampler = self.samplers.entry(addr).or_insert_with(|| Sampler::new(now));
        let is_chosen = match self.seed.pinned {
            Some(pinned) if pinned != peer => {
                sampler.mark_shared();
                false
            }
            Some(_) => true,
            None if peer == me => {
                let seems_alone = !is_local && sampler.on_own_answer();
                is_local || before.is_none() || seems_alone
            }
            None => {
                sampler.on_other_answer();
                before.is_none_or(|before| !self.present.contains(&before))
            }
        };
        // Set with the answer, so that no group bootstraps between two updates.
        self.seed.is_sampling |= self.seed.pinned.is_none() && sampler.delays_bootstrap(now);
        let Some(answer) = self.seed.addrs.as_mut().and_then(|all| all.get_mut(&addr)) else {
            return;
        };
        if is_chosen {
            *answer = SeedAnswer::Peer(peer);
        }
    }

    fn on_probe_ended(
        &mut self,
        addr: SocketAddr,
        result: Result<PeerId, DialError>,
        peers: &dyn Peers,
    ) {
        match self.probes.get_mut(&addr) {
            Some(running) if *running > 1 => *running -= 1,
            _ => _ = self.probes.remove(&addr),
        }
        // A gateway that forwards only UDP may refuse TCP for ever.
        let is_meaningful = !self.address(addr).is_tcp() || peers.has_external_tcp();
        let Some(sampler) = self.samplers.get_mut(&addr) else { return };
        match result {
            Ok(_) => sampler.on_response(),
            Err(DialError::Closed(_)) => sampler.on_failure(is_meaningful),
            Err(_) => sampler.on_failure(false),
        }
    }

    fn on_identified(
        &mut self,
        now: Instant,
        addr: SocketAddr,
        result: Result<PeerId, DialError>,
        peers: &dyn Peers,
        out: &mut Outbox<Operation>,
    ) {
        let Some(answer) = self.seed.addrs.as_mut().and_then(|it| it.get_mut(&addr)) else {
            return;
        };
        if *answer == SeedAnswer::Pending {
            *answer = SeedAnswer::Silent;
        }
        if let Ok(peer) = result {
            self.record(now, addr, peer, peers);
        }
        out.push(Operation::Update(self.seed.clone()));
        let pinned = self.seed.pinned;
        let problem = match (result, pinned) {
            (Ok(other), Some(pinned)) if other != pinned => {
                format!("has peer id {other}, but {pinned} is expected")
            }
            // Most nodes have the same port for both transports, so UDP is worth a try for any seed.
            (Ok(peer), _) => return out.push(Operation::Found(EndpointAddr::new(peer, [addr]))),
            // A name with addresses in both families is usable if one of them is.
            (Err(DialError::NoAddress), _) if self.has_ipv4_alternative(addr) => return,
            (Err(DialError::NoAddress), _) => {
                let family = if addr.is_ipv4() { "IPv4" } else { "IPv6" };
                format!(
                    "has the {family} address {addr}, which this node cannot reach: it needs an \
                     {family} listen address and an {family} route"
                )
            }
            (Err(DialError::Closed(CloseCode::BUSY)), _) => "is busy or shutting down".into(),
            (Err(_), _) if self.address(addr).is_tcp() => {
                "does not respond: check that a node accepts TCP there (`--listen-tcp`, \
                 `with_tcp_address`) and that its port is reachable"
                    .into()
            }
            (Err(_), _) => "does not respond: check that a node runs there and that its UDP port \
                            is reachable; where UDP is blocked, use a `tcp://` seed"
                .into(),
        };
        let is_absent = result.is_err_and(|error| error != DialError::NoAddress);
        let is_early = self.search.is_none_or(|it| now.since(it.began) < limits::SEED_GRACE);
        self.log(problem, is_absent && is_early, peers, out);
    }

    /// Returns true if `addr` is IPv6 and the seed also has an IPv4 address.
    fn has_ipv4_alternative(&self, addr: SocketAddr) -> bool {
        addr.is_ipv6() && self.seed.addrs.iter().flatten().any(|(other, _)| other.is_ipv4())
    }

    /// Logs each problem that leaves the node without peers, once for each level.
    fn log(
        &mut self,
        problem: String,
        is_expected: bool,
        peers: &dyn Peers,
        out: &mut Outbox<Operation>,
    ) {
        let relevant = self.present.is_empty() && peers.is_alone();
        let has_room = self.logged.len() < limits::SEED_DIALS;
        if relevant && has_room && self.logged.insert((problem.clone(), is_expected)) {
            out.push(if is_expected {
                Operation::Inform(problem)
            } else {
                Operation::Warn(problem)
            });
        }
    }
}

/// Returns the text of an [`Operation::Warn`].
fn describe(doubt: Doubt) -> String {
    match doubt {
        Doubt::Silence => format!(
            "is an external address of this node, and does not respond. After {} s the node assumes \
             a NAT without hairpinning, and counts as that seed. If it is a load balancer that is \
             down, new groups then form a second cluster unless they have founders",
            HAIRPIN_WAIT.as_secs()
        ),
        Doubt::MissingBackends => {
            "stands for this node, but connections to it fail, so it may be a \
            load balancer in front of other nodes, for which new groups wait: check it and its \
            backends, or use `with_solo_bootstrap` if this is the only node. If the cause is a \
            firewall that admits only the node's own port, the wait ends after about 30 s"
                .into()
        }
    }
}

/// Returns true if many nodes share the seed, and close their idle links.
fn is_large(peers: &dyn Peers) -> bool {
    peers.count() > limits::FULL_MESH_PEERS && !peers.is_alone()
}

fn is_ours(addr: Address, peers: &dyn Peers) -> bool {
    peers.is_local(addr) || peers.is_external(addr)
}

impl Core for SeedFinder {
    type Env<'a> = (Instant, &'a dyn Peers);
    type Event = Event;
    type Action = Operation;

    fn handle(&mut self, (now, peers): Self::Env<'_>, event: Event, out: &mut Outbox<Operation>) {
        if let Some(throttle) = self.throttle.as_mut().filter(|_| self.search.is_some()) {
            throttle.on_step(self.next_check, now);
        }
        match event {
            Event::Changed => {}
            Event::Moved => self.search = None,
            Event::Resolved(result) => self.on_resolved(now, result, peers, out),
            Event::Identified(addr, result) => {
                self.on_identified(now, addr, result, peers, out);
                self.on_probe_ended(addr, result, peers);
                let is_shared = self.samplers.get(&addr).is_some_and(Sampler::is_shared);
                if let Some(throttle) = self.throttle.as_mut().filter(|_| !is_shared) {
                    throttle.on_result(addr, result, self.probes.contains_key(&addr), now);
                }
            }
        }
        let next_attempt = self.check(now, peers, out);
        self.next_check =
            self.sample(now, peers, out).map_or(next_attempt, |at| at.min(next_attempt));
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.next_check)
    }
}
