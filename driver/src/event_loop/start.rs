//! Starting a node and its loop.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    Outbox,
    crypto::SecretKey,
    discovery::{self, Abilities, EndpointAddr, LocalEntry, SearchEvent},
    node::{self, Node},
    time::UnixMillis,
};

use super::{EventLoop, clocked::Clocked, host::Host, late};
use crate::{
    background::Background,
    book::{self, Books, members::SavedMembers, names},
    clock::Clock,
    discovery::catalog::CatalogMirror,
    functions, gateway, groups,
    guard::Guarded,
    links,
    network::{
        Network,
        config::{Config, Rendezvous},
        error::Error,
    },
    quic::Sockets,
    reach::{self, cell::ReachCell},
    runtime::Runtime,
    shared::Shared,
    streams, trace,
    transport::Transport,
};

/// Refuses settings with which a node cannot work.
fn check(config: &mut Config) -> Result<(), Error> {
    config.discovery.check()?;
    config.limits.check()?;
    let nowhere = |addr: &&SocketAddr| {
        addr.port() == 0 || addr.ip().is_unspecified() || addr.ip().is_multicast()
    };
    if let Some(addr) = config.reach.stated.iter().find(nowhere) {
        return Err(Error::ExternalAddr(*addr));
    }
    let undialable = |peer: &&EndpointAddr| peer.undialable().is_some();
    let peer = config.discovery.core.bootstrap.iter().find(undialable);
    peer.map_or(Ok(()), |peer| Err(Error::Bootstrap(peer.clone())))
}

/// The entry with which a node begins. `traverses`: its transport can punch holes and run through tunnels.
fn first_entry(
    config: &Config,
    interfaces: &BTreeSet<SocketAddr>,
    traverses: bool,
    now: UnixMillis,
) -> Result<LocalEntry, Error> {
    let mut entry = LocalEntry::new(config.network, config.identity.key.clone(), now);
    entry.edit(now, |entry| entry.tags().extend(config.discovery.tags.iter().copied()))?;
    let advert = config.reach.first_advert(interfaces);
    entry.edit(now, |entry| {
        entry.addrs().extend(advert.addrs);
        entry.set_access(&advert.access);
        let further =
            [traverses.then_some(Abilities::REACH), trace::ENABLED.then_some(Abilities::SPANS)];
        entry.set_abilities(further.into_iter().flatten().fold(Abilities::OURS, Abilities::and));
    })?;
    Ok(entry)
}

/// Puts the validators of tickets for links behind guards, which count for this node.
fn guard_tickets(shared: &Arc<Shared>) {
    shared.change_policy(|policy| {
        let validators = policy.validators().to_vec();
        policy.forget_tickets();
        for validator in validators {
            policy.require_ticket(Guarded::new(validator, shared));
        }
    });
}

/// Tells the node what groups have to wait for, before the program can open one.
fn prepare_search(
    shared: &Shared,
    discovery: &discovery::Config,
    ways: &Rendezvous,
    bound: &BTreeSet<SocketAddr>,
) {
    let sources = usize::from(!discovery.no_automatic_bootstrap);
    #[cfg(feature = "dht")]
    let sources = sources + usize::from(ways.dht.is_some());
    // Without sources and seeds the program introduces peers itself, and gets the full bootstrap
    // delay for that.
    if sources > 0 || ways.solo || !ways.names.is_empty() || !discovery.bootstrap.is_empty() {
        shared.expect_sources(sources);
    }
    ways.names.iter().for_each(|name| shared.tell_search(SearchEvent::Seed(name.unresolved())));
    if ways.solo {
        shared.tell_search(SearchEvent::Solo);
    }
    if bound.iter().any(|addr| addr.port() != 0) {
        shared.tell_search(SearchEvent::FixedPort);
    }
}

/// Starts a node and its loop.
///
/// # Errors
/// [`Error`] if the configuration makes no sense; nothing is running then.
pub fn start<R: Runtime, T: Transport>(
    runtime: R,
    transport: T,
    mut config: Config,
) -> Result<Network, Error> {
    check(&mut config)?;
    serve_metrics(&config)?;
    let runtime = Arc::new(runtime);
    let transport = Arc::new(transport);
    let now = runtime.now();
    let (interfaces, sockets) = (transport.local_addrs(), transport.polled());
    let entry = first_entry(&config, &interfaces, sockets.is_some(), now.wall)?;
    let clock = Clock::of(&runtime);
    let (discovery, backlog) = (config.discovery.core, config.discovery.events_backlog);
    let catalog = CatalogMirror::new(entry.signed().clone(), &discovery, clock.clone(), backlog);
    let host = (clock, runtime.machines(), Background::of(&runtime));
    let shared = Arc::new(Shared::new(
        entry,
        config.policy,
        config.network,
        host,
        catalog,
        config.identity.home,
        config.founders,
    ));
    shared.change_limits(config.limits);
    guard_tickets(&shared);
    prepare_search(&shared, &discovery, &config.rendezvous, &config.addrs);
    transport.set_limits(config.limits);
    count_refused(&*transport, &shared);
    let streams = Arc::new(streams::registry::Registry::new(Arc::clone(&shared)));
    let seed = runtime.entropy();
    let groups = groups::registry::Registry::new(Arc::clone(&shared), seed);
    #[cfg(feature = "conformance")]
    let groups = groups.with_stores(config.stores);
    let groups = Arc::new(groups);
    let functions = Arc::new(functions::registry::Registry::new(Arc::clone(&shared)));
    let reach = reach::side::Side::new(&shared, &transport, config.reach, interfaces);
    meet(&runtime, &transport, reach.cell(), &config.rendezvous, &config.identity.key);
    let network = Network::new(
        Arc::clone(&shared),
        Arc::clone(reach.cell()),
        config.identity.inspection,
        Arc::clone(&streams),
        Arc::clone(&functions),
        Arc::clone(&groups),
    );
    let beginning = Beginning {
        core: node::Config { discovery },
        seed,
        runtime,
        transport,
        shared,
        streams,
        functions,
        groups,
        books: config.rendezvous.books.unwrap_or_else(|| Books::for_nodes(config.rendezvous.mdns)),
        reach,
        sockets,
        #[cfg(feature = "conformance")]
        tap: config.tap,
    };
    beginning.begin_when_home();
    Ok(network)
}

