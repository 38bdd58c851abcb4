//! Failover, replacing and removing members, and restarts from copies.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    groups::{
        AdminInput, GroupConfig, Input, MemberOptions, Notice, OperatorError, Output, StorageInput,
        StorageOutput,
    },
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, config, peer},
    deaths::cache,
    restarts::{durable, formed, holds_all, led},
};

fn voters(cluster: &Cluster, at: usize) -> usize {
    cluster.hosts[at].status().voters.len()
}

fn shut_down(cluster: &mut Cluster, at: usize) {
    cluster.leave(at, 2 * SECOND);
    cluster.crash(at);
}

#[test]
fn grp_61_a_paused_leader_is_replaced_before_the_election_timeout() {
    for seed in 0..size::count(10) {
        let (mut cluster, leader) = led(seed, 3, |_| durable());
        cluster.paused.insert(leader);
        cluster.commit_within((leader + 1) % 3, Duration::from_millis(600));
    }
}

#[test]
fn grp_61_an_explicit_election_timeout_applies_in_full() {
    let mut slow = durable();
    slow.timing.election_timeout = 3 * SECOND;
    let (mut cluster, leader) = led(1, 3, |_| slow.clone());
    cluster.paused.insert(leader);
    cluster.run(2 * SECOND);
    assert!(cluster.hosts.iter().all(|host| host.status().leader == Some(peer(leader))));
}

#[test]
fn grp_61_a_restarted_quorum_elects_at_once() {
    for seed in 0..size::count(10) {
        let (mut cluster, _) = formed(seed, 3, |_| durable());
        cluster.restart_all(0..3);
        cluster.commit_within(0, Duration::from_millis(300));
    }
}

#[test]
fn raft_19_replacing_every_member_in_turn_keeps_the_quorum() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::without(seed, 6, &[3, 4, 5], |_| durable());
        cluster.commit(0);
        cluster.until("three voters", SECOND, Cluster::is_settled);
        for old in 0..3 {
            cluster.run(SECOND / 10);
            cluster.crash(old);
            cluster.start(old + 3);
            cluster.commit(old + 3);
            cluster.until("a swap", SECOND, Cluster::is_settled);
        }
    }
}

#[test]
fn raft_19_four_voters_drop_a_silent_one() {
    let (mut cluster, _) = formed(1, 4, |_| durable());
    cluster.crash(3);
    cluster.run(4 * SECOND);
    cluster.crash(2);
    cluster.commit(0);
}

#[test]
fn raft_19_a_resignation_beside_a_dead_voter_keeps_the_quorum() {
    let (mut cluster, _) = formed(1, 3, |_| config());
    cluster.crash(2);
    cluster.commit(0);
    shut_down(&mut cluster, 1);
    cluster.commit(0);
}

#[test]
fn grp_24_one_of_two_voters_resigns() {
    for leaves in 0..2 {
        let (mut cluster, _) = formed(1, 2, |_| durable());
        shut_down(&mut cluster, leaves);
        cluster.restart_all([1 - leaves]);
        cluster.commit(1 - leaves);
        cluster.start(leaves);
        cluster.until("both vote again", SECOND, Cluster::is_settled);
    }
}

#[test]
fn grp_24_a_visitor_that_leaves_during_its_promotion_costs_no_quorum() {
    for seed in 0..size::count(50) {
        let mut cluster = Cluster::without(seed, 2, &[1], |_| durable());
        cluster.commit(0);
        cluster.start(1);
        cluster.run(Duration::from_millis(seed));
        shut_down(&mut cluster, 1);
        cluster.commit(0);
    }
}

#[test]
fn grp_62_the_crash_of_a_tool_costs_no_quorum() {
    let mut options = MemberOptions::default();
    options.writes_without_vote = true;
    for tool in [config(), GroupConfig { can_vote: false, ..durable() }] {
        let mut cluster =
            Cluster::without(1, 2, &[1], |at| if at == 0 { durable() } else { tool.clone() });
        cluster.commit(0);
        cluster.start(1);
        if !tool.can_vote {
            cluster.input(1, Input::Options(options));
        }
        cluster.commit(1);
        cluster.run(SECOND);
        cluster.crash(1);
        cluster.commit(0);
    }
}

