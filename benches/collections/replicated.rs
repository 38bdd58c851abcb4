//! Maps that are replicated on several nodes: write rates, and the time a new reader takes to join.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use mosaik::{
    NetworkId,
    collections::{MapReader, MapWriter},
    discovery::Config,
    driver::Network,
};
use mosaik_bench_support::{
    load::Load,
    options::Options,
    report::{median, percentile, result},
    runtime::{Node, NodeRuntime},
};
use tokio::time::sleep;

use crate::{FILL_BATCH, key};

type Writer = Arc<MapWriter<String, u64>>;
type Reader = MapReader<String, u64>;

/// The nodes of one network, which find each other through local discovery.
pub(crate) struct Nodes {
    runtime: NodeRuntime,
    id: NetworkId,
    all: Vec<Node>,
}

impl Nodes {
    pub(crate) async fn new(runtime: &NodeRuntime, count: usize) -> Self {
        let mut nodes = Self { runtime: runtime.clone(), id: NetworkId::random(), all: Vec::new() };
        for _ in 0..count {
            nodes.all.push(nodes.start().await);
        }
        nodes
    }

    /// Starts another node in the same network.
    pub(crate) async fn start(&self) -> Node {
        self.runtime.node(self.id, Config::builder().with_local_discovery(true)).await
    }

    pub(crate) fn at(&self, index: usize) -> &Network {
        &self.all[index]
    }

    pub(crate) async fn shutdown(self) {
        join_all(self.all.iter().map(|node| node.shutdown())).await;
    }
}

/// Starts `tasks` tasks that keep overwriting the first `keys` keys of a map.
fn write_load(runtime: &NodeRuntime, map: &Writer, tasks: usize, keys: usize) -> Load {
    let map = Arc::clone(map);
    Load::start(runtime, tasks, true, move |number| {
        let write = map.insert(key(number % keys), number as u64);
        async { _ = write.await.expect("the write commits") }
    })
}

/// Measures the inserts per second of 1 and of 256 tasks.
pub(crate) async fn inserts(options: &Options, runtime: &NodeRuntime) {
    for (kind, writers) in [("1w2r", 1), ("3w-leader", 3), ("3w-follower", 3)] {
        let names = [1, 256].map(|tasks| (tasks, format!("map/insert/{kind}/{tasks}")));
        if !names.iter().any(|(_, name)| options.wants(name)) {
            continue;
        }
        let nodes = Nodes::new(runtime, 3).await;
        let open = |index| Writer::new(MapWriter::new(nodes.at(index), "written"));
        let maps: Vec<_> = (0..writers).map(open).collect();
        let readers: Vec<_> =
            (writers..3).map(|index| Reader::reader(nodes.at(index), "written")).collect();
        let first = maps[0].insert(key(0), 0).await.expect("the write commits");
        for map in &maps {
            map.when().reaches(first).await;
        }
        for map in &readers {
            map.when().reaches(first).await;
        }
        // All writers become voters soon after the first command.
        sleep(Duration::from_millis(500)).await;
        let leads = |index| maps[0].admin().status().leader == Some(nodes.at(index).local().id());
        let chosen = (0..writers).find(|index| leads(*index) == (kind != "3w-follower"));
        let map = &maps[chosen.expect("a leader is elected")];
        for (tasks, name) in names {
            if !options.wants(&name) {
                continue;
            }
            let (mut rates, mut medians) = (Vec::new(), Vec::new());
            for _ in 0..options.rounds {
                let load = write_load(runtime, map, tasks, 10_000);
                let (rate, mut latencies) = load.measure(options.time).await;
                rates.push(rate);
                medians.push(percentile(&mut latencies, 50));
            }
            result(&name, median(rates), "inserts/s");
            println!("# p50 {name} ours={:.1} us", median(medians));
        }
        nodes.shutdown().await;
    }
}

async fn fill(map: &MapWriter<String, u64>, count: usize) {
    let numbers: Vec<_> = (0..count).collect();
    for part in numbers.chunks(FILL_BATCH) {
        map.extend(part.iter().map(|at| (key(*at), 0))).await.expect("the write commits");
    }
}

/// Measures the time until a new reader of an empty map is online.
pub(crate) async fn online(options: &Options, runtime: &NodeRuntime) {
    let name = "map/online";
    if !options.wants(name) {
        return;
    }
    let nodes = Nodes::new(runtime, 1).await;
    let map = MapWriter::<String, u64>::new(nodes.at(0), "empty");
    map.when().online().await;
    let mut times = Vec::new();
    for _ in 0..50 {
        let node = nodes.start().await;
        let begun = Instant::now();
        let reader = Reader::reader(&node, "empty");
        reader.when().online().await;
        times.push(begun.elapsed().as_secs_f64() * 1e3);
        drop(reader);
        node.shutdown().await;
    }
    result(name, times.iter().copied().fold(0.0, f64::max), "ms");
    println!("# median {name} ours={:.1} ms", median(times));
    nodes.shutdown().await;
}

/// Measures the time until a new reader has a large map, while 64 tasks write to it.
pub(crate) async fn catchup(options: &Options, runtime: &NodeRuntime) {
    for (count, name) in [(100_000, "map/catchup/100k"), (1_000_000, "map/catchup/1m")] {
        if !options.wants(name) {
            continue;
        }
        let nodes = Nodes::new(runtime, 1).await;
        let map = Writer::new(MapWriter::new(nodes.at(0), "filled"));
        fill(&map, count).await;
        let load = write_load(runtime, &map, 64, count);
        sleep(options.time).await;
        let mut times = Vec::new();
        for _ in 0..options.rounds {
            let before = load.completed();
            let node = nodes.start().await;
            let begun = Instant::now();
            let reader = Reader::reader(&node, "filled");
            reader.when().online().await;
            let time = begun.elapsed().as_secs_f64();
            assert_eq!(reader.len(), count, "an online reader has all keys");
            let rate = (load.completed() - before) as f64 / time;
            println!("# {name} {time:.3} s, {rate:.0} inserts/s meanwhile");
            times.push(time);
            drop(reader);
            node.shutdown().await;
        }
        result(name, times.iter().copied().fold(0.0, f64::max), "s");
        println!("# median {name} ours={:.3} s", median(times));
        load.stop().await;
        nodes.shutdown().await;
    }
}
