//! Votes follow the living: the roll call, failure domains, handovers and slow disks.

use mosaik_proto::{
    Digest,
    groups::{
        AdminInput, GroupConfig, Input, MemberOptions, MissingSeeds, NodeInput, Notice, SearchInput,
    },
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, config},
    restarts::{durable, holds_all, led, settles},
};

/// Puts the host into one of three zones.
fn set_zone(cluster: &mut Cluster, at: usize) {
    let mut options = MemberOptions::default();
    options.failure_domain = Some(Digest::from(["a", "b", "c"][at % 3]));
    cluster.input(at, Input::Options(options));
}

fn nine_in_three_zones(seed: u64) -> Cluster {
    let mut cluster = Cluster::elected(seed, 9, |_| durable());
    (0..9).for_each(|at| set_zone(&mut cluster, at));
    cluster.run(SECOND);
    cluster.commit(0);
    cluster.run(SECOND);
    cluster
}

fn is_redundant(cluster: &mut Cluster, at: usize) -> bool {
    cluster.input(at, AdminInput::CheckRedundancy(RequestId(1)));
    cluster.until("a reply", 3 * SECOND, |c| !c.replies(at).is_empty());
    cluster.hosts[at].replies.remove(0).1.is_ok()
}

/// A paused host stands for a crashed one whose connections have not timed out.
#[test]
fn raft_39_a_crash_loop_occupies_one_vote() {
    // A diskless newcomer also has to be stable (RAFT-41), so only durable ones depend on the roll call.
    let seeds = 0..size::pick(6, 30);
    for (seed, config) in seeds.flat_map(|seed| [(seed, config()), (seed, durable())]) {
        let mut cluster = Cluster::without(seed, 7, &[2, 3, 4, 5, 6], |_| config.clone());
        let command = cluster.commit(0);
        settles(&mut cluster, "a pair", SECOND, &[command]);
        for run in 2..7 {
            cluster.start(run);
            cluster.run(SECOND / 5 * (seed as u32 % 6 + 1));
            cluster.paused.insert(run);
            cluster.commit_within(0, SECOND / 10);
        }
        cluster.crash_all(2..7);
        cluster.commit(1);
    }
}

#[test]
fn raft_39_the_first_command_promotes_no_dead_predecessor() {
    let mut cluster = Cluster::without(1, 4, &[2, 3], |_| config());
    cluster.run(SECOND);
    cluster.start(2);
    cluster.run(SECOND / 5);
    cluster.paused.insert(2);
    cluster.start(3);
    cluster.run(SECOND / 5);
    cluster.commit(cluster.leader().unwrap());
    cluster.crash_all([2, 3]);
    cluster.commit(0);
}

#[test]
fn raft_39_a_paused_voter_of_a_pair_is_not_replaced() {
    let mut cluster = Cluster::without(1, 3, &[2], |_| config());
    let command = cluster.commit(0);
    settles(&mut cluster, "a pair", SECOND, &[command]);
    cluster.paused.insert(1 - cluster.leader().unwrap());
    cluster.start(2);
    cluster.run(SECOND * 3 / 2);
    cluster.crash(2);
    cluster.paused.clear();
    cluster.commit(0);
}

#[test]
fn raft_40_any_zone_may_be_lost_once_the_group_is_redundant() {
    for seed in 0..size::pick(1, 10) {
        let mut cluster = nine_in_three_zones(seed);
        for zone in 0..3 {
            let survivor = (zone + 1) % 3;
            assert!(is_redundant(&mut cluster, survivor));
            cluster.partition(&[zone, zone + 3, zone + 6]);
            cluster.commit(survivor);
            cluster.run(5 * SECOND);
            cluster.heal();
            cluster.run(SECOND);
            assert!(!is_redundant(&mut cluster, survivor), "the voters are in two zones");
            cluster.run(10 * SECOND);
        }
    }
}

/// Returns a group with a write on its first host, which the others have just joined.
fn joined(hosts: &[(bool, &[[u8; 4]])], autopilot: bool) -> Cluster {
    let late = Vec::from_iter(1..hosts.len());
    let config = |at: usize| if hosts[at].0 { durable() } else { config() };
    let mut cluster = Cluster::without(1, hosts.len(), &late, config);
    let mut options = MemberOptions::default();
    options.autopilot = autopilot;
    cluster.input(0, Input::Options(options));
    cluster.commit(0);
    for (at, (_, ips)) in hosts.iter().enumerate() {
        cluster.set_ips(at, ips);
    }
    late.iter().for_each(|at| cluster.start(*at));
    cluster.run(SECOND);
    cluster
}

