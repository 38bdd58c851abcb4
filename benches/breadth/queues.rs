//! The cases of job queues and locks.

use std::{hint::black_box, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use mosaik::collections::{JobState, Lock, NewJob, Queue};
use serde_json::json;
use tokio::{
    sync::{Mutex, mpsc},
    time::sleep,
};

use crate::scene::{BATCH, Order, Scene, Subject, cases, key, order};

const HOUR: Duration = Duration::from_secs(3_600);
const SECOND: Duration = Duration::from_secs(1);

cases! {
    beside_delayed, 10_000: "queue: a job beside N delayed ones";
    beside_running, 100: "queue: a job beside N that run with a deadline";
    beside_busy_workers, 100: "queue: a job beside N busy workers";
    beside_idle_workers, 100: "queue: a job among N idle workers";
    beside_queues, 50: "queue: a job beside N queues with workers";
    replace, 5_000: "queue: replace one of N jobs with keys";
    list_running, 10_000: "queue: list the running jobs beside N";
    list_blocked, 10_000: "queue: list the blocked jobs beside N";
    dead_letters, 1_000: "queue: list ten of N dead letters";
    stats, 100: "queue: statistics with N workers";
    handover, 100: "lock: a handover with N waiters";
    beside_locks, 100: "lock: take and release beside N held locks";
    idle_holders, 100: "lock: N holders that await a loss, per holder and second";
    idle_waiters, 50: "lock: N waiters over HTTP, per waiter and second";
}

async fn queue(scene: &Scene, job: fn(usize) -> NewJob<Order>) -> Result<Queue<Order>> {
    let queue = scene.store.queue("queue").await?;
    for first in (0..scene.size).step_by(BATCH) {
        queue.push_many((first..scene.size.min(first + BATCH)).map(job)).await?;
    }
    Ok(queue)
}

/// Pushes a job, takes it and confirms it.
fn cycling(queue: Queue<Order>) -> Subject {
    let worker = Arc::new(Mutex::new(Some(queue.worker(1))));
    let idle = Arc::clone(&worker);
    Subject::of(queue, async move |queue, at| {
        queue.push(order(at)).await?;
        let mut worker = worker.lock().await;
        let job = worker.as_mut().context("no worker")?.next().await.context("no job")?;
        Ok(job.confirm().await?)
    })
    .request("push", move |at, _| {
        // The worker would get the jobs of the clients.
        idle.try_lock().map(|mut worker| worker.take()).ok();
        json!({ "value": order(at) })
    })
    .request("take", |_, _| json!({}))
    .request("confirm", |_, taken| json!({ "receipt": taken["job"]["receipt"] }))
}

/// Starts workers that keep all the jobs of a queue.
async fn keep_jobs(scene: &Scene, queue: &Queue<Order>, workers: usize) -> Result<()> {
    let slots = queue.len() / workers;
    let keeping = (0..workers).map(|_| async {
        let mut worker = queue.worker(slots).with_ack_timeout(HOUR);
        let mut jobs = Vec::new();
        for _ in 0..slots {
            jobs.push(worker.next().await.context("no job")?);
        }
        scene.spawn(async move { (worker.next().await, jobs) });
        anyhow::Ok(())
    });
    try_join_all(keeping).await.map(drop)
}

async fn beside_delayed(scene: &Scene) -> Result<Subject> {
    Ok(cycling(queue(scene, |at| NewJob::new(order(at)).after(HOUR)).await?))
}

async fn beside_running(scene: &Scene) -> Result<Subject> {
    let queue = queue(scene, |at| order(at).into()).await?;
    keep_jobs(scene, &queue, 1).await?;
    Ok(cycling(queue))
}

async fn beside_busy_workers(scene: &Scene) -> Result<Subject> {
    let queue = queue(scene, |at| order(at).into()).await?;
    keep_jobs(scene, &queue, scene.size).await?;
    Ok(cycling(queue))
}

/// Starts a worker that confirms each job, and then says so.
fn work(scene: &Scene, queue: &Queue<Order>, done: mpsc::UnboundedSender<bool>) {
    let mut worker = queue.worker(1);
    scene.spawn(async move {
        while let Some(job) = worker.next().await {
            _ = done.send(job.confirm().await.is_ok());
        }
    });
}

/// Returns a queue with as many idle workers as the size says, and the reports of their jobs.
async fn staffed(scene: &Scene) -> Result<(Queue<Order>, mpsc::UnboundedReceiver<bool>)> {
    let queue = scene.store.queue("queue").await?;
    let (done, finished) = mpsc::unbounded_channel();
    for _ in 0..scene.size {
        work(scene, &queue, done.clone());
    }
    while queue.stats().workers < scene.size as u64 {
        queue.when().updated().await;
    }
    Ok((queue, finished))
}

async fn beside_idle_workers(scene: &Scene) -> Result<Subject> {
    let (queue, finished) = staffed(scene).await?;
    let finished = Mutex::new(finished);
    Ok(Subject::new(async move |at| {
        queue.push(order(at)).await?;
        finished.lock().await.recv().await.map(drop).context("no worker")
    }))
}

async fn beside_queues(scene: &Scene) -> Result<Subject> {
    for at in 0..scene.size {
        work(scene, &scene.store.queue(key(at)).await?, mpsc::unbounded_channel().0);
    }
    Ok(cycling(scene.store.queue("queue").await?))
}

async fn replace(scene: &Scene) -> Result<Subject> {
    let size = scene.size;
    let job = |at| NewJob::new(order(at)).once(key(at));
    Ok(Subject::of(queue(scene, job).await?, async move |queue, at| {
        Ok(queue.replace(job(at % size)).await?)
    })
    .request("replace", move |at, _| json!({ "value": order(at), "once": key(at % size) })))
}

fn listing(queue: Queue<Order>, state: JobState, name: &'static str) -> Subject {
    Subject::of(queue, async move |queue, _| Ok(black_box(queue.jobs(state, None, 10))))
        .request("jobs", move |_, _| json!({ "state": name, "limit": 10 }))
}

async fn list_running(scene: &Scene) -> Result<Subject> {
    let queue = queue(scene, |at| order(at).into()).await?;
    let mut worker = queue.worker(1);
    let job = worker.next().await;
    scene.spawn(async move { (worker.next().await, job) });
    Ok(listing(queue, JobState::Running, "running"))
}

async fn list_blocked(scene: &Scene) -> Result<Subject> {
    let queue = queue(scene, |at| NewJob::new(order(at)).ordered_by(at)).await?;
    queue.push(NewJob::new(order(0)).ordered_by(0_usize)).await?;
    Ok(listing(queue, JobState::Blocked, "blocked"))
}

async fn dead_letters(scene: &Scene) -> Result<Subject> {
    let queue = queue(scene, |at| order(at).into()).await?;
    let mut worker = queue.worker(100);
    for _ in 0..scene.size {
        worker.next().await.context("no job")?.reject("no such customer").await?;
    }
    Ok(listing(queue, JobState::Dead, "dead"))
}

async fn stats(scene: &Scene) -> Result<Subject> {
    let (queue, _) = staffed(scene).await?;
    Ok(Subject::of(queue, async |queue, _| Ok(black_box(queue.stats())))
        .request("stats", |_, _| json!({})))
}

#[expect(clippy::unused_async, reason = "all rows have one signature")]
async fn handover(scene: &Scene) -> Result<Subject> {
    let lock = scene.store.lock("lock");
    let (passed, turns) = mpsc::channel(1);
    for _ in 0..scene.size {
        let lock = lock.clone();
        let passed = passed.clone();
        scene.spawn(async move {
            while let Ok(_guard) = lock.lock().await
                && passed.send(()).await.is_ok()
            {}
        });
    }
    let turns = Mutex::new(turns);
    Ok(Subject::new(async move |_| turns.lock().await.recv().await.context("no waiter")))
}

async fn hold_locks(scene: &Scene) -> Result<()> {
    for at in 0..scene.size {
        let guard = scene.store.lock(key(at)).lock().await?;
        scene.spawn(async move { guard.lost().await });
    }
    Ok(())
}

async fn beside_locks(scene: &Scene) -> Result<Subject> {
    hold_locks(scene).await?;
    Ok(Subject::of(scene.store.lock("lock"), async |lock, _| {
        Ok(lock.lock().await?.unlock().await?)
    })
    .request("lock", |_, _| json!({}))
    .request("unlock", |_, held| json!({ "token": held["token"] })))
}

async fn idle_holders(scene: &Scene) -> Result<Subject> {
    hold_locks(scene).await?;
    Ok(Subject::new(async |_| {
        sleep(SECOND).await;
        Ok(())
    })
    .per(scene.size))
}

async fn idle_waiters(scene: &Scene) -> Result<Subject> {
    let lock = scene.store.lock("lock");
    let guard = lock.lock().await?;
    let wait = async move |_: &Lock, _| {
        black_box(&guard);
        sleep(SECOND).await;
        Ok(())
    };
    Ok(Subject::of(lock, wait).beside("lock", |_| json!({ "wait_ms": 300_000 })).per(scene.size))
}
