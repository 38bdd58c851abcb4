//! The timing of TTLs and locks, with the real handles in virtual time.

use std::collections::BTreeMap;

use mosaik_collections::{Admin, Condition, Map, Step, Store, Version};
use mosaik_driver::Network;
use mosaik_sim::{
    Cluster, Failure, Fault, HostId, Role,
    level2::{Host, World},
};

use crate::support::SECOND;

const KEY: u8 = 0;

/// Durable writers of one map, which is standalone or in a store.
struct Writers {
    cluster: Cluster,
    in_store: bool,
    replicas: BTreeMap<HostId, Replica>,
}

enum Replica {
    Standalone(Map<u8, u8>),
    /// A store applies its log without the types, until the map is opened.
    InStore(Store),
}

impl Writers {
    fn start(seed: u64, count: usize, in_store: bool) -> Result<Self, Failure> {
        let mut cluster = Cluster::with_world(World::new(seed));
        for _ in 0..count {
            cluster.add_node(Role::Server, move |builder| {
                let host = Host::current();
                let seeds: Vec<_> = (0..count).map(|at| host.endpoint_of(HostId(at))).collect();
                builder.with_secret_key(host.key()).with_bootstrap(seeds).with_log_bytes(2_048, 512)
            });
        }
        let mut writers = Self { cluster, in_store, replicas: BTreeMap::new() };
        writers.restart_all();
        writers.cluster.run_for(10 * SECOND)?;
        writers.wait(writers.map(HostId(0)).insert(9, 0)).expect("committed");
        writers.cluster.run_for(3 * SECOND)?;
        Ok(writers)
    }

    fn map(&self, host: HostId) -> Map<u8, u8> {
        match &self.replicas[&host] {
            Replica::Standalone(map) => map.clone(),
            Replica::InStore(store) => store.map("map"),
        }
    }

    fn admin(&self, host: HostId) -> Admin {
        match &self.replicas[&host] {
            Replica::Standalone(map) => map.admin(),
            Replica::InStore(store) => store.admin(),
        }
    }

    fn leader(&self) -> HostId {
        let leader = self.admin(HostId(0)).status().leader.expect("a leader");
        let leads = |node: Network| node.local().id() == leader;
        let mut hosts = self.replicas.keys().copied();
        hosts.find(|host| self.cluster.network(*host).is_some_and(leads)).expect("it runs")
    }

    #[track_caller]
    fn wait<T>(&mut self, write: impl Future<Output = T>) -> T {
        self.cluster.within(20 * SECOND, write).expect("the write ends")
    }

    /// The fencing token, if the lock was free.
    fn try_lock(&mut self, host: HostId) -> Option<Version> {
        let lock = self.map(host).transact().when(Condition::Absent(KEY));
        let outcome = self.wait(lock.then(Step::InsertEphemeral(KEY, 0)).commit());
        outcome.ok().filter(|outcome| outcome.matched()).map(|outcome| outcome.version())
    }

    /// Writes enough for a snapshot.
    fn pad(&mut self, host: HostId) -> Result<(), Failure> {
        self.wait(self.map(host).extend([(9, 0); 1_000])).expect("committed");
        self.cluster.run_for(SECOND)
    }

    /// Cuts the power of all hosts at once, and starts them.
    fn restart_all(&mut self) {
        let hosts: Vec<_> = self.cluster.world().hosts().collect();
        for host in &hosts {
            self.cluster.crash(*host);
        }
        for host in hosts {
            let node = self.cluster.start(host);
            let replica = if self.in_store {
                Replica::InStore(Store::new(&node, "store"))
            } else {
                Replica::Standalone(Map::new(&node, "map"))
            };
            self.replicas.insert(host, replica);
        }
    }
}

