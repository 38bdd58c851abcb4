//! A lock is deleted and created again, while its holder may be cut off.

use std::pin::pin;

use mosaik_collections::{Lock, Store};
use mosaik_driver::Network;
use mosaik_proto::groups::{Blocked, ConsensusConfig};
use mosaik_sim::{Cluster, HostId, Role};

use super::{Members, Schedule, add_node, ms, search};

/// Longer than a deletion waits for a holder.
const TIMEOUT_MS: u64 = 25_000;

#[derive(Clone, Copy, Debug)]
struct Model {
    target: Target,
    sync_ms: u64,
    holder: Holder,
    successor: Successor,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Target {
    LockInStore,
    Store,
    StandaloneLock,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Holder {
    Connected,
    /// It is cut off this many milliseconds after the deletion has begun.
    CutAfter(u64),
    /// It is cut off before the deleting member has heard of it.
    Unknown,
}

/// The nodes that open the lock again.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Successor {
    Servers,
    RestartedServers,
    ServersWithoutLeader,
    Newcomers,
    /// The servers, which first delete the lock once more.
    AfterSecondDeletion,
}

impl Model {
    fn draw(schedule: &mut Schedule) -> Self {
        let cuts = [0, 2, 5, 10, 200].map(Holder::CutAfter);
        Self {
            target: schedule.choose(&[Target::LockInStore, Target::Store, Target::StandaloneLock]),
            sync_ms: schedule.choose(&[0, 100]),
            holder: schedule.choose(&[&[Holder::Connected, Holder::Unknown][..], &cuts].concat()),
            successor: schedule.choose(&[
                Successor::Servers,
                Successor::RestartedServers,
                Successor::ServersWithoutLeader,
                Successor::Newcomers,
                Successor::AfterSecondDeletion,
            ]),
        }
    }

    fn run(&self) -> Result<(), String> {
        let mut members = Members::start();
        let hosts = members.hosts;
        let locks = hosts.map(|host| self.open(&members.cluster, host));
        drop(members.cluster.wait(locks[3].lock()).expect("a quorum"));
        members.cluster.wait(locks[0].admin().redundant());
        members.slow_commits(self.sync_ms);
        let cluster = &mut members.cluster;
        // An isolation covers only the hosts that exist.
        let newcomers = [(); 2].map(|()| add_node(cluster, Role::Server));
        let mend = (self.holder == Holder::Unknown).then(|| cluster.isolate(hosts[2]));
        let ours = locks[3].clone().with_session_timeout(ms(TIMEOUT_MS));
        let guard = cluster.wait(ours.lock()).expect("a quorum");

        let mut deletion = pin!(self.delete(&locks[2]));
        let early = if let Holder::CutAfter(delay) = self.holder {
            cluster.run_for(ms(500)).expect("no violation");
            cluster.within(ms(delay), &mut deletion)
        } else {
            None
        };
        if self.holder != Holder::Connected {
            cluster.isolate(hosts[3]);
        }
        if let Some(mend) = mend {
            cluster.world().inject(mend);
        }
        early.unwrap_or_else(|| cluster.wait(deletion))?;

        let successors = self.recreate(cluster, &hosts[..3], &newcomers)?;
        let limit = if self.holder == Holder::Connected { 15_000 } else { TIMEOUT_MS + 10_000 };
        let mut granted = cluster.within(ms(limit), successors[0].lock());
        // Nodes without the tombstone bootstrap only once they have given up on the holder.
        if matches!(successors[0].admin().status().blocked, Some(Blocked::AwaitingMembers(_))) {
            let timeout = ConsensusConfig::default().dead_voter_timeout;
            cluster.within(timeout, successors[0].when().online());
            granted = cluster.within(ms(limit), successors[0].lock());
        }
        match granted {
            Some(Ok(_)) if guard.is_lost() => Ok(()),
            Some(Ok(_)) => Err("two holders".into()),
            other => Err(format!("the lock was not granted: {other:?}")),
        }
    }

    fn open(&self, cluster: &Cluster, host: HostId) -> Lock {
        let node: Network = cluster.network(host).expect("it runs");
        match self.target {
            Target::StandaloneLock => Lock::new(&node, "a"),
            Target::LockInStore | Target::Store => <Store>::new(&node, "model").lock("a"),
        }
    }

    async fn delete(&self, lock: &Lock) -> Result<(), String> {
        if self.target == Target::Store {
            lock.admin().delete_group().await.map_err(|error| error.to_string())
        } else {
            lock.delete().await.map_err(|error| error.to_string())
        }
    }

    fn recreate(
        &self,
        cluster: &mut Cluster,
        servers: &[HostId],
        newcomers: &[HostId],
    ) -> Result<Vec<Lock>, String> {
        let mut hosts = servers.to_vec();
        if self.successor == Successor::ServersWithoutLeader {
            cluster.crash(hosts.remove(0));
        }
        // A server that has not heard of the deletion would open the old lock.
        cluster.run_for(ms(2_000)).expect("no violation");
        match self.successor {
            Successor::Servers | Successor::ServersWithoutLeader => {}
            Successor::RestartedServers => {
                hosts.iter().for_each(|host| cluster.crash(*host));
                hosts.iter().for_each(|host| drop(cluster.start(*host)));
            }
            Successor::Newcomers => {
                hosts = newcomers.to_vec();
                hosts.iter().for_each(|host| drop(cluster.start(*host)));
            }
            Successor::AfterSecondDeletion => {
                let locks: Vec<_> = hosts.iter().map(|host| self.open(cluster, *host)).collect();
                cluster.wait(self.delete(&locks[0]))?;
                cluster.run_for(ms(1_000)).expect("no violation");
            }
        }
        Ok(hosts.iter().map(|host| self.open(cluster, *host)).collect())
    }
}

/// LOCK-08, GRP-149, GRP-150
#[test]
fn no_schedule_grants_a_deleted_lock_beside_its_holder() {
    search(20, &[], Model::draw, Model::run);
}
