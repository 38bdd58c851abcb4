//! Measures what a member allocates besides its content while little memory is left.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use mosaik::{Bytes, NetworkId, collections::eventual};
use mosaik_sim::{Cluster, DiskFault, Fault, HostId, Role, disk::Habits};
use mosaik_testkit::{
    TempDir,
    alone::in_own_process,
    memory::{self, Memory},
    soon,
};

use super::MIB;
use crate::common::{
    no_auto_bootstrap,
    simulated_nodes::{Nodes, modelled},
};

const ENTRIES: u32 = 20_000;
/// The entries in a leaf of the tree.
const LEAF: u32 = 32;
const STEP: Duration = Duration::from_millis(10);

type Numbers = eventual::Map<u32, u8>;

/// Fills a durable map, and restarts its node with a limit that leaves no room.
fn full_member() -> (Cluster, HostId, Numbers) {
    let mut nodes = modelled(1);
    let limit = Arc::new(AtomicU64::new(u64::MAX));
    let setting = Arc::clone(&limit);
    let host =
        nodes.add_node(Role::Server, move |node| node.with_memory_limit(setting.load(Relaxed)));
    let map = Numbers::new(&nodes.start(host), "numbers");
    nodes.wait(map.extend((0..ENTRIES).map(|key| (key, 0)))).expect("there is no limit");
    limit.store(MIB as u64, Relaxed);
    let map = restart(&mut nodes, host);
    (nodes, host, map)
}

fn restart(nodes: &mut Cluster, host: HostId) -> Numbers {
    nodes.crash(host);
    let map = Numbers::new(&nodes.start(host), "numbers");
    nodes.wait(map.when().online());
    map
}

/// Returns one key of every eighth leaf. Eight rounds reach all leaves.
fn scattered(round: u32) -> impl Iterator<Item = u32> {
    (round * LEAF..ENTRIES).step_by(8 * LEAF as usize)
}

#[test]
fn mem_09_scattered_removals_allocate_no_leaves() {
    if !in_own_process(module_path!(), "mem_09_scattered_removals_allocate_no_leaves") {
        return;
    }
    let (mut nodes, _, map) = full_member();
    let mut allocations = |keys: Vec<u32>| {
        let before = memory::allocations();
        nodes.wait(map.remove_many(keys)).expect("removed");
        nodes.pass(STEP);
        memory::allocations() - before
    };
    let [first, _, later] = [0, 1, 2].map(|round| allocations(scattered(round).collect()));
    // The first round has no spare leaves, and allocates twice for each that it copies.
    assert!(later + scattered(0).count() < first, "{first} allocations, and then {later}");
}

#[test]
fn mem_10_a_slow_snapshot_does_not_keep_the_old_tree() {
    if !in_own_process(module_path!(), "mem_10_a_slow_snapshot_does_not_keep_the_old_tree") {
        return;
    }
    let (mut nodes, host, map) = full_member();
    let delay = Duration::from_millis(300);
    let habits = Habits { delay: (delay, delay), ..Habits::default() };
    nodes.world().inject(Fault::Disk(host, DiskFault::Habits(habits)));
    let mut compacted = pin!(map.compact());
    assert!(nodes.within(STEP, &mut compacted).is_none());

    let before = Memory::now().heap;
    for round in 0..8 {
        drop(map.remove_many(scattered(round)));
        drop(map.insert(round * 2_000 + 1, 1));
        nodes.pass(STEP);
    }
    let growth = Memory::now().heap.saturating_sub(before);
    assert!(growth < 64 * ENTRIES as usize, "half of the tree was copied: {growth} bytes");

    nodes.wait(compacted).expect("compacted");
    // Writes that follow the snapshot's last state are durable only once a later one is confirmed.
    nodes.wait(map.insert(2, 2)).expect("stored");
    let content = Vec::from_iter(map.iter());
    assert_eq!(content.iter().filter(|(_, value)| *value == 1).count(), 8);
    assert_eq!(content.len() as u32, ENTRIES - ENTRIES / LEAF);
    assert!(restart(&mut nodes, host).iter().eq(content));
}

/// The node is real, because a simulated volume is part of the heap.
#[tokio::test(flavor = "multi_thread")]
async fn mem_07_a_start_does_not_hold_the_log_beside_the_content() {
    const VALUES: u32 = 24;

    if !in_own_process(module_path!(), "mem_07_a_start_does_not_hold_the_log_beside_the_content") {
        return;
    }
    let dir = TempDir::new();
    let network = NetworkId::random();
    let open = async || {
        let node = mosaik::Network::builder(network)
            .with_discovery(no_auto_bootstrap())
            .with_data_dir(dir.path());
        let node = soon(node.build()).await.expect("a node");
        let map = eventual::Map::<u32, Bytes>::new(&node, "cache");
        soon(map.when().online()).await;
        (node, map)
    };
    let (node, map) = open().await;
    // The last round is in the log, which is just short of its next snapshot.
    for keys in [0..VALUES, 1..VALUES] {
        soon(map.compact()).await.expect("compacted");
        for key in keys {
            soon(map.insert(key, Bytes::from(vec![7; MIB]))).await.expect("stored");
        }
    }
    drop(map);
    soon(node.shutdown()).await;

    memory::reset_peak();
    let (_node, map) = open().await;
    assert_eq!(map.len() as u32, VALUES);
    let Memory { heap, peak, .. } = Memory::now();
    assert!(peak - heap < 12 * MIB, "{} bytes were held beside the content", peak - heap);
}

/// The node is real, because a simulated volume is part of the heap.
#[tokio::test(flavor = "multi_thread")]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
async fn mem_11_logs_leave_the_room_to_a_small_content() {
    use mosaik::collections::Queue;

    if !in_own_process(module_path!(), "mem_11_logs_leave_the_room_to_a_small_content") {
        return;
    }
    let dir = TempDir::new();
    let before = Memory::now();
    let node = mosaik::Network::builder(NetworkId::random())
        .with_discovery(no_auto_bootstrap())
        .with_data_dir(dir.path())
        .with_memory_limit(24 * MIB as u64);
    let node = soon(node.build()).await.expect("a node");
    let queues = ["a", "b"].map(|name| Queue::<Bytes>::new(&node, name));
    let mut workers = queues.each_ref().map(|queue| queue.worker(1));
    let cache = eventual::Map::<u32, Bytes>::new(&node, "cache");
    let value = || Bytes::from(vec![7; 100_000]);
    for _ in 0..100 {
        for (queue, worker) in queues.iter().zip(&mut workers) {
            soon(queue.push(value())).await.expect("the content is small");
            let job = soon(worker.next()).await.expect("a job");
            soon(job.confirm()).await.expect("confirmed");
        }
        soon(cache.insert(0, value())).await.expect("the content is small");
    }
    let growth = Memory::now().heap.saturating_sub(before.heap);
    assert!(growth < 10 * MIB, "{growth} bytes");
}
