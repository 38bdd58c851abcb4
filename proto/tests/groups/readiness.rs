//! Tests that a member is online, usable and redundant only when that is true.

use std::time::Duration;

use mosaik_proto::{
    groups::{AdminInput, Blocked, GroupConfig, Input, OperatorError, Output, StoreFault},
    ids::RequestId,
};

use crate::{
    SECOND,
    cluster::{Cluster, peer},
    restarts::{durable, led},
};

const MILLISECOND: Duration = Duration::from_millis(1);

/// Returns three durable voters, their leader and the two followers.
fn three(seed: u64, config: fn() -> GroupConfig) -> (Cluster, usize, usize, usize) {
    let (mut cluster, leader) = led(seed, 3, |_| config());
    cluster.until("redundant", 5 * SECOND, |c| (0..3).all(|at| tolerates(c, at) == 1));
    (cluster, leader, (leader + 1) % 3, (leader + 2) % 3)
}

fn tolerates(cluster: &Cluster, at: usize) -> usize {
    cluster.hosts[at].status().tolerates
}

fn is_online(cluster: &Cluster, at: usize) -> bool {
    cluster.hosts[at].status().online
}

fn blocked(cluster: &Cluster, at: usize) -> Option<Blocked> {
    cluster.hosts[at].status().blocked.clone()
}

fn check(cluster: &mut Cluster, at: usize) -> Result<(), OperatorError> {
    let before = cluster.replies(at).len();
    cluster.input(at, AdminInput::CheckRedundancy(RequestId(before as u64)));
    cluster.until("the check ends", 3 * SECOND, |c| c.replies(at).len() > before);
    cluster.replies(at)[before].1.clone()
}

fn lacks(voter: usize) -> Result<(), OperatorError> {
    Err(OperatorError::NotRedundant { voters: 3, missing: vec![peer(voter)] })
}

#[test]
fn grp_71_a_member_that_needs_a_snapshot_is_online_only_with_the_log_after_it() {
    let small =
        || GroupConfig { snapshots: true, snapshot_after: 3_000, log_tail: 600, ..durable() };
    for (seed, restarts) in [(0, true), (1, false), (2, true), (3, false)] {
        let (mut cluster, leader, late, _) = three(seed, small);
        if restarts {
            cluster.crash(late)
        } else {
            cluster.partition(&[late])
        }
        cluster.commit_many(leader, 70);
        let all = cluster.hosts[leader].dispatched().0;
        let taken = cluster.hosts[leader].taken.as_ref().unwrap().snapshot.commands;
        assert!(taken < all, "the log continues after the snapshot");
        if restarts {
            cluster.start(late)
        } else {
            cluster.heal()
        }
        cluster.until("online", 5 * SECOND, |c| is_online(c, late));
        assert_eq!(cluster.hosts[late].status().committed.0, all);
    }
}

#[test]
fn grp_71_a_member_whose_messages_queue_up_goes_offline() {
    let (mut cluster, leader, slow, _) = three(1, durable);
    let mut acknowledged = Vec::new();
    // Messages keep arriving, each a little later than the one before.
    for round in 1..=100 {
        cluster.queueing.insert(slow, 150 * round * MILLISECOND);
        cluster.commit(leader);
        acknowledged.push((cluster.now, cluster.hosts[leader].dispatched().0));
        cluster.run(200 * MILLISECOND);
        let old = acknowledged.iter().rfind(|(at, _)| cluster.now.since(*at) > 10 * SECOND);
        let has = cluster.hosts[slow].dispatched().0;
        assert!(!is_online(&cluster, slow) || old.is_none_or(|(_, index)| has >= *index));
    }
    assert_eq!(blocked(&cluster, slow), Some(Blocked::Lagging));
    assert_eq!(tolerates(&cluster, leader), 0);
    cluster.queueing.clear();
    cluster.until("caught up", 30 * SECOND, |c| is_online(c, slow) && tolerates(c, leader) == 1);
}

#[test]
fn grp_71_a_member_that_was_paused_does_not_trust_the_messages_that_waited() {
    let (mut cluster, leader, paused, _) = three(1, durable);
    cluster.run(5 * SECOND);
    cluster.paused.insert(paused);
    cluster.commit(leader);
    cluster.run(14 * SECOND);
    // It reads what has waited, but no response to its probe arrives.
    cluster.paused = (0..3).filter(|host| *host != paused).collect();
    cluster.run(SECOND / 10);
    assert!(!is_online(&cluster, paused), "{}", cluster.describe());
    cluster.paused.clear();
    cluster.until("it is online again", 5 * SECOND, |cluster| is_online(cluster, paused));
}

#[test]
fn grp_71_a_leader_that_was_paused_does_not_trust_its_successors_old_messages() {
    for seed in 0..4 {
        let (mut cluster, paused, other, _) = three(seed, durable);
        cluster.run(5 * SECOND);
        cluster.paused.insert(paused);
        cluster.run(3 * SECOND);
        cluster.commit(other);
        cluster.paused = (0..3).collect();
        cluster.run(14 * SECOND);
        cluster.paused.remove(&paused);
        cluster.run(SECOND / 10);
        assert!(!is_online(&cluster, paused), "{}", cluster.describe());
        cluster.paused.clear();
        cluster.until("it is online again", 5 * SECOND, |cluster| is_online(cluster, paused));
    }
}

