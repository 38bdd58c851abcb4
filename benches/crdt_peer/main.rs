//! The CRDT of eventual collections, compared with the maps of yrs, loro and automerge.
//!
//! ```sh
//! cargo bench --manifest-path benches/crdt_peer/Cargo.toml
//! ```
//!
//! Keys have 10 bytes and are written in a scattered order; values are integers. Each write is its
//! own transaction and yields an update for other replicas, and each update is merged by itself.
//! Times are the best of several rounds, less the time that Linux kept the thread waiting.

mod libraries;
mod replicas;

use std::{
    alloc::{GlobalAlloc, Layout, System},
    collections::BTreeMap,
    fs,
    hint::black_box,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Instant,
};

use mosaik_bench_support::report::{comparison, result};
use mosaik_proto::collections::Blob;

use crate::{
    libraries::{Automerge, Library, Loro, Mosaik, Yrs},
    replicas::Replicas,
};

const KEYS: usize = 100_000;

fn main() {
    let ours = measure::<Mosaik>(5);
    ours.iter().for_each(|(name, value, unit)| result(name, *value, unit));
    own_targets();
    if std::env::args().any(|argument| argument == "--alone") {
        return;
    }
    let peers: [(_, fn(usize) -> _); 3] =
        [("yrs", measure::<Yrs>), ("loro", measure::<Loro>), ("automerge", measure::<Automerge>)];
    for (peer, measure) in peers {
        for ((name, ours, unit), (_, theirs, _)) in ours.iter().zip(measure(2)) {
            comparison(name, *ours, peer, theirs, unit);
        }
    }
}

/// Measures what all libraries can do.
fn measure<L: Library>(rounds: usize) -> Vec<(&'static str, f64, &'static str)> {
    let keys = keys(KEYS);
    let (mut insert, mut merge, mut load) = (f64::MAX, f64::MAX, f64::MAX);
    let (mut full, mut memory) = (L::new(1), 0);
    for _ in 0..rounds {
        let before = HELD.load(Relaxed);
        let mut map = L::new(1);
        let fill = || keys.iter().zip(0..).for_each(|(key, value)| drop(map.insert(key, value)));
        insert = insert.min(nanos(fill) / KEYS as f64);
        memory = (HELD.load(Relaxed) - before) / KEYS;
        let (snapshot, mut copy) = (map.snapshot(), L::new(2));
        load = load.min(nanos(|| copy.load(&snapshot, &keys[0])) / 1e6);
        let updates: Vec<_> = (0..L::MERGES).map(|at| map.insert(&key(KEYS + at), 1)).collect();
        merge =
            merge.min(nanos(|| updates.iter().for_each(|it| copy.merge(it))) / L::MERGES as f64);
        full = map;
    }
    (0..L::MERGES).for_each(|at| full.remove(&key(KEYS + at)));
    keys[1_000..].iter().for_each(|key| full.remove(key));
    let (mut fresh, mut overwritten) = (L::new(1), L::new(1));
    keys.iter().zip(0..).for_each(|(key, value)| drop(fresh.insert(key, value)));
    (0..KEYS).for_each(|at| drop(overwritten.insert(&keys[scatter(at) % 1_000], at as i64)));
    let kilobytes = |map: &mut L| map.snapshot().len() as f64 / 1e3;
    vec![
        ("crdt_insert", insert, "ns"),
        ("crdt_merge", merge, "ns"),
        ("crdt_load", load, "ms"),
        ("crdt_memory_per_key", memory as f64, "B"),
        ("crdt_snapshot", kilobytes(&mut fresh), "kB"),
        ("crdt_snapshot_overwritten", kilobytes(&mut overwritten), "kB"),
        ("crdt_snapshot_mostly_removed", kilobytes(&mut full), "kB"),
    ]
}

