//! Discovery in large networks and over long times: traffic, failure detection and partitions.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::time::Duration;

use mosaik_proto::{
    Digest,
    internal::{abilities, known_data},
    limits,
    time::Instant,
};
use mosaik_sim::{
    Fault, HostId, NodeSpec, Options, World,
    scenario::{Discovery, cluster, generator, network},
};
use mosaik_testkit::size;

use crate::support::{between, secs};

const HOUR: Duration = secs(3_600);

fn measurement(nodes: usize) -> Discovery {
    Discovery { nodes, seed: 1, loss_ppm: 0, measure: secs(300), wan: false, trace: false }
}

/// Returns a world of nodes that have joined through the first one and are idle.
fn joined(seed: u64, nodes: usize) -> World {
    let mut world = World::new(seed, Options::default());
    cluster(&mut world, &mut generator(seed), nodes, Duration::from_millis(100), 2);
    world.run_for(secs(15)).unwrap();
    world.settled().unwrap();
    world
}

/// Runs until the catalogs are right, and returns how long that took.
#[track_caller]
fn converge(world: &mut World, within: Duration) -> Duration {
    let start = world.now();
    world.run_until_converged(start.since(Instant::ZERO) + within).unwrap().since(start)
}

/// Runs for `time`, and returns the bytes per second that each of `nodes` nodes sent on average.
fn traffic(world: &mut World, nodes: u64, time: Duration) -> u64 {
    let sent = |world: &World| world.hosts().map(|host| world.wire_bytes(host)).sum::<u64>();
    let before = sent(world);
    world.run_for(time).unwrap();
    (sent(world) - before) / nodes / time.as_secs()
}

fn add_node(world: &mut World, seed: HostId) -> HostId {
    world.add_node(NodeSpec { bootstrap: vec![seed], ..NodeSpec::new(network()) })
}

/// DISC-23, DISC-43, DISC-48, DISC-61, DISC-63, LINK-25
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn more_nodes_than_the_seed_admits_join_within_the_targets() {
    let report = measurement(limits::LINKS + 26).run().unwrap();
    let (join, _, seed) = report.joining;
    assert!(report.complete <= Instant::from_millis(1_500), "{report}");
    assert!(join <= 700_000 && seed <= 6_000_000 && report.degrees.0 <= 24, "{report}");
    assert!(report.steady.0 <= 1_200 && report.update.1 <= 1_600, "{report}");
    assert!(report.crash.0 <= secs(7), "{report}");
}

/// DISC-82
#[test]
fn a_client_of_a_large_network_reports_the_founding_only_to_a_seed_that_lacks_the_flag() {
    let reports = |world: &mut World, is_own_seed: bool| {
        let mut bootstrap = vec![HostId(0)];
        bootstrap.extend(is_own_seed.then(|| HostId(world.hosts().count())));
        let spec = NodeSpec { bootstrap, ..NodeSpec::new(network()) };
        let host = world.add_node(spec);
        world.run_for(secs(5)).unwrap();
        world.entry(host).unwrap().abilities().has(abilities::FOUNDED)
    };
    let mut world = joined(1, limits::FULL_MESH_PEERS + 2);
    world.edit(HostId(0), |draft| draft.set_abilities(abilities::BUILT_IN));
    assert!(reports(&mut world, false));
    world.edit(HostId(0), |draft| known_data::set_flag(draft, abilities::FOUNDED));
    assert!(!reports(&mut world, false));
    assert!(reports(&mut world, true));
}

#[test]
fn networks_around_the_size_of_a_full_mesh_meet_at_once() {
    for nodes in [9, 10, 33, 41, 42, 50, 80] {
        let report = measurement(nodes).run().unwrap();
        assert!(report.complete <= Instant::from_millis(150), "{nodes}: {report}");
        assert!(nodes < 10 || report.crash.0 <= secs(7), "{nodes}: {report}");
    }
}

/// DISC-23: these nodes pass through a full mesh, and each record is announced in a burst of seconds.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn nodes_that_start_over_seconds_cost_little_more() {
    let cost = |spread| {
        let mut world = World::new(1, Options::default());
        cluster(&mut world, &mut generator(1), 200, spread, 8);
        world.run_for(spread).unwrap();
        converge(&mut world, secs(1));
        world.run_until(Instant::ZERO + secs(20)).unwrap();
        world.hosts().map(|host| world.wire_bytes(host)).sum::<u64>() / 200
    };
    let (together, staggered) = (cost(Duration::from_millis(100)), cost(secs(4)));
    assert!(2 * staggered <= 3 * together, "{staggered} against {together}");
}

/// The scenario fails if a running node is removed.
#[test]
fn an_hour_of_packet_loss_removes_nobody() {
    for wan in [false, true] {
        let run = Discovery { loss_ppm: 50_000, measure: HOUR, wan, ..measurement(120) };
        let report = run.run().unwrap();
        assert!(wan || report.complete <= Instant::ZERO + secs(3), "{report}");
    }
}

/// DISC-38
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn half_the_network_crashes_and_costs_little_afterwards() {
    let mut world = joined(1, 200);
    (100..200).for_each(|host| world.inject(Fault::Crash(HostId(host))));
    converge(&mut world, secs(20));
    assert_eq!(world.removals(), 100 * 100, "a running node was removed");
    world.run_for(secs(600)).unwrap();
    let rate = traffic(&mut world, 100, HOUR);
    assert!(rate <= 160, "{rate} B/s");
}

