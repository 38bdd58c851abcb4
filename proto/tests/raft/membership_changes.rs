//! Scripted scenarios for bootstrap and membership changes. Each needs a specific rule to avoid two
//! leaders, a lost entry or a stuck election.

use std::time::Duration;

use mosaik_proto::raft::{Ack, Config, Input, LogIndex, Message, Outcome, Role, StorageId};

use crate::{
    SECOND,
    cluster::Cluster,
    random_faults::calm,
    scenarios::{begun, formed, promoted},
};

const EVERYTHING: usize = usize::MAX;

/// Returns a cluster formed by the hosts in `among`. The other hosts are not connected yet.
fn formed_by(among: &[usize], hosts: usize, durable: bool, max_voters: usize) -> Cluster {
    let mut cluster = Cluster::with(1, hosts, |config| Config { durable, max_voters, ..config });
    cluster.island(among);
    promoted(cluster, among.len().min(max_voters))
}

fn last(cluster: &Cluster, host: usize) -> LogIndex {
    cluster.hosts[host].raft().log().last().index
}

/// Returns true if there is a leader that has committed an entry of its own term.
fn leader_has_committed(cluster: &Cluster) -> bool {
    let leader = cluster.leader().map(|leader| cluster.hosts[leader].raft());
    leader.is_some_and(|raft| raft.log().term_at(raft.commit()) == Some(raft.term()))
}

// --- membership changes ------------------------------------------------------------------------

/// The voters change from {0, 1, 2} to {0, 1, 3}. Without a committed joint configuration, 0 and 3
/// could commit entries that 1 and 2 have never seen.
#[test]
fn raft_11_a_swap_of_voters_needs_both_sets() {
    let mut cluster = formed_by(&[0, 1, 2], 4, true, 3);
    cluster.heal();
    cluster.run(SECOND);
    cluster.can_vote(2, false);
    cluster.island(&[0, 3]);
    cluster.pump();
    assert_eq!(last(&cluster, 0), last(&cluster, 3), "the newcomer has it");
    cluster.island(&[1, 2]);
    cluster.run_election(1);
    assert_eq!(cluster.leader(), Some(1));
    calm(&mut cluster, 3);
}

/// Ongaro's single-server change bug: 0 adds 4, which only 4 learns; 1 is elected and removes 3,
/// which only 2 learns; then 0 is elected again by 3 and 4.
#[test]
fn raft_10_two_leaders_two_changes() {
    let mut cluster = formed_by(&[0, 1, 2, 3], 5, true, 5);
    cluster.island(&[0, 4]);
    cluster.pump();
    assert_eq!(last(&cluster, 0), last(&cluster, 4));
    cluster.island(&[1, 2, 3]);
    cluster.can_vote(3, false);
    cluster.campaign(1);
    cluster.play(&[(1, 2), (2, 1), (1, 3), (3, 1)], |cluster| cluster.leader() == Some(1));
    cluster.island(&[1, 2]);
    cluster.pump();
    cluster.island(&[0, 3, 4]);
    // Host 0 steps down, learns the new term, and campaigns.
    for _ in 0..3 {
        cluster.run_election(0);
    }
    calm(&mut cluster, 5);
}

/// The voters change from {0, 1} to {0, 1, 2}, which only 0 and 2 know. When 0 restarts empty, 1 is
/// half of the voters that it knows.
#[test]
fn half_rule_with_one_step_change() {
    let mut cluster = formed_by(&[0, 1], 3, false, 5);
    // 1 is still linked when the change begins, or 2 would replace it.
    cluster.heal();
    cluster
        .play(&[(0, 2), (2, 0)], |cluster| cluster.hosts[0].raft().membership().voters.len() == 3);
    cluster.island(&[0, 2]);
    cluster.pump();
    assert_eq!(last(&cluster, 0), last(&cluster, 2));
    cluster.crash(0);
    cluster.island(&[0, 1]);
    cluster.restart(0);
    cluster.run_election(1);
    assert_eq!(cluster.leader(), Some(1));
    calm(&mut cluster, 3);
}

/// Host 0 leads a change from {0, 1} to {1, 2}, and is deposed before it replicates the final
/// configuration. It is no longer a voter in its own log, but that log is the longest, and 1 and 2
/// need its vote.
fn dropped_leader_deposed_before_final_set(stays: bool) {
    let mut cluster = formed_by(&[0, 1], 3, true, 2);
    cluster.heal();
    cluster.run(SECOND);
    cluster.can_vote(0, false);
    let me = cluster.hosts[0].config.replica;
    let wires = [(0, 1), (1, 0), (0, 2), (2, 0)];
    cluster.play(&wires, |cluster| !cluster.hosts[0].raft().membership().lists(&me));
    cluster.island(&[]);
    cluster.can_vote(0, stays);
    cluster.run(10 * SECOND);
    let has_it = |host: usize| !cluster.hosts[host].raft().membership().lists(&me);
    assert_eq!([has_it(0), has_it(1), has_it(2)], [true, false, false]);
    cluster.heal();
    cluster.until("there is a leader", 60 * SECOND, leader_has_committed);
    calm(&mut cluster, 2);
}

