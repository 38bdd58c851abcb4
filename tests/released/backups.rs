//! Data directories and backup files with eventual collections, entry versions and TTL checkpoints.
//!
//! ```text
//! backups write          built at the released commit: writes them into this directory (a minute)
//! backups check FILE     built now: unpacks them here, opens or restores each, and checks the content
//! ```

use std::{error::Error, net::SocketAddr, process::Command, time::Duration};

use futures::future::try_join_all;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Map, Store, Version, eventual},
    discovery::Config,
    groups::Index,
    *,
};
use tokio::time::{Instant, sleep};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The clusters. `snapshots` compacts its logs, and `killed` ends without a shutdown.
const CLUSTERS: [&str; 2] = ["snapshots", "killed"];
/// A directory into which the released version restored `snapshots.backup`.
const RESTORED: &str = "restored";
/// The TTL of an entry, and its age at the backup. Only checkpoints record that age.
const TTL: Duration = Duration::from_secs(60);
const AGE: Duration = Duration::from_secs(54);
/// Padding writes and their size: together enough for a snapshot of either family.
const PADS: usize = 36;
const PAD_BYTES: usize = 256 * 1024;

/// One eventual collection of each kind.
struct Eventual {
    map: eventual::Map<u8, String>,
    set: eventual::Set<u8>,
    vec: eventual::Vec<u8>,
    cell: eventual::Cell<u8>,
    counter: eventual::Counter,
}

impl Eventual {
    async fn open(network: &Network) -> Self {
        let all = Self {
            map: eventual::Map::new(network, "map"),
            set: eventual::Set::new(network, "set"),
            vec: eventual::Vec::new(network, "vec"),
            cell: eventual::Cell::new(network, "cell"),
            counter: eventual::Counter::new(network, "counter"),
        };
        let Self { map, set, vec, cell, counter } = &all;
        for when in [map.when(), set.when(), vec.when(), cell.when(), counter.when()] {
            when.loaded().await;
        }
        all
    }

    /// Writes on both members before they meet, so that the cell has a conflict.
    async fn write_apart(&self, other: &Self) -> Result {
        self.map.extend([(1, "a".into()), (2, "b".into())]).await?;
        self.set.extend([1, 2, 3]).await?;
        self.vec.extend([1, 2, 3]).await?;
        self.cell.write(1).await?;
        self.counter.add(50).await?;
        other.map.insert(3, "c".into()).await?;
        other.cell.write(2).await?;
        other.counter.add(-8).await?;
        Ok(())
    }

    async fn amend(&self) -> Result {
        self.map.remove(&2).await?;
        self.set.remove(&2).await?;
        self.vec.remove(0).await?;
        self.vec.insert(1, 9).await?;
        until(|| self.map.contains_key(&3) && self.cell.conflicts().len() == 2).await;
        until(|| self.counter.get() == 42).await;
        Ok(())
    }

    async fn check(&self) -> Result {
        assert_eq!(Vec::from_iter(self.map.iter()), [(1, "a".into()), (3, "c".into())]);
        assert_eq!(Vec::from_iter(self.set.iter()), [1, 3]);
        assert_eq!(self.cell.conflicts(), [2, 1]);
        self.cell.write(3).await?;
        assert_eq!(self.cell.conflicts(), [3]);
        self.vec.insert(1, 8).await?;
        assert_eq!(Vec::from_iter(self.vec.iter()), [2, 8, 9, 3]);
        self.counter.add(1).await?;
        assert_eq!(self.counter.get(), 43);
        Ok(())
    }
}

struct Member {
    network: Network,
    eventual: Eventual,
    /// Maps with entry versions and TTL entries: standalone, and in a `Store`.
    maps: [Map<u8, String>; 2],
    /// The version that each write of `maps` returned, by map and key.
    versions: Map<(usize, u8), u64>,
}

