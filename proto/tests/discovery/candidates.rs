//! Tests the loop that dials the candidates of the address sources.

use std::{net::SocketAddr, ops::Range, time::Duration};

use mosaik_proto::discovery::{
    Candidate,
    CandidateSource::{self, Books, Dht, Saved},
    EndpointAddr, Input, SearchEvent,
};

use crate::harness::{World, key, ms};

const SECOND: Duration = Duration::from_secs(1);

fn addr(n: usize) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, 1], 1_000 + n as u16))
}

fn tell(world: &mut World, n: usize, event: SearchEvent) {
    world.step(n, Input::Search(event));
    world.step(n, Input::ReviewSearch);
}

/// Peers beyond the size of the world are dead.
fn candidates(source: CandidateSource, peers: Range<usize>) -> SearchEvent {
    let candidate = |n| match source {
        Dht => Candidate::address(addr(n)),
        _ => Candidate::peer(EndpointAddr::new(key(n).public(), [addr(n)])),
    };
    SearchEvent::Candidates(source, peers.map(candidate).collect())
}

fn start_search(world: &mut World, source: CandidateSource, peers: Range<usize>) {
    tell(world, 0, SearchEvent::Reading(true));
    tell(world, 0, candidates(source, peers));
    tell(world, 0, SearchEvent::Reading(false));
}

/// Answers the probes of live nodes until the search of node 0 ends.
fn finish_search(world: &mut World) {
    while world.nodes[0].is_looking {
        assert!(world.now < ms(60_000), "the search does not end");
        for probe in std::mem::take(&mut world.nodes[0].probes) {
            if let Some(n) = (0..world.nodes.len()).find(|n| addr(*n) == probe.addr()) {
                tell(world, 0, SearchEvent::Identified(probe, Some(key(n).public())));
            }
        }
        world.run_for(SECOND / 20);
        world.step(0, Input::ReviewSearch);
    }
}

#[test]
fn disc_66_dead_candidates_hide_no_live_one_from_the_search() {
    for (source, count) in [(Books, 60), (Saved, 60), (Dht, 300)] {
        let mut world = World::new(6);
        start_search(&mut world, source, 1..count);
        finish_search(&mut world);
        assert!((1..6).all(|n| world.sees(0, n)), "{source:?}");
    }
}

#[test]
fn disc_66_dead_saved_peers_hardly_delay_a_start() {
    let mut world = World::new(1);
    start_search(&mut world, Saved, 1..97);
    finish_search(&mut world);
    assert!(world.now < ms(1_000), "{:?}", world.now);
}

#[test]
fn disc_66_an_overloaded_node_keeps_few_attempts_running() {
    let mut world = World::new(1);
    start_search(&mut world, Books, 1..200);
    for second in 1..5 {
        world.now = ms(1_000 * second);
        world.step(0, Input::Timeout);
        world.step(0, Input::ReviewSearch);
    }
    assert_eq!(world.nodes[0].wants, 4);
}

#[test]
fn disc_65_a_newcomer_and_its_network_dial_few_candidates() {
    let mut world = World::new(12);
    world.quiet();
    (2..12).for_each(|n| world.dial(n, 1));
    world.run_for(3 * SECOND);
    (1..12).for_each(|n| tell(&mut world, n, candidates(Books, 0..12)));
    start_search(&mut world, Books, 0..12);
    finish_search(&mut world);
    assert!(world.converged());
    // The overlay's dials have no addresses.
    let dials = world.nodes.iter().flat_map(|node| node.sought.values());
    assert!(dials.filter(|addrs| !addrs.is_empty()).count() <= 5);
}

#[test]
fn disc_67_dead_candidates_are_retried_slowly_until_they_are_withdrawn() {
    let mut world = World::new(1);
    world.quiet();
    tell(&mut world, 0, candidates(Books, 1..41));
    world.run_for(600 * SECOND);
    world.nodes[0].wants = 0;
    world.run_for(600 * SECOND);
    assert!((80..200).contains(&world.nodes[0].wants), "{}", world.nodes[0].wants);
    tell(&mut world, 0, candidates(Books, 0..0));
    world.nodes[0].wants = 0;
    world.run_for(600 * SECOND);
    assert!(world.nodes[0].wants == 0 && world.nodes[0].wanted.is_empty());
}

#[test]
fn disc_68_a_new_address_or_policy_ends_the_backoff() {
    for change in [Input::Retry, Input::Search(SearchEvent::PolicyChanged)] {
        let mut world = World::new(2);
        world.partition(&[0], &[1], true);
        tell(&mut world, 0, candidates(Books, 1..20));
        world.run_for(600 * SECOND);
        world.partition(&[0], &[1], false);
        world.step(0, change);
        world.run_for(SECOND / 2);
        assert!(world.converged());
    }
}

#[test]
fn disc_70_another_key_at_a_saved_address_is_left_alone() {
    let mut world = World::new(2);
    tell(&mut world, 0, candidates(Saved, 2..3));
    let probe = world.nodes[0].probes.remove(0);
    tell(&mut world, 0, SearchEvent::Identified(probe, Some(key(1).public())));
    world.run_for(500 * SECOND);
    world.step(0, Input::ReviewSearch);
    assert!(world.nodes[0].wants == 0 && world.nodes[0].probes.is_empty());
}
