//! Resident memory per element. Each collection type is filled in a separate process.

use std::{
    collections::{HashMap, HashSet},
    process::Command,
};

use mosaik::{
    NetworkId,
    collections::{Map, Set},
    discovery::Config,
};
use mosaik_bench_support::{
    options::Options, process::status, report::comparison, runtime::NodeRuntime,
};

use crate::{FILL_BATCH, key, scattered};

/// The environment variable that tells a child process which collection type to fill.
pub(crate) const FILL: &str = "FILL_COLLECTION";

const COUNT: usize = 1_000_000;

pub(crate) fn rows(options: &Options) {
    for (name, ours, peer) in [("map/memory", "map", "HashMap"), ("set/memory", "set", "HashSet")] {
        if options.wants(name) {
            comparison(name, measure(ours), peer, measure(peer), "B/element");
        }
    }
}

/// Fills a collection in a child process, and returns the bytes per element.
fn measure(kind: &str) -> f64 {
    let this = std::env::current_exe().expect("the path of this program is known");
    let output = Command::new(this).env(FILL, kind).output().expect("the process starts");
    let text = String::from_utf8_lossy(&output.stdout);
    text.trim().parse().unwrap_or_else(|_| panic!("expected bytes per element, got {output:?}"))
}

/// Fills a collection of the type `kind`, and prints the bytes per element.
pub(crate) fn fill(kind: &str) {
    match kind {
        "HashMap" => {
            print_growth(|| (0..COUNT).map(|at| (key(at), at as u64)).collect::<HashMap<_, _>>())
        }
        "HashSet" => print_growth(|| (0..COUNT).map(scattered).collect::<HashSet<_>>()),
        _ => {
            let executor = tokio::runtime::Runtime::new().expect("tokio starts");
            let runtime = NodeRuntime::tokio(executor.handle().clone());
            let node = executor.block_on(runtime.node(NetworkId::random(), Config::builder()));
            let numbers: Vec<_> = (0..COUNT).collect();
            if kind == "map" {
                let map = Map::<String, u64>::new(&node, "filled");
                executor.block_on(map.when().online());
                print_growth(|| {
                    for part in numbers.chunks(FILL_BATCH) {
                        let pairs = part.iter().map(|at| (key(*at), *at as u64));
                        executor.block_on(map.extend(pairs)).expect("the write commits");
                    }
                });
            } else {
                let set = Set::<u64>::new(&node, "filled");
                executor.block_on(set.when().online());
                print_growth(|| {
                    for part in numbers.chunks(FILL_BATCH) {
                        let elements = part.iter().copied().map(scattered);
                        executor.block_on(set.extend(elements)).expect("the write commits");
                    }
                });
            }
        }
    }
}

/// Prints the resident memory that `fill` adds to this process, in bytes per element.
fn print_growth<T>(fill: impl FnOnce() -> T) {
    let before = status("VmRSS:");
    let filled = fill();
    println!("{}", status("VmRSS:").saturating_sub(before) as f64 * 1024.0 / COUNT as f64);
    drop(filled);
}
