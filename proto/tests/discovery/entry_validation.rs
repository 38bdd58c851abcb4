//! Tests which peer entries discovery accepts or rejects, on each input path.

use bytes::Bytes;
use mosaik_proto::{
    NetworkId, PeerId,
    discovery::{Command, Config, Input, LocalEntry, PeerEntryVersion, SignedPeerEntry, Tombstone},
    ids::{LinkId, Side},
    internal::discovery::frames,
    time::UnixMillis,
    wire::{self, CloseCode},
};
use std::time::Duration;

use proptest::prelude::*;

use crate::harness::{World, forged, items, key, network};

fn farewell(tombstone: &Tombstone) -> Bytes {
    wire::encode(&(1u32, tombstone))
}

/// Submits an entry on every input path: gossip, the feed API and its peer's hello.
fn offer_everywhere(world: &mut World, link: LinkId, entry: &SignedPeerEntry) {
    world.inject(0, link, frames::ITEMS, items([entry]));
    world.command(0, 500, Command::Feed(entry.clone()));
    let hello = LinkId(9999);
    let event = Input::Connected {
        peer: entry.id(),
        link: hello,
        side: Side::Listener,
        entry: entry.clone(),
    };
    world.step(0, event);
    world.nodes[0].replies.remove(&500);
}

fn stranger(wall: u64) -> LocalEntry {
    LocalEntry::new(network(), key(90), UnixMillis(wall))
}

#[test]
fn disc_04_future_dated_entries_are_refused_on_every_path() {
    let (mut world, link) = World::pair();
    let now = world.clock().wall.0;
    let late = stranger(now + 51_000);
    offer_everywhere(&mut world, link, late.signed());
    assert!(world.nodes[0].core.catalog().get(&late.id()).is_none());
    assert!(world.nodes[0].closes.is_empty(), "a wrong clock is no attack");
    // An entry and a leave message dated ten years ahead are rejected.
    let far = stranger(now + 315_360_000_000);
    offer_everywhere(&mut world, link, far.signed());
    world.inject(0, link, frames::ITEMS, farewell(&far.depart(UnixMillis(now + 315_360_000_000))));
    assert!(world.nodes[0].core.catalog().tombstone(&far.id()).is_none());
    // Entries of any age are accepted, and so are those dated slightly ahead.
    let old = stranger(1000);
    world.inject(0, link, frames::ITEMS, items([old.signed()]));
    assert!(world.nodes[0].core.catalog().get(&old.id()).is_some());
    let mut ahead = old.clone();
    ahead.raise(UnixMillis(now + 49_000), PeerEntryVersion::default());
    world.inject(0, link, frames::ITEMS, items([ahead.signed()]));
    assert_eq!(world.nodes[0].core.catalog().signed(&old.id()), Some(ahead.signed()));
}

/// A peer that sends an outdated entry gets the newer one in response.
#[test]
fn disc_21_an_older_entry_is_answered_with_ours() {
    let (mut world, link) = World::pair();
    let mut third = stranger(1000);
    let old = third.signed().clone();
    third.raise(UnixMillis(2000), PeerEntryVersion::default());
    world.inject(0, link, frames::ITEMS, items([third.signed()]));
    let sent = world.nodes[0].sent.get(&frames::ITEMS).copied().unwrap_or(0);
    world.inject(0, link, frames::ITEMS, items([&old]));
    assert_eq!(world.nodes[0].sent[&frames::ITEMS], sent + 1);
    // The same version needs no answer.
    world.inject(0, link, frames::ITEMS, items([third.signed()]));
    assert_eq!(world.nodes[0].sent[&frames::ITEMS], sent + 1);
}

#[test]
fn disc_02_another_network_is_refused_on_every_path() {
    let (mut world, link) = World::pair();
    let wall = world.clock().wall;
    let foreign = LocalEntry::new(NetworkId::from("other"), key(90), wall);
    offer_everywhere(&mut world, link, foreign.signed());
    world.inject(0, link, frames::ITEMS, farewell(&foreign.depart(wall)));
    assert_eq!(world.nodes[0].core.catalog().signed_count(), 1);
    assert_eq!(world.nodes[0].core.catalog().held_count(), 1);
}

