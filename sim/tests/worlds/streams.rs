//! Items: order, gaps, restarts, slow consumers.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::time::Duration;

use mosaik_proto::{
    streams::{ProducerConfig, Replay, StreamKind},
    time::Instant,
};
use mosaik_sim::{
    ConsumerSpec, Fault, HostId, Options, ProducerSpec, Swarm, World,
    scenario::{Streams, cluster, generator, single::stream},
};

use crate::support::secs;

/// A producer on the first host, consumers on all others.
fn world(seed: u64, nodes: usize, producer: ProducerSpec, consumer: &ConsumerSpec) -> World {
    let trace = std::env::var_os("SIM_TRACE").is_some();
    let mut world = World::new(seed, Options { trace, ..Options::default() });
    cluster(&mut world, &mut generator(seed), nodes, Duration::ZERO, 0);
    world.add_producer(HostId(0), producer);
    for host in 1..nodes {
        world.add_consumer(HostId(host), consumer.clone());
    }
    world.run_for(Duration::from_millis(10)).unwrap();
    world.run_until_holds(Instant::ZERO + secs(5), World::subscribed).unwrap();
    world
}

#[test]
fn everything_arrives_in_order() {
    let mut world = world(1, 4, ProducerSpec::new(stream()), &ConsumerSpec::new(stream()));
    world.run_until_holds(Instant::ZERO + secs(20), World::delivered).unwrap();
    let counts = world.checkers().order.counts();
    assert!(counts.items > 1_000 && counts.reported == 0 && counts.between == 0, "{counts:?}");
}

/// Breaks links again and again; no item may be lost or come twice.
fn s4(rounds: u64, pause: Duration) {
    let items = 10 + rounds * (pause.as_millis() as u64) * 3 / 5;
    let spec = ProducerSpec { items, ..ProducerSpec::new(stream()) };
    let mut world = world(2, 3, spec, &ConsumerSpec::new(stream()));
    world.be_strict();
    for round in 0..rounds {
        world.run_for(pause + Duration::from_millis(round % 7 * 30)).unwrap();
        world.inject(Fault::Reset(HostId(0), HostId(1 + (round % 2) as usize)));
    }
    world.run_until_holds(world.now() + secs(30), World::delivered).unwrap();
    let counts = world.checkers().order.counts();
    assert!(counts.items > items && counts.reported == 0, "{counts:?}");
}

#[test]
fn resets_lose_nothing() {
    s4(8, Duration::from_millis(3_200));
}

/// The reconnect backoff must stay below the peer timeout. Removing the peer would discard the
/// resume position and silently lose the items offered meanwhile.
#[test]
fn a_storm_of_resets_loses_nothing() {
    s4(40, Duration::from_millis(100));
}

/// STR-05: items above three quarters of a window follow small ones. The application takes all at
/// once, so the whole window is free, and no item waits for a lag timeout.
#[test]
fn str_05_a_free_window_is_granted() {
    let spec = ProducerSpec { items: 200, sizes: 24..=30_000, ..ProducerSpec::new(stream()) };
    let mut consumer = ConsumerSpec::new(stream());
    consumer.config.window_bytes = 25_000;
    let mut world = world(7, 2, spec, &consumer);
    world.run_until_holds(world.now() + secs(20), World::delivered).unwrap();
}

/// Several worlds with resets, stalls, loss and slow consumers.
#[test]
fn faults_of_links_never_break_the_order() {
    for seed in 10..16 {
        let run = Streams { faults: secs(6), until: secs(120), ..Streams::new(seed) };
        let report = run.run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
        assert!(report.items.items > 0);
    }
}

/// A long stall overruns a small replay buffer, and the gap must be reported exactly.
#[test]
fn gaps_are_reported() {
    let mut config = ProducerConfig::new(stream());
    (config.tail_items, config.lag_timeout) = (64, secs(1));
    let spec = ProducerSpec { config, items: 4_000, ..ProducerSpec::new(stream()) };
    let mut consumer = ConsumerSpec::new(stream());
    consumer.config.window_items = 16;
    let mut world = world(3, 3, spec, &consumer);
    world.run_for(secs(1)).unwrap();
    world.inject(Fault::Pause(HostId(1), secs(4)));
    world.run_until_holds(world.now() + secs(60), World::delivered).unwrap();
    assert!(world.checkers().order.counts().reported > 0);
}

