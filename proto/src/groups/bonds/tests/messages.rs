//! Tests of the frames exchanged after the handshake (GRP-05 to 09).

use alloc::vec;

use super::{
    super::*,
    deliver_raw, encode_open,
    harness::{Due, Harness, Side, announcement, config, vote},
    not_found, peers,
};
use crate::{
    Digest,
    groups::{CoreOutput, bonds::frames::Told},
    raft::{Lineage, StorageId},
};

fn frames_of(events: &[BondEvent]) -> usize {
    events.iter().filter(|event| matches!(event, BondEvent::Frame { .. })).count()
}

// --- GRP-05, GRP-06: announcements and addressing --------------------------------------------

#[test]
fn grp_05_a_change_is_announced_to_all() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    let changed = Announcement { leads: true, ..announcement(2, Some(7)) };
    harness.sides[1].act(|bonds, cx| {
        bonds.announce(changed.clone(), cx);
        bonds.announce(changed.clone(), cx);
    });
    harness.run();
    assert_eq!(harness.sides[0].take_events(), [BondEvent::Changed(second)], "said once");
    assert_eq!(harness.sides[0].bonds.get(&second), Some(&changed));
    assert_eq!(harness.sides[1].take_events(), []);
    assert_eq!(harness.sides[1].bonds.get(&first), Some(&announcement(1, Some(7))));
}

/// An announcement that changes during the handshake is not lost, on either side.
#[test]
fn grp_05_a_change_during_the_handshake_arrives() {
    for deliveries in 0..8 {
        let mut harness = Harness::meeting(None);
        for at in 0..deliveries {
            harness.deliver(1 - at % 2);
        }
        let lineage = Some(7);
        harness.announce(announcement(1, lineage), announcement(3, lineage));
        harness.run();
        let [first, second] = peers(&harness);
        assert_eq!(harness.sides[0].bonds.get(&second), Some(&announcement(3, lineage)));
        assert_eq!(harness.sides[1].bonds.get(&first), Some(&announcement(1, lineage)));
        // Each side knows the other's replica id, so a Raft message is delivered.
        assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 3), cx)));
        harness.run();
        assert_eq!(frames_of(&harness.sides[1].take_events()), 1);
    }
}

#[test]
fn grp_05_raft_messages_need_a_matching_lineage_and_replica_id() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    let side = &mut harness.sides[0];
    assert!(!side.act(|bonds, cx| bonds.send(&second, &vote(8, 2), cx)), "another lineage");
    assert!(!side.act(|bonds, cx| bonds.send(&second, &vote(7, 3), cx)), "another storage id");
    assert!(!side.act(|bonds, cx| bonds.send(&first, &vote(7, 1), cx)), "oneself");
    assert!(side.act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx)));
    // Frames that do not belong to a lineage are sent regardless.
    assert!(side.act(|bonds, cx| bonds.send(&second, &Frame::Told(Told::RolledBack), cx)));
    harness.run();
    let events = harness.sides[1].take_events();
    // The received frame carries the replica id of its sender.
    assert_eq!(events[0], BondEvent::Frame { peer: first, frame: vote(7, 1) });
    assert_eq!(events.len(), 2);
    let apart = announcement(1, Some(8));
    harness.sides[0].act(|bonds, cx| bonds.announce(apart, cx));
    let side = &mut harness.sides[0];
    assert!(!side.act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx)));
    assert!(!side.act(|bonds, cx| bonds.send(&second, &vote(8, 2), cx)), "it is not there");
}

