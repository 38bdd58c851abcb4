//! Tests storage that is lost, copied or rolled back, and members that return with a new replica
//! id.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    groups::{Blocked, GroupConfig, Input, Notice, OperatorError, Outcome, Rejection, StoreFault},
    ids::RequestId,
    internal::LOST_STORE,
    limits,
    raft::StorageId,
};
use mosaik_testkit::size;

use crate::{
    PROBATION, SECOND,
    cluster::{Cluster, config, peer},
    restarts::{durable, formed, formed_alone, holds_all, settles},
};

/// GRP-18: boot numbers reveal a rolled-back store once it meets a member that saw a later start,
/// and its replica id is then never used again. A vote cast before that is a documented limitation.
#[test]
fn rolled_back_replica_votes_again() {
    for seed in 0..size::count(20) {
        let (mut cluster, _) = formed(seed, 3, |_| durable());
        let copy = cluster.hosts[0].disk.copy();
        cluster.restart_all([0]);
        cluster.until("it serves", 10 * SECOND, Cluster::is_settled);
        // The members that saw that start are unreachable, and the host meets one that did not.
        cluster.partition(&[0]);
        cluster.restart_from(0, copy);
        cluster.run(3 * SECOND);
        assert!(cluster.hosts[0].notices.is_empty(), "nobody knows yet");
        cluster.heal();
        cluster.until("it recreates its store", 10 * SECOND, |cluster| {
            cluster.hosts[0].notices.iter().any(|n| matches!(n, Notice::RolledBack(_)))
        });
        cluster.until("it is refilled", 10 * SECOND, Cluster::is_settled);
    }
}

/// A current copy of a store is accepted like the original, because its next start has a higher
/// boot number.
#[test]
fn copy_of_running_store() {
    let (mut cluster, commands) = formed(3, 3, |_| durable());
    let copy = cluster.hosts[0].disk.copy();
    cluster.restart_from(0, copy);
    cluster.until("it serves", 10 * SECOND, Cluster::is_settled);
    assert!(cluster.hosts.iter().all(|host| host.notices.is_empty()));
    holds_all(&cluster, &commands);
}

/// GRP-19: a damaged store is never reused. Its replacement has a new replica id and records that
/// it had a predecessor.
#[test]
fn grp_19_a_damaged_store_is_recreated() {
    for seed in 0..size::pick(3, 20) {
        let (mut cluster, commands) = formed(seed, 3, |_| durable());
        let at = (seed % 3) as usize;
        let replica = cluster.hosts[at].status().replica;
        cluster.input(at, Input::StoreFailed(StoreFault::Damaged("a bit changed".into())));
        let blocked = cluster.hosts[at].status().blocked.clone();
        assert!(matches!(blocked, Some(Blocked::StoreFailed(_))), "{blocked:?}");
        cluster.until("it is refilled", 10 * SECOND, Cluster::is_settled);
        assert_ne!(cluster.hosts[at].status().replica, replica);
        holds_all(&cluster, &commands);
        let lost = |at: usize| cluster.hosts[at].disk.copy().unwrap().seen(&LOST_STORE).is_some();
        assert_eq!(
            (0..3).map(lost).collect::<Vec<_>>(),
            (0..3).map(|i| i == at).collect::<Vec<_>>()
        );
    }
}

/// GRP-19: a transient write failure on one or all members loses no data and changes no replica id,
/// and all recover without a restart.
#[test]
fn grp_19_a_fault_that_passes_costs_nothing() {
    for seed in 0..size::pick(3, 20) {
        let (mut cluster, mut commands) = formed(seed, 3, |_| durable());
        let replicas = |c: &Cluster| c.hosts.iter().map(|h| h.status().replica).collect::<Vec<_>>();
        let before = replicas(&cluster);
        let fault = StoreFault::Failed("no space left".into());
        for at in (0..3).take(1 + seed as usize % 3) {
            cluster.input(at, Input::StoreFailed(fault.clone()));
            let blocked = cluster.hosts[at].status().blocked.clone();
            assert_eq!(blocked, Some(Blocked::StoreFailed(fault.clone())));
            assert_eq!(cluster.hosts[at].notices, [Notice::StoreLost(fault.clone())]);
        }
        cluster.until("all serve again", 10 * SECOND, |cluster| {
            cluster.is_settled() && cluster.hosts.iter().all(|host| host.status().online)
        });
        commands.extend((0..3).map(|at| cluster.execute(at)));
        let next = commands[3..].to_vec();
        cluster.until("the next", 5 * SECOND, |cluster| {
            (0..3).all(|at| cluster.committed(at, next[at])) && cluster.is_settled()
        });
        assert_eq!(replicas(&cluster), before);
        holds_all(&cluster, &commands);
    }
}