#[test]
fn raft_07_a_dropped_leader_deposed_before_the_final_set_campaigns() {
    dropped_leader_deposed_before_final_set(true);
}

/// A deposed leader campaigns even if it wants to leave, because it could not leave otherwise.
#[test]
fn raft_07_a_leaver_deposed_before_the_final_set_campaigns() {
    dropped_leader_deposed_before_final_set(false);
}

/// Host 2 becomes leader and crashes, and only a learner has its entries. Host 0 needs that
/// learner's vote, because a membership change in its log lists it.
#[test]
fn learner_ahead_of_voters() {
    let mut cluster = formed_by(&[0, 1, 2], 4, true, 3);
    cluster.heal();
    cluster.run(SECOND);
    cluster.can_vote(1, false);
    assert!(cluster.hosts[0].raft().membership().is_joint());
    cluster.island(&[1, 2]);
    cluster.campaign(2);
    cluster.play(&[(2, 1), (1, 2)], |cluster| cluster.leader() == Some(2));
    cluster.island(&[2, 3]);
    cluster.pump();
    cluster.crash(2);
    cluster.heal();
    cluster.can_vote(1, true);
    cluster.run(SECOND);
    cluster.until("the others elect", 60 * SECOND, leader_has_committed);
    calm(&mut cluster, 3);
}

/// Leader 0 leaves {0, 1} while 2 and 3 become ready to vote. If 0 added them, they could commit
/// without 1, which is now the sole voter.
#[test]
fn raft_11_a_sole_voter_adds_voters_by_itself() {
    let mut cluster = formed_by(&[0, 1], 4, true, 5);
    cluster.can_vote(0, false);
    let me = cluster.hosts[0].config.replica;
    let gone = |cluster: &Cluster| !cluster.hosts[0].raft().membership().lists(&me);
    cluster.play(&[(0, 1), (1, 0)], gone);
    for other in [2, 3] {
        cluster.net.heal(0, other);
        cluster.link(0, other);
        let wires = [(0, other), (other, 0)];
        let commit = cluster.hosts[0].raft().commit();
        cluster.play(&wires, |cluster| last(cluster, other) == commit);
        cluster.write_of(other);
        while cluster.deliver_one(other, 0) {}
    }
    let last_set = last(&cluster, 0);
    let done = |cluster: &Cluster| cluster.hosts[0].raft().commit() >= last_set;
    cluster.play(&[(0, 1), (1, 0)], done);
    cluster.write_of(0);
    // 1 is cut off at once.
    cluster.unlink(0, 1);
    cluster.net.cut(0, 1);
    cluster.pump();
    cluster.run_election(1);
    assert_eq!(cluster.leader(), Some(1));
    calm(&mut cluster, 3);
}

// --- elections by half of the voters -----------------------------------------------------------

#[test]
fn raft_09_half_that_is_cut_off_but_alive_must_not_elect() {
    for (hosts, durable) in [(2, true), (2, false), (4, true), (4, false)] {
        let mut cluster = formed(hosts, durable);
        let before = cluster.acknowledged.len();
        cluster.partition(&(0..hosts / 2).collect::<Vec<_>>());
        for _ in 0..10 {
            cluster.run(3 * SECOND);
            for host in 0..hosts {
                cluster.propose(host);
            }
        }
        assert_eq!(cluster.leader(), None);
        assert_eq!(cluster.acknowledged.len(), before);
        calm(&mut cluster, hosts);
    }
}

/// One of two members restarts empty, and restarts again during the membership change that adds it
/// back.
#[test]
fn joint_change_while_half_superseded() {
    let mut cluster = formed(2, false);
    cluster.reboot(1);
    cluster.until("the change is under way", 20 * SECOND, |cluster| {
        cluster.hosts[0].raft().membership().is_joint()
    });
    cluster.reboot(1);
    calm(&mut cluster, 2);
}

#[test]
fn four_of_which_two_restart() {
    for both in [[0, 1], [2, 3]] {
        let mut cluster = formed(4, false);
        both.iter().for_each(|host| cluster.crash(*host));
        both.iter().for_each(|host| cluster.restart(*host));
        calm(&mut cluster, 4);
    }
}