/// An entry or leave message with a flipped bit is never accepted.
#[test]
fn disc_02_flipped_bits_are_refused() {
    let (mut world, link) = World::pair();
    let local = stranger(world.clock().wall.0);
    for good in [items([local.signed()]).into(), farewell(&local.depart(world.clock().wall))] {
        let mut refused = 0;
        for bit in (0..good.len() * 8).step_by(37) {
            let mut bad = good.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            let (mut fresh, link) = World::pair();
            fresh.inject(0, link, frames::ITEMS, bad);
            let catalog = fresh.nodes[0].core.catalog();
            assert_eq!(catalog.held_count(), 1, "bit {bit}");
            refused += fresh.nodes[0].closes.len();
        }
        assert!(refused > 0);
    }
    // A bad signature closes the link.
    world.inject(0, link, frames::ITEMS, forged(local.signed()));
    assert_eq!(world.nodes[0].closes, [CloseCode::PROTOCOL_VIOLATION]);
    assert!(world.nodes[0].core.catalog().get(&local.id()).is_none());
}

/// DISC-03: a known version costs no signature check, so a wrong signature goes unnoticed.
#[test]
fn disc_03_known_versions_are_not_verified() {
    let (mut world, link) = World::pair();
    let local = stranger(world.clock().wall.0);
    world.inject(0, link, frames::ITEMS, items([local.signed()]));
    world.inject(0, link, frames::ITEMS, forged(local.signed()));
    assert!(world.nodes[0].closes.is_empty());
    assert_eq!(world.nodes[0].core.catalog().signed(&local.id()), Some(local.signed()));
}

#[test]
fn disc_22_garbage_ends_the_link() {
    for (kind, payload) in [
        (frames::ITEMS, vec![0u8, 200, 1, 2]),
        (frames::HAVE, vec![1, 2, 3]),
        (frames::DONE, vec![1, 1]),
        (frames::SUSPECT, vec![0; 33]),
    ] {
        let (mut world, link) = World::pair();
        world.inject(0, link, kind, payload);
        assert_eq!(world.nodes[0].closes, [CloseCode::PROTOCOL_VIOLATION], "kind {kind}");
        // Later frames on the closed link are ignored.
        let local = stranger(world.clock().wall.0);
        let peer = world.id(1);
        let payload = items([local.signed()]).into();
        world.step(0, Input::Frame { peer, link, kind: frames::ITEMS, payload });
        assert!(world.nodes[0].core.catalog().get(&local.id()).is_none());
    }
}

#[test]
fn disc_05_a_higher_version_of_ours_makes_us_jump_above() {
    let (mut world, link) = World::pair();
    let mut other = LocalEntry::new(network(), key(0), world.clock().wall);
    other.raise(world.clock().wall, PeerEntryVersion { incarnation: u64::MAX / 2, counter: 0 });
    world.inject(0, link, frames::ITEMS, items([other.signed()]));
    world.run_for(Duration::from_secs(1));
    assert_eq!((world.nodes[0].raises, world.nodes[0].core.clashes()), (1, 1));
    assert!(world.nodes[0].local.signed().update_version() > other.signed().update_version());
    assert!(world.sees(1, 0));
    // A forged entry does not make the node raise its version.
    other.raise(world.clock().wall, PeerEntryVersion { incarnation: u64::MAX / 2, counter: 9 });
    world.inject(0, link, frames::ITEMS, forged(other.signed()));
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.nodes[0].raises, 1);
    // Neither does a leave message of an earlier incarnation, but one of the current incarnation
    // does.
    let (mut world, link) = World::pair();
    let early = LocalEntry::new(network(), key(0), UnixMillis(5)).depart(UnixMillis(5));
    world.inject(0, link, frames::ITEMS, farewell(&early));
    assert_eq!(world.nodes[0].raises, 0);
    let now = world.nodes[0].local.depart(world.clock().wall);
    world.inject(0, link, frames::ITEMS, farewell(&now));
    world.run_for(Duration::from_secs(1));
    assert_eq!(world.nodes[0].raises, 1);
    assert!(world.sees(1, 0));
}

