//! Writes that continue while a member is replaced. Each adds an element and a job that nobody takes.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::{
    Network,
    collections::{Condition, Queue, Set, Step, Store},
};
use tokio::{task::JoinHandle, time::sleep};

use crate::{Failure, services::until};

/// The acknowledged writes for which `advance` waits.
const ADVANCE: u64 = 10;
/// Limits the rate of writes and retries.
const PAUSE: Duration = Duration::from_millis(10);

pub struct Load {
    store: Store,
    writer: Mutex<Option<JoinHandle<()>>>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    acknowledged: AtomicU64,
    is_stopping: AtomicBool,
}

impl Load {
    pub fn open(network: &Network) -> Self {
        let store = <Store>::new(network, "load");
        Self { store, writer: Mutex::default(), progress: Arc::default() }
    }

    pub async fn execute(&self, request: &str) -> Result<String, Failure> {
        match request.split_once(' ').unwrap_or((request, "")) {
            ("online", _) => self.store.when().online().await,
            ("redundant", _) => until(|| self.store.admin().status().tolerates == 1).await,
            ("start", writer) => self.start(writer.parse()?).await?,
            ("advance", _) => {
                let target = self.progress.acknowledged.load(Relaxed) + ADVANCE;
                until(|| self.progress.acknowledged.load(Relaxed) >= target).await;
            }
            ("stop", _) => return Ok(self.stop().await?.to_string()),
            ("verify", counts) => self.verify(counts).await?,
            _ => return Err(format!("unknown request {request:?}").into()),
        }
        Ok("ok".into())
    }

    async fn start(&self, writer: u8) -> Result<(), Failure> {
        let (elements, jobs) = self.collections().await?;
        let store = self.store.clone();
        let progress = Arc::clone(&self.progress);
        let task = tokio::spawn(async move {
            let mut next = 0;
            while !progress.is_stopping.load(Relaxed) {
                // The condition makes it safe to repeat a write whose outcome is unknown.
                let write = || {
                    let absent =
                        store.transact().when(&elements, Condition::Absent((next, writer)));
                    absent
                        .then(&elements, Step::Insert((next, writer), ()))
                        .then(&jobs, writer.into())
                };
                while write().await.is_err() {
                    sleep(PAUSE).await;
                }
                next += 1;
                progress.acknowledged.store(next, Relaxed);
                sleep(PAUSE).await;
            }
        });
        *self.writer.lock().expect("not poisoned") = Some(task);
        Ok(())
    }

    /// Finishes the current write, and returns the number of acknowledged ones.
    async fn stop(&self) -> Result<u64, Failure> {
        let writer = self.writer.lock().expect("not poisoned").take().ok_or("no writer")?;
        self.progress.is_stopping.store(true, Relaxed);
        writer.await?;
        self.progress.is_stopping.store(false, Relaxed);
        Ok(self.progress.acknowledged.swap(0, Relaxed))
    }

    /// Checks that this replica has exactly the acknowledged writes, given as a count per writer.
    async fn verify(&self, counts: &str) -> Result<(), Failure> {
        let (elements, jobs) = self.collections().await?;
        while self.store.sync().await.is_err() {
            sleep(PAUSE).await;
        }
        let mut total = 0;
        for (writer, count) in (0..).zip(counts.split(',')) {
            let count: u64 = count.parse()?;
            if let Some(lost) = (0..count).find(|write| !elements.contains(&(*write, writer))) {
                return Err(format!("acknowledged write {lost} of writer {writer} is lost").into());
            }
            total += usize::try_from(count)?;
        }
        assert_eq!([elements.len(), jobs.len()], [total; 2], "the numbers of elements and jobs");
        Ok(())
    }

    async fn collections(&self) -> Result<(Set<(u64, u8)>, Queue<u8>), Failure> {
        Ok((self.store.set("elements"), self.store.queue("jobs").await?))
    }
}
