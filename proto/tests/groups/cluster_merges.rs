//! Tests what happens when separately bootstrapped clusters meet, with scenarios from the model.

use std::time::Duration;

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Notice, Outcome, Rejection},
    raft::Founders,
};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
    deaths::cache,
};

fn superseded(cluster: &Cluster, at: usize) -> Option<u64> {
    cluster.hosts[at].notices.iter().find_map(|notice| match notice {
        Notice::Superseded { lost, .. } => Some(*lost),
        _ => None,
    })
}

#[test]
fn grp_12_two_provisional_lineages_meet_both_growing() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::rivals(seed, 2, |_| cache());
        let mut commands = Vec::new();
        for at in [0, 0, 1] {
            commands.push(cluster.commit(at));
        }
        cluster.heal();
        cluster.until("one leader", SECOND, Cluster::is_formed);
        assert_eq!(cluster.leader(), Some(1), "the older");
        let discarded =
            |it: &Notice| matches!(it, Notice::WritesDiscarded { through, .. } if *through == 2);
        assert!(cluster.hosts[0].notices.iter().any(discarded));
        assert_eq!(superseded(&cluster, 0), Some(2));
        assert_eq!(superseded(&cluster, 1), None);
        cluster.until("both vote and hold the same", SECOND + PROBATION, Cluster::is_converged);
        assert_eq!(cluster.hosts[0].machine.commands(), &commands[2..]);
    }
}

#[test]
fn grp_12_a_lone_diskless_loser_keeps_its_writes() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::rivals(seed, 2, |_| config());
        let commands = [0, 1].map(|at| cluster.commit(at));
        cluster.heal();
        cluster.run(200 * SECOND);
        assert!(matches!(cluster.hosts[0].status().blocked, Some(Blocked::Stopped(_))));
        for (host, command) in cluster.hosts.iter().zip(commands) {
            assert_eq!(host.machine.commands(), [command]);
        }
        cluster.commit(1);
    }
}

#[test]
fn grp_14_a_cache_that_loses_a_split_brain_rejoins() {
    for (seed, durable) in (0..size::count(10)).flat_map(|seed| [(seed, false), (seed, true)]) {
        let mut cluster = Cluster::apart(seed, 5, |_| GroupConfig { durable, ..cache() });
        cluster.join(&[0, 1, 2]);
        cluster.join(&[3, 4]);
        cluster.run(10 * SECOND);
        let kept = cluster.commit(0);
        cluster.commit(3);
        cluster.run(SECOND);
        let discarded = cluster.hosts[3].log.index();
        cluster.reunite(10 * SECOND);
        assert!(cluster.hosts.iter().all(|host| host.machine.commands() == [kept]));
        assert!(cluster.hosts[0].log.index() > discarded, "tokens keep rising");
    }
}

#[test]
fn provisional_with_commands_meets_established() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::apart(seed, 3, |_| cache());
        cluster.join(&[0, 1]);
        cluster.until("two lineages", 10 * SECOND, |cluster| {
            cluster.hosts.iter().all(|host| host.status().leader.is_some())
        });
        let kept = cluster.commit(0);
        cluster.until("two voters", SECOND, |cluster| cluster.hosts[0].status().voters.len() == 2);
        cluster.commit_many(2, 5);
        cluster.reunite(SECOND);
        assert_eq!(cluster.hosts[2].machine.commands(), &[kept]);
        assert_eq!(superseded(&cluster, 2), Some(5));
    }
}

#[test]
fn grp_10_an_uncommitted_command_yields_to_acknowledged_ones() {
    // A bootstraps with B as a learner. The command and the change to {A, B} are appended but not
    // committed. B restarts in isolation and bootstraps, so only B's cluster has acknowledged
    // commands.
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::elected(seed, 2, |_| config());
        cluster.run(Duration::from_millis(50));
        let (a, b) = (cluster.leader().unwrap(), 1 - cluster.leader().unwrap());
        let command = cluster.execute(a);
        cluster.crash(b);
        cluster.net.cut(0, 1);
        cluster.strangers.insert((0, 1));
        cluster.start(b);
        let apart = |cluster: &Cluster| cluster.hosts[b].leads();
        cluster.until("the other founds", 10 * SECOND, apart);
        cluster.commit_many(b, 3);
        cluster.reunite(10 * SECOND);
        assert_eq!(cluster.leader(), Some(b));
        cluster.outcome_within(a, command, 40 * SECOND);
        assert!(!cluster.committed(a, command));
        assert_eq!(cluster.hosts[a].machine.commands().len(), 3);
    }
}

