//! Randomized fault tests. When the faults stop, the cluster must recover with every committed
//! entry.

use std::{collections::BTreeSet, time::Duration};

use mosaik_proto::raft::{Config, Input, Kind, LogIndex, Position, ReplicaId, Snapshot};

use crate::{
    SECOND,
    cluster::{Cluster, Host},
};

/// The cluster configuration of a randomized test.
struct Plan {
    hosts: usize,
    durable: bool,
    /// The number of voters that the leader maintains.
    voters: usize,
    /// True if members postpone entries (RAFT-37).
    small_disks: bool,
}

const fn plan(hosts: usize, durable: bool) -> Plan {
    Plan { hosts, durable, voters: 5, small_disks: false }
}

mosaik_testkit::seeded_tests! {
    seeds = 30, full = 300;
    three_with_disks: |seed| plan(3, true).run(seed);
    five_with_disks: |seed| plan(5, true).run(seed);
    two_with_disks: |seed| plan(2, true).run(seed);
    three_without_disks: |seed| plan(3, false).run(seed);
    five_without_disks: |seed| plan(5, false).run(seed);
    two_without_disks: |seed| plan(2, false).run(seed);
    four_without_disks: |seed| plan(4, false).run(seed);
    /// A cluster with more hosts than voters, in which members toggle their eligibility and
    /// unresponsive voters are replaced quickly.
    five_of_which_three_vote: |seed| Plan { voters: 3, ..plan(5, true) }.run(seed);
    three_with_small_disks: |seed| Plan { small_disks: true, ..plan(3, true) }.run(seed);
    three_of_five_vote_with_small_disks: |seed| {
        Plan { voters: 3, small_disks: true, ..plan(5, true) }.run(seed);
    };
}

impl Plan {
    fn is_restless(&self) -> bool {
        self.voters < self.hosts
    }

    fn cluster(&self, seed: u64) -> Cluster {
        let restless = self.is_restless();
        let mut cluster = Cluster::with(seed, self.hosts, |config| Config {
            durable: self.durable,
            max_voters: self.voters,
            dead_voter_timeout: if restless { SECOND * 3 } else { config.dead_voter_timeout },
            ..config
        });
        cluster.trace = std::env::var("TRACE").is_ok();
        let slow = cluster.rng.chance(300_000);
        if slow {
            cluster.disk_delay = (Duration::from_millis(1), Duration::from_millis(300));
            cluster.delay = (Duration::from_millis(10), Duration::from_millis(150));
        }
        cluster
    }

    /// Runs one seed: injects random faults, then checks that the cluster recovers.
    fn run(&self, seed: u64) {
        let mut cluster = self.cluster(seed);
        cluster.run(Duration::from_millis(500));
        for _ in 0..60 {
            self.step(&mut cluster);
            if self.small_disks {
                change_room(&mut cluster);
            }
            let pause = cluster.rng.below(400);
            cluster.run(Duration::from_millis(pause));
        }
        for host in (0..self.hosts).filter(|_| self.small_disks) {
            cluster.feed(host, Input::WriteBudget(None));
            cluster.feed(host, Input::StorePostponed);
        }
        calm(&mut cluster, self.hosts.min(self.voters));
    }

    fn step(&self, cluster: &mut Cluster) {
        let (hosts, durable) = (self.hosts, self.durable);
        let host = cluster.rng.below(hosts as u64) as usize;
        let other = cluster.rng.below(hosts as u64) as usize;
        if self.is_restless() && cluster.rng.chance(100_000) {
            let can_vote = !cluster.hosts[host].config.can_vote;
            return cluster.can_vote(host, can_vote);
        }
        match cluster.rng.below(100) {
            0..40 => {
                let host = cluster.leader().unwrap_or(host);
                let burst = 1 + cluster.rng.below(5);
                (0..burst).for_each(|_| {
                    cluster.propose(host);
                });
            }
            40..50 if host != other => cluster.unlink(host, other),
            50..65 => cluster.link(host, other.min(hosts - 1).max(usize::from(host == 0))),
            65..69 => cluster.partition(&[host, other]),
            69..74 => cluster.heal(),
            74..80 if may_crash(cluster, durable, host) => cluster.crash(host),
            80..88 if cluster.hosts[host].raft.is_none() => cluster.restart(host),
            88..91 => {
                if let Some(leader) = cluster.leader() {
                    let to =
                        cluster.rng.chance(500_000).then(|| cluster.hosts[host].config.replica);
                    cluster.feed(leader, Input::Transfer(to));
                }
            }
            95..100 if cluster.hosts[host].raft.is_some() => {
                (0..hosts).for_each(|host| {
                    cluster.read(host);
                });
            }
            91..95 if cluster.hosts[host].raft.is_some() => {
                let commit = cluster.hosts[host].raft().commit();
                cluster.feed(host, Input::Compact(commit));
            }
            _ => {}
        }
    }
}

