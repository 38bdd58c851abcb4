//! Eventual maps on several nodes: write rates, and the time a new member takes to join.

use std::time::Instant;

use futures::future::join_all;
use mosaik::collections::eventual;
use mosaik_bench_support::{
    load::Load,
    options::Options,
    report::{median, percentile, result},
    runtime::NodeRuntime,
};
use tokio::time::sleep;

use crate::{FILL_BATCH, key, replicated::Nodes};

type Map = eventual::Map<String, u64>;

/// Measures the inserts per second of 1 and of 256 tasks. A write resolves before it is replicated,
/// so the time includes waiting until all members have the last one.
pub(crate) async fn inserts(options: &Options, runtime: &NodeRuntime) {
    for tasks in [1, 256] {
        let name = format!("eventual/insert/3/{tasks}");
        if !options.wants(&name) {
            continue;
        }
        let nodes = Nodes::new(runtime, 3).await;
        let maps = [0, 1, 2].map(|index| Map::new(nodes.at(index), "written"));
        let settle = async || {
            let last = maps[0].insert(key(0), 0).await.expect("the write succeeds");
            join_all(maps.iter().map(|map| map.when().reaches(last))).await;
        };
        settle().await;
        let (mut rates, mut medians) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            let (map, begun) = (maps[0].clone(), Instant::now());
            let load = Load::start(runtime, tasks, true, move |number| {
                let write = map.insert(key(number % 10_000), number as u64);
                async { _ = write.await.expect("the write succeeds") }
            });
            sleep(options.time).await;
            let mut latencies = load.stop().await;
            settle().await;
            rates.push(latencies.len() as f64 / begun.elapsed().as_secs_f64());
            medians.push(percentile(&mut latencies, 50));
        }
        result(&name, median(rates), "inserts/s");
        println!("# p50 {name} ours={:.1} us", median(medians));
        nodes.shutdown().await;
    }
}

/// Measures the time from opening a large map on a new node until it has all keys.
pub(crate) async fn join(options: &Options, runtime: &NodeRuntime) {
    for (count, name) in [(100_000, "eventual/join/100k"), (1_000_000, "eventual/join/1m")] {
        if !options.wants(name) {
            continue;
        }
        let nodes = Nodes::new(runtime, 1).await;
        let map = Map::new(nodes.at(0), "filled");
        for first in (0..count).step_by(FILL_BATCH) {
            let entries = (first..first + FILL_BATCH).map(|at| (key(at), at as u64));
            map.extend(entries).await.expect("the write succeeds");
        }
        let mut times = Vec::new();
        for _ in 0..options.rounds {
            let node = nodes.start().await;
            let begun = Instant::now();
            let reader = Map::reader(&node, "filled");
            reader.when().synced().await;
            times.push(begun.elapsed().as_secs_f64());
            assert_eq!(reader.len(), map.len(), "a synced member has all keys");
            node.shutdown().await;
        }
        println!("# slowest {name} ours={:.3} s", times.iter().copied().fold(0.0, f64::max));
        result(name, median(times), "s");
        nodes.shutdown().await;
    }
}