/// Messages to a replaced replica id, or in a lineage that the receiver left, are dropped, even if
/// the receiver has since rejoined that lineage.
#[test]
fn grp_06_messages_for_a_previous_replica_are_dropped() {
    for (then, now) in [
        (announcement(2, Some(7)), announcement(9, Some(7))),
        (announcement(2, Some(8)), announcement(2, Some(7))),
        (announcement(2, None), announcement(9, Some(7))),
    ] {
        let mut harness = Harness::bonded();
        let [first, second] = peers(&harness);
        harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx));
        // The receiver changes before the message arrives.
        harness.sides[1].act(|bonds, cx| bonds.announce(then, cx));
        harness.sides[1].act(|bonds, cx| bonds.announce(now.clone(), cx));
        harness.run();
        assert_eq!(frames_of(&harness.sides[1].take_events()), 0);
        assert!(harness.is_up() && harness.closed == [vec![], vec![]], "it is no fault");
        // A message sent after the sender learned of the change is delivered.
        let storage_id = now.storage_id.0[0];
        assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, storage_id), cx)));
        harness.run();
        let heard = BondEvent::Frame { peer: first, frame: vote(7, 1) };
        assert_eq!(harness.sides[1].take_events(), [heard]);
    }
}

/// Changing other fields of an announcement does not invalidate messages in flight.
#[test]
fn grp_06_a_new_leader_receives_messages_in_flight() {
    let mut harness = Harness::bonded();
    let second = harness.sides[1].me;
    harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx));
    let leads = Announcement { leads: true, ..announcement(2, Some(7)) };
    harness.sides[1].act(|bonds, cx| bonds.announce(leads, cx));
    harness.run();
    assert_eq!(frames_of(&harness.sides[1].take_events()), 1);
}

/// It is a protocol violation to acknowledge an announcement that was never sent, or to send Raft
/// messages in a different lineage.
#[test]
fn grp_06_a_message_from_another_lineage_is_a_violation() {
    for heard in [1, 7] {
        let mut harness = Harness::bonded();
        let [first, second] = peers(&harness);
        if heard == 1 {
            // The sender is in a different lineage and knows ours.
            let apart = announcement(1, Some(8));
            harness.sides[0].act(|bonds, cx| bonds.announce(apart, cx));
        }
        harness.sides[0].act(|bonds, cx| {
            let bond = bonds.bond_mut(&second).expect("a bond");
            bond.main.put_frame(&vote(7, 2), heard, cx);
        });
        harness.run();
        assert_eq!(harness.closed[1], [CloseCode::PROTOCOL_VIOLATION]);
        assert_eq!(harness.sides[1].take_events().last(), Some(&BondEvent::Down(first)));
    }
}

/// Frames that arrive on a channel of a closed bond are ignored.
#[test]
fn grp_06_messages_of_an_earlier_bond_are_dropped() {
    let mut harness = Harness::bonded();
    let second = harness.sides[1].me;
    harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx));
    harness.collect();
    let late: Vec<_> = harness.queues[1].drain(..).collect();
    harness.unlink();
    // The peer restarts with an empty store.
    harness.sides[0].act(|bonds, cx| bonds.announce(announcement(5, Some(7)), cx));
    harness.link();
    harness.run();
    harness.sides[1].take_events();
    for (channel, due) in late {
        if let Due::Data(bytes) = due {
            harness.sides[1].data(channel, bytes);
        }
    }
    assert_eq!(harness.sides[1].take_events(), []);
    let storage_id = |side: &Side, peer| side.bonds.get(peer).map(|said| said.storage_id);
    assert_eq!(storage_id(&harness.sides[1], &harness.sides[0].me), Some(StorageId([5; 16])));
}

// --- GRP-07: request channels ----------------------------------------------------------------

fn open_session(nonce: u64) -> Frame {
    Frame::OpenSession { lineage: Lineage([7; 16]), nonce, attempt: 0 }
}

fn refused(number: u64) -> Frame {
    let why = frames::RefusalReason::NotLeader;
    Frame::Refused { lineage: Lineage([7; 16]), number, attempt: 0, why }
}