impl Member {
    async fn start(dir: &str) -> Result<Self> {
        let network = start(dir).await?;
        let store = <Store>::new(&network, "store");
        let maps = [Map::new(&network, "map"), store.map("map")];
        let (versions, eventual) = (store.map("versions"), Eventual::open(&network).await);
        for map in &maps {
            map.when().online().await;
        }
        Ok(Self { network, eventual, maps, versions })
    }

    async fn insert(&self, key: u8) -> Result {
        for (number, map) in self.maps.iter().enumerate() {
            let Version(Index(version)) = map.insert(key, key.to_string()).await?;
            self.versions.insert((number, key), version).await?;
        }
        Ok(())
    }

    async fn write(&self, name: &str) -> Result {
        let other = start(&format!("other-{name}")).await?;
        let others = Eventual::open(&other).await;
        self.eventual.write_apart(&others).await?;
        other.discovery().dial(self.network.local().addr()).await;
        let aged = Instant::now() + AGE;
        for map in &self.maps {
            map.insert_for(0, "aged".into(), TTL).await?;
            map.enable_versions().await?;
        }
        self.insert(1).await?;
        let pad = "x".repeat(PAD_BYTES);
        for _ in 0..if name == "snapshots" { PADS } else { 0 } {
            self.eventual.map.insert(2, pad.clone()).await?;
            for map in &self.maps {
                map.compare_exchange(1, None, Some(pad.clone())).await?;
            }
        }
        self.insert(2).await?;
        self.eventual.amend().await?;
        other.shutdown().await;
        std::fs::remove_dir_all(format!("other-{name}"))?;
        // A short TTL makes checkpoints frequent.
        while Instant::now() < aged {
            for map in &self.maps {
                map.insert_for(9, String::new(), Duration::from_secs(2)).await?;
            }
            sleep(Duration::from_millis(500)).await;
        }
        let saved = self.network.backup(format!("{name}.backup")).await?;
        assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
        assert!(self.maps.iter().all(|map| map.contains_key(&0)), "expired before it was recorded");
        Ok(())
    }

    async fn check_map(&self, number: usize) -> Result {
        let map = &self.maps[number];
        map.insert_for(8, "fresh".into(), TTL * 2 / 3).await?;
        self.versions.sync().await?;
        for key in [1, 2] {
            let entry = map.get_versioned(&key)?.ok_or("an entry is missing")?;
            assert_eq!(entry.value, key.to_string());
            assert_eq!(Some(entry.version.0.0), self.versions.get(&(number, key)));
            for matches in [true, false] {
                let exchange = map.compare_exchange_version(key, Some(entry.version), None);
                assert_eq!(exchange.await?.matched(), matches);
            }
        }
        until(|| !map.contains_key(&0)).await;
        assert!(map.contains_key(&8), "the TTL started over");
        Ok(())
    }
}

async fn start(dir: &str) -> Result<Network> {
    let builder = Network::builder("backups")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap());
    Ok(builder.build().await?)
}

async fn until(done: impl Fn() -> bool) {
    while !done() {
        sleep(Duration::from_millis(20)).await;
    }
}

async fn write() -> Result {
    let members = try_join_all(CLUSTERS.map(async |name| {
        let member = Member::start(name).await?;
        member.write(name).await.map(|()| member)
    }));
    let members = members.await?;
    members[0].network.shutdown().await;
    backup::restore("snapshots.backup", RESTORED, &RestoreOptions::default(), |_| {})?;
    std::process::exit(0)
}

async fn check(dir: String) -> Result {
    let member = Member::start(&dir).await?;
    futures::try_join!(member.eventual.check(), member.check_map(0), member.check_map(1))?;
    println!("{dir}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            let mut dirs = vec![String::from(RESTORED)];
            for name in CLUSTERS {
                let (file, dir) = (format!("{name}.backup"), format!("from-backup-of-{name}"));
                backup::restore(file, &dir, &RestoreOptions::default(), |_| {})?;
                dirs.extend([name.into(), dir]);
            }
            try_join_all(dirs.into_iter().map(check)).await?;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: backups write | backups check FILE".into()),
    }
}
