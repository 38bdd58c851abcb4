//! A data directory and its backup with gated queues (QUE-23), standalone and in a `Store`.
//!
//! ```text
//! sessions write          built at the released commit: writes it into this directory
//! sessions check FILE     built now: unpacks it here, checks its content and writes more
//! ```

mod timeout;

use std::{
    error::Error,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures::future::try_join_all;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{JobFailure, JobState, NewJob, Queue, Store},
    discovery::Config,
    *,
};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const LONG: Duration = Duration::from_secs(100 * 365 * 86_400);
/// The shortest timeout that is stored in the number of a session (COL-19).
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// Enough jobs in one write to move their ids ahead of the store's index (COL-32).
const BATCH: u64 = 1_000;
const BACKUP: &str = "data.backup";
const HOST: Tagged = Tagged::Host { ip: IpAddr::V4(Ipv4Addr::LOCALHOST) };

/// While this is set, the job `declined` does not decode.
static IS_DECLINING: AtomicBool = AtomicBool::new(false);

struct Case {
    queue: Queue<Task>,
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
        Ok(Self { queue: queue.with_dedup_window(LONG), store, is_compacted })
    }

    /// Sends each gated command (QUE-23), and leaves a running job.
    async fn write(&self) -> Result {
        let queue = &self.queue;
        if let Some(store) = &self.store {
            write_store(store).await?;
        }
        queue.push_many(["postponed", "declined", "running"].map(job)).await?;
        IS_DECLINING.store(true, Relaxed);
        let mut worker = queue.worker(1).with_session_timeout(SESSION_TIMEOUT).with_max_crashes(1);
        worker.next().await.ok_or("no job")?.postpone(LONG).await?;
        // Only a repeated delivery has a `Start`.
        worker.next().await.ok_or("no job")?.retry_after(Duration::ZERO).await?;
        let running = worker.next().await.ok_or("no job")?;
        std::mem::forget((worker, running));
        IS_DECLINING.store(false, Relaxed);

        queue.pause().await?;
        queue.push(job("first").once("key")).await?;
        queue.replace(job("second").once("key")).await?;
        if self.is_compacted {
            queue.compact().await?;
        }
        Ok(())
    }

    async fn check(&self) -> Result {
        let queue = &self.queue;
        assert!(queue.is_paused());
        // The stored worker is lost, and its limit of crashes makes the job a dead letter.
        while queue.stats().running > 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let jobs = queue.jobs(None, None, 10);
        let found = jobs.iter().map(|info| {
            let Task(text) = info.job.as_ref().expect("the job decodes");
            (text.as_str(), info.state, info.deliveries, info.crashes, info.cause.clone())
        });
        let expected = [
            ("postponed", JobState::Delayed, 0, 0, None),
            ("declined", JobState::Ready, 0, 0, Some(JobFailure::Undecodable)),
            ("running", JobState::Dead, 2, 1, Some(JobFailure::WorkerLost)),
            ("second", JobState::Ready, 0, 0, None),
        ];
        assert_eq!(Vec::from_iter(found), expected);

        queue.replace(job("third").once("key")).await?;
        queue.resume().await?;
        let mut worker = queue.worker(1);
        for expected in ["declined", "third"] {
            let job = worker.next().await.ok_or("no job")?;
            assert_eq!((job.0.as_str(), job.deliveries()), (expected, 1));
            job.confirm().await?;
        }
        if let Some(store) = &self.store {
            check_store(store).await?;
        }
        Ok(())
    }
}

/// Leaves the floor of a deleted queue's ids, a lock with a session timeout, and a `Cbor` value in
/// its text form.
async fn write_store(store: &Store) -> Result {
    let deleted = store.queue::<Task>("recreated").await?;
    deleted.push_many((0..BATCH).map(|_| job(""))).await?;
    deleted.delete().await?;
    std::mem::forget(store.lock("lock").with_session_timeout(SESSION_TIMEOUT).lock().await?);
    store.cell::<Cbor<Tagged>>("cell").write(Cbor(HOST)).await?;
    Ok(())
}

async fn check_store(store: &Store) -> Result {
    let recreated = store.queue::<Task>("recreated").await?;
    assert!(recreated.is_empty());
    assert!(recreated.push(job("")).await?.0 > BATCH);
    assert_eq!(store.cell::<Cbor<Tagged>>("cell").read(), Some(Cbor(HOST)));
    Ok(store.lock("lock").lock().await?.unlock().await?)
}

async fn start(dir: &str) -> Result<(Network, Vec<Case>)> {
    let network = Network::builder("sessions")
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
        [mode] if mode == "write" => {
            let (network, all) = start("data").await?;
            for case in &all {
                case.write().await?;
            }
            let saved = network.backup(BACKUP).await?;
            assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
            // Without a shutdown, which would end the workers and release the locks.
            std::process::exit(0)
        }
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
            let checks = try_join_all(["data", "restored"].map(check));
            tokio::time::timeout(*timeout::TIMEOUT, checks).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: sessions write | sessions check FILE".into()),
    }
}

fn job(text: &str) -> NewJob<Task> {
    NewJob::new(Task(text.into()))
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Task(String);

impl TryFrom<String> for Task {
    type Error = String;

    fn try_from(text: String) -> std::result::Result<Self, String> {
        if text == "declined" && IS_DECLINING.load(Relaxed) { Err(text) } else { Ok(Self(text)) }
    }
}

/// A type whose binary CBOR form does not decode.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Host { ip: IpAddr },
}