#[test]
fn grp_63_only_a_dead_voter_is_removed() {
    for asks in 0..2 {
        let (mut cluster, _) = formed(1, 3, |_| durable());
        let remove = |cluster: &mut Cluster, host| {
            cluster
                .input(asks, AdminInput::RemoveVoter { request: RequestId(1), peer: peer(host) });
            cluster.until("a reply", 10 * SECOND, |c| !c.replies(asks).is_empty());
            cluster.hosts[asks].replies.remove(0).1
        };
        assert_eq!(remove(&mut cluster, 2), Err(OperatorError::NotGone(peer(2))));
        cluster.crash(2);
        cluster.run(SECOND);
        assert_eq!(voters(&cluster, asks), 3, "a refused removal has no later effect");
        assert_eq!(remove(&mut cluster, 2), Ok(()));
        assert_eq!(voters(&cluster, asks), 2);
        cluster.crash(1 - asks);
        assert_eq!(remove(&mut cluster, 1 - asks), Err(OperatorError::NoQuorum));
    }
}

#[test]
fn grp_64_a_restart_without_quorum_applies_what_was_committed() {
    let (mut cluster, commands) = formed(1, 3, |_| durable());
    let leader = cluster.leader().unwrap();
    cluster.partition(&[leader]);
    cluster.execute(leader);
    cluster.run(SECOND);
    let reports = cluster.hosts[leader].reports.drain(..);
    let last = reports.rev().find(|it| matches!(it, Output::Storage(StorageOutput::Committed(_))));
    let Some(Output::Storage(StorageOutput::Committed(point))) = last else {
        panic!("no commit point was reported");
    };
    cluster.restart_all([leader]);
    cluster.run(SECOND);
    cluster.input(leader, StorageInput::Committed(point));
    cluster.run(SECOND);
    holds_all(&cluster, &commands);
    assert_eq!(
        cluster.hosts[leader].machine.commands().len(),
        commands.len(),
        "nothing uncommitted"
    );
}

#[test]
fn grp_18_a_copy_of_a_running_follower_catches_up() {
    let (mut cluster, _) = formed(1, 3, |_| durable());
    let follower = (cluster.leader().unwrap() + 1) % 3;
    let copy = cluster.hosts[follower].disk.copy();
    cluster.commit(follower);
    cluster.run(SECOND);
    cluster.restart_from(follower, copy);
    cluster.until("it has caught up", 3 * SECOND, Cluster::is_settled);
}

#[test]
fn grp_18_a_reader_follows_a_restored_writer() {
    let reader = GroupConfig { can_vote: false, ..config() };
    let mut cluster = Cluster::new(1, 2, |at| if at == 0 { durable() } else { reader.clone() });
    let kept = cluster.commit(0);
    let copy = cluster.hosts[0].disk.copy();
    cluster.restart_all([0]);
    cluster.commit(0);
    cluster.run(SECOND);
    cluster.restart_from(0, copy);
    cluster.run(3 * SECOND);
    assert!(
        cluster.hosts.iter().all(|host| host.status().online && host.machine.commands() == [kept])
    );
    assert!(cluster.hosts[1].notices.iter().any(|it| matches!(it, Notice::WritesDiscarded { .. })));
}

#[test]
fn grp_17_a_recovery_may_outlast_the_election_timeout() {
    let (mut cluster, _) = formed(1, 3, |_| GroupConfig { snapshots: true, ..durable() });
    cluster.crash_all([1, 2]);
    cluster.run(5 * SECOND);
    cluster.disk_delay = (3 * SECOND, 3 * SECOND);
    let (request, gone) = (RequestId(1), BTreeSet::from([peer(1), peer(2)]));
    cluster.input(0, Input::Recover { request, gone });
    // The snapshot is written first, in three operations, and then the new log.
    cluster.until("a reply", 14 * SECOND, |c| c.replies(0) == [(request, Ok(()))]);
}

#[test]
fn grp_21_a_voter_that_restarted_into_another_lineage_is_not_awaited() {
    let (mut cluster, commands) = formed(1, 2, |_| cache());
    cluster.partition(&[1]);
    cluster.strangers.insert((0, 1));
    cluster.restart_all([1]);
    cluster.commit(1);
    cluster.reunite(10 * SECOND);
    holds_all(&cluster, &commands);
}
