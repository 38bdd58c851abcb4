//! Tests of the handshake between members: authentication, retries and admission (GRP-02 to 04).

use alloc::vec;

use super::{
    super::*,
    deliver_raw, encode_open,
    harness::{self, Due, Harness, Side, announcement, config, with_tickets},
    not_found, peers,
};
use crate::{Digest, groups::CoreOutput, time::UnixMillis};

// --- GRP-02: proof ---------------------------------------------------------------------------

#[test]
fn grp_02_a_peer_without_the_secret_learns_nothing() {
    let stranger = GroupConfig { secret: Digest::from("a guess"), ..config() };
    for configs in [[&stranger, &config()], [&config(), &stranger]] {
        let mut harness = Harness::new(configs);
        harness.meet(None);
        harness.run();
        assert_eq!(harness.closed[1], [not_found()]);
        assert!(harness.sides.iter_mut().all(|side| side.take_events().is_empty()));
        let said = harness.sides[1].actions.iter().any(|a| matches!(a, CoreOutput::Write { .. }));
        assert!(!said, "an unauthenticated peer gets no announcement");
    }
}

/// A peer without a valid proof learns nothing about the predicate and ticket checks of GRP-04.
#[test]
fn grp_02_the_proof_is_checked_first() {
    let stranger = GroupConfig { secret: Digest::from("a guess"), ..config() };
    let mut harness = Harness::new([&stranger, &with_tickets()]);
    harness.meet(None);
    harness.run();
    assert_eq!(harness.closed[1], [not_found()]);
}

/// Starts a handshake, and returns the bytes of the `OPEN` frame that the legitimate member sends.
fn real_open() -> (Harness, Bytes) {
    let mut harness = Harness::meeting(None);
    harness.collect();
    let data = harness.queues[1].iter().filter_map(|(_, due)| match due {
        Due::Data(bytes) => Some(&bytes[..]),
        Due::Up | Due::Down => None,
    });
    let open = Bytes::from(data.collect::<Vec<_>>().concat());
    assert!(!open.is_empty());
    (harness, open)
}

#[test]
fn grp_02_a_proof_is_of_no_use_on_another_link() {
    let (mut harness, open) = real_open();
    let [first, second] = peers(&harness);
    let side = &mut harness.sides[1];
    // Replay the frame from the same peer on a later connection, then from a man in the middle.
    side.connect(first, 99, 99);
    assert_eq!(deliver_raw(side, first, 500, open.clone()), Some(not_found()));
    let other = Side::new(9, &config());
    side.catalog.set(other.entry.signed().clone());
    side.connect(other.me, 2, 2);
    assert_eq!(deliver_raw(side, other.me, 501, open.clone()), Some(not_found()));
    // Reflecting the proof back to its sender fails too.
    let side = &mut harness.sides[0];
    assert_eq!(deliver_raw(side, second, 502, open), Some(not_found()));
}

/// A proof for one group is rejected by another group that has the same key.
#[test]
fn grp_02_a_proof_is_of_no_use_for_another_group() {
    let twin = GroupConfig { id: GroupId::from("another group"), ..config() };
    let (mut harness, open) = real_open();
    let first = harness.sides[0].me;
    harness.sides[1].bonds = Bonds::new(&twin);
    harness.sides[1].act(|bonds, cx| bonds.announce(announcement(2, None), cx));
    // Rewrite the `OPEN` frame to name the other group.
    let at = open.len() - wire::encode(&announcement(1, None)).len() - frames::PROOF;
    let before = wire::encode(&Open { group: config().id, class: Class::Bond, serial: 1 }).len();
    assert_eq!(at, wire::HEADER_LEN + before);
    let forged = Open { group: twin.id, class: Class::Bond, serial: 1 };
    let bytes = [&open[..wire::HEADER_LEN], &wire::encode(&forged), &open[at..]].concat();
    assert_eq!(deliver_raw(&mut harness.sides[1], first, 500, bytes.into()), Some(not_found()));
}

/// The opener's proof differs from the acceptor's, even for the same peer id.
#[test]
fn grp_02_a_proof_is_for_one_end() {
    let prover = Prover::new(config().id, &config().secret);
    let proof = |end| prover.proof(&[1; 32], &PeerId::from_bytes([2; 32]), end, b"words");
    assert_ne!(proof(End::Opener), proof(End::Acceptor));
    assert_eq!(proof(End::Opener), proof(End::Acceptor.other()));
}

