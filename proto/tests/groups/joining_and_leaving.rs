//! Tests members that join, leave or are partitioned before the first command, and members that
//! leave permanently.

use std::time::Duration;

use mosaik_proto::{
    Digest,
    groups::{Blocked, ConsensusConfig, GroupConfig, Input, Outcome},
    ids::RequestId,
    raft::Role,
};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, config, peer},
    restarts::{durable, formed, led, settles},
};

/// Returns the hosts that report being an online leader, which is what a lock relies on.
fn leaders(cluster: &Cluster) -> Vec<usize> {
    let leads = |at: &usize| {
        let host = &cluster.hosts[*at];
        let status = host.status.as_ref().filter(|_| host.is_up());
        status.is_some_and(|status| status.role == Role::Leader && status.online)
    };
    (0..cluster.hosts.len()).filter(leads).collect()
}

/// Advances time, and asserts that there are never two leaders.
fn run(cluster: &mut Cluster, time: Duration) {
    let end = cluster.now + time;
    while cluster.step(end) {
        assert!(leaders(cluster).len() < 2, "{:?} lead", leaders(cluster));
    }
    cluster.now = end;
}

#[test]
fn grp_10_a_leader_without_commands_needs_most_of_those_it_met() {
    for (seed, hosts) in (0..size::count(20)).flat_map(|seed| [2, 3, 4].map(|hosts| (seed, hosts)))
    {
        let mut cluster = Cluster::elected(seed, hosts, |_| config());
        run(&mut cluster, SECOND);
        let before = cluster.leader().unwrap();
        cluster.partition(&[before]);
        run(&mut cluster, 20 * SECOND);
        let now = leaders(&cluster);
        assert!(now.len() == 1 && now != [before], "{now:?} leads, and no more {before}");
        let needed = hosts / 2 + 1;
        let blocked = Some(Blocked::NoQuorum { linked: 1, needed });
        assert_eq!(cluster.hosts[before].status().blocked, blocked);
        cluster.heal();
        run(&mut cluster, 5 * SECOND);
        assert!(cluster.is_formed(), "one group");
    }
}

#[test]
fn grp_10_one_of_two_leaders_that_stepped_down_leads_again() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::elected(seed, 3, |_| config());
        let mut former = Vec::new();
        for _ in 0..2 {
            run(&mut cluster, 15 * SECOND);
            former.extend(leaders(&cluster));
            cluster.partition(&former[former.len() - 1..]);
        }
        cluster.crash(3 - former[0] - former[1]);
        run(&mut cluster, 5 * SECOND);
        assert_eq!(leaders(&cluster), [0_usize; 0]);
        cluster.join(&former);
        cluster.commit_within(former[1], 5 * SECOND);
    }
}

#[test]
fn grp_10_a_smaller_part_founds_nothing() {
    for seed in 0..size::count(20) {
        let mut cluster = Cluster::elected(seed, 5, |_| config());
        run(&mut cluster, SECOND);
        let leader = cluster.leader().unwrap();
        cluster.partition(&[(leader + 1) % 5, (leader + 2) % 5]);
        run(&mut cluster, 30 * SECOND);
        assert_eq!(leaders(&cluster), [leader]);
    }
}

#[test]
fn grp_10_the_last_member_leads_when_the_others_are_declared_dead() {
    let mut cluster = Cluster::elected(1, 2, |_| config());
    let leader = cluster.leader().unwrap();
    cluster.crash(1 - leader);
    run(&mut cluster, 10 * SECOND);
    assert_eq!(leaders(&cluster), [0_usize; 0]);
    cluster.until("it continues", 60 * SECOND, |cluster| leaders(cluster) == [leader]);
    cluster.commit_within(leader, SECOND);
}

#[test]
fn grp_10_a_member_that_left_gracefully_is_not_waited_for() {
    for durable in [false, true] {
        let mut cluster = Cluster::elected(1, 3, |_| GroupConfig { durable, ..config() });
        let leader = cluster.leader().unwrap();
        for other in [1, 2].map(|by| (leader + by) % 3) {
            cluster.leave(other, 5 * SECOND);
            // Let its last messages arrive.
            cluster.run(Duration::from_millis(10));
            cluster.crash(other);
        }
        run(&mut cluster, 10 * SECOND);
        assert_eq!(leaders(&cluster), [leader]);
    }
}

