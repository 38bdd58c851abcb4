//! Starts a node: validates its configuration, builds its shared state and spawns its event loop.
//!
//! # The order of a start
//!
//! 1. `NetworkBuilder::build` does what has to wait: it opens the data directory, which yields the
//!    node's key, and lets a predecessor release the ports. `quic::start` binds the UDP sockets.
//! 2. [`start_with`] does all else that can fail: it checks the configuration, binds the remaining
//!    sockets, and signs the node's first record.
//! 3. It then builds the state that handles share with the loop, and the handles. These only queue
//!    their requests, so they work before the loop runs.
//! 4. [`PendingLoop`] builds the cores, publishes the node and accepts connections. If another
//!    process has locked the data directory, this step waits for the lock, because two processes
//!    must not act as one peer. The caller gets its [`Network`] without waiting.

use std::{collections::BTreeSet, io, mem::DropGuard, net::SocketAddr, sync::Arc};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    Outbox,
    crypto::SecretKey,
    discovery::{self, Abilities, EndpointAddr, LocalEntry, SearchEvent},
    internal::{abilities, invariants::Pace},
    limits,
    node::{self, NodeCore},
    time::UnixMillis,
};
use mosaik_storage::internal::Probe;

use super::{
    EventLoop, link_handler, node_requests::NodeRequests, own_tickets::OwnTickets,
    process_locks::ProcessLocks, timer::LoopTimer,
};
use crate::{
    bootstrap::{
        self,
        address_book::{Admits, Books},
        dns,
        saved_members::{SavedMembers, SeedAddresses},
        seed::Name,
    },
    discovery::ConfigBuilder,
    eventual, functions,
    groups::{self, registry::Registry as GroupRegistry},
    network::{
        Network, access,
        config::{BootstrapConfig, Config},
        confinement,
        error::Error,
        host_secrets::HostSecrets,
        inspect::Inspection,
    },
    runtime::{DynRuntime, Runtime, clock::Clock, tcp::TcpProblem},
    shared::{Shared, catalog::CatalogMirror, catch_panics::Guarded},
    streams,
    telemetry::trace,
    transport::{
        Endpoint, Transport,
        nat_traversal::{loop_handler, state::ReachState},
        portmap,
        quic::Sockets,
    },
};

/// Completes and validates the configuration. Returns an error for the first invalid setting.
fn check(config: &mut Config, runtime: &DynRuntime) -> Result<(), Error> {
    config.discovery.check()?;
    config.limits.check()?;
    // `settle` decides whether the node is private, and only a private one gets the host's secrets.
    access::settle(config)?;
    access::load(config)?;
    access::check_validators(config)?;
    config.apply_default_tcp();
    config.apply_default_mdns();
    if config.memory_budget < limits::MEMORY_BUDGET_MIN {
        return Err(Error::MemoryBudget(config.memory_budget));
    }
    let is_invalid = |addr: &SocketAddr| {
        addr.port() == 0 || addr.ip().is_unspecified() || addr.ip().is_multicast()
    };
    if let Some(addr) = config.reach.external.iter().map(|addr| addr.socket()).find(is_invalid) {
        return Err(Error::ExternalAddr(addr));
    }
    let external_tcp = config.reach.external.iter().find_map(|addr| addr.tcp());
    if let Some(addr) = external_tcp.filter(|_| config.reach.tcp.is_empty()) {
        let problem = TcpProblem(format!("{addr}: an external address needs a TCP listener"));
        return Err(Error::Bind(io::Error::new(io::ErrorKind::InvalidInput, problem)));
    }
    let undialable = |peer: &&EndpointAddr| peer.undialable().is_some();
    let peer = config.discovery.core.bootstrap.iter().find(undialable);
    if let Some(peer) = peer {
        return Err(Error::Bootstrap(peer.clone()));
    }
    // Each step needs the one before. A node for TCP only turns its seeds into TCP seeds, a TCP seed
    // on another host lifts the confinement, and a confined node needs neither founders nor a warning.
    config.apply_tcp_only();
    config.reach.has_tcp_seed = config.peer_sources.names.iter().any(Name::is_tcp);
    confinement::apply(config);
    config.member_options.requires_founders =
        requires_founders(config) && !runtime.has_virtual_time();
    access::warn_if_open(config);
    Ok(())
}

