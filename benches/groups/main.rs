//! A group of three members in one process, over loopback.
//!
//! `cargo bench --bench groups [-- [--runtime tokio|tokio1|smol|smol1] [--rounds N] [--seconds S] FILTER…]`
//!
//! | row | what is measured |
//! |---|---|
//! | `groups/leader/K` | commits per second of `K` tasks on the leader, with commands of 16 bytes. One task is compared with round trips on raw quinn |
//! | `groups/follower/K` | the same on a follower |
//! | `groups/reads/leader`, `/follower` | linearizable reads per second of 256 tasks |
//! | `groups/disk/K` | as `leader`, with a write-ahead log, compared with a plain append and fdatasync of the same batches |
//! | `groups/disk-fsyncs/K` | fsyncs per batch written to a log, over all three members |
//! | `groups/formation/memory`, `/disk` | the time from `join` until all members are online, in the slowest round |
//! | `groups/leave/memory`, `/disk` | the slowest write at a follower while the leader leaves gracefully |
//!
//! The tasks run on the same runtime as the nodes.

mod counting_wal;
#[path = "../streams/flow.rs"]
#[allow(dead_code, reason = "shared with the streams benchmark")]
mod flow;
#[path = "../streams/raw.rs"]
#[allow(dead_code, reason = "shared with the streams benchmark")]
mod raw;
#[path = "../streams/tls.rs"]
mod tls;

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use clap::ValueEnum as _;
use counting_wal::{CountingWal, Counts};
use mosaik::{discovery::Config, *};
use mosaik_bench_support::{
    counter::CommandCounter,
    load::Load,
    options::{self, Options},
    report::{comparison, median, percentile, result},
    runtime::{Node, NodeRuntime, RuntimeKind},
};

/// The requests that the load tasks make.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Commands,
    /// Commands whose latency is not recorded, for comparison with a baseline that records none.
    UntimedCommands,
    Reads,
}

/// The three members of a group.
struct Cluster {
    runtime: NodeRuntime,
    nodes: Vec<Node>,
    groups: Vec<Arc<Group<CommandCounter>>>,
    /// The index of the leader.
    leader: usize,
    /// The index of one follower.
    follower: usize,
    /// The time from `join` until all members were online.
    formation: Duration,
}

impl Cluster {
    async fn new(kind: RuntimeKind, disk: Option<(&Path, &Arc<Counts>)>) -> Self {
        let (runtime, id, key) = (NodeRuntime::new(kind), NetworkId::random(), GroupKey::random());
        let (mut nodes, mut groups) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            nodes.push(runtime.node(id, Config::builder().with_local_discovery(true)).await);
        }
        let begun = Instant::now();
        for (member, node) in nodes.iter().enumerate() {
            let builder = node.groups().with_key(key).with_state_machine(CommandCounter::default());
            groups.push(Arc::new(match disk {
                Some((dir, counts)) => {
                    let store = CountingWal::new(&dir.join(member.to_string()), counts);
                    builder.with_log_storage(store).join()
                }
                None => builder.join(),
            }));
        }
        for group in &groups {
            group.when().online().await;
        }
        let formation = begun.elapsed();
        // The other members become voters after the first command.
        groups[0].execute([0; 16]).await.expect("the first command commits");
        while !groups.iter().any(|group| group.status().voters.len() == 3) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let leader =
            groups.iter().position(|group| group.is_leader()).expect("a leader is elected");
        Self { runtime, nodes, groups, leader, follower: (leader + 1) % 3, formation }
    }

    /// Runs `tasks` tasks on one member. Returns requests per second and the latency of each.
    async fn load(
        &self,
        member: usize,
        tasks: usize,
        time: Duration,
        work: Work,
    ) -> (f64, Vec<Duration>) {
        let (group, timed) = (Arc::clone(&self.groups[member]), work != Work::UntimedCommands);
        let load = if work == Work::Reads {
            Load::start(&self.runtime, tasks, timed, move |_| {
                let read = group.query((), Strong);
                async { _ = read.await.expect("the read succeeds") }
            })
        } else {
            Load::start(&self.runtime, tasks, timed, move |_| {
                let command = group.execute([7; 16]);
                async { _ = command.await.expect("the command commits") }
            })
        };
        load.measure(time).await
    }

    async fn shutdown(self) {
        drop(self.groups);
        futures::future::join_all(self.nodes.iter().map(|node| node.shutdown())).await;
    }
}

fn main() {
    let Some(options) = options::parse::<Options>() else { return };
    println!("# three members on loopback, {} rounds of {:?} each", options.rounds, options.time);
    for &runtime in RuntimeKind::value_variants().iter().filter(|kind| options.runs(**kind)) {
        runtime.block_on(async {
            memory(&options, runtime).await;
            disk(&options, runtime).await;
            formation_and_leave(&options, runtime).await;
        });
    }
}