#[test]
fn grp_10_an_uncommitted_command_yields_before_the_other_leader_is_connected() {
    let founded = |_| GroupConfig { durable: true, founders: Founders::Count(2), ..config() };
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::apart(seed, 3, founded);
        cluster.crash(2);
        cluster.join(&[0, 1]);
        cluster.until("a leader", 10 * SECOND, Cluster::has_leader);
        cluster.run(SECOND);
        let (a, b) = (cluster.leader().unwrap(), 1 - cluster.leader().unwrap());
        // The command and the change to {A, B} reach A's log only.
        let command = cluster.execute(a);
        let appended = |cluster: &Cluster| cluster.hosts[a].status().voters.len() == 2;
        cluster.until("the command is appended", SECOND, appended);
        cluster.crash(b);
        cluster.partition(&[a]);
        cluster.start(2);
        cluster.until("a second leader", 100 * SECOND, |cluster| cluster.hosts[2].leads());
        cluster.start(b);
        cluster.join(&[b, 2]);
        cluster.run(10 * SECOND);
        let kept = cluster.commit_many(2, 3);
        // A sees that B has started over, which would make A alone a quorum (RAFT-09).
        cluster.join(&[a, b]);
        cluster.run(5 * SECOND);
        assert!(!cluster.committed(a, command), "seed {seed}");
        cluster.reunite(10 * SECOND);
        assert_eq!(cluster.hosts[a].machine.commands(), kept, "seed {seed}");
    }
}

#[test]
fn grp_10_a_command_does_not_yield_to_an_empty_lineage_that_its_leader_has_joined() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::apart(seed, 3, |_| config());
        cluster.join(&[0, 1]);
        cluster.until("two lineages", 10 * SECOND, |cluster| {
            cluster.hosts.iter().all(|host| host.status().leader.is_some())
        });
        cluster.run(SECOND);
        let a = usize::from(cluster.hosts[1].leads());
        let b = 1 - a;
        // B stores the command, but does not learn that it is committed.
        let command = cluster.execute(a);
        cluster.until("it is committed", SECOND, |cluster| cluster.committed(a, command));
        cluster.crash(a);
        cluster.partition(&[b]);
        cluster.start(a);
        cluster.join(&[a, 2]);
        cluster.run(10 * SECOND);
        assert_eq!(cluster.hosts[a].status().leader, Some(peer(2)));
        cluster.join(&[a, b]);
        cluster.run(5 * SECOND);
        assert_eq!(cluster.hosts[b].machine.commands(), &[command], "seed {seed}");
    }
}

#[test]
fn grp_13_a_follower_keeps_a_first_command_of_whose_commit_it_has_not_heard() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::elected(seed, 2, |_| config());
        cluster.run(SECOND);
        let a = cluster.leader().unwrap();
        let b = 1 - a;
        let command = cluster.execute(a);
        cluster.until("it is committed", SECOND, |cluster| cluster.committed(a, command));
        cluster.crash(a);
        cluster.net.cut(0, 1);
        cluster.strangers.insert((0, 1));
        cluster.start(a);
        cluster.until("the other founds", 10 * SECOND, |cluster| cluster.hosts[a].leads());
        cluster.commit(a);
        cluster.heal();
        cluster.run(10 * SECOND);
        assert_eq!(cluster.hosts[b].machine.commands(), &[command], "seed {seed}");
    }
}

#[test]
fn command_in_flight_when_rivals_meet() {
    for seed in 0..100 {
        let mut cluster = Cluster::lonely(seed, 3);
        cluster.join(&[0, 1]);
        cluster.run(Duration::from_millis(seed % 5));
        let commands: Vec<_> = (0..3).map(|at| cluster.execute(at)).collect();
        cluster.run(Duration::from_micros(200 * (seed % 20)));
        cluster.reunite(10 * SECOND);
        for (at, command) in commands.into_iter().enumerate() {
            cluster.outcome_within(at, command, 40 * SECOND);
            // The outcome is reported before the state machine applies the command.
            cluster.run(Duration::from_millis(10));
            let kept = cluster.hosts[at].machine.commands().contains(&command);
            let excused = (0..3).any(|at| superseded(&cluster, at).is_some());
            assert!(kept || excused || !cluster.committed(at, command), "seed {seed}");
        }
    }
}

