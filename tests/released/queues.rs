//! A data directory and its backup with queues, logs and locks, standalone and in a `Store`.
//!
//! ```text
//! queues write          built at the released commit: writes it into this directory
//! queues check FILE     built now: unpacks it here, checks its content and writes more
//! ```

use std::{error::Error, net::SocketAddr, process::Command, time::Duration};

use futures::future::{join_all, try_join_all};
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{JobFailure, Lock, Log, LogError, NewJob, Queue, Store},
    discovery::Config,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const LONG: Duration = Duration::from_secs(100 * 365 * 86_400);
const LOG_BYTES: u64 = 1 << 20;
const BACKUP: &str = "data.backup";

struct Kinds {
    queue: Queue<String>,
    log: Log<String>,
    lock: Lock,
    /// True if the content is in a snapshot, and false if it is in the write-ahead log.
    is_compacted: bool,
}

impl Kinds {
    async fn open(network: &Network, in_store: bool, is_compacted: bool) -> Result<Self> {
        let name = if is_compacted { "snapshot" } else { "commands" };
        let (queue, log, lock) = if in_store {
            let store = <Store>::new(network, name);
            store.when().online().await;
            (store.queue("queue").await?, store.log("log").await?, store.lock("lock"))
        } else {
            (Queue::new(network, name), Log::new(network, name), Lock::new(network, name))
        };
        join_all([queue.when(), log.when(), lock.when()].map(|when| when.online())).await;
        Ok(Self { queue: queue.with_dedup_window(LONG), log, lock, is_compacted })
    }

    /// Leaves a job in each state, a trimmed log and a held lock.
    async fn write(&self) -> Result {
        let job = |text: &str| NewJob::new(text.to_owned());
        self.queue.push(job("dead")).await?;
        self.queue.push(job("running").ordered_by("key")).await?;
        self.queue.push(job("blocked").ordered_by("key")).await?;
        self.queue.push(job("delayed").after(LONG)).await?;
        let mut worker = self.queue.worker(1);
        worker.next().await.ok_or("no job")?.reject("reason").await?;
        let running = worker.next().await.ok_or("no job")?;
        self.queue.push(job("ready").once("once")).await?;

        self.log.set_max_bytes(LOG_BYTES).await?;
        let offsets = self.log.extend(["a", "b", "c"].map(String::from)).await?;
        self.log.trim(offsets.start).await?;
        std::mem::forget((worker, running, self.lock.lock().await?));
        if self.is_compacted {
            try_join_all([self.queue.compact(), self.log.compact(), self.lock.compact()]).await?;
        }
        Ok(())
    }

    async fn check(&self) -> Result {
        let [dead] = &self.queue.dead_letters()[..] else { return Err("no dead letter".into()) };
        assert_eq!(dead.cause, JobFailure::Rejected("reason".into()));
        self.queue.push(NewJob::new("duplicate".to_owned()).once("once")).await?;
        let mut worker = self.queue.worker(1);
        let mut jobs = Vec::new();
        for _ in 0..3 {
            let job = worker.next().await.ok_or("no job")?;
            jobs.push(format!("{} {}", *job, job.deliveries()));
            job.confirm().await?;
        }
        jobs.retain(|job| job != "ready 1");
        assert_eq!(jobs, ["running 2", "blocked 1"]);
        assert_eq!((self.queue.len(), self.queue.stats().delayed), (1, 1));

        self.log.append("d".into()).await?;
        let mut entries = self.log.read_after(Some(0));
        assert!(matches!(entries.next().await, Some(Err(LogError::Trimmed { .. }))));
        for expected in ["b", "c", "d"] {
            assert_eq!(entries.next().await.ok_or("the log ended")??.1, expected);
        }
        assert_eq!(self.log.max_bytes(), LOG_BYTES);
        Ok(self.lock.lock().await?.unlock().await?)
    }
}

async fn start(dir: &str) -> Result<(Network, Vec<Kinds>)> {
    let network = Network::builder("queues")
        .with_data_dir(dir)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    let all = cases.map(|(in_store, is_compacted)| Kinds::open(&network, in_store, is_compacted));
    let all = try_join_all(all).await?;
    Ok((network, all))
}

async fn check(dir: &str) -> Result {
    let (network, all) = start(dir).await?;
    try_join_all(all.iter().map(Kinds::check)).await?;
    network.shutdown().await;
    println!("{dir}: ok");
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => {
            let (network, all) = start("data").await?;
            try_join_all(all.iter().map(Kinds::write)).await?;
            let saved = network.backup(BACKUP).await?;
            assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
            // Without a shutdown, which would end the workers and release the locks.
            std::process::exit(0)
        }
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            check("data").await?;
            backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
            check("restored").await?;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: queues write | queues check FILE".into()),
    }
}
