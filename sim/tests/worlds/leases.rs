//! The timing of TTLs and locks, with the real handles in virtual time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::FutureExt;
use mosaik_collections::{Condition, Map, Step, Store, Version};
use mosaik_driver::{
    conformance::Stores,
    discovery::ConfigBuilder,
    storage::{LogStore, Wal},
};
use mosaik_proto::ids::GroupId;
use mosaik_sim::{
    Failure,
    level2::{Fault, Host, World},
    net::HostId,
};

const SECOND: Duration = Duration::from_secs(1);
const KEY: u8 = 0;

/// Durable writers of one map, which is standalone or in a store.
struct Cluster {
    world: World,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Opens the map of a host. Until then, a store applies its log without the types.
    maps: BTreeMap<HostId, Box<dyn Fn() -> Map<u8, u8> + Send>>,
    admins: BTreeMap<HostId, mosaik_collections::Admin>,
    /// Hosts that start as readers.
    readers: BTreeSet<HostId>,
}

#[derive(Debug)]
struct Disks(Host);

impl Stores for Disks {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::on(Box::new(self.0.disk(&group.to_string()))))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (2_048, 512)
    }
}

async fn run(host: Host, hosts: usize, in_store: bool, state: Arc<Mutex<State>>) {
    let seeds: Vec<_> = (0..hosts).map(|at| host.endpoint_of(HostId(at))).collect();
    let builder = host.network("leases").with_stores(Arc::new(Disks(host.clone())));
    let builder = builder.with_discovery(ConfigBuilder::default().with_bootstrap(seeds));
    let network = builder.build().await.expect("a node");
    if state.lock().expect("no panic").readers.contains(&host.id()) {
        let _reader = Map::<u8, u8>::reader(&network, "map");
        return host.stopping().await;
    }
    let (admin, open): (_, Box<dyn Fn() -> Map<u8, u8> + Send>) = if in_store {
        let store = <Store>::new(&network, "store");
        (store.admin(), Box::new(move || store.map("map")))
    } else {
        let (map, network) = (Map::<u8, u8>::new(&network, "map"), (*network).clone());
        let admin = map.admin();
        let open = move || {
            let _keep_open = &map;
            Map::new(&network, "map")
        };
        (admin, Box::new(open))
    };
    let former = {
        let state = &mut *state.lock().expect("no panic");
        (state.maps.insert(host.id(), open), state.admins.insert(host.id(), admin))
    };
    drop(former);
    host.stopping().await;
}

impl Cluster {
    fn start(seed: u64, hosts: usize, in_store: bool) -> Result<Self, Failure> {
        let (mut world, state) = (World::new(seed), Arc::<Mutex<State>>::default());
        for at in 0..hosts {
            let state = Arc::clone(&state);
            let program = move |host| run(host, hosts, in_store, Arc::clone(&state));
            world.spawn_node(&format!("host {at}"), program);
        }
        world.run_for(10 * SECOND)?;
        let mut cluster = Self { world, state };
        cluster.wait(cluster.map(HostId(0)).insert(9, 0))?.expect("committed");
        cluster.world.run_for(3 * SECOND)?;
        Ok(cluster)
    }

    fn map(&self, host: HostId) -> Map<u8, u8> {
        self.state.lock().expect("no panic").maps[&host]()
    }

    fn leader(&self) -> HostId {
        let leader = self.state.lock().expect("no panic").admins[&HostId(0)].status().leader;
        let leads = |host: &HostId| Some(self.world.host(*host).peer_id()) == leader;
        self.world.hosts().find(leads).expect("a leader")
    }

    fn wait<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Failure> {
        let mut future = Box::pin(future);
        for _ in 0..10_000 {
            match (&mut future).now_or_never() {
                Some(output) => return Ok(output),
                None => self.world.run_for(Duration::from_millis(2))?,
            }
        }
        Err(Failure::Liveness("a write did not end".into()))
    }

    /// The fencing token, if the lock was free.
    fn try_lock(&mut self, host: HostId) -> Result<Option<Version>, Failure> {
        let lock = self.map(host).transact().when(Condition::Absent(KEY));
        let outcome = self.wait(lock.then(Step::InsertEphemeral(KEY, 0)).commit())?;
        Ok(outcome.ok().filter(|it| it.matched()).map(|it| it.version()))
    }

    /// Writes enough for a snapshot.
    fn pad(&mut self, host: HostId) -> Result<(), Failure> {
        self.wait(self.map(host).extend([(9, 0); 1_000]))?.expect("committed");
        self.world.run_for(SECOND)
    }