/// Builds the node's initial discovery entry. `traverses` is true if its transport supports hole
/// punching and relays.
fn first_entry(
    config: &Config,
    interfaces: &BTreeSet<SocketAddr>,
    traverses: bool,
    now: UnixMillis,
) -> Result<LocalEntry, Error> {
    // Peers prefer the record with the higher incarnation, which is normally the start time. After the
    // clock was set back, the directory supplies a higher one. Only the version takes that, so that
    // the node does not claim to have started in the future.
    let stored = config.identity.opened_dir.as_ref().and_then(|dir| dir.incarnation);
    let incarnation = stored.unwrap_or(now.0);
    let started = UnixMillis(incarnation.min(now.0));
    let mut entry = LocalEntry::new(config.network, config.identity.key.clone(), started);
    if incarnation > now.0 {
        entry.raise(now, discovery::PeerEntryVersion { incarnation, counter: 0 });
    }
    entry.edit(now, |entry| entry.tags().extend(config.discovery.tags.iter().copied()))?;
    for ticket in &config.tickets {
        entry.edit(now, |entry| entry.add_ticket(ticket.clone()))?;
    }
    let advert = config.reach.first_advert(interfaces);
    entry.edit(now, |entry| {
        entry.addrs().extend(advert.addrs);
        entry.set_access(&advert.access);
        entry.set_location(config.location);
        let inspection = config.identity.inspection.as_ref();
        entry.set_name(inspection.and_then(Inspection::public_name).unwrap_or_default());
        let is_restored = config.identity.opened_dir.as_ref().is_some_and(|dir| dir.is_restored);
        let extra = [
            traverses.then_some(Abilities::REACH),
            is_restored.then_some(abilities::RESTORED),
            config.identity.opened_dir.is_some().then_some(abilities::DATA_DIR),
            trace::ENABLED.then_some(Abilities::SPANS),
        ];
        entry.set_abilities(extra.into_iter().flatten().fold(abilities::BUILT_IN, Abilities::and));
    })?;
    Ok(entry)
}

/// Wraps the admission ticket validators in guards that catch and count their panics.
fn guard_tickets(shared: &Arc<Shared>) {
    let validators = shared.policy(|policy| policy.validators().to_vec());
    let guarded: Vec<_> =
        validators.into_iter().map(|validator| Guarded::new(validator, shared)).collect();
    shared.change_policy(|policy| {
        policy.forget_tickets();
        for validator in guarded {
            policy.require_ticket(validator);
        }
    });
}

/// Tells the node which seeds and address sources groups must wait for before they bootstrap.
fn prepare_search(
    shared: &Shared,
    discovery: &discovery::Config,
    peer_sources: &BootstrapConfig,
    has_fixed_port: bool,
) {
    // A new group waits until `on_source_scanned` has been called this many times. With too low a
    // count it could bootstrap beside a cluster that the last source knows, and with too high a count
    // the search would never end. So these are exactly the callers:
    // - the address books, all together (`FirstScan`),
    // - the peers saved in the data directory (`SavedMembers`),
    // - the DHT, which runs even without automatic bootstrap.
    let sources = 1 + usize::from(shared.data_dir.is_some());
    let sources = if discovery.no_automatic_bootstrap { 0 } else { sources };
    #[cfg(feature = "dht")]
    let sources = sources + usize::from(peer_sources.dht.is_some());
    // Without sources and seeds the program introduces peers itself, and gets the full bootstrap
    // delay for that.
    if sources > 0
        || peer_sources.solo
        || !peer_sources.names.is_empty()
        || !discovery.bootstrap.is_empty()
    {
        shared.expect_sources(sources);
    }
    // A name counts as a seed before DNS has answered, or a slow resolver would look like no seed.
    for name in &peer_sources.names {
        shared.report_search(SearchEvent::Seed(name.unresolved()));
    }
    if peer_sources.solo {
        shared.report_search(SearchEvent::Solo);
    }
    if has_fixed_port {
        shared.report_search(SearchEvent::FixedPort);
    }
}

/// GRP-180: true if the node may meet other hosts, and cannot tell whether it is the first. A node with
/// a fixed port may be the seed of others.
fn requires_founders(config: &Config) -> bool {
    let sources = &config.peer_sources;
    let has_seeds = !sources.names.is_empty() || !config.discovery.core.bootstrap.is_empty();
    !(config.reach.is_confined || has_seeds || sources.solo || config.has_fixed_port())
}