/// Makes a member postpone its entries, store them, or replace them with a snapshot.
fn change_room(cluster: &mut Cluster) {
    let host = cluster.rng.below(cluster.hosts.len() as u64) as usize;
    let Some(raft) = &cluster.hosts[host].raft else { return };
    let (log, commit) = (raft.log(), raft.commit());
    let later = log.slice(commit.next(), log.last().index, usize::MAX);
    let input = match cluster.rng.below(3) {
        0 => Input::WriteBudget(Some(cluster.rng.below(200))),
        1 if commit > LogIndex(0) && later.iter().all(|run| run.kind != Kind::Membership) => {
            Input::Rebase(Snapshot {
                lineage: cluster.hosts[host].disk.base.lineage,
                last: Position { term: log.term_at(commit).unwrap(), index: commit },
                membership: raft.membership().clone(),
                commands: log.commands() - later.iter().map(|run| run.commands()).sum::<u64>(),
            })
        }
        _ => Input::StorePostponed,
    };
    cluster.feed(host, input);
}

/// Returns true if a host can crash without data loss. In-memory hosts may fail only one at a time,
/// until all vote again. Of four hosts two may fail, because a committed entry is on three.
fn may_crash(cluster: &Cluster, durable: bool, host: usize) -> bool {
    if cluster.hosts[host].raft.is_none() {
        return false;
    }
    if durable {
        return true;
    }
    let replicas: BTreeSet<ReplicaId> =
        cluster.hosts.iter().map(|host| host.config.replica).collect();
    let down = cluster.hosts.iter().filter(|host| host.raft.is_none()).count();
    let all = down == 0 || down == 1 && cluster.hosts.len() == 4;
    let Some(leader) = cluster.leader() else { return false };
    let voters = cluster.hosts[leader].raft().membership();
    let settled =
        !voters.is_joint() && voters.voters.iter().copied().collect::<BTreeSet<_>>() == replicas;
    let equal = cluster.running().all(|(_, raft)| {
        raft.membership() == voters
            && raft.log().last() == cluster.hosts[leader].raft().log().last()
    });
    all && settled && equal
}

/// Ends all faults, and checks that the cluster recovers with every acknowledged command.
pub(crate) fn calm(cluster: &mut Cluster, replicas: usize) {
    for host in 0..cluster.hosts.len() {
        if cluster.hosts[host].raft.is_none() {
            cluster.restart(host);
        }
    }
    cluster.heal();
    // Make enough hosts eligible to fill all voter slots.
    for host in 0..cluster.hosts.len() {
        let willing = cluster.hosts.iter().filter(|host| host.config.can_vote).count();
        if willing < replicas && !cluster.hosts[host].config.can_vote {
            cluster.can_vote(host, true);
        }
    }
    // Check twice, because a leadership transfer may have been in progress.
    for _ in 0..2 {
        cluster.run(Duration::from_secs(3));
        cluster.until("a leader that all follow", Duration::from_secs(60), |cluster| {
            let Some(leader) = cluster.leader() else { return false };
            let leader = cluster.hosts[leader].raft().id();
            cluster.running().all(|(_, raft)| raft.leader() == Some(leader))
        });
    }
    let before = cluster.acknowledged.len();
    // A leader that is leaving may lose its last proposals.
    for _ in 0..5 {
        if cluster.acknowledged.len() == before {
            cluster.leader().map(|leader| cluster.propose(leader));
            cluster.run(3 * SECOND);
        }
    }
    assert!(cluster.acknowledged.len() > before, "{}", cluster.describe());
    cluster.until("everything is applied by all", Duration::from_secs(60), |cluster| {
        let last = |host: &Host| host.applied.last().map(|(index, ..)| *index);
        cluster.hosts.iter().all(|host| last(host) == last(&cluster.hosts[0]))
    });
    let commands: BTreeSet<_> = cluster.hosts[0].commands().into_iter().collect();
    assert_eq!(commands.len(), cluster.hosts[0].commands().len(), "no command twice");
    for command in &cluster.acknowledged {
        assert!(commands.contains(command), "acknowledged command {command} is lost");
    }
    cluster.until("all voters are replaced", Duration::from_secs(60), |cluster| {
        let voters = cluster.hosts[0].raft().membership();
        let votes = |host: &&Host| voters.lists(&host.config.replica);
        !voters.is_joint() && cluster.hosts.iter().filter(votes).count() == replicas
    });
}
