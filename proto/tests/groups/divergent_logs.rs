//! Tests scenarios in which merging the logs of two clusters would lose or duplicate commands.

use std::time::Duration;

use mosaik_proto::groups::{Blocked, GroupConfig, Notice, Outcome};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, Command, config},
    deaths::cache,
    restarts::{formed, holds_all, led},
};

const MS: Duration = Duration::from_millis(1);

/// Creates hosts that each lead their own cluster of a cache, and commits `commands[i]` commands on host `i`.
fn rivals(seed: u64, commands: &[usize]) -> (Cluster, Vec<Vec<Command>>) {
    let mut cluster = Cluster::rivals(seed, commands.len(), |_| cache());
    let all = (0..commands.len()).map(|at| cluster.commit_many(at, commands[at])).collect();
    (cluster, all)
}

/// Returns the number of lost commands from every `Superseded` notice.
fn lost(cluster: &Cluster) -> Vec<u64> {
    let of = |notice: &Notice| match notice {
        Notice::Superseded { lost, .. } => Some(*lost),
        _ => None,
    };
    cluster.hosts.iter().flat_map(|host| host.notices.iter().filter_map(of)).collect()
}

#[test]
fn rivals_of_equal_length_do_not_merge() {
    for seed in 0..size::count(20) {
        let (mut cluster, commands) = rivals(seed, &[1, 1]);
        cluster.reunite(10 * SECOND);
        let kept = cluster.leader().unwrap();
        assert_eq!(lost(&cluster), [1], "said, not hidden");
        holds_all(&cluster, &commands[kept]);
        assert_eq!(cluster.hosts[1 - kept].machine.commands(), commands[kept], "nothing is mixed");
    }
}

#[test]
fn rivals_of_different_length_keep_no_false_prefix() {
    for seed in 0..size::count(20) {
        let (mut cluster, commands) = rivals(seed, &[3, 1, 0]);
        cluster.reunite(10 * SECOND);
        assert_eq!(cluster.leader(), Some(1), "the oldest with commands");
        for host in &cluster.hosts {
            assert_eq!(host.machine.commands(), commands[1]);
        }
    }
}

#[test]
fn the_minority_does_not_override_the_majority() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut kept) = formed(seed, 5, |_| config());
        let leader = cluster.leader().unwrap();
        let minority = [leader, (leader + 1) % 5];
        cluster.partition(&minority);
        let doomed = cluster.execute(minority[1]);
        let others = (leader + 2) % 5;
        cluster.until("another leads", 10 * SECOND, |c| {
            (0..5).any(|at| !minority.contains(&at) && c.hosts[at].leads())
        });
        kept.extend(cluster.commit_many(others, 5));
        cluster.run(20 * SECOND);
        assert!(!cluster.committed(minority[1], doomed), "a minority acknowledges nothing");
        cluster.reunite(10 * SECOND);
        holds_all(&cluster, &kept);
    }
}

#[test]
fn a_leader_that_is_cut_off_acknowledges_nothing() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut kept) = formed(seed, 3, |_| config());
        let leader = cluster.leader().unwrap();
        cluster.partition(&[leader]);
        let alone: Vec<_> = (0..3).map(|_| cluster.execute(leader)).collect();
        cluster.until("it says why", 6 * SECOND, |c| {
            let status = c.hosts[leader].status();
            let few = matches!(status.blocked, Some(Blocked::NoQuorum { linked: 1, needed: 2 }));
            !status.online && few
        });
        kept.push(cluster.commit((leader + 1) % 3));
        assert!(alone.iter().all(|command| !cluster.committed(leader, *command)));
        cluster.heal();
        cluster.until("all ends", 40 * SECOND, |cluster| {
            alone.iter().all(|command| cluster.hosts[leader].outcomes.contains_key(command))
        });
        cluster.until("one group", 10 * SECOND, Cluster::is_converged);
        // A command with an unknown outcome may have committed. If so, every member applied it
        // once.
        cluster.run(SECOND);
        kept.extend(alone.iter().filter(|command| cluster.committed(leader, **command)));
        holds_all(&cluster, &kept);
    }
}