#[test]
fn grp_02_a_proof_covers_all_that_is_announced() {
    let (mut harness, open) = real_open();
    let first = harness.sides[0].me;
    let sealed = open.len() - frames::PROOF - wire::encode(&announcement(1, None)).len();
    for at in sealed..open.len() {
        let mut forged = open.to_vec();
        forged[at] ^= 1;
        let code = deliver_raw(&mut harness.sides[1], first, 500 + at as u64, forged.into());
        assert_eq!(code, Some(not_found()), "byte {at}");
    }
    assert_eq!(deliver_raw(&mut harness.sides[1], first, 400, open), None, "the real one is fine");
}

/// Later announcements are authenticated too: an invalid proof closes the bond.
#[test]
fn grp_02_every_announcement_is_proved() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    let bond = harness.sides[0].bonds.peers.get_mut(&second).and_then(|p| p.bond.as_mut());
    let bytes = wire::encode(&announcement(1, Some(8)));
    let stranger = Prover::new(config().id, &Digest::from("a guess"));
    let sealed = proof::seal(&stranger, bond.as_ref().expect("a bond"), first, &bytes);
    harness.sides[0].act(|bonds, cx| {
        let bond = bonds.bond_mut(&second).expect("a bond");
        bond.main.put(frames::ANNOUNCE, &sealed, cx);
    });
    harness.run();
    assert_eq!(harness.closed[1], [not_found()]);
    assert_eq!(harness.sides[1].take_events(), [BondEvent::Down(first)]);
}

// --- GRP-03: finding each other --------------------------------------------------------------

#[test]
fn grp_03_two_members_bond_as_soon_as_they_can() {
    // The announcement, the peer record and the connection may arrive in any order.
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut harness = Harness::new([&config(), &config()]);
        for step in order {
            assert!(!harness.is_up());
            match step {
                0 => harness.announce(announcement(1, None), announcement(2, Some(7))),
                1 => harness.introduce(),
                _ => harness.link(),
            }
            harness.run();
        }
        assert!(harness.is_up(), "{order:?}");
        let [first, second] = peers(&harness);
        assert_eq!(harness.sides[0].take_events(), up(second));
        assert_eq!(harness.sides[1].take_events(), up(first));
        assert_eq!(harness.sides[0].bonds.get(&second), Some(&announcement(2, Some(7))));
        assert_eq!(harness.sides[1].bonds.get(&first), Some(&announcement(1, None)));
        let wants = |side: &Side| {
            side.actions.iter().filter(|action| matches!(action, CoreOutput::Want(_))).count()
        };
        assert_eq!(harness.sides.each_ref().map(wants), [1, 1]);
        let opens = |side: &Side| {
            side.actions.iter().filter(|action| matches!(action, CoreOutput::Open { .. })).count()
        };
        assert_eq!(harness.sides.each_ref().map(opens), [1, 0], "the smaller id opens");
    }
}

/// A valid proof suffices even if the acceptor has an outdated record of the opener.
#[test]
fn grp_03_an_outdated_peer_record_delays_nothing() {
    let mut harness = Harness::new([&config(), &config()]);
    // The record of the opener from before it joined the group.
    let key = harness.sides[0].entry.key().clone();
    let before = crate::discovery::LocalEntry::new(Digest::from("net"), key, UnixMillis(1));
    harness.announce(announcement(1, None), announcement(2, None));
    harness.sides[1].learn(&before);
    let second = harness.sides[1].entry.signed().clone();
    harness.sides[0].catalog.set(second);
    harness.link();
    harness.run();
    assert!(harness.is_up());
}

