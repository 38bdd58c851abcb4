//! Discovery in large networks over real QUIC in virtual time.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::{book::Books, discovery::Event};
use mosaik_proto::{PeerId, ids::Tag, internal::abilities, limits, time::Instant};
use mosaik_sim::{
    Fault, HostId,
    level2::{Host, Options, Paths, World},
    nat::{Gateway, Nat},
    scenario::Discovery,
};
use mosaik_testkit::size;

use crate::support::secs;

/// What one node has reported.
#[derive(Clone, Debug, Default)]
struct View {
    peers: usize,
    departures: usize,
    relays: Vec<PeerId>,
}

struct Cluster {
    world: World,
    views: Arc<Mutex<BTreeMap<HostId, View>>>,
}

impl Cluster {
    /// Starts nodes within 100 ms, with the first as their seed.
    fn new(nodes: usize, gateway: impl Fn(usize) -> Option<Gateway>) -> Self {
        let options =
            Options { trace: std::env::var_os("MOSAIK_TRACE").is_some(), ..Options::default() };
        let mut this = Self { world: World::with_options(1, options), views: Arc::default() };
        this.world.speak_quic_on_ethernet(Paths::default());
        for node in 0..nodes {
            let (views, delay) = (this.views.clone(), Duration::from_millis(100) / nodes as u32);
            let host =
                this.world.spawn_node("node", move |host| program(host, delay, views.clone()));
            this.world.place(host, IpAddr::from([198, 1, node as u8, 1]), gateway(node));
        }
        this
    }

    /// Starts nodes, and waits until all know all.
    fn joined(nodes: usize, gateway: impl Fn(usize) -> Option<Gateway>) -> Self {
        let mut this = Self::new(nodes, gateway);
        this.until(secs(5), |views| {
            views.len() == nodes && views.iter().all(|it| it.peers == nodes - 1)
        });
        this
    }

    fn views(&self) -> Vec<View> {
        self.views.lock().unwrap().values().cloned().collect()
    }

    #[track_caller]
    fn until(&mut self, limit: Duration, holds: impl Fn(&[View]) -> bool) {
        let limit = self.world.now() + limit;
        while !holds(&self.views()) {
            assert!(self.world.now() < limit, "{:?}", self.views());
            self.world.run_for(Duration::from_millis(10)).unwrap();
        }
    }

    fn mean_bytes(&self) -> u64 {
        let total: u64 = self.world.hosts().map(|host| self.world.wire_bytes(host)).sum();
        total / self.world.hosts().count() as u64
    }
}

async fn program(host: Host, delay: Duration, views: Arc<Mutex<BTreeMap<HostId, View>>>) {
    host.sleep(delay * host.id().0 as u32).await;
    let seed = (host.id() != HostId(0)).then(|| host.endpoint_of(HostId(0)));
    let tags = Vec::from_iter((0..8).map(|tag| Tag::hash(&[tag])));
    let builder = host.network("scale").with_books(Books::isolated()).with_tags(tags);
    let network = builder.with_bootstrap(Vec::from_iter(seed)).build().await.unwrap();
    let mut events = network.discovery().events();
    loop {
        let departed = matches!(events.recv().await, Ok(Event::PeerDeparted(_)));
        let catalog = network.discovery().catalog();
        let mut views = views.lock().unwrap();
        let view = views.entry(host.id()).or_default();
        view.peers = catalog.peers_count();
        view.departures += usize::from(departed);
        view.relays = network.reachability().via;
    }
}

#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn two_hundred_nodes_send_about_what_the_model_predicts() {
    let (nodes, measure) = (200, secs(180));
    let model = Discovery { nodes, seed: 1, loss_ppm: 0, measure, wan: false, trace: false };
    let model = model.run().unwrap();
    let mut cluster = Cluster::joined(nodes, |_| None);
    let converged = cluster.world.now().since(Instant::ZERO);
    cluster.world.run_for(secs(15)).unwrap();
    let (join, seed) = (cluster.mean_bytes(), cluster.world.wire_bytes(HostId(0)));
    cluster.world.run_for(measure).unwrap();
    let before = cluster.mean_bytes();
    let idle = (before - join) * 10 / measure.as_secs();
    cluster.world.inject(Fault::Crash(HostId(nodes - 1)));
    cluster.until(secs(7), |views| views[..nodes - 1].iter().all(|view| view.departures == 1));
    let crash = cluster.mean_bytes() - before;
    println!(
        "{converged:?}, join {join} B, seed {seed} B, idle {idle} dB/s, crash {crash} B\n{model}"
    );
    for (real, predicted) in
        [(join, model.joining.0), (seed, model.joining.2), (idle, model.steady.0)]
    {
        assert!(2 * real <= 3 * predicted, "{real} against {predicted}");
    }
}

