//! Data directories with the files about groups that are not open: `copies`, `log-ends` and `restored`.
//! Since 0.1.6, others have `peers.seeds`, `deleted-locks` and `known-stores`, and a backup has a schema.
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
    time::{Duration, SystemTime},
};

use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Counter, Lock, Map, eventual},
    discovery::Config,
    groups::Blocked,
    proto::wire,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// An index above this one follows a gap, which ends at the time in microseconds (GRP-94).
const FROM_CLOCK: u64 = 1 << 50;
const BACKUP: &str = "first.backup";
const TYPED_BACKUP: &str = "typed.backup";
const LEASES: &str = "leases/deleted-locks";
const KNOWN_STORES: &str = "witness/known-stores";

fn builder(dir: &str) -> NetworkBuilder {
    Network::builder("closed")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// A node saves its peers only if it searches by itself. This one searches nowhere but at its seed.
fn cloned() -> NetworkBuilder {
    builder("cloned").with_discovery(Config::builder().with_local_discovery(false)).with_mdns(false)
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
    write_seeds().await?;
    write_lease().await?;
    write_known_store().await?;
    write_schema().await?;
    Ok(())
}

async fn write_seeds() -> Result {
    let seed = start("seed").await?;
    let node = cloned().with_bootstrap(seed.local().addr()).build().await?;
    let _members = [&seed, &node].map(|node| Counter::new(node, "counter"));
    while !fs::exists("cloned/peers")? {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    futures::join!(seed.shutdown(), node.shutdown());
    Ok(fs::remove_dir_all("seed")?)
}

/// Deletes a lock that a client holds. The lease of a member would be stored as released.
async fn write_lease() -> Result {
    let node = start("leases").await?;
    let lock = Lock::new(&node, "lock");
    lock.when().online().await;
    let client = SecretKey::from([1; 32]).public();
    lock.client_claims().ok_or("no writer")?.submit(client, Duration::from_secs(86_400)).await?;
    lock.delete().await?;
    node.shutdown().await;
    assert!(fs::exists(LEASES)?);
    Ok(())
}

async fn write_known_store() -> Result {
    let server = builder("server").with_autopilot().with_founders(1).build().await?;
    let counter = Counter::new(&server, "counter");
    counter.when().online().await;
    counter.add(1).await?;
    let witness = start("witness").await?;
    witness.discovery().dial(server.local().addr()).await;
    // A checksum and the length of an empty list take 33 bytes.
    while !fs::metadata(KNOWN_STORES).is_ok_and(|file| file.len() > 33) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    witness.shutdown().await;
    server.shutdown().await;
    Ok(fs::remove_dir_all("server")?)
}

async fn write_schema() -> Result {
    let node = start("typed").await?;
    let map = Map::new(&node, "accounts");
    map.when().online().await;
    map.insert(1_u8, written::Account { cents: 5 }).await?;
    node.backup(TYPED_BACKUP).await?;
    node.shutdown().await;
    Ok(fs::remove_dir_all("typed")?)
}

/// GRP-151: only `deleted-locks` shows that the lock of this name still has a holder.
async fn check_lease() -> Result {
    // Archives before 0.1.6 have no such file.
    let Ok(recorded) = fs::read(LEASES) else { return Ok(()) };
    // A lease lasts about a day at most, so the file's wall time is replaced by the present.
    let (checksum, content) = recorded.split_at(32);
    assert_eq!(Digest::hash(content).as_bytes(), checksum);
    let (_, leases) = wire::decode_first::<u64>(content)?;
    let now_ms = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    let content = [&wire::encode(&now_ms), leases].concat();
    fs::write(LEASES, [Digest::hash(&content).as_bytes(), &content[..]].concat())?;

    let node = start("leases").await?;
    let lock = Lock::new(&node, "lock");
    lock.when().online().await;
    assert!(lock.try_lock().await?.is_none() && lock.is_locked());
    Ok(())
}

/// GRP-168: only `known-stores` shows that an absent node has this collection.
async fn check_known_store() -> Result {
    // Archives before 0.1.6 have no such file.
    if !fs::exists(KNOWN_STORES)? {
        return Ok(());
    }
    let node = builder("witness").with_autopilot().with_founders(1).build().await?;
    let counter = Counter::new(&node, "counter");
    while !matches!(counter.admin().status().blocked, Some(Blocked::AwaitingStores { .. })) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// STORE-26: only the schema in the backup can name the difference between two types.
async fn check_schema() -> Result {
    // Archives before 0.1.6 have no such file.
    if !fs::exists(TYPED_BACKUP)? {
        return Ok(());
    }
    backup::restore(TYPED_BACKUP, "typed", &RestoreOptions::default(), |_| {})?;
    let node = start("typed").await?;
    let map = Map::<u8, changed::Account>::new(&node, "accounts");
    let refusal = loop {
        match map.try_get(&1) {
            Ok(_) | Err(collections::ReadError::Unavailable(Blocked::Loading)) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => break error.to_string(),
        }
    };
    assert!(refusal.contains("struct { cents }"), "{refusal}");
    node.shutdown().await;

    let node = start("typed").await?;
    let map = Map::<u8, written::Account>::new(&node, "accounts");
    map.when().online().await;
    assert_eq!(map.get(&1).map(|account| account.cents), Some(5));
    Ok(())
}

/// STORE-90: `peers.seeds` shows that the directory is a copy with other seeds, so `peers` is deleted.
async fn check_seeds() -> Result {
    // Archives before 0.1.6 have no such file.
    let Ok(recorded) = fs::read_to_string("cloned/peers.seeds") else { return Ok(()) };
    assert!(fs::exists("cloned/peers")?);
    // One of two ports differs from the recorded one.
    let sockets = [UdpSocket::bind("127.0.0.1:0")?, UdpSocket::bind("127.0.0.1:0")?];
    let mut seeds = sockets.iter().flat_map(UdpSocket::local_addr).map(|addr| addr.to_string());
    let seed = seeds.find(|seed| !recorded.contains(seed)).ok_or("no other seed")?;
    let node = cloned().with_bootstrap(seed).build().await?;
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
    let (.., recreated, restored) = futures::try_join!(
        check_copies(),
        check_seeds(),
        check_lease(),
        check_known_store(),
        check_schema(),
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

mod written {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub struct Account {
        pub cents: u8,
    }
}

mod changed {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub struct Account {
        cents: u8,
        is_frozen: bool,
    }
}