#[test]
fn grp_03_a_refused_bond_is_tried_again() {
    // The acceptor has not announced anything yet.
    let mut harness = Harness::new([&config(), &config()]);
    harness.sides[0].act(|bonds, cx| bonds.announce(announcement(1, None), cx));
    harness.introduce();
    harness.link();
    let mut waits = Vec::new();
    let (mut waited, mut refusals) = (0, 0);
    for _ in 0..6_000 {
        harness.advance(1);
        waited += 1;
        if harness.closed[1].len() > refusals {
            refusals = harness.closed[1].len();
            waits.push(waited);
            waited = 0;
        }
    }
    let expected = [2, 3, 6, 13, 25, 50, 100, 200, 400, 800, 1_000, 1_000];
    for (wait, expected) in waits[1..].iter().zip(expected) {
        assert!((expected * 3 / 4..=expected * 5 / 4 + 1).contains(wait), "{waits:?}");
    }
    // A new peer record from the acceptor triggers an immediate attempt.
    harness.sides[1].act(|bonds, cx| bonds.announce(announcement(2, None), cx));
    harness.sides[1].entry.raise(UnixMillis(1), harness.sides[1].entry.signed().update_version());
    harness.introduce();
    harness.run();
    assert!(harness.is_up());
}

/// The backoff is reset after a long-lived bond, but not after one that failed at once.
#[test]
fn grp_03_a_long_lived_bond_resets_the_backoff() {
    for (lived, most) in [(1_000, 70), (100, 1_300)] {
        let mut harness = Harness::bonded();
        let second = harness.sides[1].me;
        for _ in 0..9 {
            harness.sides[0].bonds.peers.get_mut(&second).expect("a bond").retry.after(false);
        }
        harness.advance(lived);
        harness.sides[0].act(|bonds, cx| bonds.refuse(&second, CloseCode::CANCELLED, cx));
        harness.run();
        let mut waited = 0;
        while !harness.is_up() {
            harness.advance(1);
            waited += 1;
        }
        assert!((most / 2..=most).contains(&waited), "{waited} ms after {lived}");
    }
}

#[test]
fn grp_03_an_unanswered_open_times_out() {
    let mut harness = Harness::meeting(None);
    harness.collect();
    harness.queues[1].clear();
    harness.sides[0].advance(1_999);
    harness.collect();
    assert_eq!(harness.closed[0], []);
    harness.sides[0].advance(1);
    harness.collect();
    assert_eq!(harness.closed[0], [CloseCode::GROUP_TIMEOUT]);
    harness.queues[1].clear();
    harness.advance(100);
    assert!(harness.is_up(), "the next attempt is answered");
}

/// An acceptor that never receives READY times out as well.
#[test]
fn grp_03_a_missing_ready_times_out() {
    let mut harness = Harness::meeting(None);
    while harness.deliver(1) {}
    assert_eq!(harness.sides[1].take_events(), [], "answered, not up");
    harness.queues[0].clear();
    harness.sides[1].advance(2_000);
    harness.collect();
    assert_eq!(harness.closed[1], [CloseCode::GROUP_TIMEOUT]);
    assert_eq!(harness.sides[1].take_events(), []);
}

#[test]
fn grp_03_a_lost_link_ends_the_bond_and_the_next_brings_it_back() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    for _ in 0..3 {
        harness.unlink();
        assert_eq!(harness.sides[0].take_events(), [BondEvent::Down(second)]);
        assert_eq!(harness.sides[1].take_events(), [BondEvent::Down(first)]);
        assert!(harness.sides[0].shared.channels.is_empty(), "INV-GRP-1");
        harness.link();
        harness.run();
        assert!(harness.is_up());
        assert_eq!(harness.sides[0].take_events(), up(second));
        assert_eq!(harness.sides[1].take_events(), up(first));
    }
}

/// Returns the events of a new bond. The peer's heartbeat interval follows the handshake.
fn up(peer: PeerId) -> [BondEvent; 2] {
    [BondEvent::Up(peer), BondEvent::Changed(peer)]
}

/// The opener replaces its channel, and the acceptor sees the new one before the old one closes.
#[test]
fn grp_03_the_later_channel_is_the_bond() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    // The close of the first channel is never delivered.
    harness.sides[0].act(|bonds, cx| bonds.refuse(&second, CloseCode::CANCELLED, cx));
    harness.collect();
    harness.queues[1].clear();
    assert_eq!(harness.sides[0].take_events(), [BondEvent::Down(second)]);
    harness.advance(100);
    assert!(harness.is_up());
    assert_eq!(
        harness.sides[1].take_events(),
        [BondEvent::Down(first), BondEvent::Up(first), BondEvent::Changed(first)]
    );
    assert_eq!(harness.closed[1], [CloseCode::GROUP_ALREADY_BONDED]);
    assert_eq!(harness.sides[1].shared.channels.owned().len(), 1, "INV-GRP-1");
}

