//! Executes a node's DHT operations: peer lookups, announcements, and reads and writes of records.

use std::{
    collections::BTreeSet,
    io, mem,
    net::{SocketAddr, SocketAddrV4, ToSocketAddrs as _},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::join_all;
use mainline::MutableItem;
use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    discovery::{Candidate, CandidateSource, EndpointAddr, SearchEvent},
    internal::books::dht::{
        Event, Listing, Operation, Record, info_hash,
        rpc::{DhtId, Lookup, Subject, Write, client_id},
    },
    rng::Rng,
    time::Instant,
};

use super::{Dht, record, socket::Socket};
use crate::{runtime::DynRuntime, sync::watch::lock, transport::nat_traversal::state::ReachState};

/// How long an announcement may use the tokens of a lookup. DHT nodes accept them for five minutes.
const TOKEN_AGE_MAX: Duration = Duration::from_mins(1);
/// How long the addresses of the bootstrap nodes are reused while the DHT responds.
const ADDRESS_AGE_MAX: Duration = Duration::from_mins(5);
/// What an operator needs to know about a ban.
const BAN: &str = "libtorrent bans an IP address for five minutes after 50 packets within 10 s; \
    start hosts that share an address less quickly, or give most of them a seed instead of the DHT";

/// One node's DHT client.
pub(crate) struct Client {
    dht: Dht,
    key: SecretKey,
    runtime: DynRuntime,
    node: Arc<ReachState>,
    memory: Mutex<Memory>,
}

/// What a client keeps between operations.
#[derive(Default)]
struct Memory {
    /// The latest addresses of the configured nodes, which outlast an outage of DNS.
    bootstrap: Vec<SocketAddrV4>,
    resolve_at: Instant,
    /// The DHT nodes that have responded last, which outlast the configured ones.
    known: Vec<SocketAddrV4>,
    /// The latest lookup of each info hash, until an announcement uses it.
    searches: Vec<Search>,
    /// The addresses that the dial loop has been given.
    candidates: BTreeSet<SocketAddr>,
    /// The result of the latest successful lookup.
    found: Option<BTreeSet<SocketAddr>>,
    /// The record of the latest publication.
    record: Record,
    /// The kind of operation whose failure has been logged. No other is until that succeeds.
    failing: Option<mem::Discriminant<Operation>>,
}

/// A finished lookup. Some DHT nodes accept its tokens only from the same port.
struct Search {
    lookup: Lookup,
    socket: Socket,
    finished: Instant,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("no bootstrap node is a `host:port` that resolves to an IPv4 address")]
    Unresolved,
    #[error("cannot send to the DHT: {0}")]
    Socket(#[from] io::Error),
    #[error(
        "no DHT node responded. If they are running and outgoing UDP is allowed, this IP address is probably banned: {BAN}"
    )]
    NeverResponded,
    #[error(
        "most DHT nodes have stopped responding. Unless they or the network are down, this IP address is probably banned: {BAN}"
    )]
    StoppedResponding,
    #[error("no DHT node accepted a write")]
    NotStored,
    #[error("failed to encode the node's DHT record")]
    Encoding,
}

impl Client {
    pub(crate) fn new(
        dht: Dht,
        key: SecretKey,
        runtime: &DynRuntime,
        node: &Arc<ReachState>,
    ) -> Self {
        node.shared.report_search(SearchEvent::DhtAnswered(false));
        Self {
            dht,
            key,
            runtime: runtime.clone(),
            node: Arc::clone(node),
            memory: Mutex::default(),
        }
    }

