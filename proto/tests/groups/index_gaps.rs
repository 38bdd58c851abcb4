//! Tests that no index is issued twice when an operator discards a history.

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Index, Input, Notice, Outcome},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, formed},
};

const REQUEST: RequestId = RequestId(1);

/// Commits a command and returns its index.
fn next_index(cluster: &mut Cluster, at: usize) -> Index {
    let command = cluster.commit(at);
    let Outcome::Committed { index } = cluster.hosts[at].outcomes[&command] else { unreachable!() };
    index
}

fn recover(cluster: &mut Cluster, at: usize, gone: &[usize]) {
    let gone = gone.iter().copied().map(peer).collect();
    cluster.input(at, Input::Recover { request: REQUEST, gone });
    cluster.until("a recovery", SECOND, |c| c.replies(at).last() == Some(&(REQUEST, Ok(()))));
}

/// Returns a split brain that host 1 wins, and the last index of host 0, which has more commands.
fn split_brain(seed: u64) -> (Cluster, Index) {
    let mut cluster = Cluster::rivals(seed, 2, |_| durable());
    cluster.commit(1);
    cluster.commit_many(0, 5);
    let last = next_index(&mut cluster, 0);
    (cluster, last)
}

fn meet(cluster: &mut Cluster) {
    cluster.heal();
    let stopped = |c: &Cluster| matches!(c.hosts[0].status().blocked, Some(Blocked::Stopped(_)));
    cluster.until("one stops", 5 * SECOND, stopped);
    cluster.run(SECOND);
}

fn yield_to(cluster: &mut Cluster, from: usize, to: usize) {
    let to = cluster.hosts[to].lineage().unwrap();
    cluster.hosts[from].replies.clear();
    cluster.input(from, Input::Yield { request: REQUEST, to });
    cluster.until("a yield", SECOND, |c| c.replies(from).last() == Some(&(REQUEST, Ok(()))));
}

fn warned(cluster: &Cluster, at: usize) -> bool {
    cluster.hosts[at].notices.iter().any(|notice| matches!(notice, Notice::IndexesReused(_)))
}

#[test]
fn grp_94_a_recovery_continues_above_the_lost_writes() {
    for seed in 0..6 {
        let config = |_| GroupConfig { snapshots: seed % 2 == 0, ..durable() };
        let (mut cluster, _) = formed(seed, 3, config);
        cluster.partition(&[0]);
        cluster.commit_many(1, 3);
        let lost = next_index(&mut cluster, 1);
        cluster.crash_all([1, 2]);
        cluster.run(5 * SECOND);
        recover(&mut cluster, 0, &[1, 2]);
        assert!(next_index(&mut cluster, 0) > lost && !warned(&cluster, 0));
    }
}

#[test]
fn grp_94_survivors_of_a_recovery_report_no_lost_writes() {
    let (mut cluster, _) = formed(1, 5, |_| durable());
    cluster.crash_all(2..5);
    cluster.run(5 * SECOND);
    recover(&mut cluster, 0, &[2, 3, 4]);
    cluster.until("both vote", 5 * SECOND, Cluster::is_converged);
    let notices = &cluster.hosts[1].notices;
    assert!(!notices.iter().any(|it| matches!(it, Notice::WritesDiscarded { .. })), "{notices:?}");
}

#[test]
fn grp_94_a_recovery_without_any_data_continues_above_the_lost_writes() {
    let mut cluster = Cluster::new(1, 1, |_| durable());
    let lost = next_index(&mut cluster, 0);
    cluster.damage(0);
    cluster.run(SECOND);
    recover(&mut cluster, 0, &[]);
    assert!(next_index(&mut cluster, 0) > lost);
}

#[test]
fn grp_94_a_stopped_cluster_resumes_above_the_one_that_had_won() {
    let (mut cluster, _) = split_brain(1);
    meet(&mut cluster);
    cluster.commit_many(1, 9);
    let last = next_index(&mut cluster, 1);
    recover(&mut cluster, 0, &[]);
    let first = next_index(&mut cluster, 0);
    assert!(first > last);
    // The index of the cluster that yields is now far ahead of the clock.
    cluster.run(SECOND);
    yield_to(&mut cluster, 0, 1);
    assert!(next_index(&mut cluster, 1) > first);
}

#[test]
fn grp_95_the_survivor_of_a_yield_continues_above_both_histories() {
    for seed in 0..size::count(6) {
        let (mut cluster, last) = split_brain(seed);
        meet(&mut cluster);
        yield_to(&mut cluster, 0, 1);
        assert!(next_index(&mut cluster, 1) > last);
        cluster.until("one cluster", 5 * SECOND, Cluster::is_converged);
        assert!(!warned(&cluster, 0) && !warned(&cluster, 1));
    }
}

#[test]
fn grp_95_a_member_without_a_leader_has_its_indexes_skipped_too() {
    let mut cluster = Cluster::apart(1, 3, |_| durable());
    cluster.join(&[0, 1]);
    cluster.commit(2);
    cluster.commit_many(0, 5);
    let last = next_index(&mut cluster, 0);
    cluster.crash(1);
    cluster.run(10 * SECOND);
    cluster.heal();
    cluster.run(SECOND);
    yield_to(&mut cluster, 0, 2);
    cluster.until("one cluster", 5 * SECOND, Cluster::is_converged);
    assert!(next_index(&mut cluster, 2) > last);
}

#[test]
fn store_30_an_empty_member_joins_after_a_gap() {
    let (mut cluster, _) = formed(1, 2, |_| GroupConfig { snapshots: true, ..durable() });
    cluster.crash(1);
    cluster.run(5 * SECOND);
    recover(&mut cluster, 0, &[1]);
    cluster.commit(0);
    cluster.hosts[1].disk.roll_back(None);
    cluster.start(1);
    cluster.until("it has joined", 10 * SECOND, Cluster::is_converged);
}
