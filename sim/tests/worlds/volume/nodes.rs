//! Nodes that have a data directory on a simulated volume, and operator commands on it.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::BoxFuture;
use mosaik_collections::{Error, Map};
use mosaik_driver::{
    backup::{Progress, RestoreOptions},
    groups::Rejection,
};
use mosaik_operator::internal::{self as operator, Console, Goal, Target};
use mosaik_proto::{Digest, PeerId, time::Instant};
use mosaik_sim::{Cluster, Failure, Fault, Host, HostId, NetworkBuilder, Role, level2::World};
use mosaik_testkit::{TempDir, seeds};

use crate::support::{SECOND, run_twice, secs};

const DATA: &str = "/data";
const BACKUP: &str = "/backup/monday";
const HOSTS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
const TIMEOUT: Duration = secs(60);

type Table = Map<u32, String>;

/// Three servers that share a map. Their handles are used, and dropped, outside of their processes.
struct Servers {
    cluster: Cluster,
    tables: BTreeMap<HostId, Table>,
}

impl Servers {
    fn new(seed: u64) -> Result<Self, Failure> {
        let mut cluster = Cluster::with_world(World::new(seed));
        for _ in HOSTS {
            cluster.add_node(Role::Server, |builder| {
                let host = Host::current();
                let seeds = HOSTS.map(|other| host.endpoint_of(other)).to_vec();
                builder.with_secret_key(host.key()).with_founders(2).with_bootstrap(seeds)
            });
        }
        let mut servers = Self { cluster, tables: BTreeMap::new() };
        servers.start(&HOSTS);
        servers.cluster.run_for(secs(10))?;
        Ok(servers)
    }

    fn start(&mut self, hosts: &[HostId]) {
        for host in hosts {
            self.tables.insert(*host, Table::new(&self.cluster.start(*host), "table"));
        }
    }

    fn crash_all(&mut self) {
        for host in HOSTS {
            self.cluster.crash(host);
        }
        self.tables.clear();
    }

    fn insert(&mut self, key: u32, value: String) -> Option<Rejection> {
        let table = &self.tables[&HOSTS[key as usize % HOSTS.len()]];
        match self.cluster.wait(table.insert(key, value)) {
            Ok(_) => None,
            Err(Error::Refused(_, why)) => Some(why),
            Err(error) => panic!("key {key}: {error}"),
        }
    }

    fn write(&mut self, keys: std::ops::Range<u32>) {
        for key in keys {
            assert_eq!(self.insert(key, key.to_string()), None);
        }
    }

    /// Runs until every server has exactly the keys below `count`.
    fn await_keys(&mut self, count: u32) {
        self.cluster.wait_until(|| {
            HOSTS.iter().all(|host| self.tables[host].try_keys().flatten().eq(0..count))
        });
    }
}

/// An operator who confirms everything.
pub(super) struct Terminal(pub(super) Host);

impl Console for Terminal {
    fn now(&self) -> Duration {
        self.0.world_now().since(Instant::ZERO)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(self.0.sleep(duration))
    }

    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }

    fn out(&self, line: &str) {
        self.0.note(format_args!("{line}"));
    }

    fn err(&self, line: &str) {
        self.out(line);
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn waiting(&self, _: &str) -> Box<dyn Send + '_> {
        Box::new(())
    }

    fn progress(&self) -> Box<dyn FnMut(Progress) + Send + '_> {
        Box::new(|_| {})
    }
}

#[test]
fn acknowledged_writes_survive_power_losses_of_all_servers() -> Result<(), Failure> {
    for seed in seeds::sweep(1..4, 60) {
        run_twice(seed, || {
            let mut servers = Servers::new(seed)?;
            for round in 0..3 {
                servers.write(round * 10..(round + 1) * 10);
                servers.crash_all();
                servers.start(&HOSTS);
                servers.await_keys((round + 1) * 10);
            }
            let volume = servers.cluster.world().volume(HOSTS[0]);
            let files = volume.files().into_iter().map(|path| (volume.read(&path).unwrap(), path));
            Ok((servers.cluster.world().trace_hash(), files.collect::<Vec<_>>()))
        })?;
    }
    Ok(())
}