    /// Executes an operation and returns its result as an event for the schedule.
    pub(super) async fn execute(&self, action: Operation) -> Event {
        let kind = mem::discriminant(&action);
        let (result, failed) = match action {
            Operation::LookUp => (self.look_up().await, Event::LookedUp),
            Operation::Announce(port) => (self.announce(port).await, Event::AnnounceFailed),
            Operation::Publish(record) => (self.publish(&record).await, Event::PublishFailed),
            Operation::Resolve(peer) => (self.resolve(peer).await, Event::Changed),
        };
        let mut memory = lock(&self.memory);
        // A read of a record may never be repeated.
        let read = mem::discriminant(&Operation::Resolve(self.node.shared.me));
        if memory.failing.take_if(|it| result.is_ok() && [kind, read].contains(it)).is_some() {
            tracing::info!("the DHT works again");
        }
        result.unwrap_or_else(|error| {
            memory.resolve_at = Instant::ZERO;
            if memory.failing.is_none() {
                memory.failing = Some(kind);
                tracing::warn!(bootstrap = ?self.dht.bootstrap, error = ?error.to_string(), "the DHT cannot be used; retrying later");
            }
            failed
        })
    }

    fn info_hashes(&self) -> impl Iterator<Item = DhtId> + use<> {
        self.node.shared.discovery_ids().into_iter().map(|id| info_hash(&id))
    }

    async fn look_up(&self) -> Result<Event, Error> {
        let searches = self.info_hashes().map(|hash| self.search(Subject::Announcements, hash));
        let searches = join_all(searches).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        if searches.iter().all(|it| it.lookup.is_inconclusive()) {
            return Err(Error::StoppedResponding);
        }
        let addrs: BTreeSet<_> =
            searches.iter().flat_map(|it| it.lookup.announced()).copied().collect();
        let own_ip = searches.iter().find_map(|it| it.lookup.own_ip());
        let listing = self.node.status.read(|reach| Listing::new(&addrs, own_ip, reach));
        tracing::debug!(?listing, "looked up the network in the DHT");
        lock(&self.memory).searches = searches;
        let earlier = lock(&self.memory).found.replace(addrs.clone());
        // Nodes that start together announce themselves after their first lookup.
        let is_answer = earlier.is_some() || !addrs.is_empty();
        // One lookup can miss an address, through a lost packet.
        self.set_candidates(&addrs | &earlier.unwrap_or_default());
        if is_answer {
            self.node.shared.report_search(SearchEvent::DhtAnswered(true));
        }
        Ok(Event::Listed(listing))
    }

    /// Reports addresses while their lookup still waits for slow DHT nodes.
    fn add_candidates(&self, addrs: &[SocketAddr]) {
        let mut all = lock(&self.memory).candidates.clone();
        if all.len() < mosaik_proto::limits::CANDIDATES {
            all.extend(addrs);
            self.set_candidates(all);
        }
    }

    fn set_candidates(&self, addrs: BTreeSet<SocketAddr>) {
        if lock(&self.memory).candidates != addrs {
            let all = addrs.iter().copied().map(Candidate::address).collect();
            self.node.shared.report_search(SearchEvent::Candidates(CandidateSource::Dht, all));
            lock(&self.memory).candidates = addrs;
        }
    }

    async fn announce(&self, port: u16) -> Result<Event, Error> {
        let writes = self.info_hashes().map(|hash| self.announce_under(hash, port));
        join_all(writes).await.into_iter().collect::<Result<(), _>>()?;
        Ok(Event::Written)
    }

    async fn announce_under(&self, hash: DhtId, port: u16) -> Result<(), Error> {
        let now = self.runtime.mono();
        let is_usable =
            |it: &mut Search| it.lookup.target() == hash && now < it.finished + TOKEN_AGE_MAX;
        let recent = lock(&self.memory).searches.extract_if(.., is_usable).next();
        let search = match recent {
            Some(search) => search,
            None => self.search(Subject::Announcements, hash).await?,
        };
        self.write(search.socket, search.lookup.announce(&self.key, port)).await
    }

    async fn publish(&self, record: &Record) -> Result<Event, Error> {
        let shared = &self.node.shared;
        let packet = record::write(&shared.me, record).ok_or(Error::Encoding)?;
        let micros = shared.clock.now().wall.0.saturating_mul(1_000);
        let micros = micros.try_into().map_err(|_| Error::Encoding)?;
        lock(&self.memory).record.clone_from(record);
        let search = self.search_record(shared.me).await?;
        // A later record may have had a quicker lookup, and must not be replaced.
        if lock(&self.memory).record == *record {
            self.write(search.socket, search.lookup.publish(&self.key, &packet, micros)).await?;
        }
        Ok(Event::Written)
    }