/// GRP-50: a sole leader appends nothing while its storage fails. Waiting commands are rejected, or
/// commit once there is space again, and acknowledged commands are kept.
#[test]
fn grp_50_a_lone_member_with_a_full_disk_resumes_when_there_is_room() {
    let (mut cluster, mut commands) = formed_alone(5);
    let fault = StoreFault::Failed("no space left".into());
    cluster.hosts[0].disk.is_hung = true;
    cluster.input(0, Input::StoreFailed(fault.clone()));
    let late = cluster.execute(0);
    cluster.run(40 * SECOND);
    let end = cluster.hosts[0].outcomes.get(&late).copied();
    assert_eq!(end, Some(Outcome::Rejected(Rejection::Offline)), "for certain");
    assert_eq!(cluster.hosts[0].status().blocked, Some(Blocked::StoreFailed(fault)));
    let next = cluster.execute(0);
    cluster.run(SECOND);
    assert_eq!(cluster.hosts[0].outcomes.get(&next), None, "it waits");
    cluster.hosts[0].disk.is_hung = false;
    cluster.until("the next", SECOND, |cluster| cluster.committed(0, next));
    commands.push(next);
    cluster.run(SECOND);
    assert!(cluster.hosts[0].status().online);
    holds_all(&cluster, &commands);
}

#[test]
fn grp_50_a_fault_lasts_until_the_writes_after_the_last_failure_are_durable() {
    let (mut cluster, _) = formed_alone(5);
    cluster.run(SECOND);
    cluster.hosts[0].disk.is_hung = true;
    for why in ["no space left", "I/O error"] {
        cluster.input(0, Input::StoreFailed(StoreFault::Failed(why.into())));
    }
    cluster.hosts[0].disk.is_hung = false;
    for online in [false, true] {
        let synced = cluster.hosts[0].disk.deadline().unwrap();
        cluster.run(synced.since(cluster.now));
        assert_eq!(cluster.hosts[0].status().online, online);
    }
}

/// GRP-19: if a store cannot be replaced, the member serves no requests and fails those that are
/// waiting.
#[test]
fn grp_19_a_member_without_its_store_fails_all_waiters() {
    let (mut cluster, _) = formed(5, 3, |_| durable());
    let at = (cluster.leader().unwrap() + 1) % 3;
    cluster.partition(&[at]);
    let (waits, fault) = (cluster.execute(at), StoreFault::Damaged("a bit changed".into()));
    cluster.input(at, Input::Read(1));
    cluster.input(at, Input::StoreFailed(fault.clone()));
    assert_eq!(cluster.hosts[at].outcomes.get(&waits), None, "another store may help");
    cluster.input(at, Input::StoreFailed(fault.clone()));
    let late = cluster.execute(at);
    cluster.input(at, Input::Read(2));
    let host = &cluster.hosts[at];
    for command in [waits, late] {
        let end = host.outcomes.get(&command);
        assert_eq!(end, Some(&Outcome::Rejected(Rejection::StoreFailed)), "{command}");
    }
    assert!([1, 2].iter().all(|read| host.reads.get(read) == Some(&None)), "{:?}", host.reads);
    assert_eq!(host.notices, [Notice::StoreLost(fault)], "it is said once");
    // The member recovers if the new store becomes available after all.
    cluster.heal();
    cluster.until("it is refilled", 10 * SECOND, Cluster::is_settled);
    cluster.commit_within(at, 5 * SECOND);
}

/// GRP-19: an in-memory member also gets a new replica id when it rejoins.
#[test]
fn grp_19_a_member_that_joins_again_has_another_replica_id() {
    let (mut cluster, commands) = formed(1, 3, |_| config());
    let replica = cluster.hosts[1].status().replica.unwrap();
    cluster.leave(1, 2 * SECOND);
    cluster.again(1);
    cluster.until("it votes again", 10 * SECOND + PROBATION, Cluster::is_settled);
    let now = cluster.hosts[1].status().replica.unwrap();
    assert!(now.peer == replica.peer && now.id != replica.id && now.id != StorageId([0; 16]));
    holds_all(&cluster, &commands);
}

/// Delayed messages from a crashed bootstrap leader arrive after its restart. They belong to a
/// different replica id and cluster.
#[test]
fn late_append_of_dead_founder_adopted_after_its_restart() {
    for seed in 0..60 {
        let mut cluster = Cluster::new(seed, 3, |_| config());
        cluster.delay = (Duration::from_micros(200), Duration::from_millis(40));
        cluster.until("a leader", SECOND, Cluster::has_leader);
        let founder = cluster.leader().unwrap();
        cluster.execute(founder);
        cluster.run(Duration::from_millis(seed % 40));
        cluster.restart_all([founder]);
        cluster.until("a leader that all follow", 40 * SECOND, Cluster::is_formed);
        let leader = cluster.leader().unwrap();
        let command = cluster.execute(leader);
        cluster.until("it serves", 10 * SECOND, |cluster| {
            cluster.committed(leader, command) && cluster.is_full() && cluster.is_even()
        });
    }
}