async fn memory(options: &Options, runtime: RuntimeKind) {
    let cluster = Cluster::new(runtime, None).await;
    let mut alone = [0.0; 2];
    for (role, member) in [("leader", cluster.leader), ("follower", cluster.follower)] {
        for tasks in [1, 64, 1024] {
            let name = format!("groups/{role}/{tasks}/{runtime}");
            if !options.wants(&name) {
                continue;
            }
            let compared = role == "leader" && tasks == 1;
            let mut quinn =
                if compared { Some(raw::PingPong::to(raw::echo()).await) } else { None };
            let (mut rates, mut raws, mut p50s, mut raw_p50s) = (vec![], vec![], vec![], vec![]);
            for _ in 0..options.rounds {
                let (rate, mut trips) =
                    cluster.load(member, tasks, options.time, Work::Commands).await;
                rates.push(rate);
                p50s.push(percentile(&mut trips, 50));
                if let Some(quinn) = &mut quinn {
                    let mut trips = quinn.run(options.time).await;
                    raws.push(trips.len() as f64 / options.time.as_secs_f64());
                    raw_p50s.push(percentile(&mut trips, 50));
                }
            }
            let (rate, p50) = (median(rates), median(p50s));
            if compared {
                let (raw, raw_p50) = (median(raws), median(raw_p50s));
                comparison(&name, rate, "quinn-round-trips", raw, "commits/s");
                println!("# p50 {name} ours={p50:.1} us, a raw round trip {raw_p50:.1} us");
            } else {
                result(&name, rate, "commits/s");
                println!("# p50 {name} ours={p50:.1} us");
            }
            if tasks == 1 {
                alone[usize::from(role == "follower")] = p50;
            }
        }
    }
    if alone.iter().all(|p50| *p50 > 0.0) {
        println!(
            "# with one task, a follower's p50 is {:.2} times the leader's",
            alone[1] / alone[0]
        );
    }
    for (role, member) in [("leader", cluster.leader), ("follower", cluster.follower)] {
        let name = format!("groups/reads/{role}/{runtime}");
        if options.wants(&name) {
            let mut rates = vec![];
            for _ in 0..options.rounds {
                rates.push(cluster.load(member, 256, options.time, Work::Reads).await.0);
            }
            result(&name, median(rates), "reads/s");
        }
    }
    cluster.shutdown().await;
}

async fn disk(options: &Options, runtime: RuntimeKind) {
    let names = [1, 64, 1024].map(|tasks| (tasks, format!("groups/disk/{tasks}/{runtime}")));
    if !names.iter().any(|(_, name)| options.wants(name)) {
        return;
    }
    let dir = storage_dir();
    let counts = Arc::default();
    let cluster = Cluster::new(runtime, Some((&dir, &counts))).await;
    for (tasks, name) in names {
        if !options.wants(&name) {
            continue;
        }
        let (mut rates, mut bare) = (vec![], vec![]);
        let before = counts.totals();
        for _ in 0..options.rounds {
            rates.push(
                cluster.load(cluster.leader, tasks, options.time, Work::UntimedCommands).await.0,
            );
            bare.push(append(&dir.join("bare"), tasks, options.time));
        }
        comparison(&name, median(rates), "append-fdatasync", median(bare), "commits/s");
        let (batches, fsyncs) = counts.totals();
        let per_batch = (fsyncs - before.1) as f64 / (batches - before.0) as f64;
        result(&format!("groups/disk-fsyncs/{tasks}/{runtime}"), per_batch, "fsyncs/batch");
    }
    cluster.shutdown().await;
    drop(fs::remove_dir_all(&dir));
}

/// Measures how long a group takes to form, and the slowest write while its leader leaves.
async fn formation_and_leave(options: &Options, runtime: RuntimeKind) {
    for kind in ["memory", "disk"] {
        let names = ["formation", "leave"].map(|what| format!("groups/{what}/{kind}/{runtime}"));
        if !names.iter().any(|name| options.wants(name)) {
            continue;
        }
        let dir = storage_dir();
        let (mut formation, mut worst) = (Duration::ZERO, Duration::ZERO);
        for _ in 0..options.rounds {
            let counts = Arc::default();
            let disk = (kind == "disk").then_some((dir.as_path(), &counts));
            let mut cluster = Cluster::new(runtime, disk).await;
            formation = formation.max(cluster.formation);
            // The leader leaves when its last handle is dropped.
            let stays = Arc::clone(&cluster.groups[cluster.follower]);
            let leaves = std::mem::replace(&mut cluster.groups[cluster.leader], stays);
            let leave = async {
                tokio::time::sleep(options.time / 2).await;
                drop(leaves);
            };
            let load = cluster.load(cluster.follower, 1, options.time, Work::Commands);
            let ((_, trips), ()) = futures::future::join(load, leave).await;
            worst = worst.max(trips.into_iter().max().unwrap_or_default());
            cluster.shutdown().await;
            drop(fs::remove_dir_all(&dir));
        }
        for (name, time) in names.iter().zip([formation, worst]) {
            result(name, time.as_secs_f64() * 1e3, "ms");
        }
    }
}

/// Returns the directory that holds the members' logs.
fn storage_dir() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("groups-bench-{}", std::process::id()))
}

/// Appends and syncs batches of commands to three files, one after the other, as three members on
/// one disk do. Returns commands per second.
fn append(dir: &Path, batch: usize, time: Duration) -> f64 {
    fs::create_dir_all(dir).expect("the directory can be created");
    let mut files = [0, 1, 2]
        .map(|file| File::create(dir.join(file.to_string())).expect("the file can be created"));
    let bytes = vec![7; batch * 18];
    let (start, mut batches) = (Instant::now(), 0);
    while start.elapsed() < time {
        for file in &mut files {
            file.write_all(&bytes).expect("the write succeeds");
            file.sync_data().expect("the sync succeeds");
        }
        batches += 1;
    }
    (batches * batch) as f64 / start.elapsed().as_secs_f64()
}
