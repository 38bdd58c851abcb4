//! Proofs of death, and the recovery of a group without disks.

use mosaik_proto::groups::{Blocked, Fact, GroupConfig, Notice, ProcessId, Report};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
    restarts::{durable, formed, holds_all, settles},
};

fn has_recovered(cluster: &Cluster, at: usize) -> bool {
    cluster.hosts[at].notices.iter().any(|notice| matches!(notice, Notice::Recovered { .. }))
}

/// Ends these processes at the same moment, each with a farewell.
fn exit(cluster: &mut Cluster, hosts: &[usize]) {
    hosts.iter().for_each(|at| cluster.learn(*at, Fact::LeaveNow));
    cluster.run(SECOND / 100);
    cluster.crash_all(hosts.iter().copied());
}

#[test]
fn grp_140_the_survivor_of_a_pair_continues_after_a_farewell() {
    for gone in 0..2 {
        let (mut cluster, commands) = formed(1, 2, |_| config());
        exit(&mut cluster, &[gone]);
        cluster.commit(1 - gone);
        settles(&mut cluster, "one voter", SECOND, &commands);
        assert_eq!(cluster.hosts[1 - gone].status().forked_from, None);
    }
}

#[test]
fn grp_140_a_witness_proves_what_silence_does_not() {
    let mut cluster = Cluster::without(1, 3, &[0, 1, 2], |_| config());
    let process = |at: usize| ProcessId([at as u8; 8]);
    (0..3).for_each(|at| cluster.hosts[at].process = Some(process(at)));
    cluster.start_all([0, 1]);
    let command = cluster.commit(0);
    settles(&mut cluster, "a pair", SECOND, &[command]);
    cluster.crash(1);
    cluster.start(2);
    cluster.learn(0, Fact::ProcessEnded { peer: peer(1), process: process(9) });
    cluster.run(200 * SECOND);
    assert!(!cluster.has_leader());
    let question = Report::CheckProcess { peer: peer(1), process: process(1) };
    assert!(cluster.hosts[2].reports.contains(&question));
    cluster.learn(2, Fact::ProcessEnded { peer: peer(1), process: process(1) });
    settles(&mut cluster, "a new pair", 5 * SECOND + PROBATION, &[command]);
}

#[test]
fn grp_16_a_dead_majority_is_recovered_from_after_the_timeout() {
    for has_disk in [false, true] {
        // Beside a disk, only founders give the diskless members their votes.
        let founders = mosaik_proto::raft::Founders::Count(if has_disk { 2 } else { 1 });
        let member = |at| GroupConfig {
            durable: has_disk && at == 2,
            snapshots: true,
            founders: founders.clone(),
            ..config()
        };
        let (mut cluster, commands) = formed(1, 3, member);
        let before = cluster.hosts[2].log.index();
        cluster.restart_all(0..if has_disk { 3 } else { 2 });
        cluster.run(55 * SECOND);
        assert!(!cluster.has_leader());
        cluster.until("a recovery", 10 * SECOND, Cluster::is_formed);
        cluster.run(SECOND);
        holds_all(&cluster, &commands);
        assert!(cluster.hosts[2].notices.contains(&Notice::Recovered { through: before }));
        assert!(cluster.hosts[2].log.index().0 > before.0 + 1_000_000, "tokens keep rising");
    }
}

#[test]
fn grp_16_lost_disks_need_an_operator() {
    for (is_graceful, survivor_restarts) in [(false, false), (true, false), (false, true)] {
        let (mut cluster, _) = formed(1, 3, |_| durable());
        if is_graceful {
            exit(&mut cluster, &[0, 1]);
        }
        cluster.crash_all([0, 1]);
        cluster.restart_all(survivor_restarts.then_some(2));
        (0..2).for_each(|at| cluster.hosts[at].config.durable = false);
        cluster.start_all([0, 1]);
        cluster.run(100 * SECOND);
        assert!(matches!(cluster.hosts[2].status().blocked, Some(Blocked::NeedsRecovery { .. })));
    }
}

#[test]
fn grp_16_the_data_survives_a_crash_of_the_recovering_member() {
    for seed in 0..size::count(10) {
        let (mut cluster, commands) = formed(seed, 5, |_| config());
        exit(&mut cluster, &[2, 3, 4]);
        cluster.until("a fork", 70 * SECOND, |c| has_recovered(c, 0) && has_recovered(c, 1));
        cluster.restart_all(cluster.leader());
        settles(&mut cluster, "a second recovery", 10 * SECOND + PROBATION, &commands);
    }
}

