//! A worker without a replica, in the benchmark's own process.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use mosaik::{Network, json::Client};
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinSet,
};

use crate::member::{EXPOSED, NETWORK};

pub(crate) struct Remote {
    client: Client,
    runtime: Runtime,
}

impl Remote {
    /// Starts a node on one thread, which is what JetStream's client has.
    pub(crate) fn connect(seeds: &[String]) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let client = runtime.block_on(async {
            let builder = Network::builder(NETWORK).with_addresses(([127, 0, 0, 1], 0));
            let network = builder.with_open_access().with_bootstrap(seeds).build().await?;
            let client = Client::new(&network);
            client.kind(EXPOSED).await?;
            anyhow::Ok(client)
        })?;
        Ok(Self { client, runtime })
    }

    /// Times `count` jobs that are queued already, until the last confirmation is committed.
    pub(crate) fn confirm(&self, slots: u64, count: u64) -> Result<Duration> {
        let mut worker = self.client.queue::<String>(EXPOSED).worker(slots as usize);
        self.runtime.block_on(self.runtime.spawn(async move {
            let started = Instant::now();
            let mut tasks = JoinSet::new();
            for _ in 0..count {
                let job = worker.next().await.context("the worker ended")?;
                tasks.spawn(async move { job.confirm().await });
                while let Some(done) = tasks.try_join_next() {
                    done??;
                }
            }
            tasks.join_all().await.into_iter().collect::<Result<(), _>>()?;
            Ok(started.elapsed())
        }))?
    }
}
