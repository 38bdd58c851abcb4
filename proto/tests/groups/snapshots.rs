//! Tests log compaction, snapshot transfer, and diverged state machines.

use std::time::Duration;

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, Notice},
    ids::RequestId,
};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
};

/// Returns a configuration that takes a snapshot every few dozen commands.
fn small() -> GroupConfig {
    GroupConfig { snapshots: true, snapshot_after: 3_000, log_tail: 600, digests: true, ..config() }
}

fn durable() -> GroupConfig {
    GroupConfig { durable: true, ..small() }
}

/// Submits commands at a member, one per millisecond.
fn write(cluster: &mut Cluster, at: usize, commands: usize) {
    for _ in 0..commands {
        cluster.execute(at);
        cluster.run(Duration::from_millis(1));
    }
}

/// Returns a group with a first command, in which all members except those in `down` vote.
fn formed(seed: u64, hosts: usize, down: &[usize], of: impl Fn(usize) -> GroupConfig) -> Cluster {
    let mut cluster = Cluster::without(seed, hosts, down, of);
    cluster.until("a leader", 5 * SECOND, Cluster::is_formed);
    let at = cluster.leader().unwrap();
    cluster.execute(at);
    cluster.until("all vote", 5 * SECOND, Cluster::is_settled);
    // The last change of voters may be under way still.
    cluster.run(Duration::from_millis(200));
    cluster
}

/// Submits commands, and checks that every running member has taken a snapshot of several of them.
fn compacted(cluster: &mut Cluster, commands: usize) {
    let at = cluster.leader().unwrap();
    write(cluster, at, commands);
    cluster.until("all have the same", 5 * SECOND, |c| {
        let ended = |(command, by): (&u64, &usize)| *by != at || c.committed(at, *command);
        c.executed.iter().all(ended) && c.is_even() && has_all(c)
    });
    cluster.run(Duration::from_millis(100));
    for host in cluster.hosts.iter().filter(|host| host.is_up()) {
        let taken = host.taken.as_ref().map(|taken| taken.snapshot.commands);
        assert!(taken > Some(10), "a snapshot was taken\n{}", cluster.describe());
    }
}

/// Returns true if every state machine applied each committed command exactly once.
fn has_all(cluster: &Cluster) -> bool {
    cluster.hosts.iter().filter(|host| host.is_up()).all(|host| {
        let committed = cluster.executed.iter().filter(|(c, at)| cluster.committed(**at, **c));
        let mut seen = host.machine.commands().to_vec();
        seen.sort_unstable();
        let all = seen.len();
        seen.dedup();
        assert_eq!(all, seen.len(), "nothing twice");
        committed.into_iter().all(|(command, _)| seen.binary_search(command).is_ok())
    })
}

fn catches_up(cluster: &mut Cluster) {
    cluster.until("all have the same", 30 * SECOND, |c| {
        c.is_formed() && c.is_even() && has_all(c) && !c.hosts[0].machine.commands().is_empty()
    });
}

#[test]
fn grp_41_what_is_compacted_survives_a_restart() {
    for seed in 0..size::count(10) {
        let mut cluster = formed(seed, 3, &[], |_| durable());
        compacted(&mut cluster, 120);
        assert!(cluster.hosts.iter().all(|host| host.disk.copy().unwrap().snapshot().is_some()));
        let before = cluster.hosts[0].machine.commands().to_vec();
        cluster.restart_all(0..3);
        catches_up(&mut cluster);
        // The state machine asserts that no command is repeated or skipped.
        assert_eq!(cluster.hosts[1].machine.commands()[..before.len()], before);
        assert!(cluster.hosts.iter().all(|host| host.machine.installed == 1), "from the store");
        let leader = cluster.leader().unwrap();
        write(&mut cluster, leader, 60);
        catches_up(&mut cluster);
    }
}

#[test]
fn grp_43_a_new_member_gets_compacted_state() {
    let mut shared = 0;
    for (seed, of) in
        (0..size::count(20)).map(|seed| (seed, if seed % 2 == 0 { small } else { durable }))
    {
        let mut cluster = formed(seed, 4, &[3], |_| of());
        cluster.stop_autopilot();
        compacted(&mut cluster, 100);
        cluster.hosts.iter_mut().for_each(|host| host.ballast = 1_200_000);
        // The next snapshot is a large one.
        compacted(&mut cluster, 60);
        cluster.start(3);
        catches_up(&mut cluster);
        assert_eq!(cluster.hosts[3].machine.installed, 1, "one snapshot is enough");
        let served = cluster.hosts.iter().filter(|host| host.served > 0).count();
        shared += usize::from(served > 1);
        cluster.until("it votes", 5 * SECOND + PROBATION, Cluster::is_settled);
        // The new member can lead and serve requests.
        cluster.execute(3);
        catches_up(&mut cluster);
    }
    assert!(shared >= size::pick(2, 16), "only {shared} times more than one member served");
}