/// Keeps a confined node's transport on its host, and binds the TCP listeners. Only the default
/// transport has any.
fn prepare_sockets(
    runtime: &DynRuntime,
    transport: &Endpoint,
    sockets: Option<&mut Sockets>,
    config: &mut Config,
) -> Result<(), Error> {
    config.reach.host_ips = transport.host_ips();
    if config.reach.is_confined {
        transport.confine();
        for seed in &config.discovery.core.bootstrap {
            transport.warn_if_skipped(seed, seed.addrs.iter());
        }
    }
    if let Some((sockets, tcp)) = sockets.zip(runtime.tcp()) {
        let mut bound = sockets.add_tcp(Arc::clone(&tcp), &config.reach.tcp, config.bulk_over_tcp);
        if let Err(error) = &bound
            && config.is_tcp_optional()
        {
            tracing::warn!(
                %error,
                "the default TCP port is not available, so bulk data may stay on UDP; choose another \
                 with MOSAIK_LISTEN_TCP, or set that to off"
            );
            bound = sockets.add_tcp(tcp, &BTreeSet::new(), config.bulk_over_tcp);
        }
        config.reach.tcp = bound.map_err(Error::Bind)?;
        if config.reach.tcp_only {
            sockets.ignore_udp();
        }
    } else if !config.reach.tcp.is_empty() || config.reach.has_tcp_seed || config.reach.tcp_only {
        let problem = TcpProblem("needs the default transport on tokio or smol".into());
        return Err(Error::Bind(io::Error::new(io::ErrorKind::Unsupported, problem)));
    }
    Ok(())
}

/// Starts a node and spawns its event loop.
///
/// # Errors
/// Returns an [`Error`] if the configuration is invalid. Nothing is left running.
pub fn start<R: Runtime, T: Transport>(
    runtime: R,
    transport: T,
    config: Config,
) -> Result<Network, Error> {
    let runtime = DynRuntime::new(runtime);
    let sockets = transport.polled();
    let endpoint = match &sockets {
        Some(sockets) => sockets.endpoint(),
        None => Endpoint::on_tasks(&runtime, transport),
    };
    start_with(runtime, Arc::new(endpoint), sockets, config)
}

/// Like [`start`], on any endpoint. `sockets` are those of a polled one.
///
/// The order matters in these places:
/// - `has_fixed_port` is read before `prepare_sockets` replaces a TCP port of zero with the bound one.
///   `first_entry` comes after that, because the record advertises the bound addresses.
/// - The Prometheus exporter is the last step that can fail, because neither it nor a task that is
///   spawned here could be stopped again. It precedes `Shared::new`, whose metrics go to the recorder
///   that exists by then.
/// - `prepare_search` precedes the address sources. One that had already reported would be awaited forever.
/// - `Inspection::resolve` gives the books the key for local inspection before the loop publishes the
///   node in them, so that the first record there has it.
pub(crate) fn start_with(
    runtime: DynRuntime,
    transport: Arc<Endpoint>,
    mut sockets: Option<Sockets>,
    mut config: Config,
) -> Result<Network, Error> {
    config.has_default_tcp &= sockets.is_some() && runtime.tcp().is_some();
    check(&mut config, &runtime)?;
    let has_fixed_port = config.has_fixed_port();
    let interfaces = transport.local_addrs();
    prepare_sockets(&runtime, &transport, sockets.as_mut(), &mut config)?;
    let entry = first_entry(&config, &interfaces, sockets.is_some(), runtime.now().wall)?;
    #[cfg(feature = "prometheus")]
    if let Some(addr) = config.prometheus {
        crate::telemetry::prometheus::serve(addr, Some(&config.network))
            .map_err(Error::Prometheus)?;
    }
    let shared = shared_state(&runtime, entry, &config);
    let discovery = config.discovery.core;
    let sources = config.peer_sources;
    if let Some(task) = config.secrets.reloader(&shared) {
        runtime.spawn(task);
    }
    prepare_search(&shared, &discovery, &sources, has_fixed_port);
    configure_transport(&transport, &shared);
    let seed = runtime.entropy();
    let mut groups = GroupRegistry::new(Arc::clone(&shared), seed, config.identity.stored);
    groups.log_bytes = config.log_bytes;
    #[cfg(feature = "conformance")]
    let groups = groups.with_stores(config.stores);
    let groups = Arc::new(groups);
    let functions = Arc::new(functions::registry::Registry::new(Arc::clone(&shared)));
    let reach = loop_handler::Handler::new(&shared, &transport, config.reach, interfaces);
    spawn_background_tasks(&runtime, &transport, reach.state(), &sources, &config.identity.key);
    let mut books = sources.books.unwrap_or_else(|| Books::for_nodes(sources.mdns));
    books.set_admits(shared.policy(Admits::of));
    let network = Network::new(
        Arc::clone(&shared),
        Arc::clone(reach.state()),
        Inspection::resolve(config.identity.inspection, &mut books),
        streams::Streams::new(Arc::clone(&shared)),
        Arc::clone(&functions),
        Arc::clone(&groups),
    );
    #[cfg(feature = "prometheus")]
    network.serve_readiness(config.prometheus);
    let pending = PendingLoop {
        seeds: SeedAddresses::new(&discovery.bootstrap, &sources.names),
        core: node::Config { discovery },
        memory_budget: config.memory_budget,
        seed,
        runtime,
        transport,
        shared,
        streams: network.streams().clone(),
        functions,
        groups,
        eventual: Arc::clone(network.eventual()),
        books,
        reach,
        sockets,
        #[cfg(feature = "conformance")]
        tap: config.tap,
    };
    pending.start_when_unlocked();
    Ok(network)
}