#[test]
fn grp_07_requests_and_responses_share_a_channel() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    let answer = |harness: &mut Harness, number| {
        harness.sides[1].act(|bonds, cx| bonds.send(&first, &refused(number), cx))
    };
    assert!(!answer(&mut harness, 1), "nothing was asked");
    for nonce in 0..3 {
        assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &open_session(nonce), cx)));
    }
    assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &Frame::FetchManifest, cx)));
    harness.run();
    let events = harness.sides[1].take_events();
    let frame = |frame| BondEvent::Frame { peer: first, frame };
    let asked = [open_session(0), open_session(1), open_session(2), Frame::FetchManifest];
    assert_eq!(events, asked.map(frame));
    assert!(answer(&mut harness, 4));
    harness.run();
    let heard = BondEvent::Frame { peer: second, frame: refused(4) };
    assert_eq!(harness.sides[0].take_events(), [heard]);
    // Each side opens its own channel for requests.
    assert!(harness.sides[1].act(|bonds, cx| bonds.send(&first, &open_session(9), cx)));
    harness.run();
    assert_eq!(frames_of(&harness.sides[0].take_events()), 1);
    assert_eq!(
        harness.sides[0].shared.channels.owned().len(),
        4,
        "a bond, commands both ways, a snapshot"
    );
    harness.sides[1].act(|bonds, cx| bonds.refuse(&first, CloseCode::CANCELLED, cx));
    harness.run();
    assert!(harness.sides.iter().all(|side| side.shared.channels.is_empty()), "they end together");
}

#[test]
fn grp_07_request_channels_need_a_bond() {
    let open = Open { group: config().id, class: Class::Commands, serial: 5 };
    let bytes = encode_open(&open, &[]);
    let mut harness = Harness::meeting(None);
    let [first, second] = peers(&harness);
    assert_eq!(deliver_raw(&mut harness.sides[1], first, 500, bytes.clone()), Some(not_found()));
    // A bond whose handshake has only started does not suffice either.
    assert_eq!(deliver_raw(&mut harness.sides[0], second, 501, bytes.clone()), Some(not_found()));
    let mut harness = Harness::bonded();
    harness.unlink();
    assert_eq!(deliver_raw(&mut harness.sides[1], first, 502, bytes), Some(not_found()));
}

/// Channels are not ordered relative to each other, so the first request can overtake READY.
#[test]
fn grp_07_a_request_may_overtake_ready() {
    let mut harness = Harness::meeting(Some(7));
    while harness.deliver(1) {}
    harness.deliver(0);
    let [first, second] = peers(&harness);
    assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &open_session(1), cx)));
    harness.collect();
    // READY and the heartbeat interval are on the bond's own channel.
    harness.queues[1].rotate_left(2);
    while harness.deliver(1) {}
    let frame = BondEvent::Frame { peer: first, frame: open_session(1) };
    assert_eq!(
        harness.sides[1].take_events(),
        [BondEvent::Up(first), frame, BondEvent::Changed(first)]
    );
    assert!(harness.is_up());
}

/// Each side keeps only the newest channel of a class.
#[test]
fn grp_07_a_second_channel_replaces_the_first() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &open_session(1), cx)));
    harness.run();
    let before = harness.sides[1].shared.channels.owned();
    let open = Open { group: config().id, class: Class::Commands, serial: 99 };
    let bytes = encode_open(&open, &[]);
    assert_eq!(deliver_raw(&mut harness.sides[1], first, 500, bytes), None);
    let after = harness.sides[1].shared.channels.owned();
    let gone: Vec<_> = before.iter().filter(|channel| !after.contains(channel)).collect();
    assert_eq!((gone.len(), after.len()), (1, before.len()), "INV-GRP-1");
    assert!(after.contains(&ChannelId::driver(500)));
}

/// Closing a request channel leaves the bond up, and the next request opens a new channel.
#[test]
fn grp_07_a_request_channel_can_be_reopened() {
    let mut harness = Harness::bonded();
    let second = harness.sides[1].me;
    for nonce in 0..3 {
        assert!(harness.sides[0].act(|bonds, cx| bonds.send(&second, &open_session(nonce), cx)));
        harness.run();
        let events = harness.sides[1].take_events();
        assert_eq!(frames_of(&events), 1);
        let channel = *harness.sides[1].shared.channels.owned().last().expect("a channel");
        harness.sides[1].act(|_, cx| cx.close(channel, CloseCode::CANCELLED));
        harness.sides[1].down(channel);
        harness.run();
        assert!(harness.is_up());
    }
}