// --- one voter becomes several -----------------------------------------------------------------

/// The sole voter sends the first membership change to one follower, then crashes.
#[test]
fn founder_dies_inside_first_change() {
    for hosts in [2, 3] {
        let mut cluster = begun(hosts, false);
        while cluster.deliver_one(0, 1) {}
        assert_eq!(cluster.hosts[1].raft().membership().voters.len(), hosts);
        cluster.reboot(0);
        calm(&mut cluster, hosts);
        assert_eq!(cluster.hosts[0].commands()[0], 1, "what it sent is not lost");
    }
}

/// The sole voter crashes during the first membership change. Either it has persisted the change
/// but not sent it, or the followers have the preceding entries and it has persisted nothing.
#[test]
fn sole_durable_voter_crashes_between_persist_and_send_of_first_change() {
    for written in [EVERYTHING, 0] {
        let mut cluster = begun(3, true);
        for other in [1, 2, 1, 2, 1, 2] {
            cluster.deliver_one(0, other);
            cluster.write_of(other);
            cluster.deliver_one(other, 0);
        }
        cluster.crash_after(0, written);
        cluster.run(10 * SECOND);
        assert_eq!(cluster.leader(), None, "the others are no voters");
        cluster.restart(0);
        calm(&mut cluster, 3);
        assert_eq!(cluster.hosts[1].commands()[0] == 1, written == EVERYTHING);
    }
}

// --- votes, writes and acknowledgements --------------------------------------------------------

/// Hosts 0 and 1 campaign in the same term, and host 2 votes for 1. Then `between` disrupts host 2
/// before it receives the request of host 0.
fn raft_02_one_vote_whatever_happens(between: impl Fn(&mut Cluster)) {
    let mut cluster = formed(3, true);
    // Host 2 lacks an entry, so it rejects those that follow.
    cluster.island(&[0, 1]);
    assert!(cluster.propose(0));
    cluster.pump();
    cluster.island(&[]);
    cluster.campaign(0);
    cluster.write_all();
    assert_eq!(cluster.hosts[0].raft().role(), Role::Follower, "nobody heard it");
    for other in [0, 1] {
        cluster.net.heal(other, 2);
        cluster.link(other, 2);
        cluster.campaign(other);
    }
    while cluster.deliver_one(0, 2) | cluster.deliver_one(1, 2) {}
    while cluster.deliver_one(2, 0) | cluster.deliver_one(2, 1) {}
    let asks = |host: usize| cluster.hosts[host].raft().role();
    assert_eq!([asks(0), asks(1)], [Role::Candidate; 2], "2 would have either");
    cluster.write_of(1);
    cluster.deliver_one(1, 2);
    between(&mut cluster);
    cluster.unlink(1, 2);
    cluster.net.cut(1, 2);
    cluster.write_of(0);
    cluster.deliver_one(0, 2);
    cluster.write_of(2);
    cluster.deliver_one(2, 0);
    calm(&mut cluster, 3);
}

#[test]
fn raft_02_a_vote_counts_after_a_restart() {
    raft_02_one_vote_whatever_happens(|cluster| {
        cluster.write_of(2);
        cluster.deliver_one(2, 1);
        assert_eq!(cluster.leader(), Some(1));
        cluster.crash_after(2, EVERYTHING);
        cluster.restart(2);
        assert_eq!(
            cluster.hosts[2].raft().hard_state().vote,
            Some(cluster.hosts[1].config.replica)
        );
    });
}

#[test]
fn raft_02_a_vote_counts_after_a_message_from_its_winner() {
    raft_02_one_vote_whatever_happens(|cluster| {
        cluster.write_of(2);
        cluster.deliver_one(2, 1);
        assert!(cluster.deliver_one(1, 2), "entries that it cannot take yet");
        assert_eq!(cluster.hosts[2].raft().leader(), cluster.hosts[1].raft().leader());
    });
}

#[test]
fn raft_05_a_vote_that_is_lost_elected_nobody() {
    raft_02_one_vote_whatever_happens(|cluster| {
        cluster.deliver_one(2, 1);
        assert_ne!(cluster.leader(), Some(1));
        cluster.crash_after(2, 0);
        cluster.restart(2);
    });
}