/// DISC-38: peers that crash or leave are forgotten after a day.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn traffic_and_memory_level_off_while_nodes_are_replaced() {
    let (mut world, mut rng) = (joined(1, 20), generator(1));
    let mut running: Vec<_> = world.hosts().skip(1).collect();
    let mut hours = Vec::new();
    for _ in 0..48 {
        let mut rate = 0;
        for _ in 0..60 {
            let old = running.swap_remove(rng.below(19) as usize);
            world.inject(if rng.chance(250_000) {
                Fault::Shutdown(old)
            } else {
                Fault::Crash(old)
            });
            running.push(add_node(&mut world, HostId(0)));
            rate += traffic(&mut world, 20, secs(60));
            world.converged().unwrap();
        }
        hours.push((rate / 60, world.records(HostId(0))));
    }
    let (day, last) = (hours[24], hours[47]);
    assert!(last.1 <= 24 * 60 + 20 && last.0 <= day.0 * 11 / 10 && last.0 < 1_000, "{hours:?}");
}

/// DISC-38, DISC-44: the seed is dead, so only redials can find the other half.
#[test]
fn halves_that_were_apart_for_an_hour_merge_within_a_minute() {
    for (seed, half) in [(1, 1), (2, 2), (3, 3), (4, 10), (5, size::pick(25, 80))] {
        let mut world = joined(seed, 2 * half + 1);
        world.inject(Fault::Shutdown(HostId(0)));
        let hosts = Vec::from_iter(1..=2 * half);
        let cut = between(&hosts[..half], &hosts[half..]);
        world.run_for(secs(2)).unwrap();
        world.inject(Fault::Cut(cut.clone()));
        world.run_for(HOUR).unwrap();
        assert!(hosts.iter().all(|host| world.view(HostId(*host)).len() == half - 1), "{half}");
        let dials =
            |world: &World| world.hosts().map(|it| world.traffic(it).handshakes).sum::<u64>();
        let before = dials(&world);
        world.inject(Fault::Mend(cut));
        converge(&mut world, secs(60));
        let each = (dials(&world) - before) / (2 * half) as u64;
        assert!(each <= 30, "{half}: {each} handshakes per node");
    }
}

/// DISC-33, DISC-44, DISC-63
#[test]
fn an_isolated_node_and_a_restarted_seed_return() {
    let mut world = joined(1, 100);
    let cut = between(&[99], &Vec::from_iter(0..99));
    world.inject(Fault::Cut(cut.clone()));
    world.run_for(secs(120)).unwrap();
    assert!(world.view(HostId(99)).is_empty() && !world.sees(HostId(1), HostId(99)));
    world.inject(Fault::Mend(cut));
    converge(&mut world, secs(5));
    world.inject(Fault::Crash(HostId(0)));
    converge(&mut world, secs(7));
    world.run_for(HOUR).unwrap();
    world.inject(Fault::Start(HostId(0)));
    converge(&mut world, secs(3));
    world.run_for(secs(20)).unwrap();
    assert!(world.links().iter().filter(|(a, b)| a.0 == 0 || b.0 == 0).count() <= 24);
}

/// DISC-62
#[test]
fn a_node_that_reaches_only_the_seed_is_served_by_it() {
    let mut world = joined(1, 60);
    let new = add_node(&mut world, HostId(0));
    world.inject(Fault::Cut(between(&[new.0], &Vec::from_iter(1..60))));
    world.run_for(limits::JOIN_TIMEOUT + Duration::from_millis(100)).unwrap();
    world.converged().unwrap();
    world.run_for(secs(60)).unwrap();
    assert!(world.links().contains(&(new, HostId(0))) && world.sees(new, HostId(0)));
}

/// DISC-19, DISC-48: nodes that join while others crash must not keep the dead in their catalogs.
#[test]
fn random_faults_end_in_one_catalog() {
    for seed in 0..size::count(12) {
        let (mut world, mut rng) = (joined(seed, 45 + 3 * seed as usize), generator(seed + 100));
        for step in 0..40 {
            let count = world.hosts().count();
            let host = HostId(1 + rng.below(count as u64 - 1) as usize);
            let others =
                Vec::from_iter((0..count).filter(|it| *it != host.0 && rng.chance(700_000)));
            match rng.below(8) {
                0 | 1 => world.inject(Fault::Crash(host)),
                2 => world.inject(Fault::Shutdown(host)),
                3 => world.inject(Fault::Cut(between(&[host.0], &others))),
                4 => world.inject(Fault::Freeze(host, Duration::from_millis(rng.below(8_000)))),
                5 => world.inject(Fault::Loss(rng.below(100_000) as u32)),
                6 => world.edit(host, |draft| _ = draft.tags().insert(Digest::hash(&[step]))),
                _ => _ = add_node(&mut world, HostId(0)),
            }
            world.run_for(Duration::from_millis(rng.below(3_000))).unwrap();
        }
        let dead = Vec::from_iter(world.hosts().filter(|host| !world.is_running(*host)).step_by(2));
        world.inject(Fault::Calm);
        dead.into_iter().for_each(|host| world.inject(Fault::Crash(host)));
        let took = converge(&mut world, 2 * limits::REPAIR_INTERVAL);
        println!("seed {seed}: {took:?}");
        world.run_for(secs(30)).unwrap();
        world.settled().unwrap();
    }
}
