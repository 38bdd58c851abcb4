//! A data directory and its backup with failed jobs. In a `Store`, transactions have failed them.
//!
//! ```text
//! failures write          built at the released commit: writes them into this directory
//! failures check FILE     built now: unpacks them here, checks their content and fails another job
//! ```

mod timeout;

use std::{error::Error, net::SocketAddr, process::Command, time::Duration};

use futures::future::try_join_all;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Job, JobFailure, JobState, Queue, Store},
    discovery::Config,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The delay of a second retry. It passes only while a member runs.
const BACKOFF: Duration = Duration::from_secs(30 * 86_400);
const BACKUP: &str = "data.backup";

struct Case {
    queue: Queue<String>,
    store: Option<Store>,
    /// True if the content is in a snapshot, and false if it is in the write-ahead log.
    is_compacted: bool,
}

impl Case {
    async fn open(network: &Network, in_store: bool, is_compacted: bool) -> Result<Self> {
        let name = if is_compacted { "snapshot" } else { "commands" };
        let store = in_store.then(|| <Store>::new(network, name));
        let queue = match &store {
            Some(store) => store.queue("queue").await?,
            None => Queue::new(network, name),
        };
        queue.when().online().await;
        Ok(Self { queue: queue.with_backoff(BACKOFF, BACKOFF), store, is_compacted })
    }

    /// Leaves a dead letter, a job that waits for its backoff, and one before its last attempt.
    async fn write(&self) -> Result {
        let queue = &self.queue;
        let mut worker = queue.worker(1);
        for (name, retries) in [("dead", 1), ("delayed", 2)] {
            queue.clone().with_retries(retries).push(name.to_owned()).await?;
            for _ in 0..2 {
                self.fail(worker.next().await.ok_or("no job")?).await?;
            }
        }
        queue.clone().with_retries(1).push("retried".to_owned()).await?;
        let job = worker.next().await.ok_or("no job")?;
        // The first retry is immediate.
        queue.pause().await?;
        self.fail(job).await?;
        drop(worker);
        while queue.stats().running > 0 || queue.stats().workers > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        if self.is_compacted {
            queue.compact().await?;
        }
        Ok(())
    }

    async fn check(&self) -> Result {
        let queue = &self.queue;
        queue.sync().await?;
        let jobs = queue.jobs(None, None, 10);
        let found = jobs.iter().map(|info| {
            let name = info.job.as_deref().expect("the job decodes");
            (name, info.state, info.deliveries, info.cause.clone())
        });
        let expected = [
            ("dead", JobState::Dead, 2, Some(rejected("dead 2"))),
            ("delayed", JobState::Delayed, 2, None),
            ("retried", JobState::Ready, 1, None),
        ];
        assert_eq!(Vec::from_iter(found), expected);
        if let Some(store) = &self.store {
            assert_eq!(store.counter("failures").get(), 5);
        }

        queue.resume().await?;
        let mut worker = queue.worker(1);
        self.fail(worker.next().await.ok_or("no job")?).await?;
        let causes = queue.dead_letters().into_iter().map(|letter| letter.cause);
        assert_eq!(Vec::from_iter(causes), [rejected("dead 2"), rejected("retried 2")]);
        Ok(())
    }

    /// Fails a delivery. QUE-61: in a store, the same transaction counts the failure.
    async fn fail(&self, job: Job<String>) -> Result {
        let reason = format!("{} {}", *job, job.deliveries());
        if let Some(store) = &self.store {
            store.transact().then(&store.counter("failures"), 1).failing(&job, reason).await?;
        } else if job.is_last_attempt() {
            job.reject(reason).await?;
        } else {
            drop(job);
        }
        Ok(())
    }
}

fn rejected(reason: &str) -> JobFailure {
    JobFailure::Rejected(reason.into())
}

async fn start(dir: &str) -> Result<(Network, Vec<Case>)> {
    let network = Network::builder("failures")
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
        _ => Err("usage: failures write | failures check FILE".into()),
    }
}