/// A member's promotion to writer and its first command travel on different channels, and may be
/// reordered.
#[test]
fn grp_23_a_new_writer_can_write_immediately() {
    for seed in 0..size::count(50) {
        let observes = |at| GroupConfig { can_vote: at != 0, ..config() };
        let (mut cluster, _) = formed(seed, 3, observes);
        cluster.set_can_vote(0, true);
        let command = cluster.execute(0);
        let outcome = cluster.outcome_within(0, command, 5 * SECOND);
        assert!(matches!(outcome, Outcome::Committed { .. }), "seed {seed}: {outcome:?}");
    }
}

/// A durable voter remains in the membership after it leaves, unless it gives up its vote first.
#[test]
fn grp_24_members_with_stores_leave_for_good_down_to_one() {
    for seed in 0..size::count(20) {
        let (mut cluster, _) = formed(seed, 3, |_| durable());
        for (left, gone) in [(2, 0), (1, 1)] {
            cluster.set_can_vote(gone, false);
            cluster.until("it is listed no more", 5 * SECOND, |cluster| {
                let host = &cluster.hosts[gone];
                let (replica, status) = (host.status().replica, host.status());
                status.voters.len() == left
                    && status.voters.iter().all(|v| Some(v.replica) != replica)
            });
            cluster.leave(gone, 5 * SECOND);
            cluster.crash(gone);
        }
        cluster.until("the last one leads", 5 * SECOND, |cluster| leaders(cluster) == [2]);
        cluster.commit_within(2, SECOND);
    }
}

/// GRP-01: members that have the current id also know the group by its legacy id.
#[test]
fn grp_01_three_that_change_ids_one_by_one_keep_one_history() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut commands) = formed(seed, 3, |_| durable());
        let (lineage, former) = (cluster.hosts[0].lineage(), cluster.hosts[0].config.id);
        for at in 0..3 {
            cluster.leave(at, 5 * SECOND);
            cluster.crash(at);
            let host = &mut cluster.hosts[at];
            host.config.id = Digest::from("as it is called now");
            host.config.alias = Some(former);
            // Use a different timing from the others, because it was part of the legacy id.
            host.config.timing.heartbeat_interval = Duration::from_millis(1_900);
            cluster.start(at);
            cluster.until("all follow", 20 * SECOND, |c| c.is_full() && c.is_settled());
            for by in 0..3 {
                commands.push(cluster.commit_within(by, 5 * SECOND));
            }
        }
        settles(&mut cluster, "all the same", 5 * SECOND, &commands);
        assert!(cluster.hosts.iter().all(|host| host.lineage() == lineage), "one history");
    }
}

#[test]
fn raft_21_members_of_different_timing_do_not_fight() {
    let millis = Duration::from_millis;
    for (seed, slow) in (0..size::count(10)).flat_map(|seed| (0..3).map(move |slow| (seed, slow))) {
        let timing = |at| {
            let (heartbeat, election) = if at == slow { (1_500, 2_000) } else { (100, 500) };
            ConsensusConfig {
                heartbeat_interval: millis(heartbeat),
                election_timeout: millis(election),
                ..ConsensusConfig::default()
            }
        };
        let (mut cluster, leader) =
            led(seed, 3, |at| GroupConfig { timing: timing(at), ..config() });
        if leader != slow {
            let to = Some(peer(slow));
            cluster.input(leader, Input::Transfer { request: RequestId(1), to });
            cluster.until("the slow one leads", SECOND, |cluster| cluster.leader() == Some(slow));
        }
        cluster.run(SECOND);
        let term = cluster.hosts[slow].status().term;
        cluster.run(60 * SECOND);
        assert_eq!((cluster.leader(), cluster.hosts[slow].status().term), (Some(slow), term));
        // If the slow leader crashes, it is replaced without waiting for its long timeout.
        cluster.crash(slow);
        cluster.until("another leads", 2 * SECOND, Cluster::is_formed);
    }
}
