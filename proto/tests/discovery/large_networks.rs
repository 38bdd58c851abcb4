//! Tests the frames of large networks: announcements, pulls, digests and redirects.

use std::time::Duration;

use bytes::Bytes;
use mosaik_proto::{
    discovery::{Command, Config, Input, LocalEntry},
    inspect::GUEST,
    internal::discovery::frames,
    limits,
    wire::{self, CloseCode},
};

use crate::harness::{World, key, network};

const NODES: usize = 48;
const SECOND: Duration = Duration::from_secs(1);

fn seeded(world: &World) -> Config {
    Config { bootstrap: vec![world.id(0).into()], ..Config::default() }
}

/// Returns a network too large for a full mesh, after its connections have settled.
fn large() -> World {
    let mut world = World::new(1);
    world.quiet();
    for n in 1..NODES {
        world.join(n, seeded(&world));
        // Only nodes with an address can be contacts.
        world.edit(n, "address");
    }
    world.run_for(5 * SECOND);
    assert!(world.converged());
    world
}

fn sent(world: &World, kind: u8) -> usize {
    world.nodes.iter().filter_map(|node| node.sent.get(&kind)).sum()
}

#[test]
fn disc_23_an_update_is_sent_to_each_node_once() {
    let mut world = large();
    let before = sent(&world, frames::ITEMS);
    world.edit(7, "new");
    world.run_for(SECOND);
    assert!(world.converged());
    assert_eq!(sent(&world, frames::ITEMS) - before, NODES - 1);
}

#[test]
fn disc_24_an_unanswered_pull_moves_to_another_neighbour() {
    let mut world = large();
    let linked = |world: &World, a, b| world.net.link(a, b);
    let mute = (1..NODES).find(|n| linked(&world, 0, *n).is_some()).unwrap();
    let owner = (1..NODES).find(|n| linked(&world, 0, *n).is_none()).unwrap();
    world.nodes[mute].up = false;
    let version = world.edit(owner, "new").update_version();
    let [incarnation, counter] = [version.incarnation, version.counter].map(u64::to_le_bytes);
    let item = [world.id(owner).as_bytes().as_slice(), &incarnation, &counter, &[0]].concat();
    let hash = blake3::hash(&item).as_bytes()[..8].to_vec();
    world.inject(0, linked(&world, 0, mute).unwrap(), frames::ANNOUNCE, hash);
    world.run_for(limits::PULL_TIMEOUT - SECOND / 10);
    assert!(!world.sees(0, owner), "the item is claimed by the first request");
    world.run_for(SECOND / 5);
    assert!(world.sees(0, owner));
}

#[test]
fn disc_18_disc_19_a_periodic_digest_repairs_a_missed_update() {
    let mut world = large();
    let links = world.net.links().clone();
    let missed = |world: &World| (0..NODES).filter(|n| *n != 7 && !world.sees(*n, 7)).count();
    // Removing the links for a moment drops the update without telling the nodes.
    let dropped = std::mem::take(&mut world.net);
    world.edit(7, "missed");
    world.net = dropped;
    world.run_for(SECOND);
    assert_eq!(missed(&world), NODES - 1);
    let lists = sent(&world, frames::HAVE);
    world.run_for(2 * limits::REPAIR_INTERVAL);
    assert_eq!((missed(&world), sent(&world, frames::HAVE)), (0, lists));
    assert_eq!(*world.net.links(), links);
}

#[test]
fn disc_25_a_connection_for_a_check_carries_no_gossip() {
    let mut world = large();
    let suspect = (1..NODES).find(|n| world.net.link(0, *n).is_none()).unwrap();
    let payload =
        wire::encode(&(world.id(suspect), world.nodes[suspect].local.signed().update_version()));
    let digests = sent(&world, frames::DIGEST);
    world.inject(0, world.net.links_of(0)[0], frames::SUSPECT, payload);
    world.run_for(SECOND / 10);
    assert!(world.net.link(0, suspect).is_some());
    assert_eq!(sent(&world, frames::DIGEST), digests);
}

#[test]
fn disc_48_a_false_alarm_reaches_everybody_and_removes_nobody() {
    let mut world = large();
    let payload = wire::encode(&(world.id(9), world.nodes[9].local.signed().update_version()));
    let link = world.net.links_of(0)[0];
    for _ in 0..3 {
        world.inject(0, link, frames::ALARM, payload.clone());
        world.run_for(SECOND / 10);
    }
    assert_eq!(world.net.links_of(9).len(), NODES - 1);
    assert!(sent(&world, frames::ALARM) <= 2 * 5 * NODES, "each node forwards it once");
    world.run_for(30 * SECOND);
    assert!(world.converged() && world.nodes.iter().all(|node| node.gone.is_empty()));
}