/// Builds the state that the node's handles share with its event loop.
fn shared_state(runtime: &DynRuntime, entry: LocalEntry, config: &Config) -> Arc<Shared> {
    let clock = Clock::of(runtime);
    let ConfigBuilder { core: discovery, events_backlog: backlog, .. } = &config.discovery;
    let catalog = CatalogMirror::new(entry.signed().clone(), discovery, clock.clone(), *backlog);
    let services = (clock, runtime.machines(), runtime.background(), config.memory_budget);
    let dir = config.identity.opened_dir.clone();
    let mut shared = Shared::new(
        entry,
        config.policy.clone(),
        config.network,
        services,
        catalog,
        dir,
        config.founders.clone(),
    );
    shared.member_options = config.member_options;
    shared.access = config.access.clone();
    shared.timing = config.groups.timing.clone();
    shared.backoff = config.streams.backoff;
    let shared = Arc::new(shared);
    shared.change_limits(config.limits);
    shared.memory.set_probe(Probe::new(config.memory_limit, runtime.has_virtual_time()));
    guard_tickets(&shared);
    shared
}

/// The parts of an event loop that has not been started yet.
struct PendingLoop {
    core: node::Config,
    seeds: SeedAddresses,
    memory_budget: u64,
    seed: [u8; 32],
    runtime: DynRuntime,
    transport: Arc<Endpoint>,
    shared: Arc<Shared>,
    streams: streams::Streams,
    functions: Arc<functions::registry::Registry>,
    groups: Arc<GroupRegistry>,
    eventual: Arc<eventual::Registry>,
    books: Books,
    reach: loop_handler::Handler,
    sockets: Option<Sockets>,
    #[cfg(feature = "conformance")]
    tap: Option<Arc<dyn crate::shared::event_tap::Tap>>,
}

impl PendingLoop {
    /// Starts the event loop now, or as soon as the node has locked its data directory. Until then the
    /// node is not advertised and sends nothing signed.
    fn start_when_unlocked(self) {
        if self.shared.lock_conflict().is_none() {
            return self.start();
        }
        self.runtime.clone().spawn(async move {
            // The loop resolves the handles when it ends. If it never starts, this has to.
            let pending = DropGuard::new(self, |pending| {
                pending.shared.end();
                pending.streams.registry.end();
                pending.functions.end();
                pending.groups.end();
                pending.eventual.end();
                pending.shared.stopped();
            });
            let shared = Arc::clone(&pending.shared);
            if let Some(data_dir) = &shared.data_dir {
                data_dir.retry_in_background(&shared.background);
            }
            shared.started().await;
            if !shared.has_departed() {
                DropGuard::dismiss(pending).start();
            }
        });
    }

