//! Data directories with the files about groups that are not open: `copies`, `log-ends` and `restored`.
//! Since 0.1.5, one has `peers.seeds`.
//!
//! ```text
//! closed write          built at the released commit: writes them into this directory
//! closed check FILE     built now: unpacks them here, and checks the effect of each file
//! ```

mod timeout;

use std::{
    error::Error,
    fs,
    net::{SocketAddr, UdpSocket},
    process::Command,
    time::Duration,
};

use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Counter, eventual},
    discovery::Config,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// An index above this one follows a gap, which ends at the time in microseconds (GRP-94).
const FROM_CLOCK: u64 = 1 << 50;
const BACKUP: &str = "first.backup";

fn builder(dir: &str) -> NetworkBuilder {
    Network::builder("closed")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
}

async fn start(dir: &str) -> Result<Network> {
    Ok(builder(dir).build().await?)
}

async fn start_pair() -> Result<[Network; 2]> {
    let nodes = [start("first").await?, start("second").await?];
    nodes[0].discovery().dial(nodes[1].local().addr()).await;
    Ok(nodes)
}

async fn write() -> Result {
    let node = start("deleted").await?;
    let counter = Counter::new(&node, "counter");
    counter.when().online().await;
    counter.add(1).await?;
    counter.delete().await?;
    // This node learns the floor of the group's indexes, and has no tombstone.
    let bystander = start("bystander").await?;
    bystander.discovery().dial(node.local().addr()).await;
    while !fs::metadata("bystander/log-ends").is_ok_and(|file| file.len() > 0) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    futures::join!(node.shutdown(), bystander.shutdown());
    fs::remove_dir_all("deleted")?;

    let nodes = start_pair().await?;
    let replicas = nodes.each_ref().map(|node| eventual::Counter::new(node, "copied"));
    replicas[0].when().online().await;
    let dot = replicas[0].add(1).await?;
    replicas[0].when().persisted(dot, 1).await;
    nodes[0].backup(BACKUP).await?;
    for node in &nodes {
        node.shutdown().await;
    }
    backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
    #[cfg(feature = "autopilot")]
    write_seeds().await?;
    Ok(())
}

#[cfg(feature = "autopilot")]
async fn write_seeds() -> Result {
    let seed = start("seed").await?;
    let node = builder("cloned").with_bootstrap(seed.local().addr()).build().await?;
    let _members = [&seed, &node].map(|node| Counter::new(node, "counter"));
    while !fs::exists("cloned/peers")? {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    futures::join!(seed.shutdown(), node.shutdown());
    Ok(fs::remove_dir_all("seed")?)
}

/// STORE-90: `peers.seeds` shows that the directory is a copy with other seeds, so `peers` is deleted.
async fn check_seeds() -> Result {
    // The archive of 0.1.4 has no such directory.
    let Ok(recorded) = fs::read_to_string("cloned/peers.seeds") else { return Ok(()) };
    assert!(fs::exists("cloned/peers")?);
    // One of two ports differs from the recorded one.
    let sockets = [UdpSocket::bind("127.0.0.1:0")?, UdpSocket::bind("127.0.0.1:0")?];
    let mut seeds = sockets.iter().flat_map(UdpSocket::local_addr).map(|addr| addr.to_string());
    let seed = seeds.find(|seed| !recorded.contains(seed)).ok_or("no other seed")?;
    let node = builder("cloned").with_bootstrap(seed).build().await?;
    while fs::exists("cloned/peers")? {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    node.shutdown().await;
    Ok(())
}

/// GRP-120: the closed collection is redundant because `copies` lists the other node.
async fn check_copies() -> Result {
    let nodes = start_pair().await?;
    while !nodes[0].data_at_risk().await.is_empty() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Returns the index of the first write to a new group.
async fn first_index(dir: &str) -> Result<u64> {
    let node = start(dir).await?;
    let counter = Counter::new(&node, "counter");
    counter.when().online().await;
    let (version, sum) = counter.add(1).await?;
    assert_eq!(sum, 1);
    Ok(version.0.0)
}

async fn check() -> Result {
    let ((), (), recreated, restored) = futures::try_join!(
        check_copies(),
        check_seeds(),
        first_index("bystander"),
        first_index("restored")
    )?;
    // GRP-131: only `log-ends` shows that a group of this name has existed.
    assert!(recreated > FROM_CLOCK, "{recreated}");
    // STORE-72: the backup may lack a group of this name.
    assert!(restored > FROM_CLOCK, "{restored}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            tokio::time::timeout(*timeout::TIMEOUT, check()).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: closed write | closed check FILE".into()),
    }
}
