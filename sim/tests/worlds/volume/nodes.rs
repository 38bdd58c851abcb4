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
    backup::{self, Progress, RestoreOptions},
    groups::Rejection,
};
use mosaik_operator::internal::{self as operator, Console, Goal, Target};
use mosaik_proto::{Digest, PeerId, time::Instant};
use mosaik_sim::{
    Failure, Fault, HostId,
    level2::{Host, Network, NetworkBuilder, World},
};
use mosaik_testkit::{TempDir, seeds};

use crate::support::{SECOND, run_twice, secs};

const DATA: &str = "/data";
const BACKUP: &str = "/backup/monday";
const HOSTS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
const TIMEOUT: Duration = secs(60);

type Table = Map<u32, String>;

type Handles = (Network, Arc<Table>);

/// Three servers that share a map. Their handles are used, and dropped, outside of their processes.
struct Servers {
    world: World,
    running: Arc<Mutex<BTreeMap<HostId, Handles>>>,
}

impl Servers {
    fn start(seed: u64) -> Result<Self, Failure> {
        let mut world = World::new(seed);
        let running = Arc::<Mutex<BTreeMap<_, _>>>::default();
        for _ in HOSTS {
            let running = Arc::clone(&running);
            world.spawn_node("server", move |host| {
                let running = Arc::clone(&running);
                async move {
                    let builder = host.network("volumes").with_data_dir(DATA).with_founders(2);
                    let seeds = HOSTS.map(|other| host.endpoint_of(other)).to_vec();
                    let network = builder.with_bootstrap(seeds).build().await.unwrap();
                    let table = Arc::new(Table::new(&network, "table"));
                    running.lock().unwrap().insert(host.id(), (network.clone(), table));
                    host.stopping().await;
                    network.shutdown().await;
                }
            });
        }
        world.run_for(secs(10))?;
        Ok(Self { world, running })
    }

    fn table(&self, host: HostId) -> Arc<Table> {
        Arc::clone(&self.running.lock().unwrap()[&host].1)
    }

    fn insert(&mut self, key: u32, value: String) -> Result<Option<Rejection>, Failure> {
        let table = self.table(HOSTS[key as usize % HOSTS.len()]);
        let write = async move { table.insert(key, value).await };
        match self.world.block_on(self.world.now() + TIMEOUT, write)? {
            Ok(_) => Ok(None),
            Err(Error::Refused(_, why)) => Ok(Some(why)),
            Err(error) => Err(Failure::Liveness(format!("key {key}: {error}"))),
        }
    }

    fn write(&mut self, keys: std::ops::Range<u32>) -> Result<(), Failure> {
        for key in keys {
            assert_eq!(self.insert(key, key.to_string())?, None);
        }
        Ok(())
    }

    fn inject_all(&mut self, fault: fn(HostId) -> Fault) {
        self.running.lock().unwrap().clear();
        for host in HOSTS {
            self.world.inject(fault(host));
        }
    }

    /// Runs until every server has exactly the keys below `count`.
    fn await_keys(&mut self, count: u32) -> Result<(), Failure> {
        let holds = |_: &World| {
            let running = self.running.lock().unwrap();
            for host in HOSTS {
                let (_, table) =
                    running.get(&host).ok_or_else(|| format!("{host} has not started"))?;
                if !table.keys().eq(0..count) {
                    return Err(format!("{host} has {} keys of {count}", table.len()));
                }
            }
            Ok(())
        };
        self.world.run_until_holds(self.world.now() + TIMEOUT, holds).map(drop)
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
            let mut servers = Servers::start(seed)?;
            for round in 0..3 {
                servers.write(round * 10..(round + 1) * 10)?;
                servers.inject_all(Fault::Crash);
                servers.inject_all(Fault::Start);
                servers.await_keys((round + 1) * 10)?;
            }
            let volume = servers.world.volume(HOSTS[0]);
            let files = volume.files().into_iter().map(|path| (volume.read(&path).unwrap(), path));
            Ok((servers.world.trace_hash(), files.collect::<Vec<_>>()))
        })?;
    }
    Ok(())
}

#[test]
fn full_volumes_refuse_writes_until_they_are_enlarged() -> Result<(), Failure> {
    let mut servers = Servers::start(1)?;
    servers.write(0..1)?;
    let volumes = HOSTS.map(|host| servers.world.volume(host));
    for volume in &volumes {
        volume.set_capacity(Some(volume.used() + (2 << 20)));
    }
    let mut count = 1;
    let refusal = loop {
        match servers.insert(count, "x".repeat(50_000))? {
            None => count += 1,
            Some(why) => break why,
        }
        assert!(count < 100, "the data is larger than the volumes");
    };
    assert_eq!(refusal, Rejection::DiskFull);
    for volume in &volumes {
        volume.set_capacity(None);
    }
    servers.world.run_for(secs(30))?;
    servers.write(count..count + 3)?;
    servers.await_keys(count + 3)
}

#[test]
fn an_operator_lists_backs_up_and_restores_groups() -> Result<(), Failure> {
    run_twice(1, || {
        let [first, second, _] = HOSTS;
        let mut servers = Servers::start(1)?;
        servers.write(0..10)?;
        let terminal = Terminal(servers.world.host(second));
        servers.world.run_on(second, async move {
            let target = Target { dir: DATA.into(), group: None, timeout: TIMEOUT };
            let groups = operator::groups(&terminal, &target, Some(Goal::Online)).await.unwrap();
            assert_eq!(groups.len(), 1);
            assert!(backup::holder(DATA).unwrap().is_some());
            let file = Path::new(BACKUP);
            operator::backup(&terminal, &target.dir, file, false, TIMEOUT).await.unwrap();
        })?;
        servers.write(10..20)?;

        servers.inject_all(Fault::Crash);
        let file = servers.world.volume(second).read(BACKUP).expect("a backup is durable");
        for host in HOSTS {
            servers.world.volume(host).wipe();
        }
        servers.world.volume(first).write(BACKUP, file).unwrap();
        let terminal = Terminal(servers.world.host(first));
        servers.world.run_on(first, async move {
            let options = RestoreOptions::default().with_peer(terminal.0.peer_id());
            operator::restore(&terminal, BACKUP.as_ref(), DATA.as_ref(), &options).await.unwrap();
        })?;
        servers.inject_all(Fault::Crash);
        servers.world.inject(Fault::Start(first));
        servers.world.run_for(secs(10))?;
        servers.world.inject(Fault::Calm);
        servers.await_keys(10)?;
        Ok(servers.world.trace_hash())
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