#[test]
fn grp_40_a_fetch_ends_though_the_log_grows_meanwhile() {
    for seed in 0..size::count(5) {
        let mut cluster = formed(seed, 4, &[3], |_| small());
        cluster.hosts.iter_mut().for_each(|host| host.ballast = 6_000_000);
        compacted(&mut cluster, 100);
        // The fetch takes several round trips, and the log grows enough for a new snapshot during
        // each.
        let trip = Duration::from_millis(20);
        cluster.delay = (trip, trip);
        cluster.start(3);
        let leader = cluster.leader().unwrap();
        let mut waited = Duration::ZERO;
        while cluster.hosts[3].machine.installed == 0 {
            assert!(waited < 3 * SECOND, "it keeps restarting\n{}", cluster.describe());
            cluster.execute(leader);
            cluster.run(Duration::from_micros(200));
            waited += Duration::from_micros(200);
        }
        catches_up(&mut cluster);
        assert_eq!(cluster.hosts[3].machine.installed, 1, "one snapshot is enough");
    }
}

#[test]
fn a_source_that_dies_in_the_middle_is_replaced() {
    for seed in 0..size::count(20) {
        let mut cluster = formed(seed, 5, &[4], |_| small());
        cluster.hosts.iter_mut().for_each(|host| host.ballast = 1_500_000);
        compacted(&mut cluster, 100);
        cluster.start(4);
        let begun =
            |c: &Cluster| c.hosts[4].fetched.as_ref().is_some_and(|(_, bytes)| !bytes.is_empty());
        cluster.until("it fetches", 5 * SECOND, begun);
        let leader = cluster.leader().unwrap();
        let dies = if seed % 2 == 0 { leader } else { (leader + 1) % 4 };
        cluster.crash(dies);
        cluster.until("it has the rest from others", 20 * SECOND, |c| {
            c.hosts[4].machine.installed > 0
        });
        cluster.until("they agree", 20 * SECOND, |c| c.is_even() && has_all(c));
    }
}