#[test]
fn disc_61_disc_63_the_seed_redirects_a_join_and_is_released() {
    let mut world = large();
    let before = world.nodes[0].bytes;
    world.join(NODES, seeded(&world));
    world.run_for(SECOND / 4);
    assert!(world.converged());
    assert!(world.nodes[0].bytes - before < 2_000, "the seed served the catalog");
    assert!(!world.nodes[NODES].wanted.contains(&world.id(0)));
    world.kill(0);
    world.run_for(20 * SECOND);
    assert!(world.nodes[1..].iter().all(|node| node.wanted.contains(&world.id(0))));
}

#[test]
fn disc_61_the_contacts_spread_an_update_of_a_node_that_has_just_joined() {
    let mut world = large();
    world.join(NODES, seeded(&world));
    world.run_for(SECOND / 4);
    assert!(world.net.link(0, NODES).is_some(), "the seed gets the update directly");
    let served = |world: &World| world.nodes[0].sent[&frames::ITEMS];
    let before = served(&world);
    world.edit(NODES, "new");
    world.run_for(SECOND / 4);
    assert!(world.converged());
    assert_eq!(served(&world), before);
}

#[test]
fn disc_62_sync_with_and_dial_keep_their_meaning() {
    let mut world = large();
    world.join(NODES, Config::default());
    world.sync_with(NODES, 1, world.id(0));
    while !world.nodes[NODES].replies.contains_key(&1) {
        world.run_for(Duration::from_millis(1));
    }
    assert_eq!(world.nodes[NODES].core.catalog().signed_count(), NODES);
    world.command(NODES, 2, Command::Dial(vec![world.id(0).into()]));
    world.run_for(30 * SECOND);
    assert!(world.net.link(NODES, 0).is_some());
}

#[test]
fn disc_62_a_node_that_is_still_joining_ends_no_round() {
    let mut world = large();
    world.join(NODES, seeded(&world));
    world.partition(&[NODES], &Vec::from_iter(1..NODES), true);
    world.run_for(SECOND / 10);
    world.join(NODES + 1, Config::default());
    world.partition(&[NODES + 1], &Vec::from_iter(0..NODES), true);
    world.sync_with(NODES + 1, 1, world.id(NODES));
    world.run_for(SECOND);
    assert!(world.nodes[NODES + 1].replies.is_empty());
    world.run_for(limits::JOIN_TIMEOUT);
    assert_eq!(world.nodes[NODES + 1].replies[&1], Ok(()));
    assert_eq!(world.nodes[NODES + 1].core.catalog().signed_count(), NODES + 1);
}

#[test]
fn disc_62_a_contact_that_knows_nothing_does_not_end_the_join() {
    let mut world = large();
    // All contacts have restarted without a seed, and nobody has noticed yet.
    for n in 1..NODES {
        world.join(n, Config::default());
        world.net.links_of(n).into_iter().for_each(|link| _ = world.net.disconnect(link));
    }
    world.partition(&[0], &Vec::from_iter(1..NODES), true);
    world.join(NODES, seeded(&world));
    world.run_for(limits::JOIN_TIMEOUT + SECOND / 10);
    assert_eq!(world.nodes[NODES].core.catalog().signed_count(), NODES);
}

#[test]
fn disc_22_malformed_and_unagreed_frames_close_the_connection() {
    let digest = |buckets: usize| [vec![1], vec![0; 8 * buckets]].concat();
    let cases = [
        (frames::ANNOUNCE, vec![0; 7]),
        (frames::PULL, vec![0; 9]),
        (frames::PULLED, vec![0]),
        (frames::DIGEST, digest(0)),
        (frames::DIGEST, digest(limits::DIGEST_BUCKETS + 1)),
        (frames::DIFF, vec![1]),
        (frames::DIFF, vec![1, 2]),
        (frames::REDIRECT, vec![1; 20]),
    ];
    for (kind, payload) in cases {
        let (mut world, link) = World::pair();
        world.inject(0, link, kind, payload);
        assert_eq!(world.nodes[0].closes, [CloseCode::PROTOCOL_VIOLATION], "{kind}");
    }
    let (mut world, link) = (World::new(1), mosaik_proto::ids::LinkId(1));
    let mut guest = LocalEntry::new(network(), key(60), world.clock().wall);
    guest.edit(world.clock().wall, |draft| _ = draft.tags().insert(GUEST)).unwrap();
    let (peer, side) = (guest.id(), mosaik_proto::ids::Side::Listener);
    world.step(0, Input::Connected { peer, link, side, entry: guest.signed().clone() });
    world.step(0, Input::Frame { peer, link, kind: frames::PULLED, payload: Bytes::new() });
    assert_eq!(world.nodes[0].closes, [CloseCode::PROTOCOL_VIOLATION]);
}
