//! Proofs of death, and the recovery of a group without disks.

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, NodeInput, NodeOutput, Notice, ProcessId, SearchInput},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
    restarts::{durable, formed, holds_all, settles},
};

pub(crate) fn cache() -> GroupConfig {
    GroupConfig { accepts_loss: true, ..config() }
}

fn has_recovered(cluster: &Cluster, at: usize) -> bool {
    cluster.hosts[at].notices.iter().any(|notice| matches!(notice, Notice::Recovered { .. }))
}

/// Ends these processes at the same moment, each with a farewell.
fn exit(cluster: &mut Cluster, hosts: &[usize]) {
    hosts.iter().for_each(|at| cluster.learn(*at, NodeInput::LeaveNow));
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
    cluster.learn(0, NodeInput::ProcessEnded { peer: peer(1), process: process(9) });
    cluster.run(200 * SECOND);
    assert!(!cluster.has_leader());
    let question = NodeOutput::CheckProcess { peer: peer(1), process: process(1) };
    assert!(cluster.hosts[2].node_outputs.contains(&question));
    cluster.learn(2, NodeInput::ProcessEnded { peer: peer(1), process: process(1) });
    settles(&mut cluster, "a new pair", 5 * SECOND + PROBATION, &[command]);
}

#[test]
fn grp_183_a_reader_drops_a_killed_leader_of_its_host_when_a_newcomer_connects() {
    let config = |at| GroupConfig { can_vote: at != 1, ..config() };
    let mut cluster = Cluster::without(1, 3, &[0, 1, 2], config);
    let process = |at: usize| ProcessId([at as u8; 8]);
    (0..3).for_each(|at| cluster.hosts[at].process = Some(process(at)));
    cluster.start_all([0, 1]);
    (0..2).for_each(|at| cluster.set_ips(at, &[[127, 0, 0, 1]]));
    let first = cluster.commit(0);
    cluster.until("a copy", SECOND, |c| c.hosts[1].machine.commands() == [first]);
    // A killed process looks like a paused one until its links time out.
    cluster.paused.insert(0);
    cluster.start(2);
    cluster.run(SECOND / 10);
    let question = NodeOutput::CheckProcess { peer: peer(0), process: process(0) };
    assert!(cluster.hosts[1].node_outputs.contains(&question));
    cluster.learn(1, NodeInput::ProcessEnded { peer: peer(0), process: process(0) });
    assert_eq!(cluster.hosts[1].status().leader, None);
}

/// Checks that a survivor keeps asking for an operator, and continues once it has one.
fn needs_operator(cluster: &mut Cluster, survivor: usize, commands: &[u64]) {
    cluster.run(200 * SECOND);
    assert!(!cluster.has_leader());
    let Some(Blocked::NeedsRecovery { lost }) = cluster.hosts[survivor].status().blocked.clone()
    else {
        panic!("{:?}", cluster.hosts[survivor].status());
    };
    cluster.input(
        survivor,
        Input::Recover { request: RequestId(1), gone: lost.into_iter().collect() },
    );
    cluster.until("a forced recovery", 10 * SECOND, |c| c.is_formed() && c.is_even());
    holds_all(cluster, commands);
}

#[test]
fn grp_16_the_survivor_of_a_dead_majority_waits_for_an_operator() {
    for has_farewell in [false, true] {
        let (mut cluster, commands) = formed(1, 3, |_| config());
        cluster.partition(&[2]);
        cluster.run(5 * SECOND);
        cluster.commit(0);
        if has_farewell {
            cluster.heal();
            cluster.run(SECOND);
            exit(&mut cluster, &[0, 1]);
        } else {
            cluster.restart_all([0, 1]);
            cluster.heal();
        }
        needs_operator(&mut cluster, 2, &commands);
    }
}

#[test]
fn grp_16_a_writer_without_a_vote_keeps_the_last_copy_for_an_operator() {
    for has_disk in [false, true] {
        let member = |at| GroupConfig { durable: has_disk && at == 0, max_voters: 1, ..config() };
        let mut cluster = Cluster::without(1, 2, &[1], member);
        let command = cluster.commit(0);
        cluster.start(1);
        cluster.run(SECOND);
        cluster.crash(0);
        cluster.wipe(0);
        cluster.start(0);
        needs_operator(&mut cluster, 1, &[command]);
    }
}