#[test]
fn chain_of_three_lineages_voter_away() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::lonely(seed, 4);
        cluster.stop_autopilot();
        cluster.join(&[0, 1]);
        cluster.until("one follows", SECOND, |c| c.hosts[0].lineage() == c.hosts[1].lineage());
        cluster.partition(&[1]);
        cluster.commit_many(2, 2);
        cluster.join(&[0, 2]);
        cluster.until("the next", SECOND, |c| c.hosts[0].lineage() == c.hosts[2].lineage());
        cluster.reunite(10 * SECOND);
    }
}

#[test]
fn founder_dies_inside_first_change() {
    for (seed, hosts) in (0..size::count(30)).flat_map(|seed| [(seed, 2), (seed, 3), (seed, 4)]) {
        let mut cluster = Cluster::elected(seed, hosts, |_| config());
        if hosts == 4 {
            cluster.stop_autopilot();
        }
        let founder = cluster.leader().unwrap();
        cluster.execute(founder);
        cluster.run(Duration::from_micros(300 * (seed % 12)));
        cluster.restart_all([founder]);
        cluster.until("a leader again", 30 * SECOND, Cluster::is_formed);
        cluster.commit((founder + 1) % hosts);
        cluster.until("everybody votes", 10 * SECOND + PROBATION, Cluster::is_converged);
    }
}

#[test]
fn empty_group_founder_never_returns() {
    for seed in 0..size::count(30) {
        let mut cluster = Cluster::elected(seed, 3, |_| GroupConfig { durable: true, ..config() });
        let founder = cluster.leader().unwrap();
        cluster.crash(founder);
        cluster.until("a leader again", 10 * SECOND, |cluster| {
            cluster.leader().is_some() && cluster.is_formed()
        });
        cluster.commit((founder + 1) % 3);
        cluster.wipe(founder);
        cluster.start(founder);
        cluster.until("everybody votes", 10 * SECOND, Cluster::is_converged);
    }
}

#[test]
fn founders_three_with_two_present_refuses() {
    let founders = Founders::Count(3);
    let mut cluster =
        Cluster::apart(3, 3, |_| GroupConfig { founders: founders.clone(), ..config() });
    cluster.join(&[0, 1]);
    cluster.until("a leader", 10 * SECOND, Cluster::has_leader);
    let leader = cluster.leader().unwrap();
    assert_eq!(cluster.hosts[leader].status().blocked, Some(Blocked::Founders));
    let refused = cluster.execute(leader);
    let outcome = cluster.outcome_within(leader, refused, 40 * SECOND);
    assert_eq!(outcome, Outcome::Rejected(Rejection::Founders));
    cluster.heal();
    cluster.until("all follow", 5 * SECOND, |cluster| {
        cluster.is_formed() && cluster.hosts[cluster.leader().unwrap()].status().online
    });
    cluster.commit(leader);
    cluster.until("everybody votes", SECOND, Cluster::is_converged);
    let _ = peer(0);
}

#[test]
fn grp_12_a_history_that_was_handed_on_does_not_yield() {
    // A sole in-memory voter leaves and hands over, from {0} to {1}. Its acknowledged commands must
    // survive meeting any other cluster.
    let mut handed_on = 0;
    for seed in 0..100 {
        let mut cluster = Cluster::lonely(seed, 3);
        let kept: Vec<_> = cluster.commit_many(0, 3);
        cluster.commit_many(2, 9);
        cluster.join(&[0, 1]);
        // Depending on the seed, it leaves before the other host is known, is a learner, or votes.
        cluster.run(Duration::from_micros(seed * 200));
        let alone = cluster.hosts[0].status().voters.len() == 1;
        cluster.leave(0, 5 * SECOND);
        if !alone || cluster.hosts[1].machine.commands() != kept {
            continue;
        }
        handed_on += 1;
        cluster.until("the heir leads", 10 * SECOND, |cluster| cluster.hosts[1].leads());
        cluster.heal();
        cluster.until("one group", 10 * SECOND, |cluster| {
            cluster.hosts[2].lineage() == cluster.hosts[1].lineage()
        });
        assert_eq!((superseded(&cluster, 1), superseded(&cluster, 2)), (None, Some(9)));
    }
    assert!(handed_on > 10, "only {handed_on} were");
}
