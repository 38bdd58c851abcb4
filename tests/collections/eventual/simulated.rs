//! The handles, the event loop and the write-ahead log in the simulator, with crashes, partitions
//! and failing disks.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik::{
    Bytes, GroupId, PeerId,
    collections::eventual::Map,
    driver::{
        Error,
        storage::{LogStore, StoreError, Wal},
    },
};
use mosaik_driver::conformance::Stores;
use mosaik_fixtures::hooked_store::{Call, HookedStore};
use mosaik_sim::{
    DiskFault, Failure, Fault, Role, Slowdown,
    disk::DiskError,
    level2::{Host, NetworkBuilder, World},
};

use crate::common::simulated_nodes::{Nodes, modelled};

const STEP: Duration = Duration::from_millis(250);

/// Stores that can fail one kind of call, which no fault of a volume does.
#[derive(Debug)]
struct Disks(Host, Arc<Mutex<Ledger>>);

impl Stores for Disks {
    fn store(&self, id: &GroupId) -> Box<dyn LogStore> {
        let (peer, ledger) = (self.0.peer_id(), Arc::clone(&self.1));
        let hook = move |call| {
            if ledger.lock().expect("not poisoned").failing != Some((peer, call)) {
                return Ok(());
            }
            let error = Arc::new(io::ErrorKind::StorageFull.into());
            Err(StoreError::Full { doing: "testing", error })
        };
        Box::new(HookedStore::around(Wal::on(Box::new(self.0.disk(&id.to_string()))), hook))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (100, 0)
    }
}

/// What the test knows across all crashes.
#[derive(Debug, Default)]
struct Ledger {
    /// The host whose disk fails, and the call that it fails.
    failing: Option<(PeerId, Call)>,
    /// The number of writes that were started. Writers stop when it is `None`.
    started: Option<u32>,
    acknowledged: BTreeMap<PeerId, BTreeSet<u32>>,
    replicas: BTreeMap<PeerId, Map<u32, u32>>,
}

/// Checks that no acknowledged write was lost, and then keeps inserting new keys.
async fn program(
    host: Host,
    builder: NetworkBuilder,
    ledger: Arc<Mutex<Ledger>>,
) -> Result<(), Error> {
    let node = builder.with_secret_key(host.key()).build().await?;
    let (map, ledger) = (Map::new(&node, "map"), || ledger.lock().expect("not poisoned"));
    let previous = ledger().replicas.insert(host.peer_id(), map.clone());
    drop(previous);
    map.when().loaded().await;
    for key in ledger().acknowledged.entry(host.peer_id()).or_default().iter() {
        assert!(map.contains_key(key), "the acknowledged write {key} was lost");
    }
    loop {
        let Some(key) = ledger().started.as_mut().map(|it| std::mem::replace(it, *it + 1)) else {
            host.stopping().await;
            return Ok(());
        };
        // Overwriting a key makes the log outgrow the content, which triggers snapshots.
        if map.extend([(key, key), (u32::MAX, key)]).await.is_ok() {
            ledger().acknowledged.entry(host.peer_id()).or_default().insert(key);
        }
        host.sleep(STEP / 2).await;
    }
}