/// The first channel may also reach the acceptor after the second is established.
#[test]
fn grp_03_an_earlier_channel_that_comes_late_is_refused() {
    let (mut harness, open) = real_open();
    let first = harness.sides[0].me;
    harness.queues[1].clear();
    harness.sides[0].advance(2_000);
    harness.sides[0].advance(100);
    harness.run();
    assert!(harness.is_up());
    let code = deliver_raw(&mut harness.sides[1], first, 500, open);
    assert_eq!(code, Some(CloseCode::GROUP_ALREADY_BONDED));
    assert!(harness.is_up());
}

#[test]
fn grp_03_the_larger_id_opens_nothing() {
    let mut harness = Harness::meeting(None);
    let [first, second] = peers(&harness);
    // The node with the larger id opens a bond anyway, with a valid proof.
    let link = harness.sides[0].shared.links[&second];
    let channel_state = Channel::new(ChannelId::driver(9), FrameReader::new());
    let now = harness.sides[0].now.mono;
    let prover = Prover::new(config().id, &config().secret);
    let bond = Bond::new(Phase::Opening, 1, prover, link.binding, channel_state, now);
    let sealed = proof::seal(&prover, &bond, second, &wire::encode(&announcement(2, None)));
    let open = Open { group: config().id, class: Class::Bond, serial: 1 };
    let bytes = encode_open(&open, &sealed);
    harness.collect();
    let code = deliver_raw(&mut harness.sides[0], second, 500, bytes);
    assert_eq!(code, Some(CloseCode::PROTOCOL_VIOLATION));
    harness.run();
    assert!(harness.is_up(), "and {first} opens as it should");
}

#[test]
fn grp_03_a_member_that_leaves_is_not_redialled() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    let group = config().id;
    harness.sides[1].act(|bonds, cx| bonds.close_all(CloseCode::GRACEFUL_SHUTDOWN, cx));
    harness.sides[1]
        .entry
        .edit(UnixMillis(harness::WALL + 1), |draft| {
            draft.groups().remove(&group);
        })
        .expect("small");
    harness.introduce();
    harness.run();
    harness.advance(100);
    assert_eq!(harness.sides[0].take_events(), [BondEvent::Down(second)]);
    let unwanted = |side: &Side, peer| {
        side.actions.iter().any(|action| matches!(action, CoreOutput::Unwant(p) if *p == peer))
    };
    assert!(unwanted(&harness.sides[0], second) && unwanted(&harness.sides[1], first));
    assert!(harness.sides[0].shared.timers.is_empty(), "nothing is tried again");
}

// --- GRP-04: predicate and tickets -----------------------------------------------------------

#[test]
fn grp_04_both_ends_ask_predicate_and_tickets() {
    let picky = GroupConfig { require: crate::streams::Predicate::new(|_| false), ..config() };
    let missing = crate::tickets::Refusal::Missing.code();
    for (refused, code) in [(&picky, CloseCode::GROUP_NOT_ALLOWED), (&with_tickets(), missing)] {
        // An opener that refuses the peer never opens a channel. An acceptor that refuses sends the
        // reason.
        for (at, said) in [(0, &[][..]), (1, &[code][..])] {
            let plain = config();
            let mut configs = [&plain, &plain];
            configs[at] = refused;
            let mut harness = Harness::new(configs);
            harness.meet(None);
            harness.run();
            assert!(!harness.is_up());
            assert_eq!(harness.closed[1], said);
        }
    }
}

/// Runs a handshake in which the opener requires a ticket, and the acceptor's lasts `millis`.
fn with_ticket_for(millis: u64) -> Harness {
    let mut harness = Harness::new([&with_tickets(), &config()]);
    harness.sides[1].issue_ticket(millis);
    harness.meet(None);
    harness.run();
    harness
}

#[test]
fn grp_04_a_bond_ends_with_its_tickets() {
    let mut harness = with_ticket_for(5_000);
    assert!(harness.is_up());
    harness.sides[0].take_events();
    harness.advance(4_999);
    assert!(harness.is_up());
    harness.advance(1);
    assert!(!harness.is_up());
    assert_eq!(harness.closed[0], [crate::tickets::Refusal::Expired.code()]);
    // A new ticket restores the bond.
    harness.sides[1].now.wall.0 += 1;
    harness.sides[1].issue_ticket(5_000);
    harness.introduce();
    harness.run();
    assert!(harness.is_up());
}

