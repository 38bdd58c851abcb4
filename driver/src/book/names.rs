//! Seeds that are configured by host name or address: finds out which peers they are (DISC-58).

use std::{
    collections::BTreeSet,
    future::pending,
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::{BoxFuture, select},
    stream::FuturesUnordered,
};
use mosaik_proto::{
    PeerId,
    discovery::{EndpointAddr, NamedSeed, SearchEvent, SeedAnswer},
    limits,
    links::DialError,
    time::Instant,
};

use super::seed::Name;
use crate::{reach::cell::ReachCell, runtime::Runtime, shared::Shared, transport::Transport};

/// Interval between attempts at first. Attempts overlap, so with QUIC's retransmissions a packet
/// leaves at least every 0.4 s.
const EAGER: Duration = Duration::from_secs(1);
/// How long a missing seed is tried eagerly.
const EAGER_FOR: Duration = Duration::from_secs(60);
/// Interval between later attempts: a packet leaves about every second.
const STEADY: Duration = Duration::from_millis(2_500);
/// Interval in a large network, where many nodes try the same seed.
const CROWDED: Duration = Duration::from_secs(30);
/// Running attempts from which on no new lookup starts.
const ATTEMPTS: usize = 6 * limits::SEED_DIALS;

/// Looks for the peers behind a name whenever one of them is missing, until the node stops.
pub(crate) async fn watch<R: Runtime, T: Transport>(
    runtime: Arc<R>,
    transport: Weak<T>,
    reach: Arc<ReachCell>,
    name: Name,
) {
    let mut watch = Watch {
        seed: name.unresolved(),
        name,
        transport,
        shared: Arc::clone(&reach.shared),
        present: BTreeSet::new(),
        running: FuturesUnordered::new(),
        resolving: false,
        tried: None,
        logged: BTreeSet::new(),
    };
    let (mut timer, mut moves) = (runtime.timer(), 0);
    while reach.is_running() {
        let changed = reach.status.listen();
        if reach.moves.read(|now| std::mem::replace(&mut moves, *now) != *now) {
            watch.tried = None;
        }
        let deadline = watch.check(runtime.mono());
        select(pin!(watch.advance()), pin!(reach.wait(changed, &mut timer, Some(deadline)))).await;
    }
}

/// The state of one name.
struct Watch<T> {
    name: Name,
    transport: Weak<T>,
    shared: Arc<Shared>,
    seed: NamedSeed,
    /// Peers behind the name that need no attempt.
    present: BTreeSet<PeerId>,
    running: FuturesUnordered<BoxFuture<'static, Outcome>>,
    resolving: bool,
    /// The first and the latest attempt since a peer went missing.
    tried: Option<(Instant, Instant)>,
    /// Problems that were logged since then.
    logged: BTreeSet<String>,
}

enum Outcome {
    Resolved(io::Result<Vec<SocketAddr>>),
    Identified(SocketAddr, Result<PeerId, DialError>),
}

impl<T: Transport> Watch<T> {
    /// Starts an attempt if one is due. Returns when to check again.
    fn check(&mut self, now: Instant) -> Instant {
        let (catalog, alone) = (self.shared.catalog(), self.is_alone());
        let crowded = !alone && catalog.peers_count() > limits::FULL_MESH_PEERS;
        // Large networks close idle links, so there a seed stays present while it is in the catalog.
        let is_present = |peer: &PeerId| {
            *peer == self.shared.me
                || catalog.rtt(peer).is_some()
                || crowded && self.present.contains(peer) && catalog.get(peer).is_some()
        };
        let peers = self.seed.addrs.iter().flatten().filter_map(|(_, answer)| answer.peer());
        self.present = peers.filter(is_present).collect();
        let complete = self.name.pinned.is_some()
            || self.seed.missing(|peer| self.present.contains(peer)).is_empty();
        if complete && !alone && !self.present.is_empty() {
            (self.tried, self.logged) = (None, BTreeSet::new());
            return now + STEADY;
        }
        let first = self.tried.map_or(now, |(first, _)| first);
        let interval = match now.since(first) < EAGER_FOR {
            _ if crowded => CROWDED,
            true => EAGER,
            false => STEADY,
        };
        if let Some((_, last)) = self.tried.filter(|(_, last)| now < *last + interval) {
            return last + interval;
        }
        self.tried = Some((first, now));
        if self.running.len() < ATTEMPTS {
            self.resolve();
        }
        now + interval
    }

