//! Randomized fault tests. When the faults stop, the group must recover with every acknowledged
//! command.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::{
    groups::{GroupConfig, Input, Notice, Outcome},
    ids::RequestId,
};

use crate::{
    SECOND,
    cluster::{Cluster, Host, config},
};

/// The cluster of a randomized test, and the faults that it may inject.
#[derive(Clone, Copy, Debug)]
struct Plan {
    hosts: usize,
    durable: bool,
    /// True if all hosts vote and a command is committed before the first fault.
    formed: bool,
    /// True if any host may crash at any time. Otherwise only a redundant host may.
    crashes: bool,
    /// True if disks may be erased, one at a time.
    wipes: bool,
    /// True if members may leave, rejoin and change their role.
    churn: bool,
}

const PLAN: Plan =
    Plan { hosts: 3, durable: false, formed: true, crashes: false, wipes: false, churn: false };

fn run(seed: u64, plan: Plan, steps: usize) {
    let member = |_| GroupConfig {
        durable: plan.durable,
        max_voters: 7,
        snapshots: seed % 2 == 1,
        snapshot_after: 1_200,
        log_tail: 300,
        digests: seed % 4 == 1,
        ..config()
    };
    let mut cluster = if plan.formed {
        let mut cluster = Cluster::elected(seed, plan.hosts, member);
        cluster.execute(0);
        cluster.until("everybody votes", 10 * SECOND, Cluster::is_settled);
        cluster.run(Duration::from_millis(100));
        cluster
    } else {
        Cluster::apart(seed, plan.hosts, member)
    };
    for _ in 0..steps {
        act(&mut cluster, plan);
        let pause = cluster.rng.below(300);
        cluster.run(Duration::from_millis(pause));
    }
    calm(&mut cluster, plan, seed);
}

fn act(cluster: &mut Cluster, plan: Plan) {
    let mut pick = || cluster.rng.below(plan.hosts as u64) as usize;
    let (at, other) = (pick(), pick());
    match cluster.rng.below(100) {
        0..45 if cluster.is_open(at) => {
            let count = 1 + cluster.rng.below(8) as u32;
            cluster.execute_many(at, count);
        }
        45..53 => cluster.unlink(at, other),
        53..64 => cluster.link(at, other),
        64..69 => cluster.partition(&[at, other]),
        69..76 => cluster.heal(),
        76..82 if may_crash(cluster, plan, at) => {
            cluster.crash(at);
            let alone = (0..plan.hosts).all(|host| host == at || cluster.hosts[host].is_up());
            if plan.wipes && alone && cluster.rng.chance(500_000) {
                cluster.wipe(at);
            }
        }
        82..92 if !cluster.hosts[at].is_up() => cluster.start(at),
        92..95 => {
            let to = cluster.rng.chance(500_000).then(|| crate::cluster::peer(other));
            cluster.input(at, Input::Transfer { request: RequestId(1), to });
        }
        95..97 if plan.churn && quiet(cluster) => {
            cluster.input(at, Input::Leave);
        }
        97..98 if plan.churn && quiet(cluster) => {
            let may = !cluster.hosts[at].config.can_vote;
            cluster.set_can_vote(at, may);
        }
        98..100 if cluster.hosts[at].closed => cluster.again(at),
        _ => {}
    }
}

/// Returns true if all hosts are running, may vote and are up to date.
fn quiet(cluster: &Cluster) -> bool {
    let here = |host: &Host| host.is_up() && !host.closed && host.config.can_vote;
    cluster.hosts.iter().all(here) && cluster.is_settled()
}

fn may_crash(cluster: &Cluster, plan: Plan, at: usize) -> bool {
    let spare = quiet(cluster) && plan.hosts > 2;
    cluster.hosts[at].is_up() && if plan.crashes { true } else { spare }
}