    fn restart(&mut self, host: HostId) {
        self.world.inject(Fault::Crash(host));
        self.world.inject(Fault::Start(host));
    }
}

#[test]
fn col_04_a_lock_is_taken_over_about_three_seconds_after_its_holder_stops() -> Result<(), Failure> {
    for seed in 0..8 {
        let (leads, killed, in_store) = (seed & 1 == 0, seed & 2 == 0, seed & 4 == 0);
        let mut cluster = Cluster::start(seed, 3, in_store)?;
        let holder = HostId((cluster.leader().0 + usize::from(!leads)) % 3);
        let waiter = HostId((holder.0 + 1) % 3);
        let first = cluster.try_lock(holder)?.expect("the lock is free");
        cluster.world.inject(Fault::Freeze(holder, 2 * SECOND));
        cluster.world.run_for(8 * SECOND)?;
        assert_eq!(cluster.try_lock(waiter)?, None, "a short pause is tolerated");
        let leads = cluster.leader() == holder;
        let stopped = cluster.world.now();
        let stop = if killed { Fault::Crash(holder) } else { Fault::Freeze(holder, 30 * SECOND) };
        cluster.world.inject(stop);
        let map = cluster.map(waiter);
        let free = |_: &World| if map.contains_key(&KEY) { Err("held".into()) } else { Ok(()) };
        let freed = cluster.world.run_until_holds(stopped + 20 * SECOND, free)?;
        let (took, limit) = (freed.since(stopped).as_millis(), if leads { 4_500 } else { 3_600 });
        assert!((2_500..=limit).contains(&took), "seed {seed}: {took} ms");
        assert!(cluster.try_lock(waiter)? > Some(first), "the token rises");
    }
    Ok(())
}

#[test]
fn col_04_the_takeover_includes_the_failover_if_the_holder_led() -> Result<(), Failure> {
    let mut cluster = Cluster::start(1, 3, false)?;
    let holder = cluster.leader();
    cluster.try_lock(holder)?.expect("the lock is free");
    cluster.world.run_for(SECOND)?;
    cluster.world.inject(Fault::Crash(holder));
    cluster.world.run_for(SECOND * 9 / 2)?;
    assert!(!cluster.map(HostId((holder.0 + 1) % 3)).contains_key(&KEY));
    Ok(())
}

#[test]
fn col_05_a_lock_ends_if_its_holder_restarts_as_a_reader() -> Result<(), Failure> {
    let mut cluster = Cluster::start(1, 3, false)?;
    let leader = cluster.leader();
    let holder = HostId((leader.0 + 1) % 3);
    cluster.try_lock(holder)?.expect("the lock is free");
    cluster.state.lock().expect("no panic").readers.insert(holder);
    cluster.restart(holder);
    cluster.world.run_for(10 * SECOND)?;
    assert!(cluster.try_lock(leader)?.is_some());
    Ok(())
}

#[test]
fn col_03_frequent_restarts_do_not_keep_an_entry_alive() -> Result<(), Failure> {
    for seed in 0..4 {
        let (hosts, in_store) = (if seed & 1 == 0 { 1 } else { 3 }, seed & 2 == 0);
        let mut cluster = Cluster::start(seed, hosts, in_store)?;
        let (host, written) = (HostId(0), cluster.world.now());
        cluster.wait(cluster.map(host).insert_for(KEY, 0, 20 * SECOND))?.expect("committed");
        for restarts in 0.. {
            assert!(restarts < 10, "seed {seed}");
            cluster.world.run_for(3 * SECOND)?;
            if !cluster.map(host).contains_key(&KEY) {
                break;
            }
            cluster.pad(host)?;
            cluster.world.hosts().for_each(|host| cluster.restart(host));
        }
        assert!(cluster.world.now().since(written) >= 20 * SECOND, "never early");
    }
    Ok(())
}

#[test]
fn col_03_a_snapshot_between_checkpoints_does_not_restart_a_ttl() -> Result<(), Failure> {
    let (mut cluster, host) = (Cluster::start(1, 1, false)?, HostId(0));
    cluster.wait(cluster.map(host).insert_for(KEY, 0, 100 * SECOND))?.expect("committed");
    cluster.world.run_for(80 * SECOND)?;
    cluster.pad(host)?;
    cluster.restart(host);
    cluster.world.run_for(18 * SECOND)?;
    assert!(cluster.map(host).contains_key(&KEY));
    cluster.world.run_for(2 * SECOND)?;
    assert!(!cluster.map(host).contains_key(&KEY));
    Ok(())
}