#[test]
fn grp_16_half_of_the_voters_continue_at_once_with_every_write() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut commands) = formed(seed, 4, |_| config());
        let leader = cluster.leader().unwrap();
        let [lagging, informed, other] = [1, 2, 3].map(|step| (leader + step) % 4);
        cluster.partition(&[lagging]);
        commands.push(cluster.commit(leader));
        cluster.restart_all([leader, other]);
        cluster.heal();
        settles(&mut cluster, "an election", 10 * SECOND, &commands);
        assert_eq!(cluster.hosts[informed].status().forked_from, None);
    }
}

#[test]
fn grp_16_a_cache_recovers_from_a_dead_majority_after_the_timeout() {
    for has_disk in [false, true] {
        // Beside a disk, only founders give the diskless members their votes.
        let founders = mosaik_proto::raft::Founders::Count(if has_disk { 2 } else { 1 });
        let member = |at| GroupConfig {
            durable: has_disk && at == 2,
            snapshots: true,
            founders: founders.clone(),
            ..cache()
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
        let (mut cluster, _) = formed(1, 3, |_| GroupConfig { accepts_loss: true, ..durable() });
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
fn grp_16_a_cache_resumes_after_a_crash_of_the_recovering_member() {
    for seed in 0..size::count(10) {
        let (mut cluster, _) = formed(seed, 5, |_| cache());
        exit(&mut cluster, &[2, 3, 4]);
        cluster.until("a fork", 70 * SECOND, |c| has_recovered(c, 0) && has_recovered(c, 1));
        cluster.restart_all(cluster.leader());
        cluster.until("a leader again", 20 * SECOND, Cluster::is_formed);
        cluster.commit(0);
    }
}

/// Hosts 0 and 1 hand their votes to 3 and 4 while 2 is cut off, and then restart beside 2.
fn handed_over_behind_a_partition(knows_successors: bool) -> (Cluster, u64) {
    let mut cluster = Cluster::without(1, 5, &[3, 4], |_| GroupConfig { max_voters: 3, ..cache() });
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
fn grp_92_an_automatic_fork_loses_to_its_living_parent_and_rejoins_it() {
    let (mut cluster, later) = handed_over_behind_a_partition(false);
    cluster.commit(2);
    let forked = cluster.hosts[2].log.index();
    cluster.heal();
    cluster.until("one cluster", 10 * SECOND, |c| c.is_formed() && c.is_even());
    holds_all(&cluster, &[later]);
    assert!(cluster.hosts[3].log.index() > forked, "tokens keep rising");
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

fn can_search(cluster: &mut Cluster, at: usize) {
    cluster.learn(at, SearchInput::Looking(false));
}

fn searches(cluster: &Cluster, at: usize) -> usize {
    cluster.hosts[at].node_outputs.iter().filter(|it| **it == NodeOutput::RepeatSearch).count()
}

#[test]
fn grp_172_a_recovery_needs_a_search_that_began_after_the_last_proof() {
    let (mut cluster, commands) = formed(1, 5, |_| cache());
    (0..2).for_each(|at| can_search(&mut cluster, at));
    exit(&mut cluster, &[2, 3, 4]);
    cluster.run(55 * SECOND);
    assert_eq!(searches(&cluster, 0) + searches(&cluster, 1), 0, "the search comes last");
    cluster.run(15 * SECOND);
    let survivor = (0..2).find(|at| searches(&cluster, *at) == 1).unwrap();
    exit(&mut cluster, &[1 - survivor]);
    cluster.learn(survivor, SearchInput::Looking(false));
    cluster.run(5 * SECOND);
    assert!(!has_recovered(&cluster, survivor));
    assert_eq!(searches(&cluster, survivor), 2);
    cluster.learn(survivor, SearchInput::Looking(false));
    settles(&mut cluster, "a recovery", SECOND, &commands);
}

#[test]
fn grp_172_a_survivor_that_needs_an_operator_searches_once() {
    let (mut cluster, commands) = formed(1, 3, |_| config());
    can_search(&mut cluster, 0);
    exit(&mut cluster, &[1, 2]);
    cluster.run(5 * SECOND);
    cluster.learn(0, SearchInput::Looking(false));
    needs_operator(&mut cluster, 0, &commands);
    assert_eq!(searches(&cluster, 0), 1);
}
