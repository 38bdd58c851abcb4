//! Tests many nodes in one process that gets a small share of a processor (LINK-42, LINK-48,
//! DISC-80).
//!
//! `cargo test --release --test stress overload:: -- --ignored --nocapture` prints the times.
//! `CPU_PERCENT=20` changes the share.

#![cfg(target_os = "linux")]

use std::{
    env, fs, thread,
    time::{Duration, Instant},
};

use futures::future::join_all;
use mosaik::{collections::Map, *};
use mosaik_testkit::Process;

use crate::{
    common::{no_auto_bootstrap, node},
    support::child_role,
};

/// A collapse first fills the catalogs too, and removes peers once their dials have timed out.
const STABLE_FOR: Duration = Duration::from_secs(60);
const TIMEOUT: Duration = Duration::from_secs(150);

#[test]
#[ignore = "long: `cargo xtask stress` runs it"]
fn thirty_two_nodes_keep_seeing_each_other_on_a_tenth_of_a_core() {
    run_throttled("catalog", 32, 10);
}

#[test]
#[ignore = "long: `cargo xtask stress` runs it"]
fn thirty_two_nodes_share_a_map_on_a_fifth_of_a_core() {
    run_throttled("map", 32, 20);
}

#[test]
#[ignore = "long: `cargo xtask stress` runs it"]
fn ten_nodes_keep_seeing_each_other_on_a_fiftieth_of_a_core() {
    run_throttled("catalog", 10, 2);
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, _told| {
        runtime.block_on(async {
            let start = Instant::now();
            let all = join_through_one_seed(words[1].parse().expect("a number")).await;
            until(|| all_discovered(&all)).await;
            println!("all see each other after {:.1?}", start.elapsed());
            if words[0] == "map" {
                share_a_map(&all, start).await;
            } else {
                let end = Instant::now() + STABLE_FOR;
                until(|| Instant::now() >= end || !all_discovered(&all)).await;
                assert!(Instant::now() >= end, "a live peer was removed");
            }
        });
    });
}

/// Runs a role, and stops its process whenever that has used more than its share.
fn run_throttled(role: &str, nodes: usize, percent: u32) {
    let percent = env::var("CPU_PERCENT").map_or(percent, |it| it.parse().expect("a number"));
    let mut child = child_role::start(module_path!(), None, &format!("{role} {nodes}"));
    let start = Instant::now();
    while child.status().is_none() {
        assert!(start.elapsed() < TIMEOUT, "no convergence: {:?}", child.lines());
        if let Some(excess) = (cpu_time(&child) * 100 / percent).checked_sub(start.elapsed()) {
            child.signal("STOP");
            thread::sleep(excess);
            child.signal("CONT");
        }
        thread::sleep(Duration::from_millis(10));
    }
    assert!(child.exited().success(), "{}", child.log());
    for line in child.lines().iter().filter(|line| line.starts_with("all ")) {
        println!("{nodes} nodes on {percent} % of a core: {line}");
    }
}

fn cpu_time(process: &Process) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.pid())).expect("a process");
    let fields = stat.rsplit(')').next().unwrap_or_default().split(' ');
    // `utime` and `stime`, in ticks of 10 ms.
    let ticks = fields.skip(12).take(2).map(|it| it.parse::<u64>().expect("a number"));
    Duration::from_millis(10 * ticks.sum::<u64>())
}

async fn join_through_one_seed(nodes: usize) -> Vec<Network> {
    let id = NetworkId::random();
    let mut all = vec![node(id, no_auto_bootstrap()).await];
    let seed = all[0].local().addr();
    let joining = (1..nodes).map(|_| node(id, no_auto_bootstrap().with_bootstrap(seed.clone())));
    all.extend(join_all(joining).await);
    all
}

async fn share_a_map(all: &[Network], start: Instant) {
    let maps: Vec<_> = all.iter().map(|node| Map::<u64, u64>::new(node, "map")).collect();
    for map in &maps {
        map.when().online().await;
    }
    println!("all have been online after {:.1?}", start.elapsed());
    // A write has an unknown outcome if its member loses the leader meanwhile.
    while maps[maps.len() - 1].insert(1, 1).await.is_err() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    until(|| maps.iter().all(|map| map.len() == 1)).await;
    println!("all have the write after {:.1?}", start.elapsed());
}

fn all_discovered(all: &[Network]) -> bool {
    all.iter().all(|node| node.discovery().catalog().peers_count() == all.len() - 1)
}

/// Polls rarely, because that uses the nodes' share. The parent process has the timeout.
async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
