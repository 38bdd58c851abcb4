//! RAFT-22: entries are batched for a voter that is not needed for the quorum.

use std::time::Duration;

use mosaik_proto::{
    limits::{APPEND_BYTES, APPEND_WINDOW, COMMIT_WORD, SPARE_AFTER, SPARE_HOLD},
    raft::{Input, Kind, Origin, RaftCore, Role},
    streams::item,
};

use crate::{cluster::replica_id, zero_delay_cluster::Trio};

const QUICK: Duration = Duration::from_micros(50);

fn commit(trio: &mut Trio, commands: u32, pause: Duration) {
    for _ in 0..commands {
        trio.pass(pause);
        trio.propose(None);
        assert_eq!(trio.members[0].commit(), trio.members[0].log().last().index);
    }
}

/// Returns the number of entries by which a member is behind the leader.
fn lacks(trio: &Trio, member: usize) -> u64 {
    trio.members[0].log().last().index.0 - trio.members[member].log().last().index.0
}

/// Returns three members under load, and the one whose entries the leader batches.
fn busy() -> (Trio, usize) {
    let mut trio = Trio::led_by(RaftCore::thrifty);
    commit(&mut trio, 3 * SPARE_AFTER, QUICK);
    let spare = (1..3).find(|member| lacks(&trio, *member) > 0).expect("one is spare");
    (trio, spare)
}

#[test]
fn raft_22_a_spare_voter_gets_few_messages_and_lags_little() {
    let (mut trio, spare) = busy();
    trio.appends = [0; 3];
    let together = (SPARE_HOLD.as_micros() / QUICK.as_micros()) as u32;
    for _ in 0..10 * together {
        commit(&mut trio, 1, QUICK);
        assert!(lacks(&trio, spare) <= u64::from(together));
    }
    assert_eq!((trio.appends[spare], trio.appends[3 - spare]), (10, 10 * together));
    trio.pass(COMMIT_WORD);
    assert_eq!(trio.behind(), [0, 0], "the last entry is sent without delay");
}

#[test]
fn raft_22_nothing_is_held_of_short_bursts_slow_commits_or_without_a_clock() {
    for (commands, pause) in [(SPARE_AFTER, QUICK), (100, COMMIT_WORD), (100, Duration::ZERO)] {
        let mut trio = Trio::led_by(RaftCore::thrifty);
        commit(&mut trio, commands, pause);
        assert_eq!(trio.appends, [0, commands, commands], "{pause:?}");
    }
}

#[test]
fn raft_22_a_hiccup_does_not_end_a_streak_but_a_rest_does() {
    for (pause, held) in [(COMMIT_WORD * 2, 2), (SPARE_HOLD, 0)] {
        let (mut trio, spare) = busy();
        commit(&mut trio, 1, pause);
        commit(&mut trio, 2, QUICK);
        assert_eq!(lacks(&trio, spare), held);
    }
}

#[test]
fn raft_22_a_spare_voter_stands_in_for_one_that_falls_silent() {
    let (mut trio, spare) = busy();
    trio.deaf = Some(3 - spare);
    let before = trio.members[0].commit();
    trio.propose(None);
    assert_eq!(trio.members[0].commit(), before);
    trio.pass(COMMIT_WORD);
    assert_eq!(trio.members[0].commit(), before.next());
    commit(&mut trio, 200, QUICK);
}

#[test]
fn raft_22_nothing_is_held_that_a_member_waits_for() {
    let waits: [fn(&mut Trio, usize); 3] = [
        |trio, spare| trio.propose(Some(replica_id(spare, 0))),
        |trio, _| trio.propose_as(Kind::Control, None),
        |trio, spare| trio.feed(spare, Input::Read { id: 1 }),
    ];
    for (number, wait) in waits.into_iter().enumerate() {
        let (mut trio, spare) = busy();
        wait(&mut trio, spare);
        trio.deliver();
        assert_eq!(trio.behind()[spare - 1], 0, "case {number}");
    }
}

#[test]
fn raft_22_a_spare_voter_takes_over_at_once() {
    let (mut trio, spare) = busy();
    trio.feed(0, Input::Transfer(Some(replica_id(spare, 0))));
    trio.deliver();
    assert_eq!(trio.members[spare].role(), Role::Leader);
}

#[test]
fn raft_22_a_spare_voter_is_not_limited_to_a_window_per_hold() {
    let (mut trio, spare) = busy();
    for _ in 0..3 * APPEND_WINDOW / APPEND_BYTES {
        let data = [&item::long(APPEND_BYTES)[..], &vec![7; APPEND_BYTES]].concat().into();
        let (kind, origin) = (Kind::Commands, Origin::default());
        trio.feed(0, Input::Propose { kind, count: 1, origin, data, asker: None });
        trio.deliver();
    }
    let large = trio.members[0].commit();
    commit(&mut trio, 8, SPARE_HOLD / 8);
    assert!(trio.members[spare].log().last().index >= large);
}

/// Returns durable members whose caller has waited for `idle` before each command, and for `sync` after it.
/// Their appends are those of the last 60 commands.
fn synced(idle: Duration, sync: Duration) -> Trio {
    let mut trio = Trio::durable(RaftCore::thrifty);
    for commands in [2 * SPARE_AFTER, 60] {
        trio.appends = [0; 3];
        for _ in 0..commands {
            trio.pass(idle);
            trio.propose(None);
            trio.pass(sync);
            trio.sync();
            assert_eq!(trio.members[0].commit(), trio.members[0].log().last().index);
        }
    }
    trio
}

#[test]
fn raft_22_a_busy_durable_log_has_a_spare_voter_until_it_rests() {
    let mut trio = synced(QUICK, COMMIT_WORD * 2 - QUICK);
    assert_eq!(trio.appends, [0, 60, 10]);
    assert!(lacks(&trio, 2) > 0);
    trio.pass(COMMIT_WORD);
    assert_eq!(trio.behind(), [0, 0]);
}

#[test]
fn raft_22_a_durable_log_that_waits_for_callers_or_for_a_slow_disk_has_no_spare_voter() {
    for (idle, sync) in [(COMMIT_WORD, QUICK), (QUICK, COMMIT_WORD * 3)] {
        assert_eq!(synced(idle, sync).appends, [0, 60, 60], "{idle:?}, {sync:?}");
    }
}

#[test]
fn raft_22_a_durable_spare_voter_stands_in_for_one_that_falls_silent() {
    let mut trio = synced(QUICK, QUICK);
    trio.deaf = Some(1);
    let before = trio.members[0].commit();
    trio.propose(None);
    trio.sync();
    assert_eq!(trio.members[0].commit(), before);
    trio.pass(COMMIT_WORD * 3);
    trio.sync();
    assert_eq!(trio.members[0].commit(), before.next());
}