/// Measures what only mosaik's interface offers.
fn own_targets() {
    let (small, large) = (scale(KEYS, 5), scale(10 * KEYS, 2));
    for ((name, small, unit), (_, large, _)) in small.into_iter().zip(large) {
        result(&format!("crdt_{name}_100k"), small, unit);
        comparison(&format!("crdt_{name}_1m"), large, "100k", small, unit);
    }
    let keys = keys(KEYS);
    for (name, batch) in [("crdt_three_cores_1", 1), ("crdt_three_cores_256", 256)] {
        let time = best(3, || {
            let mut replicas = Replicas::connected(3);
            nanos(|| keys.chunks(batch).for_each(|keys| replicas.write(0, keys)))
        });
        result(name, KEYS as f64 / time * 1e9, "writes/s");
    }
    for (name, restart) in [("crdt_heal", false), ("crdt_heal_without_tail", true)] {
        let mut replicas = Replicas::connected(2);
        keys.chunks(256).for_each(|keys| replicas.write(0, keys));
        replicas.disconnect();
        (0..100).for_each(|at| replicas.write(at % 2, &keys[at * 997..][..1]));
        if restart {
            replicas.restart();
        }
        result(name, replicas.connect() as f64 / 1e3, "kB");
    }
    let join = best(3, || {
        let mut replicas = Replicas::connected(2);
        replicas.disconnect();
        keys.chunks(256).for_each(|keys| replicas.write(0, keys));
        nanos(|| _ = replicas.connect())
    });
    result("crdt_join_cores", join / 1e6, "ms");
}

/// Measures the cost per key of a map with `count` keys.
fn scale(count: usize, rounds: usize) -> [(&'static str, f64, &'static str); 7] {
    let keys = keys(count);
    let blobs: Vec<Blob> = (0..count).map(|at| keys[scatter(at) % count].as_str().into()).collect();
    let (mut times, mut memory) = ([f64::MAX; 6], 0);
    for _ in 0..rounds {
        let (mut map, mut copy, mut updates) = (Mosaik::new(1), Mosaik::new(2), Vec::new());
        let insert = nanos(|| keys.iter().for_each(|key| drop(map.insert(key, 1))));
        map = Mosaik::new(1);
        updates.extend(keys.iter().map(|key| map.insert(key, 1)));
        let before = HELD.load(Relaxed);
        let merge = nanos(|| updates.iter().for_each(|update| copy.merge(update)));
        memory = (HELD.load(Relaxed) - before) / count;
        updates.clear();
        let overwrite = nanos(|| updates.extend(keys.iter().map(|key| map.insert(key, 2))));
        let merge_overwrite = nanos(|| updates.iter().for_each(|update| copy.merge(update)));
        let get = nanos(|| blobs.iter().for_each(|key| _ = black_box(copy.content().get(key))));
        let tree: BTreeMap<Blob, i64> = keys.iter().map(|key| (key.as_str().into(), 0)).collect();
        let std = nanos(|| blobs.iter().for_each(|key| _ = black_box(tree.get(key))));
        let round = [insert, merge, overwrite, merge_overwrite, get, std];
        times.iter_mut().zip(round).for_each(|(best, it)| *best = best.min(it / count as f64));
    }
    [
        ("insert", times[0], "ns"),
        ("merge", times[1], "ns"),
        ("overwrite", times[2], "ns"),
        ("merge_overwrite", times[3], "ns"),
        ("get", times[4], "ns"),
        ("get_of_btreemap", times[5], "ns"),
        ("memory_per_key", memory as f64, "B"),
    ]
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(key).collect()
}

fn key(number: usize) -> String {
    format!("{:010}", scatter(number))
}

/// A permutation of the 32-bit numbers that destroys their order.
fn scatter(number: usize) -> usize {
    let mixed = (number as u32).wrapping_mul(0x9e37_79b1);
    (mixed ^ mixed >> 15).wrapping_mul(0x85eb_ca6b) as usize
}

fn best(rounds: usize, mut run: impl FnMut() -> f64) -> f64 {
    (0..rounds).map(|_| run()).fold(f64::MAX, f64::min)
}

/// Returns the nanoseconds that `run` takes, without those in which the thread waited for a processor.
fn nanos(run: impl FnOnce()) -> f64 {
    let waited = || {
        let stat = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        stat.split(' ').nth(1)?.parse::<f64>().ok()
    };
    // If the thread is interrupted between two readings, the result is too long and never too short.
    let (start, before) = (Instant::now(), waited());
    run();
    let waited = waited().zip(before).map_or(0.0, |(after, before)| after - before);
    start.elapsed().as_nanos() as f64 - waited
}

/// The bytes that are allocated now.
static HELD: AtomicUsize = AtomicUsize::new(0);

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call is forwarded to the system allocator. The benchmark has one thread, so the
// counter needs no atomic addition.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        HELD.store(HELD.load(Relaxed) + layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        HELD.store(HELD.load(Relaxed) - layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        HELD.store(HELD.load(Relaxed) + size - layout.size(), Relaxed);
        // SAFETY: the caller upholds the same contract that `System` requires.
        unsafe { System.realloc(at, layout, size) }
    }
}