#[test]
fn no_quorum_shrinks_after_an_election() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut kept) = formed(seed, 5, |_| config());
        let first = cluster.leader().unwrap();
        let second = (first + 1) % 5;
        // Only `second` gets the entry; then both leaders die, one after the other.
        for other in (0..5).filter(|other| ![first, second].contains(other)) {
            cluster.unlink(first, other);
            cluster.net.cut(first, other);
        }
        let command = cluster.execute(first);
        cluster.run(5 * MS);
        assert!(!cluster.committed(first, command), "two of five");
        cluster.crash(first);
        cluster.until("another leads", 20 * SECOND, Cluster::has_leader);
        kept.push(cluster.commit((first + 2) % 5));
        let leader = (0..5).find(|at| cluster.hosts[*at].is_up() && cluster.hosts[*at].leads());
        cluster.crash(leader.unwrap());
        cluster.until("three of five serve", 20 * SECOND, Cluster::has_leader);
        cluster.run(SECOND);
        holds_all(&cluster, &kept);
    }
}

#[test]
fn commit_and_election_quorums_are_the_same() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::elected(seed, 9, |_| config());
        let mut kept = vec![cluster.commit(0)];
        cluster.run(SECOND);
        let voters: Vec<usize> = (0..9).filter(|at| cluster.is_voter(*at)).collect();
        assert_eq!(voters.len(), 5, "of nine, five vote");
        let leader = cluster.leader().unwrap();
        kept.push(cluster.commit(leader));
        // Two of the five crash while holding the entry. Any new leader must have it.
        let others: Vec<usize> = voters.iter().copied().filter(|at| *at != leader).collect();
        cluster.crash(leader);
        cluster.crash(others[0]);
        cluster.until("another leads", 20 * SECOND, Cluster::has_leader);
        let next = (0..9).find(|at| cluster.hosts[*at].is_up() && cluster.hosts[*at].leads());
        assert!(others.contains(&next.unwrap()), "a learner does not lead");
        cluster.run(SECOND);
        holds_all(&cluster, &kept);
    }
}

#[test]
fn a_member_that_lost_its_vote_cannot_vote() {
    // B votes for C and restarts without its state; then A can reach only B. The invariants check
    // that no term has two leaders.
    for seed in 0..size::count(30) {
        let (mut cluster, kept) = formed(seed, 3, |_| config());
        let a = cluster.leader().unwrap();
        cluster.partition(&[a]);
        let successor =
            |cluster: &Cluster| (0..3).find(|at| *at != a && cluster.hosts[*at].leads());
        cluster.until("another leads", 20 * SECOND, |cluster| successor(cluster).is_some());
        let c = successor(&cluster).unwrap();
        let b = 3 - a - c;
        cluster.crash(b);
        cluster.net.cut(b, c);
        cluster.net.heal(a, b);
        cluster.start(b);
        cluster.run(10 * SECOND);
        assert!(!cluster.hosts[a].leads() && !cluster.hosts[b].leads(), "a vote of two is not one");
        cluster.reunite(20 * SECOND);
        holds_all(&cluster, &kept);
    }
}

#[test]
fn what_is_cut_off_was_never_applied() {
    for seed in 0..size::count(10) {
        let (mut cluster, mut kept) = formed(seed, 3, |_| config());
        let leader = cluster.leader().unwrap();
        cluster.partition(&[leader]);
        let tail: Vec<_> = (0..5).map(|_| cluster.execute(leader)).collect();
        cluster.run(10 * MS);
        let applied = cluster.hosts[leader].machine.commands().to_vec();
        assert!(tail.iter().all(|command| !applied.contains(command)));
        let before = cluster.hosts[leader].status().committed;
        let other = (leader + 1) % 3;
        cluster.until("another leads", 10 * SECOND, |c| {
            (0..3).any(|at| at != leader && c.hosts[at].leads())
        });
        kept.extend(cluster.commit_many(other, 7));
        cluster.reunite(10 * SECOND);
        assert!(cluster.hosts[leader].status().committed >= before);
        assert_eq!(cluster.hosts[leader].machine.commands()[..applied.len()], applied, "a prefix");
        holds_all(&cluster, &kept);
    }
}

#[test]
fn two_ways_to_one_state_give_one_snapshot() {
    // One member replays the log and another starts from a snapshot. Their snapshot digests must
    // match, or one of them would be fenced.
    for seed in 0..size::count(5) {
        let snapshots = || GroupConfig { snapshots: true, ..config() };
        let (mut cluster, mut kept) = formed(seed, 3, |_| snapshots());
        let away = (cluster.leader().unwrap() + 1) % 3;
        cluster.crash(away);
        let at = cluster.leader().unwrap();
        kept.extend(cluster.commit_many(at, 50));
        cluster.start(away);
        cluster.until("one group", 10 * SECOND, Cluster::is_converged);
        holds_all(&cluster, &kept);
        assert!(cluster.hosts.iter().all(|host| {
            host.notices.iter().all(|notice| !matches!(notice, Notice::Diverged { .. }))
        }));
    }
}

