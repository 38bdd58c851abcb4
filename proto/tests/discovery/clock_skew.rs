//! Tests discovery between hosts whose wall clocks are skewed.

use mosaik_proto::{
    discovery::{Config, Input, LocalEntry, PeerEntryVersion},
    ids::Tag,
    internal::discovery::frames,
    time::UnixMillis,
    wire,
};
use std::time::Duration;

use proptest::prelude::*;

use crate::harness::{World, key, network};

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const YEAR: i64 = 365 * 24 * HOUR;

/// Creates nodes whose clocks are ahead by these milliseconds. Each dials the first node.
fn world(ahead: &[i64]) -> World {
    let mut world = World::with(0, |_| Config::default());
    for (n, ahead) in ahead.iter().enumerate() {
        world.join_with_clock(n, Config::default(), *ahead);
    }
    (1..ahead.len()).for_each(|n| world.dial(n, 0));
    world
}

/// DISC-45: all nodes discover each other within seconds, whatever their clock skew.
#[test]
fn disc_45_hosts_with_wrong_clocks_meet() {
    let hosts: [&[i64]; 7] = [
        &[0, -2 * MINUTE],
        &[0, 2 * HOUR],
        &[HOUR, 0, 0, 0],
        &[0, 0, 0, -2 * HOUR],
        &[0, 0, 0, 0, 2 * HOUR],
        &[0, YEAR, -20 * YEAR, 7 * MINUTE],
        &[-50 * YEAR, 0, 0, 10 * YEAR, 10 * YEAR],
    ];
    for ahead in hosts {
        let mut world = world(ahead);
        world.run_for(Duration::from_secs(3));
        assert!(world.converged(), "{ahead:?}");
        // Later updates propagate too.
        for n in 0..ahead.len() {
            world.edit(n, "later");
        }
        world.run_for(Duration::from_secs(1));
        assert!(world.converged(), "{ahead:?}, later");
    }
}

/// DISC-45, DISC-46: setting a clock forward or back loses no peer, and timestamps are correct
/// afterwards.
#[test]
fn disc_45_a_clock_that_is_set_right_is_noticed() {
    for ahead in [-2 * HOUR, 2 * HOUR] {
        let mut world = world(&[0, 0, 0, ahead]);
        world.run_for(Duration::from_secs(2));
        assert_eq!(world.nodes[3].core.clock_ahead().signum(), ahead.signum());
        world.nodes[3].wall_offset = 0;
        world.run_for(Duration::from_secs(12));
        world.edit(3, "right");
        world.run_for(Duration::from_secs(1));
        assert!(world.converged());
        assert!(world.nodes[3].core.clock_ahead().abs() < 100, "but for the way");
        let dated = world.nodes[0].core.catalog().get(&world.id(3)).expect("known").wall();
        assert!(dated.ahead_of(world.clock().wall).abs() < 3_000, "{ahead}");
        // Now skew the other three clocks instead.
        (0..3).for_each(|n| world.nodes[n].wall_offset = ahead);
        (0..4).for_each(|n| drop(world.edit(n, "wrong")));
        world.run_for(Duration::from_secs(12));
        assert!(world.converged());
    }
}

/// DISC-45: during a suspend, the wall clocks of the peers have run as far as the local one.
#[test]
fn disc_45_a_suspend_is_not_taken_for_clock_skew() {
    let mut world = world(&[0, 0, 0]);
    world.run_for(Duration::from_secs(2));
    let raises = world.nodes[0].raises;
    world.nodes[0].wall_offset = MINUTE;
    world.step(0, Input::Suspended(Duration::from_secs(60)));
    assert!(world.nodes[0].core.clock_ahead().abs() < 100);
    assert_eq!(world.nodes[0].raises, raises);
}

/// DISC-05: after its clock was set back, a node raises its version above its previous incarnation,
/// even if only a third node knows that incarnation.
#[test]
fn disc_05_a_node_learns_of_its_later_incarnation_from_a_neighbour() {
    let mut world = world(&[0, 0, 0]);
    world.run_for(Duration::from_secs(1));
    let later = UnixMillis(world.clock().wall.0 + 1_000);
    let mut before = LocalEntry::new(network(), key(2), later);
    before.edit(later, |draft| draft.tags().extend([Tag::from("before")])).expect("small");
    let link = world.net.link(0, 1).expect("a link");
    world.inject(0, link, frames::ITEMS, wire::encode(&(0u32, before.signed().to_unverified())));
    world.run_for(Duration::from_secs(2));
    assert!(world.nodes[2].raises >= 1);
    assert!(world.converged());
}

#[test]
fn disc_05_a_node_learns_of_a_later_tombstone_from_a_neighbour() {
    for is_same_incarnation in [false, true] {
        let mut world = world(&[0, 0, 0]);
        world.run_for(Duration::from_secs(30));
        let now = world.clock().wall;
        let later = LocalEntry::new(network(), key(2), now);
        let former = if is_same_incarnation { &world.nodes[2].local } else { &later };
        let tombstone = former.depart(now);
        let link = world.net.link(0, 1).expect("a link");
        world.inject(0, link, frames::ITEMS, wire::encode(&(1u32, tombstone)));
        assert!(!world.sees(0, 2));
        world.run_for(Duration::from_secs(1));
        assert!(world.converged());
    }
}

#[test]
fn evt_23_a_future_dated_record_is_awaited_for_a_limited_time() {
    let mut world = world(&[0, 0]);
    world.run_for(Duration::from_secs(30));
    let link = world.net.link(0, 1).expect("a link");
    let start = world.now;
    let wall = world.clock().wall;
    let mut peer = LocalEntry::new(network(), key(2), wall);
    let older = peer.signed().to_unverified();
    let mut dated = |ahead: i64| {
        peer.raise(UnixMillis(wall.0.saturating_add_signed(ahead)), PeerEntryVersion::default());
        peer.signed().to_unverified()
    };
    for (pause, record, until) in [
        (0, dated(HOUR), Some(7)),
        (1, dated(HOUR), Some(7)),
        (59, dated(HOUR), Some(67)),
        (1, older, Some(67)),
        (1, dated(0), None),
    ] {
        world.run_for(Duration::from_secs(pause));
        world.inject(0, link, frames::ITEMS, wire::encode(&(0u32, record)));
        world.step(0, Input::ReviewSearch);
        assert_eq!(world.nodes[0].seeds_until, until.map(|it| start + Duration::from_secs(it)));
    }
}

/// DISC-04: conflicting clock reports cannot make a node re-sign its entry without limit.
#[test]
fn disc_45_clocks_that_never_agree_cost_little() {
    let mut world = world(&[0, 0]);
    world.run_for(Duration::from_secs(1));
    let link = world.net.link(0, 1).expect("a link");
    for n in 0..600 {
        let clock = UnixMillis(if n % 2 == 0 { 5 } else { world.clock().wall.0 });
        world.inject(0, link, frames::CLOCK, wire::encode(&clock));
        world.run_for(Duration::from_millis(100));
    }
    assert!(world.nodes[0].raises <= 15, "{} in a minute", world.nodes[0].raises);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    /// DISC-45: discovery converges for arbitrary clock skews.
    #[test]
    fn disc_45_any_clocks_will_do(ahead in proptest::collection::vec(-50 * YEAR..50 * YEAR, 2..9)) {
        let mut world = world(&ahead);
        world.run_for(Duration::from_secs(8));
        prop_assert!(world.converged());
    }
}