/// A delayed message names an abandoned cluster, and no member returns to it.
#[test]
fn late_rank_of_ended_lineage() {
    for seed in 0..40 {
        let mut cluster = Cluster::lonely(seed, 3);
        cluster.delay = (Duration::from_micros(200), Duration::from_millis(30));
        for at in [0, 1, 1, 2, 2, 2] {
            cluster.execute(at);
        }
        cluster.run(SECOND);
        cluster.join(&[0, 1]);
        cluster.run(Duration::from_millis(seed));
        cluster.join(&[1, 2]);
        cluster.run(Duration::from_millis(seed / 2));
        cluster.heal();
        cluster.until("one group", 10 * SECOND, |c| c.is_formed() && c.is_even());
    }
}

/// A sole voter never acknowledges a command that is not durable when it crashes.
#[test]
fn sole_durable_voter_crashes_between_persist_and_send_of_first_change() {
    for seed in 0..100 {
        let mut cluster = Cluster::elected(seed, 3, |_| GroupConfig { ..durable() });
        cluster.run(Duration::from_millis(50));
        let leader = cluster.leader().unwrap();
        let command = cluster.execute(leader);
        cluster.run(Duration::from_micros(150 * (seed % 80)));
        let known = cluster.committed(leader, command);
        cluster.crash(leader);
        cluster.run(Duration::from_millis(400 * (seed % 5)));
        cluster.start(leader);
        cluster.until("a leader again", 20 * SECOND, Cluster::is_formed);
        let at = cluster.leader().unwrap();
        // GRP-91: the voter has advertised a store with a command, and then lost that command. Its
        // peers cannot tell this from a lost disk.
        cluster.run(SECOND);
        if matches!(cluster.hosts[at].status().blocked, Some(Blocked::AwaitingStores { .. })) {
            assert!(!known, "seed {seed}");
            cluster.input(at, Input::Recover { request: RequestId(1), gone: [].into() });
        }
        let next = cluster.execute(at);
        cluster.until("it serves", 10 * SECOND, |cluster| {
            cluster.committed(at, next) && cluster.is_settled()
        });
        assert!(!known || cluster.hosts[at].machine.commands().contains(&command), "seed {seed}");
        assert!(!matches!(
            cluster.hosts[leader].outcomes.get(&command),
            Some(Outcome::Rejected(_))
        ));
    }
}

/// GRP-17: the survivor with the most up-to-date log runs the recovery, and the other survivors
/// join the recovered cluster.
#[test]
fn grp_17_survivors_follow_the_recovered_member() {
    for seed in 0..size::count(20) {
        let (mut cluster, mut commands) = formed(seed, 5, |_| durable());
        // The fourth misses a command that the others commit.
        cluster.partition(&[4]);
        cluster.run(5 * SECOND);
        let at = cluster.leader().unwrap();
        let last = cluster.execute(at);
        cluster.until("it is committed", 5 * SECOND, |cluster| {
            cluster.committed(at, last) && cluster.hosts[3].machine.commands().contains(&last)
        });
        commands.push(last);
        cluster.crash_all(0..3);
        cluster.run(5 * SECOND);
        cluster.join(&[3, 4]);
        cluster.run(5 * SECOND);
        let (request, gone) = (RequestId(1), (0..3).map(peer).collect::<BTreeSet<_>>());
        cluster.input(4, Input::Recover { request, gone: gone.clone() });
        assert_eq!(cluster.replies(4), [(request, Err(OperatorError::BehindAnother(peer(3))))]);
        cluster.input(3, Input::Recover { request, gone });
        cluster.until("both vote", 10 * SECOND, Cluster::is_settled);
        assert_eq!(cluster.replies(3), [(request, Ok(()))]);
        assert_eq!(cluster.hosts[4].lineage(), cluster.hosts[3].lineage());
        holds_all(&cluster, &commands);
        // The members declared lost return with their old data, and join the recovered cluster too.
        cluster.start_all(0..3);
        cluster.heal();
        settles(&mut cluster, "all vote", 20 * SECOND, &commands);
    }
}

/// GRP-20: commands that a slow state machine cannot take yet stay in the log.
#[test]
fn grp_20_a_slow_machine_is_not_flooded() {
    let (mut cluster, _) = formed(6, 3, |_| config());
    cluster.machine_delay = (60 * SECOND, 60 * SECOND);
    let leader = cluster.leader().unwrap();
    let mut most = 0;
    for _ in 0..50 {
        cluster.execute_many(leader, 16_000);
        cluster.run(Duration::from_millis(100));
        let waiting = cluster.hosts.iter().map(|host| host.queued_bytes()).max();
        most = most.max(waiting.unwrap_or(0));
        if !cluster.is_roomy(leader, 16_000) {
            break;
        }
    }
    let bound = limits::APPLY_BYTES + 16_000 * 10;
    assert!((limits::APPLY_BYTES / 2..bound).contains(&most), "{most} bytes");
}
