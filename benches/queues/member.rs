//! The program of a member. It reads one request per line, and responds with one line.

use std::{
    io, mem,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use mosaik::{
    Bytes, Network,
    collections::{Queue, Store},
    json::{Api, Audience},
};
use mosaik_bench_support::cluster::Response;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// The size of a job or log entry.
pub(crate) const JOB_BYTES: usize = 256;
static PAYLOAD: [u8; JOB_BYTES] = [7; JOB_BYTES];
/// The callers and the worker's slots when a backlog is processed.
const CALLERS: u64 = 64;
/// The jobs or entries in one write, where writing is not what is measured.
const BATCH: u64 = 1_000;
/// The collection of a [`Request::Rate`], which is deleted afterwards.
const SCRATCH: &str = "scratch";
pub(crate) const NETWORK: &str = "queues";
/// The queue of the worker without a replica. Its jobs are text, which JSON does not expand.
pub(crate) const EXPOSED: &str = "exposed";

/// The operation whose rate is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Work {
    /// Inserts into a map, as the baseline of a push.
    Insert,
    Push,
    /// Pushes, while a worker with one slot per caller confirms.
    Jobs,
    Append,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Waits until all members vote. The response's count is 1 on the leader.
    Settle,
    /// Times `count` operations on an empty collection.
    Rate { work: Work, callers: u64, count: u64 },
    /// Times the replay of a log with this many entries.
    Replay(u64),
    /// Times this many jobs from the push to their start, on an idle queue.
    Starts(u64),
    /// Pushes this many jobs. The response's count is the queue's size in bytes.
    Fill(u64),
    /// Times this many jobs, each of which is replaced by a new one.
    Cycle(u64),
    /// Pushes a job, takes it, and keeps it until the process ends.
    Hold,
    /// Waits for a job, and confirms it.
    Take,
    /// Serves the queue [`EXPOSED`] to clients.
    Expose,
    /// Pushes this many jobs to it.
    FillExposed(u64),
}

#[tokio::main]
pub(crate) async fn run(dir: &str, seeds: &[&str]) -> Result<()> {
    let builder = Network::builder(NETWORK).with_addresses(([127, 0, 0, 1], 0));
    let network = builder.with_data_dir(dir).with_bootstrap(seeds).build().await?;
    let store = <Store>::new(&network, "store");
    println!("{}", network.local().addr());
    for request in io::stdin().lines() {
        let request = serde_json::from_str(&request?)?;
        // A task, because the main thread is woken more slowly than the runtime's.
        let response = tokio::spawn(respond(network.clone(), store.clone(), request)).await??;
        println!("{}", serde_json::to_string(&response)?);
    }
    Ok(())
}

async fn respond(network: Network, store: Store, request: Request) -> Result<Response> {
    let queue = store.queue::<Bytes>("queue").await?.with_max_bytes(u64::MAX);
    let mut response = Response::default();
    match request {
        Request::Settle => {
            store.admin().redundant().await;
            response.count = (store.admin().status().leader == Some(network.local().id())).into();
        }
        Request::Rate { work, callers, count } => {
            response.times.push(rate(&store, work, callers, count).await?);
            store.delete_collection(SCRATCH).await?;
        }
        Request::Replay(count) => response.times.push(replay(&store, count).await?),
        Request::Starts(count) => response.times = starts(&queue, count).await?,
        Request::Fill(count) => {
            store.when().online().await;
            for batch in batches(count) {
                queue.push_many(batch).await?;
            }
            response.count = queue.stats().bytes;
        }
        Request::Cycle(count) => {
            let started = Instant::now();
            confirm(&queue, CALLERS, count, true).await?;
            response.times.push(started.elapsed());
        }
        Request::Hold => {
            queue.push(payload()).await?;
            let mut worker = queue.worker(1);
            let job = worker.next().await.context("the worker ended")?;
            mem::forget((worker, job));
        }
        Request::Take => confirm(&queue, 1, 1, false).await?,
        Request::Expose => {
            let api = Api::new(&network).writers(Audience::anybody());
            tokio::spawn(api.with(EXPOSED, store.queue::<String>(EXPOSED).await?).serve()?);
        }
        Request::FillExposed(count) => {
            let queue = store.queue::<String>(EXPOSED).await?.with_max_bytes(u64::MAX);
            for batch in batches(count) {
                queue.push_many(vec!["x".repeat(JOB_BYTES); batch.len()]).await?;
            }
        }
    }
    Ok(response)
}