/// Hosts 0 and 1 hand their votes to 3 and 4 while 2 is cut off, and then restart beside 2.
fn handed_over_behind_a_partition(knows_successors: bool) -> (Cluster, u64) {
    let mut cluster =
        Cluster::without(1, 5, &[3, 4], |_| GroupConfig { max_voters: 3, ..config() });
    let first = cluster.commit(0);
    settles(&mut cluster, "three voters", SECOND, &[first]);
    if !knows_successors {
        cluster.partition(&[2]);
    }
    cluster.start_all([3, 4]);
    cluster.run(SECOND);
    cluster.partition(&[2]);
    for at in 0..2 {
        cluster.run(5 * SECOND);
        cluster.leave(at, 2 * SECOND);
        cluster.crash(at);
    }
    let later = cluster.commit(3);
    cluster.net.heal_all();
    cluster.partition(&[3, 4]);
    cluster.start_all([0, 1]);
    cluster.run(200 * SECOND);
    (cluster, later)
}

#[test]
fn grp_16_a_survivor_waits_for_every_possible_successor() {
    let (mut cluster, later) = handed_over_behind_a_partition(true);
    assert!((0..3).all(|at| !cluster.hosts[at].leads()));
    cluster.heal();
    cluster.until("one cluster", 10 * SECOND, |c| c.is_formed() && c.is_even());
    holds_all(&cluster, &[later]);
}

#[test]
fn grp_92_an_automatic_fork_loses_to_its_living_parent_and_keeps_its_data() {
    let (mut cluster, later) = handed_over_behind_a_partition(false);
    let forked = cluster.commit(2);
    cluster.heal();
    cluster.run(10 * SECOND);
    assert!(matches!(cluster.hosts[2].status().blocked, Some(Blocked::Stopped(_))));
    assert!(cluster.hosts[2].machine.commands().contains(&forked));
    cluster.commit(3);
    assert!(cluster.hosts[3].machine.commands().contains(&later));
    assert!(cluster.hosts[3].log.index() > cluster.hosts[2].log.index(), "tokens keep rising");
}

/// The witness cannot tell which of two processes with one key is the newer.
#[test]
fn grp_140_a_new_replica_id_is_no_proof_for_others_or_for_later() {
    let (mut cluster, _) = formed(1, 3, |at| GroupConfig { can_vote: at < 2, ..config() });
    cluster.unlink(0, 1);
    cluster.net.cut(0, 1);
    cluster.restart_all([1]);
    cluster.run(30 * SECOND);
    assert!(!cluster.hosts[0].leads());
}

#[test]
fn grp_16_a_survivor_that_stops_first_recovers_for_its_successors() {
    let (mut cluster, commands) = formed(1, 3, |_| config());
    cluster.restart_all([0, 1]);
    cluster.run(5 * SECOND);
    cluster.leave(2, SECOND);
    cluster.crash(2);
    settles(&mut cluster, "the successors vote", 5 * SECOND + PROBATION, &commands);
}

fn can_search(cluster: &mut Cluster, at: usize) {
    cluster.learn(at, Fact::RepeatsSearch);
    cluster.learn(at, Fact::Looking(false));
}

fn searches(cluster: &Cluster, at: usize) -> usize {
    cluster.hosts[at].reports.iter().filter(|it| **it == Report::RepeatSearch).count()
}

#[test]
fn grp_172_a_recovery_needs_a_search_that_began_after_the_last_proof() {
    let (mut cluster, commands) = formed(1, 5, |_| config());
    (0..2).for_each(|at| can_search(&mut cluster, at));
    exit(&mut cluster, &[2, 3, 4]);
    cluster.run(55 * SECOND);
    assert_eq!(searches(&cluster, 0) + searches(&cluster, 1), 0, "the search comes last");
    cluster.run(15 * SECOND);
    let survivor = (0..2).find(|at| searches(&cluster, *at) == 1).unwrap();
    exit(&mut cluster, &[1 - survivor]);
    cluster.learn(survivor, Fact::Looking(false));
    cluster.run(5 * SECOND);
    assert!(!has_recovered(&cluster, survivor));
    assert_eq!(searches(&cluster, survivor), 2);
    cluster.learn(survivor, Fact::Looking(false));
    settles(&mut cluster, "a recovery", SECOND, &commands);
}

#[test]
fn grp_172_the_last_copy_is_handed_over_if_it_stops_during_the_search() {
    let mut cluster =
        Cluster::without(1, 3, &[1, 2], |_| GroupConfig { max_voters: 1, ..config() });
    let command = cluster.commit(0);
    cluster.start(1);
    can_search(&mut cluster, 1);
    cluster.run(SECOND);
    exit(&mut cluster, &[0]);
    cluster.strangers.extend([(0, 2), (2, 0)]);
    cluster.start(2);
    cluster.run(SECOND);
    assert!(searches(&cluster, 1) == 1 && !has_recovered(&cluster, 1));
    cluster.leave(1, 2 * SECOND);
    cluster.crash(1);
    settles(&mut cluster, "the successor votes", 5 * SECOND, &[command]);
}
