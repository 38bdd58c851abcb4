//! A world with TCP, whose nodes stream, call and write a map, and check what arrives.

use std::{
    net::Ipv4Addr,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use mosaik_collections::Map;
use mosaik_driver::{Error, book::Books};
use mosaik_proto::{
    discovery::EndpointAddr,
    reach::{Reachability, Way},
};
use mosaik_sim::{
    Cluster, Failure, Fault, HostId,
    level2::{Host, Network, NetworkBuilder, Options, Paths, World},
    net,
};

/// What a node does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Produces,
    Consumes,
    Serves,
    Calls,
    /// Is a voter of a map, and writes to it.
    Votes,
}

/// The settings of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Node {
    pub(super) roles: &'static [Role],
    pub(super) listens: bool,
    pub(super) without_bulk: bool,
    pub(super) memory_budget: Option<u64>,
}

/// The load, and the findings of all programs.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// True while large items and calls are sent at more than 16 MiB/s.
    pub(super) is_busy: bool,
    pub(super) items: u64,
    pub(super) calls: u64,
    served: u64,
    pub(super) writes: u64,
    /// The leaders that the members have seen, each once per change.
    pub(super) leader_changes: u32,
}

#[derive(Clone, Default)]
struct Board(Arc<Mutex<Notes>>);

impl Board {
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.0.lock().expect("no program panicked")
    }

    /// Waits for the next item or call, and returns its data. The sizes vary, so that small
    /// messages follow large ones.
    async fn next(&self, host: &Host, number: u64) -> Bytes {
        let is_busy = self.notes().is_busy;
        host.sleep(Duration::from_millis(if is_busy { 2 } else { 50 })).await;
        let sizes = if is_busy { [250_000, 10, 65_000, 40_000] } else { [10; 4] };
        vec![number as u8; sizes[number as usize % 4]].into()
    }
}

pub(super) struct Stage {
    cluster: Cluster,
    board: Board,
}

impl Stage {
    /// Creates a world with this round-trip time. Its first node is the seed.
    pub(super) fn new(seed: u64, rtt_us: u64) -> Self {
        let way = Duration::from_micros(rtt_us / 2);
        let net = net::Options { latency: way..=way, ..net::Options::default() };
        let mut world = World::with_options(seed, Options { net, ..Options::default() });
        world.speak_quic(Paths {
            mtu: 9_000,
            late_ppm: 1_000,
            twice_ppm: 1_000,
            ..Paths::default()
        });
        world.enable_tcp();
        Self { cluster: Cluster::with_world(world), board: Board::default() }
    }

    /// Adds a node that reaches the seed over UDP.
    pub(super) fn add(&mut self, node: Node) -> HostId {
        self.add_with_seed(node, |seed| seed.to_string())
    }

    /// Adds a node whose UDP is blocked.
    pub(super) fn add_blocked(&mut self, node: Node) -> HostId {
        let host = self.add_with_seed(node, |seed| {
            format!("tcp://{}:443", seed.addrs.first().expect("an address").ip())
        });
        self.world().block_udp(host, true);
        host
    }

    fn add_with_seed(&mut self, node: Node, format: fn(EndpointAddr) -> String) -> HostId {
        let board = self.board.clone();
        let host = self.cluster.add_host(mosaik_sim::Role::Client, move |host, builder| {
            let seed = format(host.endpoint_of(HostId(0)));
            program(host, builder, node, seed, board.clone())
        });
        // No time passes, so that the test can still configure the network.
        self.world().inject(Fault::Start(host));
        host
    }

    pub(super) const fn world(&mut self) -> &mut World {
        self.cluster.world()
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.board.notes()
    }

    pub(super) fn status(&self, host: HostId) -> Reachability {
        self.cluster.network(host).map(|network| network.reachability()).unwrap_or_default()
    }

    pub(super) fn way(&self, from: HostId, to: HostId) -> Option<Way> {
        self.status(from).links.get(&self.cluster.network(to)?.local().id()).copied()
    }