    fn resolve(&mut self) {
        if std::mem::replace(&mut self.resolving, true) {
            // A slow name server must not delay attempts at the addresses that are known.
            return self.identify_missing();
        }
        let (host, port) = (self.name.host.clone(), self.name.port);
        let lookup = move || (host.as_str(), port).to_socket_addrs().map(Vec::from_iter);
        let background = self.shared.background.clone();
        self.running.push(Box::pin(async move { Outcome::Resolved(background.ask(lookup).await) }));
    }

    /// Handles the next lookup or attempt that ends. Cancel safe.
    async fn advance(&mut self) {
        match self.running.next().await {
            Some(Outcome::Resolved(addrs)) => self.on_resolved(addrs),
            Some(Outcome::Identified(addr, answer)) => self.on_identified(addr, answer),
            None => pending().await,
        }
    }

    fn on_resolved(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.resolving = false;
        let known = self.seed.addrs.get_or_insert_default();
        match result {
            Ok(mut addrs) => {
                // Name servers rotate their answers: keep the same ones each time, and our own.
                let me = self.shared.me();
                addrs.sort_by_key(|addr| (!me.address().addrs.contains(addr), *addr));
                let answer = |addr| (addr, *known.get(&addr).unwrap_or(&SeedAnswer::Pending));
                *known = addrs.into_iter().take(limits::SEED_DIALS).map(answer).collect();
            }
            Err(error) => self.log(format!("cannot be resolved: {error}")),
        }
        self.shared.tell_search(SearchEvent::Seed(self.seed.clone()));
        self.identify_missing();
    }

    /// Asks all addresses at once, so that a dead one does not delay the others.
    fn identify_missing(&self) {
        let me = self.shared.me();
        for (&addr, answer) in self.seed.addrs.iter().flatten() {
            if answer.peer().is_some_and(|peer| self.present.contains(&peer)) {
                continue;
            }
            let Some(transport) = self.transport.upgrade() else { return };
            // A node behind a NAT may be unable to dial its own external address.
            let own = me.address().addrs.contains(&addr).then_some(self.shared.me);
            self.running.push(Box::pin(async move {
                match own {
                    Some(me) => Outcome::Identified(addr, Ok(me)),
                    None => Outcome::Identified(addr, transport.identify(addr).await),
                }
            }));
        }
    }

    fn on_identified(&mut self, addr: SocketAddr, result: Result<PeerId, DialError>) {
        let Some(answer) = self.seed.addrs.as_mut().and_then(|it| it.get_mut(&addr)) else {
            return;
        };
        let peer = result.ok().filter(|peer| self.name.pinned.is_none_or(|it| it == *peer));
        *answer = peer.or_else(|| answer.peer()).map_or(SeedAnswer::Silent, SeedAnswer::Peer);
        self.shared.tell_search(SearchEvent::Seed(self.seed.clone()));
        match (peer, result) {
            (Some(peer), _) => self.shared.found(vec![EndpointAddr::new(peer, [addr])]),
            (None, Ok(other)) => {
                self.log(format!("leads to {other}, not to the peer that it pins"))
            }
            (None, Err(error)) => {
                tracing::debug!(%addr, %error, "a seed address does not answer");
                let advice = "check that one runs there, and that UDP gets through to its port";
                self.log(format!("leads to no node: {advice}"));
            }
        }
    }

    /// Warns once of each problem that leaves the node without peers.
    fn log(&mut self, problem: String) {
        let new = self.logged.len() < limits::SEED_DIALS && !self.logged.contains(&problem);
        if new && self.present.is_empty() && self.is_alone() {
            tracing::warn!(name = %self.name, "a seed {problem}; retrying");
            self.logged.insert(problem);
        }
    }

    fn is_alone(&self) -> bool {
        let catalog = self.shared.catalog();
        !catalog.iter().any(|peer| !peer.is_guest() && catalog.rtt(&peer.id()).is_some())
    }
}