#[test]
fn col_04_a_lock_is_taken_over_about_three_seconds_after_its_holder_stops() -> Result<(), Failure> {
    for seed in 0..8 {
        let (leads, killed, in_store) = (seed & 1 == 0, seed & 2 == 0, seed & 4 == 0);
        let mut writers = Writers::start(seed, 3, in_store)?;
        let holder = HostId((writers.leader().0 + usize::from(!leads)) % 3);
        let waiter = HostId((holder.0 + 1) % 3);
        let first = writers.try_lock(holder).expect("the lock is free");
        writers.cluster.world().inject(Fault::Freeze(holder, 2 * SECOND));
        writers.cluster.run_for(8 * SECOND)?;
        assert_eq!(writers.try_lock(waiter), None, "a short pause is tolerated");
        let leads = writers.leader() == holder;
        let stopped = writers.cluster.now();
        let stop = if killed { Fault::Crash(holder) } else { Fault::Freeze(holder, 30 * SECOND) };
        writers.cluster.world().inject(stop);
        let map = writers.map(waiter);
        let free = |_: &World| if map.contains_key(&KEY) { Err("held".into()) } else { Ok(()) };
        let freed = writers.cluster.world().run_until_holds(stopped + 20 * SECOND, free)?;
        let (took, limit) = (freed.since(stopped).as_millis(), if leads { 4_500 } else { 3_600 });
        assert!((2_500..=limit).contains(&took), "seed {seed}: {took} ms");
        assert!(writers.try_lock(waiter) > Some(first), "the token rises");
    }
    Ok(())
}

#[test]
fn col_04_the_takeover_includes_the_failover_if_the_holder_led() -> Result<(), Failure> {
    let mut writers = Writers::start(1, 3, false)?;
    let holder = writers.leader();
    writers.try_lock(holder).expect("the lock is free");
    writers.cluster.run_for(SECOND)?;
    writers.cluster.world().inject(Fault::Crash(holder));
    writers.cluster.run_for(SECOND * 9 / 2)?;
    assert!(!writers.map(HostId((holder.0 + 1) % 3)).contains_key(&KEY));
    Ok(())
}

#[test]
fn col_05_a_lock_ends_if_its_holder_restarts_as_a_reader() -> Result<(), Failure> {
    let mut writers = Writers::start(1, 3, false)?;
    let leader = writers.leader();
    let holder = HostId((leader.0 + 1) % 3);
    writers.try_lock(holder).expect("the lock is free");
    writers.cluster.crash(holder);
    let _reader = Map::<u8, u8>::reader(&writers.cluster.start(holder), "map");
    writers.cluster.run_for(10 * SECOND)?;
    assert!(writers.try_lock(leader).is_some());
    Ok(())
}

#[test]
fn col_03_frequent_restarts_do_not_keep_an_entry_alive() -> Result<(), Failure> {
    for seed in 0..4 {
        let (hosts, in_store) = (if seed & 1 == 0 { 1 } else { 3 }, seed & 2 == 0);
        let mut writers = Writers::start(seed, hosts, in_store)?;
        let (host, written) = (HostId(0), writers.cluster.now());
        writers.wait(writers.map(host).insert_for(KEY, 0, 20 * SECOND)).expect("committed");
        for restarts in 0.. {
            assert!(restarts < 10, "seed {seed}");
            writers.cluster.run_for(3 * SECOND)?;
            if !writers.map(host).contains_key(&KEY) {
                break;
            }
            writers.pad(host)?;
            writers.restart_all();
        }
        assert!(writers.cluster.now().since(written) >= 20 * SECOND, "never early");
    }
    Ok(())
}

#[test]
fn col_03_a_snapshot_between_checkpoints_does_not_restart_a_ttl() -> Result<(), Failure> {
    let (mut writers, host) = (Writers::start(1, 1, false)?, HostId(0));
    writers.wait(writers.map(host).insert_for(KEY, 0, 100 * SECOND)).expect("committed");
    writers.cluster.run_for(80 * SECOND)?;
    writers.pad(host)?;
    writers.restart_all();
    writers.cluster.run_for(18 * SECOND)?;
    assert!(writers.map(host).contains_key(&KEY));
    writers.cluster.run_for(2 * SECOND)?;
    assert!(!writers.map(host).contains_key(&KEY));
    Ok(())
}
