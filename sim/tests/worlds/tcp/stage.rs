//! A world with TCP, whose nodes stream, call and write a map, and check what arrives.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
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
    /// Produces and consumes a stream whose items are not checked.
    Floods,
    Serves,
    Calls,
    /// Is a voter of a map, and writes to it.
    Votes,
    /// Is a voter of a map, and writes values of the load's sizes while it leads.
    Replicates,
    /// Is a voter of a map, and writes to it only once.
    Idles,
    /// Serves calls that take 3 s, and starts five of them per second at another node.
    CallsSlowly,
    /// Sends a job every 100 ms, 80 in all.
    SendsJobs,
    /// Works on each job for 3 s.
    Works,
}

/// The settings of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Node {
    pub(super) roles: &'static [Role],
    pub(super) listens: bool,
    pub(super) without_bulk: bool,
    pub(super) memory_budget: Option<u64>,
    pub(super) tcp_only: bool,
}

pub(super) fn listening(roles: &'static [Role]) -> Node {
    Node { roles, listens: true, ..Node::default() }
}

pub(super) fn dialling(roles: &'static [Role]) -> Node {
    Node { roles, ..Node::default() }
}

/// The load, and the findings of all programs.
#[derive(Debug, Default)]
pub(super) struct Notes {
    /// True while large items and calls are sent at more than 16 MiB/s.
    pub(super) is_busy: bool,
    pub(super) items: u64,
    pub(super) calls: u64,
    served: u64,
    /// The jobs that were confirmed.
    pub(super) jobs: u64,
    /// The slow calls that have begun to run, by their callers and numbers.
    begun: BTreeSet<(usize, u64)>,
    /// The voter that is to take over as the leader.
    next_leader: Option<HostId>,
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
        let trace = std::env::var_os("MOSAIK_TRACE").is_some();
        let mut world = World::with_options(seed, Options { net, trace, ..Options::default() });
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

    /// Adds a node that reaches the seed over TCP.
    pub(super) fn add_with_tcp_seed(&mut self, node: Node) -> HostId {
        self.add_with_seed(node, |seed| {
            format!("tcp://{}:443", seed.addrs.first().expect("an address").ip())
        })
    }

    /// Adds a node that reaches these servers only through a TCP load balancer.
    pub(super) fn add_behind_balancer(&mut self, node: Node, servers: &[HostId]) -> HostId {
        let world = self.world();
        let backend = |server: &HostId| SocketAddr::new(world.host(*server).addr().ip(), 443);
        let backends: Vec<_> = servers.iter().map(backend).collect();
        let balancer = world.add_proxy(&backends);
        let host = self.add_with_seed(node, move |_| format!("tcp://{balancer}"));
        let paths = servers.iter().flat_map(|server| [(host, *server), (*server, host)]);
        self.world().inject(Fault::Cut(paths.collect()));
        host
    }

    /// Adds a node whose UDP is blocked.
    pub(super) fn add_blocked(&mut self, node: Node) -> HostId {
        let host = self.add_with_tcp_seed(node);
        self.world().block_udp(host, true);
        host
    }