/// When two processes share a key, version increases back off instead of racing.
#[test]
fn disc_05_a_race_for_one_key_is_bounded() {
    let (mut world, link) = World::pair();
    let mut rival = LocalEntry::new(network(), key(0), world.clock().wall);
    for _ in 0..6000 {
        let wall = world.clock().wall;
        rival.raise(wall, world.nodes[0].local.signed().update_version());
        world.inject(0, link, frames::ITEMS, items([rival.signed()]));
        world.run_for(Duration::from_millis(100));
    }
    let node = &world.nodes[0];
    assert!(node.core.clashes() > 10);
    assert!((6..=20).contains(&node.raises), "{} raises in 10 minutes", node.raises);
}

/// A node that restarts with its clock set back learns its old version and moves above it.
#[test]
fn disc_05_a_restart_with_an_old_clock_is_visible_again() {
    let mut world = World::new(3);
    (1..3).for_each(|n| world.dial(n, 0));
    world.run_for(Duration::from_secs(2));
    world.kill(2);
    world.run_for(Duration::from_millis(1200));
    world.join(2, Config::default());
    let local = LocalEntry::new(network(), key(2), UnixMillis(1_000_000));
    let seed = mosaik_proto::rng::Rng::new([2; 32]);
    let core = mosaik_proto::discovery::DiscoveryCore::new(
        Config::default(),
        network(),
        local.id(),
        seed,
        world.clock(),
    );
    world.nodes[2].core = core;
    world.nodes[2].local = local.clone();
    world.step(2, Input::Local(local.signed().clone()));
    world.dial(2, 0);
    world.run_for(Duration::from_secs(3));
    assert!(world.nodes[2].raises >= 1);
    assert!(world.converged());
}

#[test]
fn disc_06_a_flood_of_unknown_peers_evicts_no_known_peer() {
    let (mut world, link) = World::pair();
    let wall = world.clock().wall;
    let strangers: Vec<_> =
        (1000..1400).map(|n| LocalEntry::new(network(), key(n), wall)).collect();
    world.inject(0, link, frames::ITEMS, items(strangers.iter().map(LocalEntry::signed)));
    assert!(world.sees(0, 1));
    assert_eq!(world.nodes[0].core.catalog().signed_count(), 401);
    // DISC-40: in a network too large for a full mesh, a node connects to only some peers.
    world.run_for(Duration::from_millis(400));
    assert!(world.nodes[0].wanted.len() <= 2 + mosaik_proto::limits::RANDOM_LINKS + 1);
}

#[test]
fn disc_08_feed_is_silent_but_spreads() {
    let (mut world, _) = World::pair();
    let mut local = stranger(world.clock().wall.0);
    world.command(0, 7, Command::Feed(local.signed().clone()));
    assert_eq!(world.nodes[0].replies.get(&7), Some(&Ok(())));
    assert_eq!(world.nodes[0].news.len(), 1, "only the neighbour's");
    assert!(world.nodes[0].changed.contains(&local.id()));
    world.run_for(Duration::from_millis(50));
    assert_eq!(world.nodes[1].core.catalog().signed(&local.id()), Some(local.signed()));
    // A lower version is ignored, both locally and by peers.
    let old = local.signed().clone();
    local.raise(world.clock().wall, old.update_version());
    world.command(0, 8, Command::Feed(local.signed().clone()));
    world.command(0, 9, Command::Feed(old));
    assert_eq!(world.nodes[0].core.catalog().signed(&local.id()), Some(local.signed()));
}