/// Host 0 is still writing entries when leader 1 replaces them. The late write completions must not
/// count for the replacements, which are lost when 0 crashes.
#[test]
fn raft_06_a_late_write_of_entries_that_are_gone_commits_nothing() {
    let mut cluster = formed(3, true);
    cluster.island(&[]);
    assert!(cluster.propose(0) && cluster.propose(0));
    cluster.island(&[1, 2]);
    cluster.campaign(1);
    for _ in 0..20 {
        if cluster.leader() != Some(1) {
            cluster.deliver_one(1, 2);
            cluster.write_of(2);
            cluster.deliver_one(2, 1);
            cluster.write_of(1);
        }
    }
    cluster.island(&[0, 1]);
    for _ in 0..20 {
        cluster.deliver_one(1, 0);
        cluster.deliver_one(0, 1);
        cluster.write_of(1);
    }
    assert_eq!(last(&cluster, 0), last(&cluster, 1), "in place of what was there");
    cluster.write_one(0);
    cluster.write_one(0);
    while cluster.deliver_one(0, 1) {}
    cluster.crash_after(0, 0);
    cluster.island(&[0, 2]);
    cluster.restart(0);
    for _ in 0..2 {
        cluster.run_election(0);
    }
    assert_eq!(cluster.leader(), Some(0), "it has the longest log of the two");
    calm(&mut cluster, 3);
}

/// An acknowledgement from a member's previous replica id is ignored. This is the model's scenario
/// `stale_ack_of_old_replica_counted_once`.
#[test]
fn stale_ack_of_old_replica_is_not_counted() {
    let mut cluster = formed(3, false);
    let from = cluster.hosts[1].config.replica;
    cluster.island(&[]);
    assert!(cluster.propose(0));
    let (term, index) = (cluster.hosts[0].raft().term(), last(&cluster, 0));
    cluster.crash(1);
    cluster.island(&[0, 1]);
    cluster.restart(1);
    assert_ne!(cluster.hosts[1].config.replica.id, StorageId(from.id.0));
    let outcome = Outcome::Matched { received: index, durable: index };
    let message = Message::Ack(Ack { term, round: 0, outcome });
    cluster.feed(0, Input::Message { from, message });
    assert!(cluster.hosts[0].raft().commit() < index, "nobody has it but the leader");
    calm(&mut cluster, 3);
}

/// Hosts 0 and 4 miss a new leader's commits. Host 4 installs a snapshot of them, then receives
/// conflicting entries from 0, which must be treated as a stale leader and not as faulty.
#[test]
fn raft_16_a_member_installing_a_snapshot_follows_no_older_leader() {
    let mut cluster = formed(5, true);
    cluster.island(&[]);
    (0..3).for_each(|_| assert!(cluster.propose(0)));
    cluster.island(&[1, 2, 3]);
    cluster.run_election(1);
    assert!(cluster.propose(1) && cluster.propose(1));
    cluster.pump();
    assert_eq!(cluster.hosts[1].raft().commit(), last(&cluster, 0));
    cluster.island(&[0, 4]);
    while cluster.deliver_one(0, 4) {
        if cluster.hosts[4].raft().leader().is_some() {
            break;
        }
    }
    cluster.install_from(4, 1);
    cluster.pump();
    cluster.propose(0);
    cluster.pump();
    calm(&mut cluster, 5);
}

// --- reads -------------------------------------------------------------------------------------

/// The response to a read from before a restart arrives after a new read was requested, and must be
/// ignored.
#[test]
fn raft_13_an_answer_to_an_earlier_life_is_no_answer() {
    let mut cluster = formed(3, true);
    cluster.read(1);
    assert!(cluster.deliver_one(1, 0), "the leader has the question, and nobody answers its round");
    cluster.crash_after(1, EVERYTHING);
    cluster.restart(1);
    while cluster.hosts[1].raft().leader().is_none() && cluster.deliver_one(0, 1) {}
    let before = cluster.acknowledged.len();
    assert!(cluster.propose(0));
    cluster.play(&[(0, 2), (2, 0)], |cluster| cluster.acknowledged.len() > before);
    let late = cluster.read(1);
    cluster.run(SECOND);
    assert!(cluster.hosts[1].reads.contains_key(&late));
}

/// A follower becomes leader while it waits for the old leader's response to a read. It must stop
/// waiting and serve the read itself.
#[test]
fn raft_13_a_question_ends_with_the_leader_that_was_asked() {
    let mut cluster = formed(3, true);
    let read = cluster.read(2);
    let to = cluster.hosts[2].config.replica;
    cluster.feed(0, Input::Transfer(Some(to)));
    cluster.play(&[(0, 2), (2, 1), (1, 2)], |cluster| cluster.leader() == Some(2));
    cluster.run(Duration::from_millis(500));
    assert_eq!(cluster.leader(), Some(2));
    assert!(cluster.hosts[2].reads.contains_key(&read));
}
