//! Workloads in which many mosaik streams compete for a link or for memory.

use std::{
    fs,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use mosaik::{Network, collections::Map, streams::StreamEvent};
use tokio::time::{sleep, timeout};

use super::messaging::BULK;
use crate::{
    end::{End, spawn},
    figure::Figure,
    meter::{Counter, link_share, rates_during, until},
    systems::mosaik::{connect, follow, join_map, lead, node},
};

/// The number of streams that saturate the link.
const STREAMS: usize = 8;
/// The number of consumers that stop reading.
pub(super) const STALLED: usize = 100;
const MIB: f64 = 1_048_576.0;

pub(super) async fn fairness(end: &End) -> Result<()> {
    if end.is_server() {
        let node = node(end).build().await?;
        let disconnects = saturate(&node, STREAMS)?;
        end.serve(&node.local().addr().to_string()).await?;
        return end.report([faults("disconnects", &disconnects)]).await;
    }
    let node = connect(node(end), &end.server).await?;
    let rates = consume_all(end, &node).await;
    let total: f64 = rates.iter().sum();
    let shares = rates.iter().map(|rate| rate * STREAMS as f64 / total);
    let deviation = shares.clone().map(|share| (share - 1.0).abs()).fold(0.0, f64::max);
    let each =
        shares.zip(1..).map(|(share, n)| Figure::new(&format!("stream-{n}"), share, "of-equal"));
    let worst = Figure::new("largest-deviation", deviation * 100.0, "%");
    end.report(each.chain([worst]).chain(link_share(end, "share", total * BULK as f64))).await
}

/// The server leads and produces, so its heartbeats share a connection with the streams.
pub(super) async fn leader(end: &End) -> Result<()> {
    if !end.is_server() {
        let member = || connect(node(end).with_founders(3), &end.server);
        let nodes = [member().await?, member().await?];
        let maps = nodes.each_ref().map(join_map);
        follow(&nodes, &maps);
        // The server writes its first key once it is the leader.
        until(|| !maps[0].is_empty()).await;
        let total: f64 = consume_all(end, &nodes[0]).await.iter().sum();
        return end.report(link_share(end, "share", total * BULK as f64)).await;
    }
    let node = Arc::new(node(end).with_founders(3).build().await?);
    let (map, disconnects) = (Arc::new(join_map(&node)), saturate(&node, STREAMS)?);
    let writes = Arc::new(Writes::default());
    spawn(keep_writing(Arc::clone(&node), Arc::clone(&map), Arc::clone(&writes)));
    end.serve(&node.local().addr().to_string()).await?;
    let elections = map.admin().status().term.0 - writes.first_term.load(Relaxed);
    end.report([
        Figure::new("elections", elections as f64, "faults"),
        faults("failed-writes", &writes.failed),
        faults("disconnects", &disconnects),
        Figure::new("slowest-write", writes.slowest_micros.load(Relaxed) as f64 / 1e3, "ms"),
    ])
    .await
}

/// Statistics of the writes in the `leader` workload.
#[derive(Default)]
struct Writes {
    /// The term in which the server became the leader.
    first_term: AtomicU64,
    failed: AtomicU64,
    slowest_micros: AtomicU64,
}

/// Takes the leadership, and then writes ten times a second.
async fn keep_writing(
    node: Arc<Network>,
    map: Arc<Map<String, Bytes>>,
    writes: Arc<Writes>,
) -> Result<()> {
    lead(&node, &map).await?;
    writes.first_term.store(map.admin().status().term.0, Relaxed);
    loop {
        let (start, write) = (Instant::now(), map.insert(String::new(), Bytes::new()));
        if !matches!(timeout(Duration::from_secs(5), write).await, Ok(Ok(_))) {
            writes.failed.fetch_add(1, Relaxed);
        }
        writes.slowest_micros.fetch_max(start.elapsed().as_micros() as u64, Relaxed);
        sleep(Duration::from_millis(100)).await;
    }
}

/// The consumers read during the warm-up, so that their windows grow before they stall.
pub(super) async fn stalled(end: &End, nodes: usize) -> Result<()> {
    if end.is_server() {
        let node = node(end).build().await?;
        let before = memory("VmRSS:")?;
        saturate(&node, STALLED)?;
        end.serve(&node.local().addr().to_string()).await?;
        let budget = Figure::new("budget-per-node", end.memory_budget as f64 / MIB, "MiB");
        return end.report(peak_memory("producer", before)?.into_iter().chain([budget])).await;
    }
    let connecting = stream::iter(0..nodes).map(|_| connect(node(end), &end.server));
    let nodes: Vec<_> = connecting.buffered(10).try_collect().await?;
    let (before, stall) = (memory("VmRSS:")?, Arc::new(AtomicBool::new(false)));
    let consumers = nodes.iter().cycle().take(STALLED).enumerate();
    let counters = Vec::from_iter(consumers.map(|(number, node)| consume(node, number, &stall)));
    until(|| counters.iter().any(|counter| counter.get() > 0)).await;
    sleep(end.warm_up).await;
    stall.store(true, Relaxed);
    sleep(end.time).await;
    let started = counters.iter().filter(|counter| counter.get() > 0).count();
    let started = Figure::new("started", started as f64, "consumers");
    // The memory budget applies per node, so the total of many nodes is not comparable with it.
    let name = if nodes.len() == 1 { "consumer" } else { "all-consumer-nodes" };
    end.report([started].into_iter().chain(peak_memory(name, before)?)).await
}

/// Starts producers that send as fast as they can. Returns the count of consumer disconnects.
fn saturate(node: &Network, streams: usize) -> Result<Arc<AtomicU64>> {
    let (disconnects, item) = (Arc::new(AtomicU64::new(0)), Bytes::from(vec![7; BULK]));
    for number in 0..streams {
        let producer = node.streams().producer::<Bytes>().with_stream_id(&*name(number)).build()?;
        let (mut events, disconnects, item) =
            (producer.events(), disconnects.clone(), item.clone());
        tokio::spawn(async move {
            while let Some(event) = events.next().await {
                disconnects.fetch_add(
                    matches!(event, Ok(StreamEvent::Disconnected { .. })).into(),
                    Relaxed,
                );
            }
        });
        spawn(async move {
            loop {
                producer.send(item.clone()).await?;
            }
        });
    }
    Ok(disconnects)
}

/// Consumes the saturating streams, and returns the items per second of each.
async fn consume_all(end: &End, node: &Network) -> Vec<f64> {
    let never = Arc::default();
    let counters = Vec::from_iter((0..STREAMS).map(|number| consume(node, number, &never)));
    // Waiting for all streams would hang if one of them starves.
    until(|| counters.iter().any(|counter| counter.get() > 0)).await;
    sleep(end.warm_up).await;
    rates_during(&counters, sleep(end.time)).await.0
}

/// Counts the items of a stream until `stall` is set. The consumer then stays subscribed.
fn consume(node: &Network, number: usize, stall: &Arc<AtomicBool>) -> Arc<Counter> {
    let mut consumer = node.streams().consumer::<Bytes>().with_stream_id(&*name(number)).build();
    let (counter, stall) = (Arc::new(Counter::default()), Arc::clone(stall));
    let items = Arc::clone(&counter);
    spawn(async move {
        loop {
            consumer.next().await.context("the stream ended")?;
            items.add(1);
            if stall.load(Relaxed) {
                return pending().await;
            }
        }
    });
    counter
}

fn name(stream: usize) -> String {
    format!("stream-{stream}")
}

fn faults(name: &str, count: &AtomicU64) -> Figure {
    Figure::new(name, count.load(Relaxed) as f64, "faults")
}

/// Returns this process's peak resident memory, and its growth since it was `before` MiB.
fn peak_memory(end: &str, before: f64) -> Result<Vec<Figure>> {
    let peak = memory("VmHWM:")?;
    Ok(vec![
        Figure::new(&format!("{end}/peak-rss"), peak, "MiB"),
        Figure::new(&format!("{end}/growth"), peak - before, "MiB"),
    ])
}

/// Reads a memory field of `/proc/self/status`, in MiB.
fn memory(field: &str) -> Result<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kib = line.with_context(|| format!("/proc/self/status has no {field}"))?;
    Ok(kib.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)
}
