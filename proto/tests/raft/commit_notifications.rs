//! RAFT-08: tests which followers are notified of a commit, and when.

use mosaik_proto::{
    limits::{COMMIT_WORD, SPARE_AFTER, SPARE_HOLD},
    raft::{Kind, RaftCore},
};

use crate::{cluster::replica_id, zero_delay_cluster::Trio};

#[test]
fn raft_08_the_next_entry_tells_of_a_commit() {
    let mut trio = Trio::new();
    for _ in 0..1_000 {
        trio.propose(None);
        assert_eq!(trio.behind(), [1, 1], "nobody waits for it");
        trio.pass(COMMIT_WORD / 20);
    }
    assert_eq!(trio.words, [0; 3], "for 50 words' time");
    trio.pass(COMMIT_WORD);
    assert_eq!((trio.behind(), trio.words), ([0, 0], [0, 1, 1]), "none came");
    trio.pass(COMMIT_WORD * 20);
    assert_eq!(trio.words, [0, 1, 1], "once");
}

#[test]
fn raft_08_a_waiting_proposer_learns_of_the_commit_immediately() {
    let mut trio = Trio::new();
    trio.propose(Some(replica_id(2, 0)));
    assert_eq!((trio.behind(), trio.words), ([1, 0], [0, 0, 1]));
    trio.propose(Some(replica_id(0, 0)));
    assert_eq!(trio.behind(), [1, 1]);
    trio.propose_as(Kind::Control, None);
    assert_eq!(trio.behind(), [0, 0], "what is not a command concerns all");
}

#[test]
fn raft_08_a_thrifty_leader_announces_each_commit_unless_it_is_busy() {
    let mut trio = Trio::led_by(RaftCore::thrifty);
    for _ in 0..2 {
        trio.pass(SPARE_HOLD);
        for asker in [None, Some(replica_id(1, 0))].into_iter().cycle().take(SPARE_AFTER as usize) {
            trio.pass(COMMIT_WORD / 20);
            trio.propose(asker);
            assert_eq!(trio.behind(), [0, 0], "a short burst");
        }
        trio.words = [0; 3];
        for _ in 0..1_000 {
            trio.pass(COMMIT_WORD / 20);
            trio.propose(None);
        }
        assert_eq!(trio.words, [0; 3], "under load, the next entry carries the index");
    }
}