#[test]
fn full_volumes_refuse_writes_until_they_are_enlarged() -> Result<(), Failure> {
    let mut servers = Servers::new(1)?;
    servers.write(0..1);
    let volumes = HOSTS.map(|host| servers.cluster.world().volume(host));
    for volume in &volumes {
        volume.set_capacity(Some(volume.used() + (2 << 20)));
    }
    let mut count = 1;
    let refusal = loop {
        match servers.insert(count, "x".repeat(50_000)) {
            None => count += 1,
            Some(why) => break why,
        }
        assert!(count < 100, "the data is larger than the volumes");
    };
    assert_eq!(refusal, Rejection::DiskFull);
    for volume in &volumes {
        volume.set_capacity(None);
    }
    servers.cluster.run_for(secs(30))?;
    servers.write(count..count + 3);
    servers.await_keys(count + 3);
    Ok(())
}

#[test]
fn an_operator_lists_backs_up_and_restores_groups() -> Result<(), Failure> {
    run_twice(1, || {
        let [first, second, _] = HOSTS;
        let mut servers = Servers::new(1)?;
        servers.write(0..10);
        let terminal = Terminal(servers.cluster.world().host(second));
        servers.cluster.world().run_on(second, async move {
            let target = Target { dir: DATA.into(), group: None, timeout: TIMEOUT };
            let groups = operator::groups(&terminal, &target, Some(Goal::Online)).await.unwrap();
            assert_eq!(groups.len(), 1);
            assert!(mosaik_driver::internal::backup::holder(DATA).unwrap().is_some());
            let file = Path::new(BACKUP);
            operator::backup(&terminal, &target.dir, file, false, TIMEOUT).await.unwrap();
        })?;
        servers.write(10..20);

        servers.crash_all();
        let file =
            servers.cluster.world().volume(second).read(BACKUP).expect("a backup is durable");
        for host in HOSTS {
            servers.cluster.world().volume(host).wipe();
        }
        servers.cluster.world().volume(first).write(BACKUP, file).unwrap();
        let terminal = Terminal(servers.cluster.world().host(first));
        servers.cluster.world().run_on(first, async move {
            let options = RestoreOptions::default().with_peer(terminal.0.peer_id());
            operator::restore(&terminal, BACKUP.as_ref(), DATA.as_ref(), &options).await.unwrap();
        })?;
        servers.crash_all();
        servers.start(&[first]);
        servers.cluster.run_for(secs(10))?;
        servers.start(&HOSTS[1..]);
        servers.await_keys(10);
        Ok(servers.cluster.world().trace_hash())
    })
    .map(drop)
}

#[test]
fn a_data_directory_keeps_its_key_and_never_reaches_the_real_disk() -> Result<(), Failure> {
    let real = TempDir::new();
    let dir = real.join("data");
    let ids = Arc::<Mutex<Vec<PeerId>>>::default();
    let seen = Arc::clone(&ids);
    let mut world = World::new(1);
    let id = world.spawn_node("node", move |host| {
        let builder = || NetworkBuilder::new("volumes").with_data_dir(dir.clone());
        let [first, second] = [builder(), builder()];
        let seen = Arc::clone(&seen);
        async move {
            let network = first.build().await.unwrap();
            assert!(second.build().await.is_err(), "the directory is locked");
            seen.lock().unwrap().push(network.local().id());
            host.stopping().await;
            network.shutdown().await;
        }
    });
    let endings: [fn(&mut World, HostId); 3] = [
        World::kill,
        |world, id| world.inject(Fault::Crash(id)),
        |world, id| world.inject(Fault::Shutdown(id)),
    ];
    for end in endings {
        world.run_for(SECOND)?;
        end(&mut world, id);
        world.inject(Fault::Start(id));
    }
    world.run_for(secs(10))?;
    drop(world);
    let ids = ids.lock().unwrap();
    assert_eq!(*ids, [ids[0]; 4]);
    assert_eq!(std::fs::read_dir(&*real).unwrap().count(), 0);
    Ok(())
}