#[test]
fn disc_07_unsigned_entries_stay_here() {
    let (mut world, _) = World::pair();
    let local = stranger(world.clock().wall.0);
    let peer = local.id();
    world.command(0, 1, Command::Insert(local.signed().entry().clone()));
    assert!(world.nodes[0].core.catalog().get(&peer).is_some());
    world.run_for(Duration::from_secs(1));
    assert!(world.nodes[1].core.catalog().get(&peer).is_none());
    world.command(0, 2, Command::Remove(peer));
    assert!(world.nodes[0].core.catalog().get(&peer).is_none());
    world.command(0, 3, Command::Insert(local.signed().entry().clone()));
    world.command(0, 4, Command::ClearUnsigned);
    assert_eq!(world.nodes[0].changed.iter().filter(|p| **p == peer).count(), 4);
    let me = world.nodes[0].local.signed().entry().clone();
    world.command(0, 5, Command::Insert(me));
    assert_eq!(world.nodes[0].core.catalog().unsigned_count(), 0);
}

/// DISC-15: the work and traffic that a peer can request are limited by a rate and by how much it
/// reads.
#[test]
fn disc_15_a_peer_that_only_asks_is_cut_off() {
    let (mut world, link) = World::pair();
    let range = wire::encode(&(1u64, None::<PeerId>, None::<PeerId>, true));
    let peer = world.id(1);
    for _ in 0..100_000 {
        let payload = range.clone();
        world.step(0, Input::Frame { peer, link, kind: frames::HAVE, payload });
        if !world.nodes[0].closes.is_empty() {
            break;
        }
    }
    assert_eq!(world.nodes[0].closes, [CloseCode::BUSY]);
    let sent: usize = world.nodes[0].sent.values().sum();
    assert!(sent < 50_000);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// DISC-22: arbitrary frames, well-formed or not, cause no panic and add no peer.
    #[test]
    fn disc_22_any_frames_are_survived(
        frames in proptest::collection::vec(
            (14u8..26, proptest::collection::vec(any::<u8>(), 0..120), any::<bool>()), 0..40
        )
    ) {
        let (mut world, _) = World::pair();
        let known = world.id(1);
        for (kind, payload, honest) in frames {
            let Some(link) = world.net.link(0, 1) else { break };
            let payload = if honest { shaped(kind, &payload, known) } else { payload.into() };
            world.inject(0, link, kind, payload);
            world.run_for(Duration::from_millis(3));
        }
        let catalog = world.nodes[0].core.catalog();
        prop_assert_eq!(catalog.signed_count(), 1);
        prop_assert_eq!(catalog.held_count(), 1);
    }
}

/// Builds a well-formed payload with arbitrary content.
fn shaped(kind: u8, noise: &[u8], known: PeerId) -> Bytes {
    let number = noise.iter().fold(0u64, |n, byte| n << 8 | u64::from(*byte));
    let version = PeerEntryVersion { incarnation: number, counter: number / 3 };
    let peers: Vec<PeerId> = noise.chunks(8).map(|c| PeerId::from_bytes([c[0]; 32])).collect();
    let mut payload = Vec::new();
    match kind {
        frames::HAVE => {
            let last = number % 2 == 0;
            wire::encode_into(&(number, None::<PeerId>, None::<PeerId>, last), &mut payload);
            let mut peers = peers;
            peers.push(known);
            peers.sort_unstable();
            peers.dedup();
            for (n, peer) in peers.into_iter().enumerate() {
                wire::encode_into(&(peer, version, (n % 4) as u32), &mut payload);
            }
        }
        frames::NEED => {
            wire::encode_into(&(number, number % 2 == 0), &mut payload);
            peers.iter().for_each(|peer| wire::encode_into(peer, &mut payload));
        }
        frames::SUSPECT => wire::encode_into(&(known, version), &mut payload),
        frames::PROBE => wire::encode_into(&(number, u128::from(number)), &mut payload),
        _ => wire::encode_into(&number, &mut payload),
    }
    payload.into()
}