// --- GRP-08: invalid frames ------------------------------------------------------------------

#[test]
fn grp_08_a_malformed_frame_closes_the_bond() {
    let huge = [5, 0xff, 0xff, 0xff, 0xff];
    let unknown = [99, 0, 0, 0, 0];
    let commands = [16, 0, 0, 0, 0];
    let open = [frames::OPEN, 0, 0, 0, 0];
    let nonsense = [4, 0, 0, 0, 1, 0xff];
    for bytes in [&huge[..], &unknown, &commands, &open, &nonsense] {
        let mut harness = Harness::bonded();
        let [first, second] = peers(&harness);
        let bytes = Bytes::copy_from_slice(bytes);
        harness.sides[0].act(|bonds, cx| {
            let channel = bonds.bond_mut(&second).expect("a bond").main.channel;
            cx.write(channel, wire::Head::new(), bytes);
        });
        harness.run();
        assert_eq!(harness.closed[1], [CloseCode::PROTOCOL_VIOLATION]);
        assert_eq!(harness.sides[1].take_events(), [BondEvent::Down(first)]);
        let counted = |side: &Side| {
            side.actions.iter().any(|a| matches!(a, CoreOutput::Count(Counter::Violation(_))))
        };
        assert!(counted(&harness.sides[1]));
        harness.advance(100);
        assert!(harness.is_up(), "another attempt, after a while");
    }
}

/// A Raft message before the end of the handshake is a protocol violation.
#[test]
fn grp_08_no_message_is_delivered_before_the_bond_is_up() {
    let mut harness = Harness::meeting(Some(7));
    let second = harness.sides[1].me;
    harness.sides[0].act(|bonds, cx| {
        let bond = bonds.bond_mut(&second).expect("an attempt");
        bond.main.put_frame(&vote(7, 2), 1, cx);
    });
    harness.run();
    assert_eq!(harness.closed[1], [CloseCode::PROTOCOL_VIOLATION]);
    assert_eq!(harness.sides[1].take_events(), []);
}

#[test]
fn grp_08_a_partial_frame_shows_liveness() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx));
    harness.collect();
    let (channel, due) = harness.queues[1].pop_front().expect("a frame");
    let Due::Data(bytes) = due else { panic!("a frame") };
    harness.sides[1].data(channel, bytes.slice(..7));
    let progress = BondEvent::Progress { peer: first, class: Class::Bond };
    assert_eq!(harness.sides[1].take_events(), [progress]);
    harness.sides[1].data(channel, bytes.slice(7..));
    assert_eq!(frames_of(&harness.sides[1].take_events()), 1);
}

// --- GRP-09: send queues are bounded ---------------------------------------------------------

fn chunk(bytes: usize) -> Frame {
    Frame::Chunk { chunk: 1, data: vec![0; bytes].into() }
}

#[test]
fn grp_09_request_channels_have_a_bounded_send_queue() {
    let mut harness = Harness::bonded();
    let [first, second] = peers(&harness);
    harness.sides[0].act(|bonds, cx| bonds.send(&second, &Frame::FetchManifest, cx));
    harness.run();
    let mut sent = 0;
    while harness.sides[1].act(|bonds, cx| bonds.send(&first, &chunk(100_000), cx)) {
        sent += 1;
    }
    assert_eq!(sent, 3, "one frame beyond CHANNEL_DEBT at most");
    let undrained = harness.sides[1].bonds.undrained(&first, Class::Snapshot);
    assert!((limits::CHANNEL_DEBT..limits::CHANNEL_DEBT + 100_100).contains(&undrained));
    let channel = *harness.sides[1].shared.channels.owned().last().expect("a channel");
    harness.sides[1].take_events();
    harness.sides[1].act(|bonds, cx| _ = bonds.on_drained(&first, channel, 100_000, cx.now()));
    let drained = BondEvent::Drained { peer: first, class: Class::Snapshot };
    assert_eq!(harness.sides[1].take_events(), [drained]);
    assert!(harness.sides[1].act(|bonds, cx| bonds.send(&first, &chunk(100_000), cx)));
    assert_eq!(harness.sides[1].bonds.undrained(&first, Class::Bond), announced(&harness));
}

