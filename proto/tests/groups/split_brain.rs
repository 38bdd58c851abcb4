//! Tests split brain: when two established clusters meet, one continues and the other stops until
//! an operator resolves the conflict.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, Notice, OperatorError, Outcome, Rejection},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, holds_all},
};

/// Creates durable hosts that each lead their own cluster, and commits `commands[i]` commands on
/// host `i`.
fn established(seed: u64, commands: &[usize]) -> (Cluster, Vec<Vec<u64>>) {
    let mut cluster = Cluster::rivals(seed, commands.len(), |_| GroupConfig {
        snapshots: seed % 2 == 1,
        snapshot_after: 1_200,
        log_tail: 300,
        ..durable()
    });
    let all = (0..commands.len()).map(|at| cluster.commit_many(at, commands[at])).collect();
    (cluster, all)
}

fn stopped(cluster: &Cluster, at: usize) -> bool {
    let status = cluster.hosts[at].status.as_ref();
    status.is_some_and(|status| matches!(status.blocked, Some(Blocked::Stopped(_))))
}

/// Checks that host `stops` rejects commands while host `goes_on` accepts them.
fn decided(cluster: &mut Cluster, goes_on: usize, stops: usize) {
    cluster.until("one stops", 10 * SECOND, |cluster| {
        stopped(cluster, stops) && cluster.hosts[goes_on].status().online
    });
    let lineage = cluster.hosts[goes_on].lineage().unwrap();
    let status = cluster.hosts[stops].status();
    assert_eq!((status.online, &status.blocked), (false, &Some(Blocked::Stopped(lineage))));
    let refused = cluster.execute(stops);
    let outcome = cluster.outcome_within(stops, refused, SECOND);
    assert_eq!(outcome, Outcome::Rejected(Rejection::Conflict));
    cluster.commit(goes_on);
}

#[test]
fn grp_14_one_of_two_established_clusters_survives() {
    for seed in 0..size::count(30) {
        let (mut cluster, all) = established(seed, &[2, 40]);
        cluster.heal();
        decided(&mut cluster, 1, 0);
        assert!(cluster.hosts[0].notices.iter().any(|notice| matches!(notice, Notice::Stopped(_))));
        // Both keep their data and the decision, even when they restart apart.
        assert_eq!(cluster.hosts[0].machine.commands(), all[0]);
        cluster.crash_all([0, 1]);
        cluster.partition(&[0]);
        cluster.start_all([0, 1]);
        decided(&mut cluster, 1, 0);
        // A new member joins the cluster that continues.
        cluster.heal();
        let request = RequestId(7);
        let to = cluster.hosts[1].lineage().unwrap();
        cluster.until("they meet", 5 * SECOND, |c| c.hosts[0].status().bonds.contains(&peer(1)));
        cluster.run(SECOND);
        cluster.input(0, Input::Yield { request, to });
        cluster.until("one group", 5 * SECOND, Cluster::is_converged);
        assert_eq!(cluster.replies(0).last(), Some(&(request, Ok(()))));
        holds_all(&cluster, &all[1]);
        cluster.commit(0);
    }
}

#[test]
fn grp_14_several_voters_go_before_a_lone_one() {
    for seed in 0..size::count(20) {
        let mut cluster = Cluster::apart(seed, 4, |_| durable());
        cluster.join(&[0, 1, 2]);
        cluster.until("two lead", 10 * SECOND, |cluster| {
            cluster.hosts.iter().all(|host| host.status().leader.is_some())
        });
        cluster.commit(0);
        cluster.until("three vote", SECOND, |cluster| cluster.hosts[0].status().voters.len() == 3);
        cluster.commit_many(3, 5);
        cluster.heal();
        decided(&mut cluster, 0, 3);
        // Later leaders keep the decision.
        let leader = (0..3).find(|at| cluster.hosts[*at].leads()).unwrap();
        cluster.crash(leader);
        let other = (leader + 1) % 3;
        cluster.until("another leads", 10 * SECOND, |c| {
            c.hosts[other].status().leader.is_some_and(|by| by != peer(leader))
        });
        decided(&mut cluster, other, 3);
    }
}

/// Returns a cluster whose hosts 0 to 2 have won against host 3. Host 4 has not met the others.
fn won_by_three(seed: u64) -> Cluster {
    let mut cluster = Cluster::apart(seed, 5, |_| durable());
    cluster.join(&[0, 1, 2]);
    cluster.until("three lead", 10 * SECOND, |cluster| {
        cluster.hosts.iter().all(|host| host.status().leader.is_some())
    });
    for at in [0, 3, 4] {
        cluster.commit(at);
    }
    cluster.until("three vote", SECOND, |cluster| cluster.hosts[0].status().voters.len() == 3);
    cluster.join(&[0, 1, 2, 3]);
    decided(&mut cluster, 0, 3);
    cluster
}