fn voters(cluster: &Cluster) -> usize {
    cluster.hosts[0].status().voters.len()
}

#[test]
fn raft_41_diskless_clients_get_no_vote_beside_a_server_even_without_autopilot() {
    for autopilot in [true, false] {
        let mut cluster = joined(&[(true, &[]), (false, &[]), (false, &[])], autopilot);
        cluster.run(30 * SECOND);
        cluster.crash_all([1, 2]);
        cluster.commit(0);
    }
}

#[test]
fn raft_41_a_second_diskless_writer_votes_at_once_only_on_the_same_host() {
    const LOOPBACK: [u8; 4] = [127, 0, 0, 1];
    const BRIDGE: [u8; 4] = [172, 17, 0, 1];
    const OURS: [u8; 4] = [10, 0, 0, 1];
    let rows: [(&[_], usize); 5] = [
        (&[LOOPBACK], 2),
        (&[OURS, BRIDGE], 2),
        (&[OURS, BRIDGE, [203, 0, 113, 1]], 2),
        (&[[10, 0, 0, 2], BRIDGE, LOOPBACK], 1),
        (&[], 1),
    ];
    for (ips, expected) in rows {
        for autopilot in [true, false] {
            let first = (false, &[OURS, BRIDGE][..]);
            let mut cluster = joined(&[first, (false, ips), (false, ips)], autopilot);
            assert_eq!(voters(&cluster), expected, "{ips:?}");
            cluster.run(11 * SECOND);
            assert_eq!(voters(&cluster), 3);
        }
    }
}

#[test]
fn raft_44_only_autopilot_keeps_a_fourth_server_from_voting() {
    for (autopilot, expected) in [(true, 3), (false, 4)] {
        assert_eq!(voters(&joined(&[(true, &[][..]); 4], autopilot)), expected);
    }
}

#[test]
fn raft_44_six_of_nine_stop_at_once() {
    for seed in 0..size::pick(4, 40) {
        let mut cluster = nine_in_three_zones(seed);
        let stays = seed as usize % 7;
        let leavers: Vec<_> = (0..9).filter(|at| !(stays..stays + 3).contains(at)).collect();
        for at in &leavers {
            cluster.input(*at, Input::Leave);
            cluster.run(SECOND / 1_000 * (seed as u32 % 5));
        }
        cluster
            .until("they have left", 2 * SECOND, |c| leavers.iter().all(|at| c.hosts[*at].closed));
        cluster.crash_all(leavers);
        let command = cluster.commit(stays);
        settles(&mut cluster, "three voters", SECOND, &[command]);
    }
}

#[test]
fn grp_56_a_first_write_waits_for_the_seeds() {
    let mut cluster = Cluster::elected(1, 3, |_| durable());
    let leader = cluster.leader().unwrap();
    let seeds = MissingSeeds { reached: 1, needed: 2, missing: vec!["seed:4400".into()] };
    cluster.learn(leader, SearchInput::AwaitingSeeds(Some(seeds)));
    let command = cluster.execute(leader);
    cluster.run(10 * SECOND);
    assert!(!cluster.committed(leader, command));
    cluster.learn(leader, SearchInput::AwaitingSeeds(None));
    cluster.until("it is committed", SECOND, |c| c.committed(leader, command));
}

#[test]
fn grp_24_durable_voters_that_stop_together_hand_over_to_learners() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::elected(seed, 6, |_| GroupConfig { max_voters: 3, ..durable() });
        let command = cluster.commit(0);
        cluster.run(SECOND);
        let voters: Vec<_> = (0..6).filter(|at| cluster.is_voter(*at)).collect();
        voters.iter().for_each(|at| cluster.input(*at, Input::Leave));
        cluster
            .until("they have left", SECOND / 2, |c| voters.iter().all(|at| c.hosts[*at].closed));
        cluster.crash_all(voters);
        settles(&mut cluster, "the learners vote", 5 * SECOND, &[command]);
    }
}