    pub(super) fn wait(&mut self, millis: u64) -> Result<(), Failure> {
        self.cluster.run_for(Duration::from_millis(millis))
    }

    /// Runs until something holds, for so many milliseconds at most.
    #[track_caller]
    pub(super) fn within(
        &mut self,
        millis: u64,
        holds: impl Fn(&mut Self) -> bool,
    ) -> Result<(), Failure> {
        let limit = self.cluster.now() + Duration::from_millis(millis);
        while !holds(self) {
            assert!(self.cluster.now() < limit, "not by {limit:?}: {:?}", self.notes());
            self.wait(5)?;
        }
        Ok(())
    }

    /// Runs until a counter has grown by five.
    #[track_caller]
    pub(super) fn grows(&mut self, millis: u64, count: fn(&Notes) -> u64) -> Result<(), Failure> {
        let before = count(&self.notes());
        self.within(millis, |stage| count(&stage.notes()) >= before + 5)
    }
}

async fn program(
    host: Host,
    builder: NetworkBuilder,
    node: Node,
    seed: String,
    board: Board,
) -> Result<(), Error> {
    let mut builder = builder.with_secret_key(host.key()).with_books(Books::isolated());
    if host.id() != HostId(0) {
        builder = builder.with_bootstrap(seed);
    }
    if node.listens {
        builder = builder.with_tcp_address((Ipv4Addr::UNSPECIFIED, 443).into());
    }
    if let Some(bytes) = node.memory_budget {
        builder = builder.with_memory_budget(bytes);
    }
    let network = builder.with_bulk_over_tcp(!node.without_bulk).build().await?;
    for role in node.roles {
        host.spawn(play(host.clone(), network.clone(), *role, board.clone()));
    }
    host.stopping().await;
    network.shutdown().await;
    Ok(())
}

async fn play(host: Host, network: Network, role: Role, board: Board) {
    let is_intact = |number: u64, data: &[u8]| *data == *vec![number as u8; data.len()];
    match role {
        Role::Produces => {
            let producer = network.streams().produce::<(u64, Bytes)>();
            for number in 0.. {
                let Ok(()) = producer.send((number, board.next(&host, number).await)).await else {
                    return;
                };
            }
        }
        Role::Consumes => {
            let mut consumer = network.streams().consume::<(u64, Bytes)>();
            while let Some((number, data)) = consumer.recv().await {
                assert_eq!(number, board.notes().items, "neither a gap nor a repetition");
                assert!(is_intact(number, &data), "item {number}");
                board.notes().items += 1;
            }
        }
        Role::Serves => {
            let echo = move |(number, data): (u64, Bytes), _| {
                assert_eq!(number, board.notes().served, "each call runs once");
                board.notes().served += 1;
                async move { Ok::<_, ()>(data) }
            };
            let _handler = network.functions().handler().with_function_id("echo").serve(echo);
            host.stopping().await;
        }
        Role::Calls => {
            let caller = network.functions().caller::<(u64, Bytes), Bytes, ()>();
            let caller = caller.with_function_id("echo").build();
            for number in 0.. {
                let data = board.next(&host, number).await;
                let echo = caller.call((number, data.clone())).await.expect("no call fails");
                assert!(echo == data, "call {number}");
                board.notes().calls += 1;
            }
        }
        Role::Votes => vote(host, network, board).await,
    }
}

async fn vote(host: Host, network: Network, board: Board) {
    let (map, mut leader) = (Map::<u64, u64>::new(&network, "tcp"), None);
    for number in 0.. {
        let is_written = map.insert(host.id().0 as u64, number).await.is_ok();
        let now = Some(map.admin().status().term);
        board.notes().writes += u64::from(is_written);
        board.notes().leader_changes += u32::from(std::mem::replace(&mut leader, now) != now);
        host.sleep(Duration::from_millis(100)).await;
    }
}