/// Forks the cluster of hosts 0 to 2 on host 0, and lets the others join the fork with empty disks.
fn recover_three(cluster: &mut Cluster) {
    let parent = cluster.hosts[0].lineage();
    cluster.crash_all([1, 2]);
    cluster.run(5 * SECOND);
    cluster.input(0, Input::Recover { request: RequestId(1), gone: [peer(1), peer(2)].into() });
    cluster.run(5 * SECOND);
    assert_ne!(cluster.hosts[0].lineage(), parent);
    for at in [1, 2] {
        cluster.wipe(at);
        cluster.start(at);
    }
    cluster.until("three vote", 30 * SECOND, |c| c.hosts[0].status().voters.len() == 3);
    cluster.run(SECOND);
}

#[test]
fn grp_14_the_loser_names_a_winner_that_was_recovered() {
    for seed in 0..size::count(10) {
        let mut cluster = won_by_three(seed);
        // The second recovery forks a fork.
        for _ in 0..2 {
            recover_three(&mut cluster);
            decided(&mut cluster, 0, 3);
        }
        let (request, to) = (RequestId(1), cluster.hosts[0].lineage().unwrap());
        cluster.input(3, Input::Yield { request, to });
        cluster.until("it has joined", 5 * SECOND, |c| c.hosts[3].lineage() == Some(to));
        assert_eq!(cluster.replies(3), [(request, Ok(()))]);
    }
}

#[test]
fn grp_14_a_fork_that_meets_a_rival_as_it_restarts_still_decides() {
    for seed in 0..size::count(10) {
        let mut cluster = won_by_three(seed);
        // Overrides raise the claim above the weight that the fork has before it applies its log.
        let leader = (0..3).find(|at| cluster.hosts[*at].leads()).unwrap();
        for (winner, loser) in [(3, leader), (leader, 3)] {
            cluster.input(winner, Input::Recover { request: RequestId(2), gone: BTreeSet::new() });
            decided(&mut cluster, winner, loser);
        }
        cluster.crash(3);
        recover_three(&mut cluster);
        cluster.crash_all(0..3);
        cluster.join(&[0, 1, 2, 4]);
        cluster.start_all(0..3);
        cluster.run(5 * SECOND);
        decided(&mut cluster, 0, 4);
    }
}

#[test]
fn grp_14_an_operator_can_choose_the_other_cluster() {
    for seed in 0..size::count(20) {
        let (mut cluster, _) = established(seed, &[5, 2]);
        cluster.heal();
        decided(&mut cluster, 1, 0);
        let (request, gone) = (RequestId(1), BTreeSet::new());
        cluster.input(1, Input::Recover { request, gone: gone.clone() });
        assert_eq!(cluster.replies(1), [(request, Err(OperatorError::NothingToRecover))]);
        cluster.input(0, Input::Recover { request, gone });
        cluster.until("it continues", SECOND, |c| c.replies(0) == [(request, Ok(()))]);
        decided(&mut cluster, 0, 1);
    }
}

#[test]
fn grp_14_a_halted_cluster_resumes_before_another_yields_to_it() {
    for seed in 0..size::count(20) {
        let (mut cluster, all) = established(seed, &[5, 2]);
        cluster.heal();
        decided(&mut cluster, 1, 0);
        let (request, to) = (RequestId(1), cluster.hosts[0].lineage().unwrap());
        cluster.input(1, Input::Yield { request, to });
        cluster.until("one group", 5 * SECOND, Cluster::is_converged);
        assert_eq!(cluster.replies(1), [(request, Ok(()))]);
        assert_eq!(cluster.hosts[1].lineage(), Some(to));
        holds_all(&cluster, &all[0]);
        cluster.commit(1);
    }
}

#[test]
fn grp_14_three_that_meet_in_turn() {
    for seed in 0..size::count(30) {
        let (mut cluster, _) = established(seed, &[5, 4, 3]);
        let order = [[0, 1, 2], [1, 2, 0], [2, 0, 1]][(seed % 3) as usize];
        cluster.join(&order[..2]);
        cluster.run(Duration::from_millis(seed * 3));
        cluster.join(&order[1..]);
        cluster.run(Duration::from_millis(seed * 2));
        cluster.heal();
        cluster.run(5 * SECOND);
        let stop: Vec<bool> = (0..3).map(|at| stopped(&cluster, at)).collect();
        assert_eq!(stop, [true, true, false], "seed {seed}\n{}", cluster.describe());
        cluster.commit(2);
    }
}

#[test]
fn grp_14_more_voters_outweigh_age_and_writes() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::apart(seed, 5, |_| durable());
        for (side, writes) in [(&[3, 4][..], 9), (&[0, 1, 2], 1)] {
            cluster.join(side);
            cluster.commit_many(side[0], writes);
            cluster.run(SECOND);
        }
        cluster.heal();
        decided(&mut cluster, 0, 3);
    }
}

#[test]
fn grp_14_a_leader_elected_after_the_meeting_decides_too() {
    for seed in 0..10 {
        let (mut cluster, _) = established(seed, &[5, 2]);
        cluster.disk_delay = (SECOND / 10, SECOND / 5);
        let late = (seed % 2) as usize;
        cluster.crash(late);
        cluster.heal();
        cluster.start(late);
        decided(&mut cluster, 1, 0);
    }
}
