//! LINK-43, LINK-44: round-trip times follow the path of an idle link, and predicates see them.

use std::time::Duration;

use mosaik::{discovery::PeerInfo, network::RelayMode};
use mosaik_sim::{
    Cluster,
    level2::{Host, NetworkBuilder, Options, Paths, World},
};

use crate::common::{
    no_auto_bootstrap,
    simulated_nodes::{Node, Nodes, modelled},
};

const MINUTE: Duration = Duration::from_secs(60);

type Configure = fn(NetworkBuilder) -> NetworkBuilder;

/// Two nodes, and their seed halfway between them.
struct Line {
    sim: Cluster,
    seed: Node,
    ends: [Node; 2],
}

impl Line {
    fn new(seed: Configure, end: Configure, rtt_ms: u64) -> Self {
        let mut options = Options::default();
        options.net.jitter_percent = 5;
        let mut world = World::with_options(1, options);
        world.speak_quic(Paths::default());
        let mut sim = Cluster::with_world(world);
        let seed = sim.start_node(move |it| seed(it).with_discovery(no_auto_bootstrap()));
        let ends =
            [(); 2].map(|()| sim.start_node(move |it| end(it).with_discovery(no_auto_bootstrap())));
        let mut line = Self { sim, seed, ends };
        line.set_rtt(rtt_ms);
        for end in &line.ends {
            line.sim.wait(end.network.discovery().dial(line.seed.addr()));
        }
        line
    }

    fn set_rtt(&mut self, rtt_ms: u64) {
        let rtt = Duration::from_millis(rtt_ms);
        self.sim.world().set_latency(self.ends[0].host, self.ends[1].host, rtt / 2);
        for end in &self.ends {
            self.sim.world().set_latency(end.host, self.seed.host, rtt / 4);
        }
    }
}

fn is_near(peer: &PeerInfo) -> bool {
    peer.rtt_below(Duration::from_millis(20))
}

/// Gives the path each round-trip time for a minute, with a predicate at each end of a stream and
/// of a function.
fn assert_predicates_follow(seed: Configure, end: Configure, rtts_ms: &[u64]) {
    let mut line = Line::new(seed, end, rtts_ms[0]);
    let [a, b] = line.ends.each_ref().map(|end| end.network.clone());
    let producer = a.streams().produce::<u8>();
    let _choosy_consumer = b.streams().consumer::<u8>().require(is_near).build();
    let choosy_producer = a.streams().producer::<u16>().require(is_near).build().expect("new");
    let _consumer = b.streams().consume::<u16>();
    let _handler =
        a.functions().handler().with_function_id("any").serve(|_: u8, _| async { Ok::<_, ()>(()) });
    let choosy_caller =
        b.functions().caller::<u8, (), ()>().with_function_id("any").require(is_near).build();
    let choosy_handler = a.functions().handler().with_function_id("choosy").require(is_near);
    let _choosy_handler = choosy_handler.serve(|_: u16, _| async { Ok::<_, ()>(()) });
    let caller = b.functions().caller::<u16, (), ()>().with_function_id("choosy").build();

    for rtt_ms in rtts_ms.iter().copied() {
        line.set_rtt(rtt_ms);
        line.sim.pass(MINUTE);
        for (from, to) in [(&a, &b), (&b, &a)] {
            let shown = from.discovery().catalog().rtt(&to.local().id()).expect("a connection");
            let error = (shown.as_millis() as u64).abs_diff(rtt_ms);
            assert!(error <= 4 + rtt_ms / 8, "{shown:?} instead of {rtt_ms} ms");
        }
        let timeout = Duration::from_secs(2);
        let works = [
            producer.is_online(),
            choosy_producer.is_online(),
            matches!(line.sim.within(timeout, choosy_caller.call(0)), Some(Ok(()))),
            matches!(line.sim.within(timeout, caller.call(0)), Some(Ok(()))),
        ];
        assert_eq!(works, [rtt_ms < 20; 4], "at {rtt_ms} ms");
    }
}

/// The step from 35 to 10 ms equals the delay of an acknowledgement. At 1 ms the path is short.
#[test]
fn predicates_follow_a_path_over_udp() {
    assert_predicates_follow(|it| it, |it| it, &[200, 35, 10, 1, 200]);
}

#[test]
fn predicates_follow_a_path_over_tcp() {
    fn listening(builder: NetworkBuilder) -> NetworkBuilder {
        builder.with_tcp_address(Host::current().addr())
    }
    assert_predicates_follow(listening, |it| listening(it).with_tcp_only(true), &[200, 10, 200]);
}

#[test]
fn predicates_follow_a_relayed_path() {
    assert_predicates_follow(|it| it, |it| it.with_relay_mode(RelayMode::Only), &[200, 10, 200]);
}

/// In a network of this size, the link to a refused producer is quiet or is closed.
#[test]
fn refused_producers_of_a_large_network_are_measured_again() {
    let mut sim = Cluster::empty(1);
    let sources = [(); 12].map(|()| sim.start_node(|builder| builder));
    let producers = sources.each_ref().map(|source| source.network.streams().produce::<u8>());
    let sink = sim.start_node(|builder| builder);
    let _consumer = sink.network.streams().consumer::<u8>().require(is_near).build();
    for (latency_ms, expected) in [(100, 0), (2, producers.len()), (100, 0)] {
        for source in &sources {
            sim.world().set_latency(source.host, sink.host, Duration::from_millis(latency_ms));
        }
        sim.pass(MINUTE);
        assert_eq!(producers.iter().filter(|it| it.is_online()).count(), expected);
    }
}

#[test]
fn an_idle_link_of_another_transport_is_sampled() {
    let mut sim = modelled(1);
    let [a, b] = [(); 2].map(|()| sim.start_node(|builder| builder));
    sim.wait(a.network.discovery().dial(b.addr()));
    sim.pass(MINUTE);
    sim.world().set_latency(a.host, b.host, Duration::from_millis(100));
    let rtt = || a.network.discovery().catalog().rtt(&b.network.local().id());
    sim.wait_until(|| rtt() > Some(Duration::from_millis(150)));
}