/// DISC-82: such a node may be the seed of others, although it is not among its own.
#[test]
fn a_node_with_a_fixed_port_reports_the_founding_of_a_large_network() {
    let mut cluster = Cluster::joined(limits::FULL_MESH_PEERS + 2, |_| None);
    let reports = Arc::new(Mutex::new(BTreeMap::new()));
    for port in [0, 4433] {
        let reports = reports.clone();
        cluster.world.spawn_node("late", move |host| {
            let reports = reports.clone();
            async move {
                let builder = host.network("scale").with_books(Books::isolated());
                let builder = builder.with_addresses(([0, 0, 0, 0], port));
                let seed = host.endpoint_of(HostId(0));
                let network = builder.with_bootstrap(vec![seed]).build().await.unwrap();
                host.sleep(secs(3)).await;
                let has_flag = network.discovery().me().abilities().has(abilities::FOUNDED);
                reports.lock().unwrap().insert(port, has_flag);
                std::future::pending::<()>().await;
            }
        });
    }
    cluster.world.run_for(secs(5)).unwrap();
    assert_eq!(*reports.lock().unwrap(), [(0, false), (4433, true)].into());
}

/// DISC-48, LINK-26
#[test]
fn packet_loss_and_short_stalls_remove_nobody() {
    let mut cluster = Cluster::joined(50, |_| None);
    cluster.world.inject(Fault::Loss(50_000));
    for host in 0..size::pick(4, 20) {
        cluster.world.inject(Fault::Freeze(HostId(host), secs(3)));
        cluster.world.run_for(secs(30)).unwrap();
    }
    assert!(cluster.views().iter().all(|view| view.departures == 0), "{:?}", cluster.views());
    // A longer stall does remove the node, which returns when it continues.
    cluster.world.inject(Fault::Freeze(HostId(7), secs(20)));
    cluster.until(secs(8), |views| views[8..].iter().all(|view| view.departures == 1));
    cluster.until(secs(25), |views| views.iter().all(|view| view.peers == 49));
}

/// On an overloaded host, a handshake can take longer than a dial may. That must have no lasting
/// effect.
#[test]
fn thirty_two_nodes_converge_after_an_overload_in_which_dials_time_out() {
    let mut cluster = Cluster::new(32, |_| None);
    let converged = |views: &[View]| views.len() == 32 && views.iter().all(|view| view.peers == 31);
    // Half of the nodes join in time. For the next minute, each node runs for one turn in 32.
    cluster.world.run_for(Duration::from_millis(50)).unwrap();
    let turn = Duration::from_millis(200);
    for host in 1..32 {
        cluster.world.inject(Fault::Freeze(HostId(host), turn * host as u32));
    }
    for host in (0..32).cycle().take(320) {
        cluster.world.run_for(turn).unwrap();
        cluster.world.inject(Fault::Freeze(HostId(host), turn * 31));
    }
    assert!(!converged(&cluster.views()), "the overload was too light");
    cluster.until(turn * 31 + secs(15), converged);
}

/// DISC-62, REACH-04: quiet connections keep their NAT mappings, and the seed is not every relay.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn nodes_behind_nats_stay_known_and_spread_over_the_relays() {
    let mut cluster = Cluster::joined(90, |node| (node >= 45).then(|| Nat::Port.into()));
    cluster.world.run_for(secs(180)).unwrap();
    assert!(cluster.views().iter().all(|view| view.departures == 0), "{:?}", cluster.views());
    // Each node reports its relays with its next event.
    cluster.world.inject(Fault::Crash(HostId(1)));
    cluster.until(secs(7), |views| views[2..].iter().all(|view| view.departures == 1));
    let (seed, views) = (cluster.world.host(HostId(0)).peer_id(), cluster.views());
    assert!(views[45..].iter().all(|view| !view.relays.is_empty()), "{views:?}");
    let relayed = views.iter().filter(|view| view.relays.contains(&seed)).count();
    assert!(relayed <= 10, "the seed relays for {relayed} nodes");
}