    /// Builds the event loop and spawns it as a task.
    fn start(self) {
        let Self { core, seed, runtime, transport, shared, books, reach, .. } = self;
        shared.deny_stored_peers();
        let clock = LoopTimer::new(&runtime);
        // A loop that is never polled is stalled too.
        shared.monitor.on_round(clock.now.mono, clock.uptime, || ());
        let searches = !core.discovery.no_automatic_bootstrap;
        let saved = SavedMembers::new(&shared, self.seeds);
        let (members, task) = saved.filter(|_| searches).unzip();
        if let Some(task) = task {
            runtime.spawn(task);
        }
        let eventual = Arc::clone(&self.eventual);
        groups::control::on_demand::spawn(&runtime, &self.groups, eventual, &books);
        shared.metrics.memory_budget.set(self.memory_budget as f64);
        // A quarter of the budget is left to the transport's send buffers.
        let budget = self.memory_budget - self.memory_budget / 4;
        let is_tcp_only = reach.state().status.read(|status| status.is_tcp_only);
        let task = EventLoop {
            node: NodeCore::new(core, shared.network, shared.me, seed, clock.now)
                .with_memory_budget(budget),
            clock,
            out: Outbox::new(),
            requests: NodeRequests::new(&shared),
            links: link_handler::LinkHandler::new(&runtime, &transport, self.sockets, &shared),
            verdicts: super::verdict_log::VerdictLog::new(
                &self.streams.registry,
                &self.functions,
                &self.groups,
                &self.eventual,
            ),
            streams: streams::loop_handler::LoopHandler::new(self.streams),
            functions: functions::loop_handler::LoopHandler::new(&runtime, self.functions),
            groups: groups::loop_handler::LoopHandler::new(
                &runtime,
                self.groups,
                Arc::clone(&self.eventual) as _,
            ),
            eventual: eventual::loop_handler::LoopHandler::new(self.eventual),
            host_secrets: HostSecrets::start(&shared, || books.host_or_standard()),
            process_locks: ProcessLocks::new(&shared, &runtime, &books, seed),
            books: bootstrap::loop_handler::Handler::new(&shared, books, is_tcp_only),
            own_tickets: OwnTickets::default(),
            members,
            reach,
            shutdown: None,
            leave_by: None,
            measure_at: None,
            stopped: false,
            invariant_checks: Pace::default(),
            #[cfg(feature = "conformance")]
            tap: self.tap,
        };
        // Handles may have queued requests already, and so has `start_with`.
        shared.reschedule();
        task.links.accept();
        task.spawn();
    }
}

/// Spawns the background tasks for DNS seeds, the DHT and port mapping. Each waits until the node
/// has locked its data directory, so that it makes no node known that may never start.
#[cfg_attr(not(feature = "dht"), expect(unused_variables, reason = "only the DHT signs"))]
fn spawn_background_tasks(
    runtime: &DynRuntime,
    transport: &Arc<Endpoint>,
    state: &Arc<ReachState>,
    peer_sources: &BootstrapConfig,
    key: &SecretKey,
) {
    let spawn = |task: BoxFuture<'static, ()>| {
        let shared = Arc::clone(&state.shared);
        runtime.spawn(async move {
            shared.started().await;
            task.await;
        });
    };
    for name in BTreeSet::from_iter(peer_sources.names.iter().cloned()) {
        let transport = Arc::downgrade(transport);
        spawn(Box::pin(dns::watch(runtime.clone(), transport, Arc::clone(state), name)));
    }
    #[cfg(feature = "dht")]
    if let Some(dht) = peer_sources.dht.clone() {
        let client = bootstrap::dht::Client::new(dht, key.clone(), runtime, state);
        spawn(Box::pin(bootstrap::dht::run(runtime.clone(), Arc::clone(state), client)));
    }
    // Custom address books isolate a node from its environment, as in tests and simulations.
    let port_mapping =
        peer_sources.port_mapping.or_else(|| peer_sources.books.as_ref().map(|_| false));
    if let Some(config) = portmap::config(port_mapping) {
        spawn(Box::pin(portmap::run(runtime.clone(), Arc::clone(state), config)));
    }
}

/// Sets the transport's limits, and adds the connections that it refuses to their metric.
fn configure_transport(transport: &Endpoint, shared: &Arc<Shared>) {
    transport.set_limits(shared.limits());
    let shared = Arc::downgrade(shared);
    transport.on_refused(Arc::new(move |code| {
        if let Some(shared) = shared.upgrade() {
            shared.metrics.links.refused.of(&code).increment(1);
        }
    }));
}
