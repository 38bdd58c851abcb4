//! Workloads of replicated key-value stores.

use std::{sync::Arc, time::Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;

use crate::{end::End, figure::Figure, meter::throughput, systems::Store};

/// The number of values that a reader fetches, and how many of them one write stores.
const KEYS: usize = 20_000;
const BATCH: usize = 100;

fn key(number: usize) -> String {
    format!("{number:010}")
}

pub(super) async fn commits<S: Store>(end: &End) -> Result<()> {
    if end.is_server() {
        let (_followers, address) = S::followers(end).await?;
        end.serve(&address).await?;
        return end.report([]).await;
    }
    let leader = Arc::new(S::leader(end).await?);
    let write = move |task| {
        let leader = Arc::clone(&leader);
        async move { leader.put(key(task), Bytes::from_static(&[7; 100])).await }
    };
    let mut figures = Vec::new();
    for callers in [1, 256] {
        let rate = throughput(end, callers, write.clone()).await;
        figures.push(Figure::new(&callers.to_string(), rate, "commits/s"));
    }
    end.report(figures).await
}

pub(super) async fn catch_up<S: Store>(end: &End) -> Result<()> {
    if end.is_server() {
        let ((store, address), value) = (S::single(end).await?, Bytes::from(vec![7; 1024]));
        for first in (0..KEYS).step_by(BATCH) {
            let pairs = (first..first + BATCH).map(|number| (key(number), value.clone()));
            store.put_all(pairs.collect()).await?;
        }
        end.serve(&address).await?;
        return end.report([]).await;
    }
    let reader = S::connect(end).await?;
    let start = Instant::now();
    let keys = reader.read_all().await?;
    let seconds = start.elapsed().as_secs_f64();
    ensure!(keys == KEYS, "the reader has {keys} keys, expected {KEYS}");
    end.report([Figure::new("", seconds, "s")]).await
}