/// The leader dies while one of the two survivors lacks most of the log. That member still votes,
/// and catches up.
#[test]
fn who_fetches_still_votes() {
    for seed in 0..size::count(10) {
        let mut cluster = formed(seed, 3, &[], |_| durable());
        let leader = cluster.leader().unwrap();
        let (late, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.crash(late);
        cluster.hosts.iter_mut().for_each(|host| host.ballast = 1_500_000);
        cluster.until("they continue", 5 * SECOND, |c| c.hosts[leader].leads());
        compacted(&mut cluster, 150);
        cluster.start(late);
        cluster.until("it fetches", 5 * SECOND, |c| c.hosts[late].fetched.is_some());
        cluster.crash(leader);
        cluster.until("the other leads", 10 * SECOND, |c| c.hosts[other].leads());
        cluster.until("they agree", 20 * SECOND, |c| c.is_even() && has_all(c));
        cluster.execute(late);
        cluster.until("it is received", 10 * SECOND, |c| c.is_even() && has_all(c));
    }
}

#[test]
fn grp_45_a_member_that_serves_wrong_bytes_is_not_believed() {
    for seed in 0..size::count(10) {
        let mut cluster = formed(seed, 4, &[3], |_| small());
        cluster.hosts.iter_mut().for_each(|host| host.ballast = 1_200_000);
        compacted(&mut cluster, 100);
        let leader = cluster.leader().unwrap();
        cluster.hosts[(leader + 1) % 3].lies = true;
        cluster.start(3);
        catches_up(&mut cluster);
        assert_eq!(cluster.hosts[3].machine.installed, 1, "nothing wrong was installed");
    }
}

/// Members of a cluster with a short log meet a cluster whose longer log has been compacted.
#[test]
fn a_short_history_gives_way_to_a_compacted_one() {
    for seed in 0..size::count(10) {
        let mut cluster = Cluster::apart(seed, 5, |_| small());
        cluster.join(&[0, 1, 2]);
        cluster.join(&[3, 4]);
        cluster.until("two leaders", 20 * SECOND, |c| {
            let leads = |side: [usize; 2]| side.iter().any(|at| c.hosts[*at].leads());
            (leads([0, 1]) || c.hosts[2].leads()) && leads([3, 4])
        });
        let long = (0..3).find(|at| cluster.hosts[*at].leads()).unwrap();
        write(&mut cluster, long, 100);
        cluster.run(SECOND);
        cluster.heal();
        catches_up(&mut cluster);
        assert!(cluster.hosts[3].machine.installed > 0);
        assert_eq!(cluster.hosts[3].lineage(), cluster.hosts[0].lineage());
    }
}

/// A retried command is not applied again if a snapshot already covers it.
#[test]
fn sessions_are_part_of_snapshots() {
    for seed in 0..size::count(10) {
        let mut cluster = formed(seed, 3, &[], |_| durable());
        let leader = cluster.leader().unwrap();
        let late = (leader + 1) % 3;
        // The member forwards commands, but does not learn their outcome.
        cluster.commit(late);
        let sent: Vec<_> = (0..5).map(|_| cluster.execute(late)).collect();
        cluster.run(Duration::from_micros(2_500));
        cluster.partition(&[late]);
        cluster.until("they continue", 10 * SECOND, |c| {
            (0..3).any(|at| at != late && c.hosts[at].leads())
        });
        let leader = (0..3).find(|at| *at != late && cluster.hosts[*at].leads()).unwrap();
        write(&mut cluster, leader, 150);
        cluster.run(SECOND);
        cluster.heal();
        catches_up(&mut cluster);
        cluster.until("its commands are committed", 10 * SECOND, |c| {
            sent.iter().all(|command| c.committed(late, *command))
        });
        catches_up(&mut cluster);
    }
}

fn many(cluster: &mut Cluster, at: usize) {
    for _ in 0..30 {
        cluster.execute_many(at, 200);
        cluster.run(Duration::from_millis(20));
    }
    cluster.run(2 * SECOND);
}

fn is_fenced(cluster: &Cluster, at: usize) -> bool {
    matches!(cluster.hosts[at].status().blocked, Some(Blocked::Fenced(_)))
}

/// Makes the state machine of one member, chosen from the leader's index, skip a command. Checks
/// that the member is fenced after many more commands, and returns it.
fn diverged(seed: u64, choose: fn(usize) -> usize) -> (Cluster, usize) {
    let mut cluster = formed(seed, 3, &[], |_| small());
    let leader = cluster.leader().unwrap();
    let astray = choose(leader);
    cluster.hosts[astray].machine.strays = true;
    cluster.execute(leader);
    cluster.run(SECOND);
    cluster.hosts[astray].machine.strays = false;
    many(&mut cluster, leader);
    assert!(is_fenced(&cluster, astray));
    (cluster, astray)
}

#[test]
fn grp_48_a_follower_that_went_astray_is_fenced() {
    for seed in 0..size::count(4) {
        let (cluster, astray) = diverged(seed, |leader| (leader + 1) % 3);
        let told = |notice: &Notice| matches!(notice, Notice::Diverged { .. });
        assert!(cluster.hosts[astray].notices.iter().any(told));
        assert!((0..3).all(|at| at == astray || !is_fenced(&cluster, at)));
    }
}

#[test]
fn grp_48_a_leader_that_went_astray_is_fenced_and_hands_over() {
    for seed in 0..size::count(4) {
        let (cluster, leader) = diverged(seed, |leader| leader);
        let next = cluster.leader().unwrap();
        assert!(next != leader && !is_fenced(&cluster, next));
        assert_eq!(cluster.hosts[leader].status().leader, Some(peer(next)), "it follows");
    }
}

#[test]
fn grp_48_equal_states_are_left_alone() {
    let mut cluster = formed(1, 3, &[], |_| small());
    let leader = cluster.leader().unwrap();
    many(&mut cluster, leader);
    assert!((0..3).all(|at| !is_fenced(&cluster, at)));
}

/// GRP-49: without snapshots the log is never compacted, and new members replay it.
#[test]
fn grp_49_a_log_that_cannot_be_compacted_is_replayed() {
    let mut cluster = formed(3, 4, &[3], |_| GroupConfig { snapshots: false, ..small() });
    let leader = cluster.leader().unwrap();
    write(&mut cluster, leader, 200);
    cluster.start(3);
    catches_up(&mut cluster);
    assert!(cluster.hosts.iter().all(|host| host.taken.is_none()));
    assert_eq!(cluster.hosts[3].machine.installed, 0);
}

/// GRP-47: while a snapshot is being installed, a new leader sends the log entries that it covers.
#[test]
fn grp_47_nothing_is_handed_over_while_a_snapshot_is_installed() {
    for seed in 0..size::count(10) {
        let tail = |at| if at == 1 { 1_000_000 } else { 600 };
        let member = |at| GroupConfig { log_tail: tail(at), ..small() };
        let mut cluster = formed(seed, 3, &[], member);
        let leader = cluster.leader().unwrap();
        let (request, to) = (RequestId(1), Some(peer(0)));
        cluster.input(leader, Input::Transfer { request, to });
        cluster.until("the first leads", 5 * SECOND, |c| c.hosts[0].leads());
        cluster.partition(&[2]);
        write(&mut cluster, 0, 100);
        cluster.hosts[2].slow = 20 * SECOND;
        cluster.heal();
        cluster.until("it fetches", 5 * SECOND, |c| c.hosts[2].fetched.is_some());
        cluster.run(Duration::from_millis(200));
        cluster.crash(0);
        cluster.until("the second leads", 10 * SECOND, |c| c.hosts[1].leads());
        write(&mut cluster, 1, 10);
        cluster.until("they agree", 60 * SECOND, |c| c.is_even() && has_all(c));
        assert_eq!(cluster.hosts[2].machine.installed, 1);
    }
}
