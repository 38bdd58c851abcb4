//! One client, and servers at chosen round-trip times from it.

use std::time::Duration;

use mosaik::{
    PeerId,
    discovery::{Events, Location},
    driver::Network,
    streams::{Consumer, Producer, StreamEvent, consumer},
};
use mosaik_sim::{
    Cluster,
    level2::{Options, World},
};

use crate::common::simulated_nodes::{Node, Nodes};

pub(super) const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(super) struct Star {
    pub(super) sim: Cluster,
    pub(super) client: Node,
    pub(super) servers: Vec<Node>,
}

impl Star {
    /// Starts the nodes with the modelled transport and little jitter.
    pub(super) fn new(rtts_ms: &[u64]) -> Self {
        Self::with_jitter(rtts_ms, 10)
    }

    /// Each packet takes up to this many percent longer.
    pub(super) fn with_jitter(rtts_ms: &[u64], percent: u32) -> Self {
        let mut options = Options::default();
        options.net.jitter_percent = percent;
        Self::in_cluster(Cluster::with_world(World::with_options(1, options)), rtts_ms)
    }

    /// The client knows only the first server, and learns of the others from it.
    pub(super) fn in_cluster(mut sim: Cluster, rtts_ms: &[u64]) -> Self {
        let isolated = crate::common::no_auto_bootstrap;
        let client = sim.start_node(move |builder| builder.with_discovery(isolated()));
        let mut star = Self { sim, client, servers: Vec::new() };
        for (server, rtt_ms) in rtts_ms.iter().enumerate() {
            let seed: Vec<_> = star.servers.first().map(Node::addr).into_iter().collect();
            let node = star.sim.start_node(move |builder| {
                builder.with_discovery(isolated().with_bootstrap(seed.clone()))
            });
            star.servers.push(node);
            star.set_rtt(server, *rtt_ms);
        }
        let client = star.client.network.clone();
        star.sim.wait(client.discovery().dial(star.servers[0].addr()));
        star.sim.wait_until(|| client.discovery().catalog().peers().count() == rtts_ms.len());
        star
    }

    pub(super) fn set_rtt(&mut self, server: usize, rtt_ms: u64) {
        let way = Duration::from_micros(rtt_ms * 500);
        self.sim.world().set_latency(self.client.host, self.servers[server].host, way);
    }

    pub(super) fn peers(&self) -> Vec<PeerId> {
        self.servers.iter().map(|server| server.network.local().id()).collect()
    }

    /// Opens a producer on every server, and waits until the client knows of them all.
    pub(super) fn produce(&mut self) -> Vec<Producer<u64>> {
        let open = |server: &Node| server.network.streams().produce();
        let producers: Vec<Producer<u64>> = self.servers.iter().map(open).collect();
        let (stream, client) = (*producers[0].stream_id(), self.client.network.clone());
        self.sim
            .wait_until(|| client.discovery().catalog().peers().all(|peer| peer.produces(&stream)));
        producers
    }

    pub(super) fn consume(
        &self,
        configure: impl FnOnce(consumer::Builder<'_, u64>) -> consumer::Builder<'_, u64>,
    ) -> Subscriber {
        let consumer = configure(self.client.network.streams().consumer()).build();
        Subscriber { events: consumer.events(), consumer, peers: self.peers() }
    }

    /// Asserts that the consumer takes exactly these servers within this time.
    #[track_caller]
    pub(super) fn assert_takes(&mut self, subscriber: &Subscriber, best: &[usize], time: Duration) {
        let limit = self.sim.now() + time;
        while subscriber.producers() != best && self.sim.now() < limit {
            self.sim.pass(Duration::from_millis(100));
        }
        assert_eq!(subscriber.producers(), best, "after {time:?}");
    }
}

pub(super) fn locate(network: &Network, latitude: f64, longitude: f64) {
    let location = Location::new(latitude, longitude).expect("on Earth");
    network.discovery().set_location(location).expect("room in the entry");
}

/// A consumer that names its producers by their servers' positions.
pub(super) struct Subscriber {
    pub(super) consumer: Consumer<u64>,
    events: Events<StreamEvent>,
    peers: Vec<PeerId>,
}

impl Subscriber {
    pub(super) fn producers(&self) -> Vec<usize> {
        let connected = self.consumer.producers().filter(|channel| channel.is_connected());
        let mut servers: Vec<_> =
            connected.map(|channel| self.server(channel.producer_id())).collect();
        servers.sort_unstable();
        servers
    }

    /// Returns the switches since the last call, as (from, to).
    pub(super) fn switches(&mut self) -> Vec<(usize, usize)> {
        let mut switches = Vec::new();
        while let Some(event) = self.events.try_recv().expect("no event is lost") {
            if let StreamEvent::Switched { from, to } = event {
                switches.push((self.server(from), self.server(to)));
            }
        }
        switches
    }

    fn server(&self, peer: PeerId) -> usize {
        self.peers.iter().position(|server| *server == peer).unwrap_or(usize::MAX)
    }
}