#[test]
fn a_joiner_catches_up_under_steady_writes() {
    for seed in 0..size::count(5) {
        let mut cluster = Cluster::without(seed, 4, &[3], |_| config());
        cluster.until("a leader", SECOND, |c| (0..3).any(|at| c.hosts[at].leads()));
        let leader = cluster.leader().unwrap();
        let mut sent = vec![cluster.commit(leader)];
        for round in 0..200 {
            if round == 50 {
                cluster.start(3);
            }
            sent.push(cluster.execute(leader));
            cluster.run(MS);
        }
        cluster.until("it has everything", SECOND, |cluster| {
            sent.iter().all(|command| cluster.hosts[3].machine.commands().contains(command))
        });
    }
}

#[test]
fn voters_that_reconnect_do_not_wait_for_each_other() {
    for seed in 0..size::count(20) {
        let (mut cluster, mut kept) = formed(seed, 3, |_| config());
        let leader = cluster.leader().unwrap();
        let command = cluster.execute(leader);
        cluster.partition(&[leader]);
        cluster.run(MS);
        cluster.heal();
        cluster.until("it is committed", SECOND, |cluster| cluster.committed(leader, command));
        kept.push(command);
        holds_all(&cluster, &kept[..1]);
    }
}

#[test]
fn links_that_come_and_go_leave_one_bond_each() {
    for seed in 0..size::count(10) {
        let (mut cluster, kept) = formed(seed, 3, |_| config());
        for round in 0..40 {
            let (a, b) = [(0, 1), (1, 2), (0, 2)][round % 3];
            cluster.unlink(a, b);
            cluster.run(Duration::from_micros(300 * (seed + 1)));
            cluster.link(a, b);
        }
        cluster.until("all are bonded", SECOND, |cluster| {
            cluster.hosts.iter().all(|host| host.status().bonds.len() == 2)
        });
        cluster.until("one group", 10 * SECOND, Cluster::is_converged);
        holds_all(&cluster, &kept);
    }
}

#[test]
fn a_member_cut_off_from_only_the_leader_does_not_depose_it() {
    for seed in 0..size::count(10) {
        let (mut cluster, leader) = led(seed, 3, |_| config());
        let term = cluster.hosts[leader].status().term;
        let other = (leader + 1) % 3;
        cluster.unlink(leader, other);
        cluster.net.cut(leader, other);
        cluster.run(20 * SECOND);
        assert!(cluster.hosts[leader].leads(), "it continues");
        cluster.heal();
        cluster.run(5 * SECOND);
        assert_eq!(cluster.hosts[leader].status().term, term, "and was not even disturbed");
    }
}

#[test]
fn readers_without_a_writer_are_offline() {
    for seed in 0..size::count(10) {
        let observer = |at: usize| GroupConfig { can_vote: at != 2, ..config() };
        let (mut cluster, kept) = formed(seed, 3, observer);
        assert!(cluster.hosts[2].status().online);
        cluster.crash(0);
        cluster.crash(1);
        cluster.until("it reports that", 6 * SECOND, |cluster| !cluster.hosts[2].status().online);
        assert!(cluster.hosts[2].status().blocked.is_some());
        assert!(kept.iter().all(|command| cluster.hosts[2].machine.commands().contains(command)));
    }
}

#[test]
fn large_commands_that_cross_do_not_wait_for_each_other() {
    for seed in 0..size::count(5) {
        let (mut cluster, leader) = led(seed, 3, |_| config());
        let other = (leader + 1) % 3;
        // Send more than the channels and windows can hold, in both directions.
        let (mut sent, mut rounds) = (vec![], 0);
        while sent.len() < 40 {
            for at in [leader, other] {
                if cluster.is_open(at) {
                    sent.push((at, cluster.execute_many(at, 1_000)));
                }
            }
            cluster.run(Duration::from_micros(100));
            rounds += 1;
            assert!(rounds < 10_000, "windows open again");
        }
        cluster.until("all ends", 20 * SECOND, |cluster| {
            sent.iter().all(|(at, command)| cluster.committed(*at, command + 999))
        });
        let unknown = |outcome: &Outcome| !matches!(outcome, Outcome::Committed { .. });
        assert!(!cluster.hosts.iter().any(|host| host.outcomes.values().any(unknown)));
    }
}