    fn add_with_seed(
        &mut self,
        node: Node,
        format: impl Fn(EndpointAddr) -> String + 'static,
    ) -> HostId {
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

    /// Makes a voter that [idles](Role::Idles) the leader.
    pub(super) fn lead(&mut self, voter: HostId) -> Result<(), Failure> {
        self.notes().next_leader = Some(voter);
        self.within(2_000, |stage| stage.notes().next_leader.is_none())?;
        self.wait(1_000)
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
    let network =
        builder.with_tcp_only(node.tcp_only).with_bulk_over_tcp(!node.without_bulk).build().await?;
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
        Role::Floods => flood(host, network, board).await,
        Role::Replicates => replicate(host, network, board).await,
        Role::Idles => idle(host, network, board).await,
        Role::CallsSlowly => call_slowly(host, network, board).await,
        Role::SendsJobs => send_jobs(host, network).await,
        Role::Works => work(host, network, board).await,
    }
}

async fn flood(host: Host, network: Network, board: Board) {
    let mut consumer = network.streams().consume::<Bytes>();
    host.spawn(async move { while consumer.recv().await.is_some() {} });
    let producer = network.streams().produce::<Bytes>();
    for number in 0.. {
        if producer.send(board.next(&host, number).await).await.is_err() {
            return;
        }
    }
}

async fn send_jobs(host: Host, network: Network) {
    let producer = network.streams().producer::<u64>().with_stream_id("jobs");
    let producer = producer.build().expect("the first producer");
    for number in 0..80 {
        producer.send(number).await.expect("the producer is open");
        host.sleep(Duration::from_millis(100)).await;
    }
    host.stopping().await;
}

async fn work(host: Host, network: Network, board: Board) {
    let mut worker =
        network.streams().consumer::<u64>().with_stream_id("jobs").shared("workers").build();
    while let Some(job) = worker.next().await {
        assert_eq!(job.deliveries(), 1, "job {} runs once", *job);
        let (sleeper, board) = (host.clone(), board.clone());
        host.spawn(async move {
            sleeper.sleep(Duration::from_secs(3)).await;
            job.confirm();
            board.notes().jobs += 1;
        });
    }
}

async fn call_slowly(host: Host, network: Network, board: Board) {
    let (sleeper, notes) = (host.clone(), board.clone());
    let serve = move |call: (usize, u64), _| {
        assert!(notes.notes().begun.insert(call), "call {call:?} runs once");
        let host = sleeper.clone();
        async move {
            host.sleep(Duration::from_secs(3)).await;
            Ok::<_, ()>(())
        }
    };
    let _handler = network.functions().handler().with_function_id("slow").serve(serve);
    let caller = network.functions().caller::<(usize, u64), (), ()>();
    let caller = Arc::new(caller.with_function_id("slow").build());
    for number in 0..u64::MAX {
        let call = (host.id().0, number);
        let caller = Arc::clone(&caller);
        let board = board.clone();
        host.spawn(async move {
            caller.call(call).await.expect("no call fails");
            board.notes().calls += 1;
        });
        host.sleep(Duration::from_millis(200)).await;
    }
}

async fn idle(host: Host, network: Network, board: Board) {
    let map = Map::<u64, u64>::new(&network, "tcp");
    map.insert(host.id().0 as u64, 0).await.expect("the group forms");
    map.admin().redundant().await;
    let mut term = None;
    loop {
        let status = map.admin().status();
        board.notes().leader_changes += u32::from(term.replace(status.term) != Some(status.term));
        let next = board.notes().next_leader;
        if next == Some(host.id()) && status.leader == Some(network.local().id()) {
            board.notes().next_leader = None;
        } else if let Some(next) = next.filter(|_| status.leader == Some(network.local().id())) {
            // A transfer that fails is repeated.
            let _ = map.admin().transfer(host.endpoint_of(next).id).await;
        }
        host.sleep(Duration::from_millis(100)).await;
    }
}

/// No command is forwarded, so only the bonds carry large messages.
async fn replicate(host: Host, network: Network, board: Board) {
    let map = Map::<u8, (u64, Bytes)>::new(&network, "large");
    let mut term = None;
    for number in 0.. {
        let data = board.next(&host, number).await;
        let status = map.admin().status();
        board.notes().leader_changes += u32::from(term.replace(status.term) != Some(status.term));
        if status.leader == Some(network.local().id()) {
            let entries = [0, 1].map(|key| (key, (number, data.clone())));
            let is_written = map.extend(entries).await.is_ok();
            board.notes().writes += u64::from(is_written);
        } else if let Ok(Some((number, data))) = map.try_get(&0) {
            assert!(data == vec![number as u8; data.len()], "value {number}");
        }
    }
}

async fn vote(host: Host, network: Network, board: Board) {
    let (map, mut leader) = (Map::<u64, u64>::new(&network, "tcp"), None);
    for number in 0..u64::MAX {
        let is_written = map.insert(host.id().0 as u64, number).await.is_ok();
        let now = Some(map.admin().status().term);
        board.notes().writes += u64::from(is_written);
        board.notes().leader_changes += u32::from(std::mem::replace(&mut leader, now) != now);
        host.sleep(Duration::from_millis(100)).await;
    }
}