#[test]
fn a_restarted_producer_is_reported() {
    let spec = ProducerSpec { items: 500, ..ProducerSpec::new(stream()) };
    let mut world = world(4, 3, spec, &ConsumerSpec::new(stream()));
    world.run_for(secs(1)).unwrap();
    world.inject(Fault::Crash(HostId(0)));
    world.inject(Fault::Start(HostId(0)));
    // The old links are silent for the idle time; then the consumers subscribe again.
    world.run_for(secs(7)).unwrap();
    world.run_until_holds(world.now() + secs(20), World::subscribed).unwrap();
    world.top_up(50);
    world.run_until_holds(world.now() + secs(20), World::delivered).unwrap();
    assert_eq!(world.checkers().order.counts().restarts, 2, "one per consumer");
}

/// Runs a world in which one consumer takes nothing, for 40 s at 1 MB/s and more.
fn s1() -> World {
    let spec = ProducerSpec {
        items: 20_000,
        batch: 60,
        sizes: 500..=1_500,
        ..ProducerSpec::new(stream())
    };
    let mut consumer = ConsumerSpec::new(stream());
    (consumer.config.window_items, consumer.config.window_bytes) = (100, 100_000);
    let mut world = world(5, 4, spec, &consumer);
    world.inject(Fault::Pause(HostId(1), secs(1_000)));
    world.run_for(secs(40)).unwrap();
    world
}

#[test]
fn a_slow_consumer_is_bounded() {
    let world = s1();
    assert!(world.backlog(HostId(1)) <= 100, "{}", world.backlog(HostId(1)));
    assert!(world.backlog(HostId(1)) > 0, "it really stopped");
    let (items, bytes) = world.checkers().credit.most();
    assert!(items <= 100 && bytes <= 100_000, "{items} items, {bytes} B");
}

#[test]
fn a_slow_consumer_holds_nobody() {
    assert_eq!(s1().offered(HostId(0)), 20_000, "the others continue");
}

/// The application stops for a while, within the lag timeout; nothing is lost.
#[test]
fn a_pause_loses_nothing() {
    let mut world = world(6, 3, ProducerSpec::new(stream()), &ConsumerSpec::new(stream()));
    world.be_strict();
    world.inject(Fault::Pause(HostId(1), secs(4)));
    world.run_until_holds(world.now() + secs(30), World::delivered).unwrap();
    assert_eq!(world.checkers().order.counts().reported, 0);
}

/// A consumer takes nothing for ten minutes; then a lossy stream delivers to it again within a
/// second.
#[test]
fn a_lossy_stream_delivers_again_at_once() {
    let mut config = ProducerConfig::new(stream());
    (config.kind, config.tail_items, config.lag_timeout) = (StreamKind::Lossy, 64, secs(1));
    let every = Duration::from_millis(100);
    let spec = ProducerSpec { config, items: 20_000, every, ..ProducerSpec::new(stream()) };
    let mut consumer = ConsumerSpec::new(stream());
    consumer.config.window_items = 16;
    let mut world = world(8, 3, spec, &consumer);
    world.run_for(secs(1)).unwrap();
    world.inject(Fault::Pause(HostId(1), secs(600)));
    world.run_for(secs(600)).unwrap();
    assert_eq!(world.offered(HostId(0)), 20_000, "it waited for nobody");
    let reported = world.checkers().order.counts().reported;
    world.run_until_holds(world.now() + secs(1), World::delivered).unwrap();
    let counts = world.checkers().order.counts();
    assert!(counts.reported > reported + 15_000, "{counts:?}");
}

/// A late consumer that requests a full replay and never reads applies no backpressure.
#[test]
fn a_late_joiner_holds_nobody() {
    let mut config = ProducerConfig::new(stream());
    (config.disconnect_lagging, config.tail_items) = (false, 1_000);
    let spec = ProducerSpec { config, items: 10_000, ..ProducerSpec::new(stream()) };
    let mut world = World::new(9, Options::default());
    cluster(&mut world, &mut generator(9), 3, Duration::ZERO, 0);
    world.add_producer(HostId(0), spec);
    world.add_consumer(HostId(1), ConsumerSpec::new(stream()));
    world.run_for(secs(5)).unwrap();
    let mut late = ConsumerSpec::new(stream());
    (late.config.replay, late.config.window_items) = (Replay::Tail, 16);
    world.add_consumer(HostId(2), late);
    world.inject(Fault::Pause(HostId(2), secs(60)));
    world.run_until_holds(world.now() + secs(5), World::subscribed).unwrap();
    world.run_for(secs(30)).unwrap();
    assert_eq!(world.offered(HostId(0)), 10_000, "the live consumer continues");
    world.run_until_holds(world.now() + secs(60), World::delivered).unwrap();
    assert!(world.checkers().order.counts().reported > 5_000);
}

#[test]
fn many_seeds_of_resets_only() {
    let swarm = Swarm { resets: true, ..Swarm::NONE };
    for seed in 30..36 {
        let run = Streams { swarm, faults: secs(5), until: secs(60), ..Streams::new(seed) };
        run.run().unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}