#[test]
fn grp_24_a_handover_uses_the_time_of_the_shutdown_or_reports_failure() {
    for (seconds, fails) in [(30, false), (2, true)] {
        let mut cluster = Cluster::without(1, 2, &[1], |_| config());
        let command = cluster.commit(0);
        cluster.start(1);
        cluster.until("a bond", SECOND, |c| !c.hosts[0].status().bonds.is_empty());
        cluster.queueing.insert(1, SECOND * 9 / 10);
        cluster.learn(0, NodeInput::LeaveWithin(seconds * SECOND));
        cluster.leave(0, seconds * SECOND);
        assert_eq!(cluster.hosts[0].notices.contains(&Notice::HandoverFailed), fails);
        if !fails {
            cluster.commit(1);
            holds_all(&cluster, &[command]);
        }
    }
}

#[test]
fn raft_38_slow_disks_elect_a_leader() {
    for seed in 0..size::pick(8, 40) {
        let (mut cluster, leader) = led(seed, 3, |_| durable());
        let sync = SECOND / 10 * [13, 15, 25, 40][seed as usize % 4];
        cluster.disk_delay = (sync, sync);
        cluster.crash(leader);
        cluster.until("a leader", 15 * sync, Cluster::has_leader);
        cluster.commit_within((leader + 1) % 3, 30 * SECOND);
    }
}

#[test]
fn raft_39_a_newcomer_promptly_replaces_a_crashed_voter_of_a_full_set() {
    let mut cluster =
        Cluster::without(1, 6, &[3, 4, 5], |_| GroupConfig { max_voters: 3, ..config() });
    let command = cluster.commit(0);
    settles(&mut cluster, "three voters", SECOND, &[command]);
    for old in 0..3 {
        cluster.paused.insert(old);
        cluster.start(old + 3);
        cluster.commit(old + 3);
        cluster.run(SECOND * 3 / 5);
    }
    cluster.crash_all(0..3);
    settles(&mut cluster, "three new voters", SECOND, &[command]);
}

/// Returns a group without a write, whose first `servers` members are durable.
fn unused(seed: u64, servers: usize, workers: usize) -> Cluster {
    let hosts = servers + workers;
    let mut cluster =
        Cluster::elected(seed, hosts, |at| if at < servers { durable() } else { config() });
    cluster.run(SECOND);
    cluster
}

#[test]
fn grp_171_killed_workers_do_not_stop_the_servers_of_an_unused_group() {
    for servers in 1..=3 {
        let mut cluster = unused(servers as u64, servers, 4);
        cluster.crash_all(servers..servers + 4);
        cluster.run(15 * SECOND);
        assert!((0..servers).all(|at| cluster.hosts[at].status().online));
        cluster.commit(0);
    }
}

#[test]
fn grp_171_workers_that_are_cut_off_start_no_second_cluster() {
    for (servers, side) in [(3, &[0, 1][..]), (2, &[0, 1]), (1, &[0])] {
        let mut cluster = unused(1, servers, 7 - servers);
        cluster.partition(side);
        cluster.run(15 * SECOND);
        cluster.commit(0);
        cluster.run(80 * SECOND);
        assert!((side.len()..7).all(|at| !cluster.hosts[at].leads()));
    }
}

#[test]
fn grp_171_workers_decide_between_two_halves_of_the_servers() {
    for alone in 0..2 {
        let mut cluster = unused(1, 2, 2);
        cluster.partition(&[alone]);
        cluster.run(15 * SECOND);
        cluster.commit(1 - alone);
        assert!(!cluster.hosts[alone].leads());
    }
}

#[test]
fn raft_43_votes_move_one_at_a_time_after_growth_and_then_rest() {
    let mut cluster = Cluster::without(1, 12, &[6, 7, 8, 9, 10, 11], |_| durable());
    (0..6).for_each(|at| set_zone(&mut cluster, at));
    cluster.run(5 * SECOND);
    cluster.commit(0);
    cluster.run(SECOND);
    for at in 6..12 {
        cluster.start(at);
        set_zone(&mut cluster, at);
    }
    let votes = |cluster: &Cluster| Vec::from_iter((0..12).filter(|at| cluster.is_voter(*at)));
    for second in 0..60 {
        let before = votes(&cluster);
        cluster.run(SECOND);
        assert!(is_redundant(&mut cluster, 0));
        let new = votes(&cluster).iter().filter(|at| !before.contains(at)).count();
        assert!(new <= usize::from((20..45).contains(&second)), "{new} votes at {second} s");
    }
    assert!(votes(&cluster).iter().any(|at| *at >= 6));
}
