//! The threads, files, memory and time that thousands of groups cost one node.
//!
//! `cargo bench --bench many [-- [--groups N] [--maps] [--memory]]`
//!
//! The node is the only member of each group, and writes once to each. The figures are those of the
//! whole process: the peak number of threads until all groups accept writes, and the resources in
//! use once the node is idle.

use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use clap::Parser;
use futures::future::{BoxFuture, FutureExt as _, join_all};
use mosaik::{GroupKey, Network, NetworkId, collections::Map};
use mosaik_bench_support::{
    counter::CommandCounter,
    options,
    process::{cpu_time, status},
    report::result,
};

/// The time that the node gets to become idle.
const SETTLE: Duration = Duration::from_secs(8);

#[derive(Parser)]
struct Options {
    /// Number of groups
    #[arg(long, default_value_t = 2_000)]
    groups: usize,
    /// Open maps instead of plain groups
    #[arg(long)]
    maps: bool,
    /// Keep the logs in memory instead of in a temporary directory
    #[arg(long)]
    memory: bool,
}

/// A function that writes a number to one group, and returns whether the write succeeded.
type Write = Box<dyn Fn(u8) -> BoxFuture<'static, bool>>;

fn open(network: &Network, number: usize, maps: bool) -> Write {
    if maps {
        let map = Map::<String, u64>::new(network, format!("map {number}"));
        return Box::new(move |to| {
            map.insert("key".into(), to.into()).map(|done| done.is_ok()).boxed()
        });
    }
    let key = GroupKey::from_secret(format!("group {number}"));
    let group = network.groups().with_key(key).with_state_machine(CommandCounter::default()).join();
    Box::new(move |command| group.execute([command; 16]).map(|done| done.is_ok()).boxed())
}

#[tokio::main]
async fn main() {
    if let Some(Options { groups, maps, memory }) = options::parse() {
        measure(groups, maps, memory).await;
    }
}

async fn measure(count: usize, maps: bool, memory: bool) {
    let dir = std::env::temp_dir().join(format!("mosaik-many-{}", std::process::id()));
    let builder = Network::builder(NetworkId::random());
    let builder = if memory { builder } else { builder.with_data_dir(&dir) };
    let network = builder.build().await.expect("the node starts");
    let before = status("VmRSS:");
    let (most, stop) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let watch = {
        let (most, stop) = (Arc::clone(&most), Arc::clone(&stop));
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                most.fetch_max(status("Threads:"), Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(5));
            }
        })
    };
    let begun = Instant::now();
    let groups: Vec<_> = (0..count).map(|number| open(&network, number, maps)).collect();
    let joined = begun.elapsed();
    let serve = groups.iter().map(|group| async {
        // The write fails if the group takes too long to elect a leader.
        while !group(1).await {}
    });
    join_all(serve).await;
    let all = begun.elapsed();
    println!(
        "# {count} {} with one voter each, logs {}",
        if maps { "maps" } else { "groups" },
        if memory { "in memory" } else { "on disk" }
    );
    result("many/join", joined.as_secs_f64(), "s");
    result("many/serve", all.as_secs_f64(), "s");
    result("many/threads-most", most.load(Ordering::Relaxed) as f64, "threads");
    let round = Instant::now();
    join_all(groups.iter().map(|group| group(2))).await;
    result("many/round", round.elapsed().as_secs_f64(), "s");
    tokio::time::sleep(SETTLE).await;
    result("many/threads", status("Threads:") as f64, "threads");
    let files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    result("many/files", files as f64, "descriptors");
    let each = status("VmRSS:").saturating_sub(before) as f64 / count as f64;
    result("many/memory", each, "KiB/group");
    let (cpu, since) = (cpu_time(), Instant::now());
    tokio::time::sleep(Duration::from_secs(5)).await;
    let spent = (cpu_time() - cpu).as_secs_f64() * 1e3;
    result("many/idle", spent / since.elapsed().as_secs_f64(), "ms/s");
    let end = Instant::now();
    drop(groups);
    network.shutdown().await;
    result("many/end", end.elapsed().as_secs_f64(), "s");
    stop.store(true, Ordering::Relaxed);
    watch.join().expect("the thread does not panic");
    result("many/disk", bytes_in(&dir) as f64 / 1024.0 / count as f64, "KiB/group");
    drop(fs::remove_dir_all(&dir));
}

/// Returns the disk space that the files in a directory tree occupy, in bytes.
fn bytes_in(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(about) if about.is_dir() => bytes_in(&entry.path()),
        #[cfg(unix)]
        Ok(about) => 512 * std::os::unix::fs::MetadataExt::blocks(&about),
        _ => 0,
    });
    sizes.sum()
}