/// Returns the number of bytes written to the acceptor's main channel so far.
fn announced(harness: &Harness) -> u64 {
    let sealed = frames::PROOF + wire::encode(&announcement(2, Some(7))).len();
    let heartbeat = wire::encode(&(config().timing.heartbeat_interval.as_nanos() as u64)).len();
    assert!(harness.is_up());
    (2 * wire::HEADER_LEN + sealed + heartbeat) as u64
}

/// Fills the first side's send queue to just below its limit.
fn owe(harness: &mut Harness) {
    let [_, second] = peers(harness);
    harness.sides[0].act(|bonds, _| {
        bonds.bond_mut(&second).expect("a bond").main.undrained = limits::BOND_DEBT - 10_000;
    });
}

#[test]
fn grp_09_a_member_that_does_not_read_is_disconnected() {
    let mut harness = Harness::bonded();
    let [_, second] = peers(&harness);
    owe(&mut harness);
    let mut undrained = 0;
    while harness.sides[0].act(|bonds, cx| bonds.send(&second, &vote(7, 2), cx)) {
        undrained = harness.sides[0].bonds.undrained(&second, Class::Bond);
    }
    assert!(undrained <= limits::BOND_DEBT && undrained + 64 > limits::BOND_DEBT, "{undrained}");
    assert_eq!(harness.sides[0].take_events(), [BondEvent::Down(second)]);
    harness.collect();
    assert_eq!(harness.closed[0], [CloseCode::GROUP_TIMEOUT]);
}

/// Announcements count towards the send queue limit too.
#[test]
fn grp_09_announcements_count_towards_the_send_limit() {
    let mut harness = Harness::bonded();
    let [_, second] = peers(&harness);
    owe(&mut harness);
    let mut most = 0;
    while harness.sides[0].is_up(&second) {
        most = harness.sides[0].bonds.undrained(&second, Class::Bond);
        let leads = !harness.sides[0].bonds.mine().is_some_and(|mine| mine.leads);
        let said = Announcement { leads, ..announcement(1, Some(7)) };
        harness.sides[0].act(|bonds, cx| bonds.announce(said, cx));
        harness.sides[0].out.drain();
    }
    assert!(most <= limits::BOND_DEBT);
}

#[test]
fn grp_09_bonds_are_bounded() {
    let mut side = Side::new(1, &config());
    side.act(|bonds, cx| bonds.announce(announcement(1, None), cx));
    for at in 0..limits::BONDS as u64 {
        let peer = PeerId::from_bytes(*Digest::from_u64(at + 1).as_bytes());
        assert!(side.act(|bonds, cx| bonds.admit(&peer, cx)));
    }
    let other = Side::new(2, &config());
    side.learn(&other.entry);
    assert!(!side.bonds.peers.contains_key(&other.me));
}

#[test]
fn raft_21_members_exchange_their_heartbeat_intervals() {
    let slow = Duration::from_millis(900);
    let mut configs = [config(), config()];
    configs[0].timing.heartbeat_interval = slow;
    let mut harness = Harness::new([&configs[0], &configs[1]]);
    let [first, second] = peers(&harness);
    harness.meet(None);
    harness.run();
    assert!(harness.is_up());
    assert_eq!(harness.sides[1].bonds.heartbeat(&first), Some(slow));
    assert_eq!(
        harness.sides[0].bonds.heartbeat(&second),
        Some(configs[1].timing.heartbeat_interval)
    );
}