async fn rate(store: &Store, work: Work, callers: u64, count: u64) -> Result<Duration> {
    match work {
        Work::Insert => {
            let map = store.map::<u64, Bytes>(SCRATCH);
            time(callers, count, move |key| map.insert(key, payload())).await
        }
        Work::Push => {
            let queue = store.queue::<Bytes>(SCRATCH).await?;
            time(callers, count, move |_| queue.push(payload())).await
        }
        Work::Jobs => {
            let queue = store.queue::<Bytes>(SCRATCH).await?;
            let producer = queue.clone();
            let started = Instant::now();
            let pushes = time(callers, count, move |_| producer.push(payload()));
            tokio::try_join!(pushes, confirm(&queue, callers, count, false))?;
            Ok(started.elapsed())
        }
        Work::Append => {
            let log = store.log::<Bytes>(SCRATCH).await?;
            time(callers, count, move |_| log.append(payload())).await
        }
    }
}

/// Times `count` writes by `callers` tasks, each of which waits for one before it starts the next.
async fn time<F, T, E>(
    callers: u64,
    count: u64,
    write: impl Fn(u64) -> F + Clone + Send + 'static,
) -> Result<Duration>
where
    F: Future<Output = Result<T, E>> + Send,
    E: std::error::Error + Send + Sync + 'static,
{
    let started = Instant::now();
    let tasks = (0..callers).map(|caller| {
        let write = write.clone();
        tokio::spawn(async move {
            for number in (caller..count).step_by(callers as usize) {
                write(number).await?;
            }
            anyhow::Ok(())
        })
    });
    try_join_all(tasks).await?.into_iter().collect::<Result<()>>()?;
    Ok(started.elapsed())
}

/// Confirms `count` jobs. With `replace`, a new job is pushed after each.
async fn confirm(queue: &Queue<Bytes>, slots: u64, count: u64, replace: bool) -> Result<()> {
    let mut worker = queue.worker(slots as usize);
    let mut tasks = JoinSet::new();
    for _ in 0..count {
        let job = worker.next().await.context("the worker ended")?;
        let queue = replace.then(|| queue.clone());
        tasks.spawn(async move {
            job.confirm().await?;
            if let Some(queue) = queue {
                queue.push(payload()).await?;
            }
            anyhow::Ok(())
        });
        while let Some(done) = tasks.try_join_next() {
            done??;
        }
    }
    tasks.join_all().await.into_iter().collect()
}

async fn replay(store: &Store, count: u64) -> Result<Duration> {
    let log = store.log::<Bytes>("log").await?;
    for batch in batches(count) {
        log.extend(batch).await?;
    }
    ensure!(log.len() as u64 == count, "the log cannot hold {count} entries");
    let started = Instant::now();
    let mut entries = log.read_after(None);
    for _ in 0..count {
        std::hint::black_box(entries.next().await.context("the log ended")??);
    }
    Ok(started.elapsed())
}

async fn starts(queue: &Queue<Bytes>, count: u64) -> Result<Vec<Duration>> {
    let mut worker = queue.worker(1);
    let mut times = Vec::new();
    for _ in 0..count {
        tokio::time::sleep(Duration::from_millis(2)).await;
        let started = Instant::now();
        let start = async { (worker.next().await, started.elapsed()) };
        let (pushed, (job, time)) = tokio::join!(queue.push(payload()), start);
        pushed?;
        job.context("the worker ended")?.confirm().await?;
        times.push(time);
    }
    Ok(times)
}

fn batches(count: u64) -> impl Iterator<Item = Vec<Bytes>> {
    (0..count)
        .step_by(BATCH as usize)
        .map(move |done| vec![payload(); BATCH.min(count - done) as usize])
}

fn payload() -> Bytes {
    Bytes::from_static(&PAYLOAD)
}
