//! Maps compared with hiqlite's cache, an in-memory key-value store replicated with openraft. Each
//! system has three nodes in one process, over loopback.
//!
//! `cargo bench --manifest-path benches/map_peer/Cargo.toml [-- --rounds N]`
//!
//! | row | what is measured |
//! |---|---|
//! | `map_peer/insert/K` | committed inserts per second of `K` tasks on the leader |
//! | `map_peer/get` | a lookup among 10,000 keys on the leader |
//!
//! Both use their defaults: mosaik encrypts its traffic, and hiqlite does not.

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use hiqlite::{CacheVariants, Client, Node, NodeConfig};
use mosaik::{Network, NetworkId, collections::Map};

const NODES: usize = 3;
const KEYS: usize = 10_000;
const TIME: Duration = Duration::from_millis(700);

#[derive(Debug)]
struct Cache;

impl CacheVariants for Cache {
    fn hiqlite_cache_index(&self) -> usize {
        0
    }

    fn hiqlite_cache_variants() -> &'static [(usize, &'static str)] {
        &[(0, "Cache")]
    }
}

fn main() {
    let args: Vec<_> = std::env::args().collect();
    if !args.iter().any(|arg| arg == "--bench") {
        return;
    }
    let rounds = args.iter().position(|arg| arg == "--rounds").and_then(|at| args.get(at + 1));
    let rounds = rounds.map_or(3, |rounds| rounds.parse().expect("a number of rounds"));
    let executor = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    executor.expect("tokio starts").block_on(run(rounds));
    // hiqlite's servers stop only when the process exits.
    std::process::exit(0);
}

async fn run(rounds: usize) {
    let map = ours().await;
    let theirs = Arc::new(theirs().await);
    let (writer, client) = (Arc::clone(&map), Arc::clone(&theirs));
    let insert = move |at: usize| {
        let map = Arc::clone(&writer);
        async move {
            map.insert(key(at), at as u64).await.expect("the write commits");
        }
    };
    let put = move |at: usize| {
        let client = Arc::clone(&client);
        async move { client.put(Cache, key(at), &(at as u64), None).await.expect("the write commits") }
    };
    for tasks in [1, 256] {
        let (mut our, mut their) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            our.push(rate(tasks, insert.clone()).await);
            their.push(rate(tasks, put.clone()).await);
        }
        report(&format!("map_peer/insert/{tasks}"), median(our), median(their), "inserts/s");
    }
    for at in 0..KEYS {
        insert(at).await;
        put(at).await;
    }
    let (mut our, mut their) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        let begun = Instant::now();
        (0..KEYS).for_each(|at| assert_eq!(map.get(&key(at)), Some(at as u64)));
        our.push(begun.elapsed().as_nanos() as f64 / KEYS as f64);
        let begun = Instant::now();
        for at in 0..KEYS {
            let value: Option<u64> = theirs.get(Cache, key(at)).await.expect("the read succeeds");
            assert_eq!(value, Some(at as u64));
        }
        their.push(begun.elapsed().as_nanos() as f64 / KEYS as f64);
    }
    report("map_peer/get", median(our), median(their), "ns");
}

/// Starts three writers and returns the one with the fastest inserts, which is the leader.
async fn ours() -> Arc<Map<String, u64>> {
    let id = NetworkId::random();
    let mut all = Vec::new();
    for _ in 0..NODES {
        let network = Network::new(id).await.expect("the node starts");
        let map = Map::new(&network, "peer");
        all.push((network, map));
    }
    let first = all[0].1.insert(key(0), 0).await.expect("the write commits");
    let mut best: Option<(Duration, usize)> = None;
    for (at, (_, map)) in all.iter().enumerate() {
        map.when().reaches(first).await;
        let begun = Instant::now();
        for _ in 0..200 {
            map.insert(key(0), 0).await.expect("the write commits");
        }
        best = best.into_iter().chain([(begun.elapsed(), at)]).min();
    }
    let (network, map) = all.swap_remove(best.expect("three nodes").1);
    // The nodes keep running until the process exits.
    std::mem::forget((network, all));
    Arc::new(map)
}

/// Starts three hiqlite nodes and returns the client of the leader.
async fn theirs() -> Client {
    let free = || mosaik_testkit::reserved_addr().to_string();
    let node = |id| Node { id, addr_raft: free(), addr_api: free() };
    let nodes: Vec<_> = (1..=NODES as u64).map(node).collect();
    let start = |node: &Node| {
        hiqlite::start_node_with_cache::<Cache>(NodeConfig {
            node_id: node.id,
            nodes: nodes.clone(),
            listen_addr_api: "127.0.0.1".into(),
            listen_addr_raft: "127.0.0.1".into(),
            cache_storage_disk: false,
            // hiqlite 0.15.3 fails when its in-memory log is compacted, so compaction is disabled.
            raft_config: NodeConfig::default_raft_config(1 << 40),
            secret_raft: "a secret of this bench".into(),
            secret_api: "a secret of this bench".into(),
            ..NodeConfig::default()
        })
    };
    let mut clients = Vec::new();
    let starting: Vec<_> = nodes.iter().map(|node| tokio::spawn(start(node))).collect();
    for client in starting {
        clients.push(client.await.expect("the task does not panic").expect("the node starts"));
    }
    for client in &clients {
        client.wait_until_healthy_cache().await;
    }
    for client in clients {
        if client.is_leader_cache().await {
            return client;
        }
        // The follower keeps running until the process exits.
        std::mem::forget(client);
    }
    panic!("no node is the leader");
}

/// Returns the calls per second of `tasks` tasks that each make one call at a time.
async fn rate<F>(tasks: usize, call: impl Fn(usize) -> F + Clone + Send + 'static) -> f64
where
    F: Future<Output = ()> + Send + 'static,
{
    let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let loops: Vec<_> = (0..tasks)
        .map(|task| {
            let (stop, done, call) = (Arc::clone(&stop), Arc::clone(&done), call.clone());
            tokio::spawn(async move {
                let mut at = task * 7_919;
                while !stop.load(Relaxed) {
                    at = (at + 1) % KEYS;
                    call(at).await;
                    done.fetch_add(1, Relaxed);
                }
            })
        })
        .collect();
    tokio::time::sleep(TIME / 4).await;
    let (before, begun) = (done.load(Relaxed), Instant::now());
    tokio::time::sleep(TIME).await;
    let rate = (done.load(Relaxed) - before) as f64 / begun.elapsed().as_secs_f64();
    stop.store(true, Relaxed);
    for task in loops {
        task.await.expect("the task does not panic");
    }
    rate
}

fn report(name: &str, ours: f64, theirs: f64, unit: &str) {
    let ratio = ours / theirs;
    println!(
        "RESULT name={name} ours={ours:.0} peer=hiqlite theirs={theirs:.0} ratio={ratio:.2} unit={unit}"
    );
}

/// Formats a number as a 10-byte key.
fn key(number: usize) -> String {
    format!("{number:010}")
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