fn calm(cluster: &mut Cluster, plan: Plan, seed: u64) {
    for at in 0..plan.hosts {
        if !cluster.hosts[at].is_up() {
            cluster.start(at);
        } else if cluster.hosts[at].closed {
            cluster.again(at);
        }
        if !cluster.hosts[at].config.can_vote {
            cluster.set_can_vote(at, true);
        }
    }
    cluster.heal();
    let all_told = |cluster: &Cluster| {
        cluster.executed.iter().all(|(command, at)| {
            cluster.hosts[*at].outcomes.contains_key(command) || cluster.is_forgotten(*command)
        })
    };
    cluster.run(5 * SECOND);
    // Rejoin the members that have finished leaving.
    for at in 0..plan.hosts {
        if cluster.hosts[at].closed {
            cluster.again(at);
        }
    }
    // A durable host that bootstrapped alone never discards its data, so an operator must resolve
    // the split brain.
    let conflicts = |host: &Host| {
        let conflict = |notice: &Notice| matches!(notice, Notice::Conflict(_));
        host.notices.iter().any(conflict)
    };
    if (!plan.formed || plan.wipes) && cluster.hosts.iter().any(conflicts) {
        return;
    }
    cluster.until(&format!("seed {seed}: every command ends"), 40 * SECOND, all_told);
    let serves = |cluster: &Cluster| cluster.is_formed() && cluster.is_even();
    cluster.until(&format!("seed {seed}: one leader"), 40 * SECOND, serves);
    let leader = cluster.leader().unwrap();
    let last = cluster.execute(leader);
    let all_vote = |cluster: &Cluster| {
        let applied = cluster.hosts[0].machine.commands().contains(&last);
        cluster.committed(leader, last) && applied && has_all_voters(cluster) && cluster.is_even()
    };
    cluster.until(&format!("seed {seed}: everybody serves"), 40 * SECOND, all_vote);
    let applied = cluster.hosts[0].machine.commands().to_vec();
    let once: BTreeSet<_> = applied.iter().copied().collect();
    assert_eq!(once.len(), applied.len(), "seed {seed}: no command twice");
    for (command, at) in &cluster.executed {
        match cluster.hosts[*at].outcomes.get(command) {
            Some(Outcome::Committed { .. }) => {
                assert!(once.contains(command), "seed {seed}: {command} is lost");
            }
            Some(Outcome::Rejected(_)) => {
                assert!(!once.contains(command), "seed {seed}: {command} was rejected");
            }
            Some(Outcome::Unknown) | None => {}
        }
    }
}

/// Returns true if all hosts vote or, of an even number, all but one (RAFT-44).
fn has_all_voters(cluster: &Cluster) -> bool {
    let Some(leader) = cluster.leader() else { return false };
    let voters = &cluster.hosts[leader].status().voters;
    let votes = |host: &&Host| voters.iter().any(|it| host.status().replica == Some(it.replica));
    let wanted = (cluster.hosts.len() - 1) | 1;
    let voting = cluster.hosts.iter().filter(votes).count();
    cluster.is_formed() && voters.len() == wanted && voting == wanted
}

mosaik_testkit::seeded_tests! {
    seeds = 3, full = 40;
    three_with_stores_crash_at_will:
        |seed| run(seed, Plan { durable: true, crashes: true, ..PLAN }, 60);
    five_with_stores_crash_at_will:
        |seed| run(seed, Plan { hosts: 5, durable: true, crashes: true, ..PLAN }, 60);
    three_with_stores_lose_one: |seed| run(seed, Plan { durable: true, wipes: true, ..PLAN }, 60);
    three_in_memory_one_at_a_time: |seed| run(seed, PLAN, 60);
    six_in_memory_one_at_a_time: |seed| run(seed, Plan { hosts: 6, ..PLAN }, 60);
    three_in_memory_come_and_go: |seed| run(seed, Plan { churn: true, ..PLAN }, 80);
    three_in_memory_begin_apart: |seed| run(seed, Plan { formed: false, ..PLAN }, 60);
    four_in_memory_begin_apart: |seed| run(seed, Plan { hosts: 4, formed: false, ..PLAN }, 60);
    three_with_stores_begin_apart:
        |seed| run(seed, Plan { durable: true, crashes: true, formed: false, ..PLAN }, 60);
}