/// Servers have a data directory, whose volume fills up. Other hosts have [`Disks`].
fn run(seed: u64, role: Role) -> Result<(), Failure> {
    let mut cluster = modelled(seed);
    let ledger = Arc::new(Mutex::new(Ledger { started: Some(0), ..Ledger::default() }));
    let hosts = [(); 3].map(|()| {
        let ledger = Arc::clone(&ledger);
        cluster.add_host(role, move |host, builder| {
            let builder = match role {
                Role::Server => builder.with_log_bytes(100, 0),
                _ => builder.with_stores(Arc::new(Disks(host.clone(), Arc::clone(&ledger)))),
            };
            program(host, builder, Arc::clone(&ledger))
        })
    });
    let world = cluster.world();
    for host in hosts {
        world.inject(Fault::Start(host));
    }
    let mut rng = world.host(hosts[0]).rng("faults");
    for _ in 0..40 {
        let host = hosts[rng.below(3) as usize];
        let paths = hosts.iter().flat_map(|other| [(host, *other), (*other, host)]).collect();
        let calls = [Call::Load, Call::Write, Call::Sync, Call::SnapshotChunk];
        let failing = (world.host(host).peer_id(), calls[rng.below(4) as usize]);
        match rng.below(8) {
            0 => world.inject(Fault::Crash(host)),
            1 | 2 => world.inject(Fault::Start(host)),
            3 => world.inject(Fault::Cut(paths)),
            4 => world.inject(Fault::Mend(paths)),
            5 if role == Role::Server => world.inject(Fault::Disk(host, DiskFault::Mend)),
            _ if role == Role::Server => {
                world.inject(Fault::Disk(host, DiskFault::Fail(DiskError::Full)))
            }
            other => ledger.lock().expect("not poisoned").failing = (other > 5).then_some(failing),
        }
        world.run_for(STEP)?;
    }
    ledger.lock().expect("not poisoned").started = None;
    ledger.lock().expect("not poisoned").failing = None;
    world.inject(Fault::Calm);
    hosts.into_iter().for_each(|host| world.inject(Fault::Start(host)));
    world.run_for(STEP)?;
    let converged = |_: &World| {
        let Ledger { acknowledged, replicas, .. } = &*ledger.lock().expect("not poisoned");
        let all: Vec<BTreeMap<_, _>> = replicas.values().map(|map| map.iter().collect()).collect();
        let missing = acknowledged.values().flatten().find(|key| !all[0].contains_key(key));
        let done = missing.is_none() && all.iter().all(|content| *content == all[0]);
        done.then_some(()).ok_or_else(|| format!("{missing:?} is missing, or replicas differ"))
    };
    let result = world.run_until_holds(world.now() + Duration::from_secs(60), converged);
    // The stores refer to the ledger, so its handles would keep it alive.
    let replicas = std::mem::take(&mut ledger.lock().expect("not poisoned").replicas);
    drop(replicas);
    result.map(drop)
}

#[test]
fn acknowledged_writes_survive_crashes_partitions_and_full_disks() {
    for seed in mosaik_testkit::seeds::selected(3) {
        for role in [Role::Server, Role::Client] {
            run(seed, role).unwrap_or_else(|failure| panic!("seed {seed}, {role:?}: {failure}"));
        }
    }
}

/// A device is online five times. Each time the link carries a third of the map, and then the
/// device is killed.
#[test]
fn a_catch_up_continues_in_the_next_process() {
    const ENTRIES: u32 = 300;
    let mut cluster = modelled(1);
    let server = cluster.start_node(|builder| builder);
    let served = Map::new(&server.network, "map");
    let entries = (0..ENTRIES).map(|key| (key, Bytes::from(vec![7; 10_000])));
    cluster.wait(served.extend(entries)).expect("stored");
    let device = cluster.add_node(Role::Server, |builder| builder.with_log_bytes(100, 0));
    let now = cluster.now();
    cluster.world().slow_down(device, Slowdown::SlowLink(200_000), now..now + STEP * 1_000);
    let mut received = 0;
    let mut status = (0, None);
    for _ in 0..5 {
        let map = Map::<u32, Bytes>::new(&cluster.start(device), "map");
        cluster.pass(STEP * 20);
        status = (map.len(), map.status().catch_up);
        if let (entries, Some(catch_up)) = status {
            assert!(entries == 0 && catch_up.received > received, "{entries}, {catch_up:?}");
            received = catch_up.received;
        }
        cluster.crash(device);
    }
    assert!(received > 0, "the link is too fast to need a second process");
    assert_eq!(status, (ENTRIES as usize, None));
}