/// The parts of a loop, kept until the node begins.
struct Beginning<R, T> {
    core: node::Config,
    seed: [u8; 32],
    runtime: Arc<R>,
    transport: Arc<T>,
    shared: Arc<Shared>,
    streams: Arc<streams::registry::Registry>,
    functions: Arc<functions::registry::Registry>,
    groups: Arc<groups::registry::Registry>,
    books: Books,
    reach: reach::side::Side<T>,
    sockets: Option<Sockets>,
    #[cfg(feature = "conformance")]
    tap: Option<Arc<dyn crate::conformance::Tap>>,
}

impl<R: Runtime, T: Transport> Beginning<R, T> {
    /// Starts the loop now, or as soon as the node has its data directory.
    fn begin_when_home(self) {
        if self.shared.waits().is_none() {
            return self.begin();
        }
        let (runtime, shared) = (Arc::clone(&self.runtime), Arc::clone(&self.shared));
        let (streams, functions, groups) =
            (Arc::clone(&self.streams), Arc::clone(&self.functions), Arc::clone(&self.groups));
        let end = move || {
            streams.end();
            functions.end();
            groups.end();
        };
        runtime.spawn(late::begin(shared, move || self.begin(), end));
    }

    /// Starts the loop.
    fn begin(self) {
        let Self { core, seed, runtime, transport, shared, books, reach, .. } = self;
        let clock = Clocked::new(&runtime);
        let looks = !core.discovery.no_automatic_bootstrap;
        let saved = SavedMembers::new(&shared, Arc::downgrade(&transport)).filter(|_| looks);
        let (members, task) = saved.unzip();
        task.into_iter().for_each(|task| runtime.spawn(task));
        let task = EventLoop {
            node: Node::new(core, shared.network, shared.me, seed, clock.now),
            clock,
            out: Outbox::new(),
            host: Host::new(&shared),
            links: links::side::Side::new(&runtime, &transport, self.sockets, &shared),
            streams: streams::side::Side::new(self.streams),
            functions: functions::side::Side::new(&runtime, self.functions),
            groups: groups::side::Side::new(&runtime, self.groups),
            books: book::side::Side::new(&shared, books),
            members,
            reach,
            ending: None,
            stopped: false,
            #[cfg(feature = "conformance")]
            tap: self.tap,
        };
        shared.kick();
        task.links.accept();
        runtime.spawn(task);
    }
}

/// Starts the tasks beside the loop by which the node finds others and is found. Each waits until the node has begun.
#[cfg_attr(not(feature = "dht"), expect(unused_variables, reason = "only the DHT signs"))]
fn meet<R: Runtime, T: Transport>(
    runtime: &Arc<R>,
    transport: &Arc<T>,
    cell: &Arc<ReachCell>,
    ways: &Rendezvous,
    key: &SecretKey,
) {
    let spawn = |task: BoxFuture<'static, ()>| {
        let shared = Arc::clone(&cell.shared);
        runtime.spawn(async move {
            shared.begun().await;
            task.await;
        });
    };
    for name in BTreeSet::from_iter(ways.names.iter().cloned()) {
        let (runtime, transport) = (Arc::clone(runtime), Arc::downgrade(transport));
        spawn(Box::pin(names::watch(runtime, transport, Arc::clone(cell), name)));
    }
    #[cfg(feature = "dht")]
    if let Some(dht) = ways.dht.clone() {
        let client = book::dht::Client::new(dht, key.clone(), transport, &cell.shared);
        spawn(Box::pin(book::dht::run(Arc::clone(runtime), Arc::clone(cell), client)));
    }
    // Books of its own keep a node away from its surroundings, as in tests and simulators.
    let wish = ways.port_mapping.or_else(|| ways.books.as_ref().map(|_| false));
    if let Some(config) = gateway::config(wish) {
        spawn(Box::pin(gateway::run(Arc::clone(runtime), Arc::clone(cell), config)));
    }
}

/// Serves metrics, if the configuration says so.
fn serve_metrics(config: &Config) -> Result<(), Error> {
    #[cfg(feature = "prometheus")]
    if let Some(addr) = config.prometheus {
        crate::prometheus::serve(addr, &config.network).map_err(Error::Prometheus)?;
    }
    let _ = config;
    Ok(())
}

/// Counts links that the transport refuses like those that the core refuses.
fn count_refused(transport: &impl Transport, shared: &Arc<Shared>) {
    let shared = Arc::downgrade(shared);
    transport.on_refused(Arc::new(move |code| {
        if let Some(shared) = shared.upgrade() {
            shared.metrics.links.refused.of(&code).increment(1);
        }
    }));
}
