//! Nodes that speak QUIC in virtual time: the loop drives `quinn-proto` over packets that are lost, late, repeated or too
//! large, and from ports that change.

use std::time::Duration;

use mosaik_proto::time::Instant;
use mosaik_sim::{
    Failure, Fault,
    level2::{Options, Paths, Scenario, World},
};
use mosaik_testkit::seeds;

use crate::support::run_twice;

const ROUGH: Paths = Paths { twice_ppm: 20_000, late_ppm: 20_000, rebind_ppm: 1_000, mtu: 1_300 };

/// STR-09, DISC-30: streams survive all faults over real QUIC, and runs are deterministic.
#[test]
fn the_fault_world_over_quic() -> Result<(), Failure> {
    for seed in seeds::sweep(1..3, 30) {
        let scenario = Scenario { nodes: 3, faults: Duration::from_secs(8), ..Scenario::new(seed) };
        let report = run_twice(seed, || scenario.run_over_quic(ROUGH))?;
        assert!(report.taken > 300, "seed {seed}: {report}");
    }
    Ok(())
}

/// A connection survives NAT rebinding of its dialler and a reduction of the path MTU.
#[test]
fn links_outlive_their_ports_and_their_mtu() -> Result<(), Failure> {
    let mut world = World::new(1);
    world.speak_quic(Paths { mtu: 9_000, rebind_ppm: 20_000, ..Paths::default() });
    let a = world.spawn_node("a", |host| async move {
        let network = host.network("paths").build().await.expect("a node");
        let producer = network.streams().produce::<Vec<u8>>();
        loop {
            producer.send(vec![7; 20_000]).await.expect("the node runs");
        }
    });
    let b = world.spawn_node("b", move |host| async move {
        let network = host.network("paths").build().await.expect("a node");
        let mut consumer = network.streams().consume::<Vec<u8>>();
        network.discovery().dial(host.endpoint_of(a)).await;
        for _ in 0..3_000 {
            assert!(consumer.recv().await.is_some_and(|item| item.len() == 20_000));
            host.sleep(Duration::from_millis(2)).await;
        }
        assert_eq!(consumer.missed(), 0);
        network.shutdown().await;
    });
    world.run_for(Duration::from_secs(3))?;
    assert!(world.is_running(b), "b has much to read");
    world.speak_quic(Paths { mtu: 1_300, rebind_ppm: 20_000, ..Paths::default() });
    world.run_until_holds(Instant::ZERO + Duration::from_secs(15), |world| {
        if world.is_running(b) { Err("b still reads".into()) } else { Ok(()) }
    })?;
    world.inject(Fault::Crash(a));
    Ok(())
}

/// TCP-24: each packet has a jitter of its own, so the packets of a burst overtake each other.
#[test]
fn reordered_packets_are_not_sent_again() -> Result<(), Failure> {
    const ITEM: usize = 20_000;
    const ITEMS: usize = 100;
    let mut options = Options::default();
    options.net.latency = Duration::from_millis(25)..=Duration::from_millis(25);
    let mut world = World::with_options(1, options);
    world.speak_quic(Paths { mtu: 1_300, ..Paths::default() });
    let a = world.spawn_node("a", |host| async move {
        let network = host.network("paths").build().await.expect("a node");
        let producer = network.streams().produce::<Vec<u8>>();
        for _ in 0..ITEMS {
            producer.send(vec![7; ITEM]).await.expect("the node runs");
            host.sleep(Duration::from_millis(20)).await;
        }
        network.closed().await;
    });
    let b = world.spawn_node("b", move |host| async move {
        let network = host.network("paths").build().await.expect("a node");
        let mut consumer = network.streams().consume::<Vec<u8>>();
        network.discovery().dial(host.endpoint_of(a)).await;
        for _ in 0..ITEMS {
            consumer.recv().await.expect("an item");
        }
        network.shutdown().await;
    });
    world.run_until_holds(Instant::ZERO + Duration::from_secs(30), |world| {
        if world.is_running(b) { Err("b still reads".into()) } else { Ok(()) }
    })?;
    // Headers and the handshake take about 8 %.
    let percent = 100 * world.wire_bytes(a) / (ITEM * ITEMS) as u64;
    assert!((100..112).contains(&percent), "{percent} % of the items' bytes were sent");
    world.inject(Fault::Crash(a));
    Ok(())
}
