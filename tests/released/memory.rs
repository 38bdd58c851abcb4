//! Data directories of eventual replicas that were at their memory limit.
//!
//! ```text
//! memory check FILE     unpacks them here, opens each, and finishes the catch-up
//! ```
//!
//! Only the replicas of 0.1.5 removed values to make room, so no later release can write this
//! archive. Its writer is in `git show d9553fa5:tests/released/memory.rs`.
//!
//! | directory | content |
//! |---|---|
//! | `source` | has replaced all values while the others were away |
//! | `displaced` | has caught up, and removed old values with writes of its own to make room |
//! | `interrupted` | has lost the source meanwhile: some of those writes, and checkpoints |
//! | `moved` | a snapshot of two deltas, because values were replaced while it was written |

mod timeout;

use std::{error::Error, net::SocketAddr, process::Command, time::Duration};

use mosaik::{Network, collections::eventual, discovery::Config};
use timeout::TIMEOUT;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const KEYS: u8 = 128;
/// The keys whose values `moved` replaces.
const MOVED_KEYS: u8 = 16;
const VALUE_BYTES: usize = 64 * 1024;
const NO_LIMIT: u64 = u64::MAX;

struct Replica {
    network: Network,
    map: eventual::Map<u8, String>,
}

impl Replica {
    async fn start(dir: &str, memory_limit: u64) -> Result<Self> {
        let builder = Network::builder("memory")
            .with_data_dir(dir)
            .with_memory_limit(memory_limit)
            .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
            .with_discovery(Config::builder().no_auto_bootstrap());
        let network = builder.build().await?;
        let map = eventual::Map::new(&network, "map");
        map.when().loaded().await;
        Ok(Self { network, map })
    }

    async fn dial(&self, other: &Self) {
        self.network.discovery().dial(other.network.local().addr()).await;
    }

    /// Returns the number of keys whose only value has this label.
    fn count(&self, label: &str) -> u8 {
        (0..KEYS).map(|key| u8::from(self.map.conflicts(&key) == [value(label, key)])).sum()
    }
}

fn value(label: &str, key: u8) -> String {
    format!("{label}-{key:03}{}", ".".repeat(VALUE_BYTES))
}

async fn until(done: impl Fn() -> bool) {
    while !done() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

async fn check() -> Result {
    let moved = Replica::start("moved", NO_LIMIT).await?;
    assert_eq!([moved.count("own"), moved.count("old")], [MOVED_KEYS, KEYS - MOVED_KEYS]);
    moved.network.shutdown().await;
    let displaced = Replica::start("displaced", NO_LIMIT).await?;
    assert_eq!(displaced.count("new"), KEYS);
    let interrupted = Replica::start("interrupted", NO_LIMIT).await?;
    let left = interrupted.count("old");
    assert!(
        (1..KEYS).contains(&left) && interrupted.map.len() == usize::from(left),
        "{left} are left"
    );
    assert!(interrupted.map.status().catch_up.is_some(), "the checkpoints are lost");

    // The source has seen none of the displacing writes, which must remove no new value.
    let replicas = [Replica::start("source", NO_LIMIT).await?, displaced, interrupted];
    for (key, replica) in (KEYS..).zip(&replicas) {
        replica.map.insert(key, String::new()).await?;
    }
    for replica in &replicas[1..] {
        replica.dial(&replicas[0]).await;
    }
    for replica in &replicas {
        until(|| replica.map.len() == usize::from(KEYS) + replicas.len()).await;
        assert_eq!(replica.count("new"), KEYS);
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            tokio::time::timeout(*TIMEOUT, check()).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: memory check FILE".into()),
    }
}