    /// Reads the records of a peer and of its relays. A relay belongs to the network, so its
    /// catalog contains the peer.
    async fn resolve(&self, peer: PeerId) -> Result<Event, Error> {
        for relay in self.try_record(peer).await? {
            if !self.node.status.read(|reach| reach.links.contains_key(&relay)) {
                self.try_record(relay).await?;
            }
        }
        Ok(Event::Changed)
    }

    /// Reads a peer's record and passes its addresses to discovery. Returns the peer's relays.
    async fn try_record(&self, peer: PeerId) -> Result<Vec<PeerId>, Error> {
        let lookup = self.search_record(peer).await?.lookup;
        let Record { mut addrs, via } = lookup.record().map(record::read).unwrap_or_default();
        addrs.retain(|addr| lookup.may_try(addr));
        if !addrs.is_empty() {
            self.node.shared.found(vec![EndpointAddr::new(peer, addrs)]);
        }
        Ok(via)
    }

    async fn search_record(&self, peer: PeerId) -> Result<Search, Error> {
        let target = MutableItem::target_from_key(peer.as_bytes(), None);
        self.search(Subject::Record(peer), *target.as_bytes()).await
    }

    async fn search(&self, subject: Subject, target: DhtId) -> Result<Search, Error> {
        let bootstrap = self.bootstrap_nodes().await?;
        let client = client_id(&self.info_hashes().next().unwrap_or(target));
        let mut lookup = Lookup::new(subject, target, client, Rng::new(self.runtime.entropy()))
            .starting_at(&bootstrap, &lock(&self.memory).known);
        let mut socket = Socket::open()?;
        let mut reported = 0;
        while let Some(pause) = socket.poll(&mut lookup) {
            if mem::replace(&mut reported, lookup.announced().len()) < reported {
                self.add_candidates(lookup.announced());
            }
            self.runtime.sleep_until(self.runtime.mono() + pause).await;
        }
        let holders = lookup.holders();
        let mut memory = lock(&self.memory);
        if holders.is_empty() {
            return Err(match socket.send_error {
                Some(error) => error.into(),
                None if memory.known.is_empty() => Error::NeverResponded,
                None => Error::StoppedResponding,
            });
        }
        memory.known = holders;
        Ok(Search { lookup, socket, finished: self.runtime.mono() })
    }

    async fn bootstrap_nodes(&self) -> Result<Vec<SocketAddrV4>, Error> {
        if lock(&self.memory).resolve_at <= self.runtime.mono() {
            let names = self.dht.bootstrap.clone();
            let resolved = self.node.shared.background.run_and_wait(move || resolve(&names)).await;
            let mut memory = lock(&self.memory);
            memory.resolve_at = self.runtime.mono() + ADDRESS_AGE_MAX;
            if !resolved.is_empty() {
                memory.bootstrap = resolved;
            }
        }
        let memory = lock(&self.memory);
        if memory.bootstrap.is_empty() {
            Err(Error::Unresolved)
        } else {
            Ok(memory.bootstrap.clone())
        }
    }

    async fn write(&self, mut socket: Socket, mut write: Write) -> Result<(), Error> {
        while let Some(pause) = socket.poll(&mut write) {
            self.runtime.sleep_until(self.runtime.mono() + pause).await;
        }
        write.is_stored().then_some(()).ok_or(Error::NotStored)
    }
}

/// Returns the IPv4 addresses of some `host:port` names. Blocks.
fn resolve(names: &[String]) -> Vec<SocketAddrV4> {
    let addrs = names.iter().flat_map(|name| name.to_socket_addrs()).flatten();
    addrs
        .filter_map(|addr| if let SocketAddr::V4(addr) = addr { Some(addr) } else { None })
        .collect()
}
