//! A data directory and its backup with logs that are limited by age, standalone and in a `Store`.
//!
//! ```text
//! ages write          built at the released commit: writes them into this directory
//! ages check FILE     built now: unpacks them here, checks their content and lets it expire
//! ```

mod timeout;

use std::{error::Error, net::SocketAddr, process::Command, time::Duration};

use futures::future::try_join_all;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Log, LogError, Store},
    discovery::Config,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const SHORT: Duration = Duration::from_millis(300);
/// The stored limit, under which no entry expires while a check runs.
const LONG: Duration = Duration::from_secs(100 * 365 * 86_400);
const BACKUP: &str = "data.backup";

struct Case {
    log: Log<String>,
    /// True if the content is in a snapshot, and false if it is in the write-ahead log.
    is_compacted: bool,
}

impl Case {
    async fn open(network: &Network, in_store: bool, is_compacted: bool) -> Result<Self> {
        let name = if is_compacted { "snapshot" } else { "commands" };
        let log = if in_store {
            <Store>::new(network, name).log("log").await?
        } else {
            Log::new(network, name)
        };
        log.when().online().await;
        Ok(Self { log, is_compacted })
    }

    /// Lets two entries expire, and leaves one lease of each kind (LOG-07, LOG-08).
    async fn write(&self) -> Result {
        let log = &self.log;
        log.set_max_age(SHORT).await?;
        log.extend(["expired".into(), "expired too".into()]).await?;
        self.emptied().await;
        log.set_max_age(None).await?;
        log.append("leased".into()).await?;
        log.set_max_age(LONG).await?;
        log.append("in a period".into()).await?;
        if self.is_compacted {
            log.compact().await?;
        }
        Ok(())
    }

    async fn check(&self) -> Result {
        let log = &self.log;
        log.sync().await?;
        assert_eq!((log.max_age(), log.len()), (Some(LONG), 2));
        let mut entries = log.read_after(Some(0));
        let first = entries.next().await;
        assert!(matches!(first, Some(Err(LogError::Trimmed { .. }))), "{first:?}");
        for expected in ["leased", "in a period"] {
            assert_eq!(entries.next().await.ok_or("the log ended")??.1, expected);
        }
        // LOG-08: a change of the limit begins no lease, so only the stored ones remove the entries.
        log.set_max_age(SHORT).await?;
        self.emptied().await;
        log.append("new".into()).await?;
        self.emptied().await;
        Ok(())
    }

    async fn emptied(&self) {
        while !self.log.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

async fn start(dir: &str) -> Result<(Network, Vec<Case>)> {
    let network = Network::builder("ages")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    let all = cases.map(|(in_store, is_compacted)| Case::open(&network, in_store, is_compacted));
    let all = try_join_all(all).await?;
    Ok((network, all))
}

async fn write() -> Result {
    let (network, all) = start("data").await?;
    try_join_all(all.iter().map(Case::write)).await?;
    let saved = network.backup(BACKUP).await?;
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
    network.shutdown().await;
    Ok(())
}

async fn check(dir: &str) -> Result {
    let (network, all) = start(dir).await?;
    try_join_all(all.iter().map(Case::check)).await?;
    network.shutdown().await;
    println!("{dir}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
            let checks = try_join_all(["data", "restored"].map(check));
            tokio::time::timeout(*timeout::TIMEOUT, checks).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: ages write | ages check FILE".into()),
    }
}