#[test]
fn grp_71_a_member_whose_state_machine_is_stuck_goes_offline() {
    let (mut cluster, leader, stuck, _) = three(2, durable);
    cluster.hosts[stuck].is_stuck = true;
    cluster.commit(leader);
    cluster.until("offline", 7 * SECOND, |c| blocked(c, stuck) == Some(Blocked::Lagging));
    let barrier = cluster.hosts[stuck].reports.drain(..).find_map(|report| match report {
        Output::Barrier(barrier) => Some(barrier),
        _ => None,
    });
    cluster.input(stuck, Input::BarrierReached(barrier.unwrap()));
    cluster.until("online", SECOND, |c| is_online(c, stuck));
}

#[test]
fn grp_72_a_member_whose_disk_hangs_is_offline_and_does_not_lead() {
    for leads in [false, true] {
        let (mut cluster, leader, follower, other) = three(3, durable);
        let hung = if leads { leader } else { follower };
        cluster.hosts[hung].disk.is_hung = true;
        cluster.commit(other);
        cluster.until("offline", 5 * SECOND, |c| blocked(c, hung) == Some(Blocked::StoreStalled));
        cluster.until("the others know", 2 * SECOND, |c| {
            (0..3).all(|at| tolerates(c, at) == 0) && !c.hosts[hung].leads() && is_online(c, other)
        });
        cluster.commit(other);
        cluster.hosts[hung].disk.is_hung = false;
        cluster.until("recovered", 2 * SECOND, |c| is_online(c, hung) && tolerates(c, other) == 1);
        let stored = |c: &Cluster| c.hosts[hung].status().durable == c.hosts[other].log.index();
        cluster.until("the status shows the late writes", SECOND, stored);
    }
}

#[test]
fn grp_72_a_former_leader_is_not_counted_while_its_news_waits_behind_a_backlog() {
    let (mut cluster, former, slow, next) = three(1, durable);
    for round in 1..=40 {
        cluster.queueing.insert(slow, 150 * round * MILLISECOND);
        cluster.commit(former);
        cluster.run(200 * MILLISECOND);
    }
    // Only the former leader's channel stays congested.
    cluster.queueing.clear();
    cluster.input(former, Input::Transfer { request: RequestId(1), to: Some(peer(next)) });
    cluster.until("a new leader", 5 * SECOND, |c| {
        c.hosts[slow].status().leader == Some(peer(next)) && is_online(c, slow)
    });
    cluster.run(2 * SECOND);
    assert_eq!((tolerates(&cluster, slow), tolerates(&cluster, next)), (0, 1));
    cluster.until("the backlog has passed", 20 * SECOND, |c| tolerates(c, slow) == 1);
}

#[test]
fn grp_72_a_voter_with_a_failed_disk_or_state_machine_is_not_counted() {
    let full = Input::StoreFailed(StoreFault::Failed("no space left on device".into()));
    let failed = Input::MachineFailed { at: Default::default(), what: "a panic".into() };
    for fault in [full, failed] {
        let (mut cluster, _, faulty, other) = three(4, durable);
        cluster.hosts[faulty].disk.is_hung = matches!(fault, Input::StoreFailed(_));
        cluster.input(faulty, fault);
        cluster.until("all know", SECOND, |c| (0..3).all(|at| tolerates(c, at) == 0));
        assert_eq!(check(&mut cluster, other), lacks(faulty));
    }
}

#[test]
fn grp_73_a_check_finds_faults_that_an_idle_group_does_not_show() {
    let (mut cluster, leader, faulty, other) = three(5, durable);
    for at in [leader, other] {
        assert_eq!(check(&mut cluster, at), Ok(()));
        cluster.hosts[faulty].disk.is_hung = true;
        assert_eq!(check(&mut cluster, at), lacks(faulty));
        cluster.hosts[faulty].disk.is_hung = false;
        assert_eq!(check(&mut cluster, at), Ok(()));
        // A killed process looks the same until its connection times out.
        cluster.paused.insert(faulty);
        assert_eq!((tolerates(&cluster, at), check(&mut cluster, at)), (1, lacks(faulty)));
        cluster.paused.clear();
    }
}

#[test]
fn grp_73_before_the_first_command_a_check_counts_the_writers() {
    for (writers, redundant) in [(3, true), (2, false)] {
        let config = |at| GroupConfig { can_vote: at < writers, ..durable() };
        let mut cluster = Cluster::elected(7, 4, config);
        cluster.until("online", 5 * SECOND, |c| (0..4).all(|at| is_online(c, at)));
        assert_eq!(check(&mut cluster, 3).is_ok(), redundant);
    }
}

#[test]
fn grp_38_reads_fail_on_the_losing_side_of_a_split_brain() {
    let mut cluster = Cluster::rivals(8, 2, |_| durable());
    (0..2).for_each(|at| _ = cluster.commit(at));
    cluster.heal();
    cluster.until("one stops", 10 * SECOND, |c| matches!(blocked(c, 0), Some(Blocked::Stopped(_))));
    (0..2).for_each(|at| cluster.input(at, Input::Read(1)));
    cluster.run(SECOND);
    assert_eq!([0, 1].map(|at| cluster.hosts[at].reads[&1]), [None, Some(1)]);
}