#[test]
fn grp_04_a_ticket_that_is_renewed_keeps_the_bond() {
    let mut harness = Harness::new([&config(), &with_tickets()]);
    harness.sides[0].issue_ticket(5_000);
    harness.meet(None);
    harness.run();
    for _ in 0..5 {
        harness.advance(3_000);
        harness.sides[0].issue_ticket(5_000);
        harness.introduce();
        harness.run();
        assert!(harness.is_up());
    }
    assert_eq!(harness.closed, [vec![], vec![]]);
}

/// Setting the wall clock back does not extend a ticket.
#[test]
fn grp_04_a_ticket_ends_by_the_monotonic_clock_too() {
    let mut harness = with_ticket_for(5_000);
    harness.sides[0].now.wall.0 -= 3_600_000;
    for _ in 0..6 {
        harness.advance(1_000);
    }
    assert!(!harness.is_up());
}

/// The bond closes as soon as a peer record without the ticket arrives.
#[test]
fn grp_04_a_revoked_ticket_ends_the_bond() {
    let mut harness = with_ticket_for(50_000);
    assert!(harness.is_up());
    let wall = harness.sides[1].now.wall;
    harness.sides[1].entry.edit(wall, |draft| draft.tickets().clear()).expect("small");
    harness.introduce();
    harness.run();
    assert!(!harness.is_up());
    assert_eq!(harness.closed[0], [crate::tickets::Refusal::Missing.code()]);
}

/// Returns a configuration with the legacy id of the group.
fn former() -> GroupConfig {
    GroupConfig { id: GroupId::from("as it was called"), ..config() }
}

/// Makes this side advertise the group under its legacy id as well.
fn knows_both(side: &mut Side) {
    side.bonds.identity.add_legacy_id(former().id, &config());
    side.entry
        .edit(side.now.wall, |draft| {
            draft.groups().insert(former().id);
        })
        .expect("small");
}

#[test]
fn grp_01_a_peer_with_only_the_legacy_id_can_connect() {
    // Either side may have the smaller id and open the bond.
    for new in 0..2 {
        let configs = if new == 0 { [config(), former()] } else { [former(), config()] };
        let mut harness = Harness::new([&configs[0], &configs[1]]);
        knows_both(&mut harness.sides[new]);
        harness.meet(Some(7));
        harness.run();
        assert!(harness.is_up(), "{new}");
        let [first, second] = peers(&harness);
        let side = &mut harness.sides[new];
        let peer = if new == 0 { second } else { first };
        let asked = side.act(|bonds, cx| bonds.send(&peer, &Frame::FetchManifest, cx));
        harness.run();
        assert!(asked && harness.is_up(), "request channels use the same id");
        let frames = harness.sides[1 - new].take_events();
        let heard = |event: &BondEvent| {
            matches!(event, BondEvent::Frame { frame: Frame::FetchManifest, .. })
        };
        assert!(frames.iter().any(heard), "{frames:?}");
    }
}

#[test]
fn grp_01_the_current_id_is_preferred() {
    let mut harness = Harness::new([&config(), &config()]);
    harness.sides.iter_mut().for_each(knows_both);
    harness.meet(Some(7));
    harness.run();
    let [first, second] = peers(&harness);
    for (side, peer) in harness.sides.iter().zip([second, first]) {
        assert_eq!(side.bonds.bond(&peer).expect("a bond").prover.group, config().id);
    }
}

#[test]
fn grp_87_members_compare_their_layouts() {
    use crate::schema::{Schema, Shape, layout::Layout};
    let mut harness = Harness::new([&config(), &config()]);
    for (side, number) in harness.sides.iter_mut().zip(["u64", "i64"]) {
        let mut schema = Schema::default();
        schema.insert("command".into(), Shape::Other(number.into()));
        side.bonds.types.add_layouts(LayoutHistory::new(&Layout::new(schema)).expect("known"));
    }
    harness.meet(None);
    harness.run();
    assert!(harness.is_up());
    for side in &harness.sides {
        assert_eq!(side.bonds.mismatches().count(), 1);
    }
}
