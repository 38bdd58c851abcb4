//! `/ready`, `/health` and the metrics for alerts, over HTTP.
#![cfg(feature = "prometheus")]

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use mosaik::{collections::Map, *};
use mosaik_fixtures::hooked_store::{Call, HookedStore};
use mosaik_proto::limits;
#[cfg(target_os = "linux")]
use mosaik_testkit::eventually_async;
use mosaik_testkit::{TempDir, alone::in_own_process, eventually, reserved_addr, soon};

use crate::{
    common::{
        counter::{Counter, member},
        discover_all, no_auto_bootstrap,
    },
    telemetry::prometheus::{request, scrape},
};

fn builder(network: &str, addr: SocketAddr) -> NetworkBuilder {
    Network::builder(network).with_discovery(no_auto_bootstrap()).with_prometheus_addr(addr)
}

/// Returns the value of a group's metric. `name` is the label as the page has it.
fn value(addr: SocketAddr, metric: &str, name: &str) -> Option<u64> {
    let (start, label) = (format!("mosaik_groups_{metric}{{"), format!("name=\"{name}\""));
    let page = scrape(addr, "/metrics");
    let line = page.lines().find(|line| line.starts_with(&start) && line.contains(&label))?;
    line.rsplit(' ').next()?.parse().ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn ready_follows_the_nodes_of_its_address() {
    if !in_own_process(module_path!(), "ready_follows_the_nodes_of_its_address") {
        return;
    }
    let a = builder("app", reserved_addr()).build().await.expect("starts");
    let addr = reserved_addr();
    let b = builder("app", addr).build().await.expect("starts");
    let open = |node: &Network| {
        let config = CollectionConfig::default().with_founders(2);
        Map::<u32, u32>::new_with_config(node, "config", config)
    };
    let _on_a = open(&a);
    assert_eq!(request(addr, "GET", "/ready"), (200, "OK".into()), "b has no offline group");

    let _on_b = open(&b);
    for path in ["/ready", "/ready/", "/ready?verbose", "/readyz"] {
        let (status, body) = request(addr, "GET", path);
        assert!(status == 503 && body.starts_with("group \"config\"#"), "{path}: {body}");
    }
    assert_eq!(request(addr, "HEAD", "/ready"), (503, String::new()));
    assert_eq!(scrape(addr, "/health"), "OK");
    discover_all([&a, &b]).await;
    eventually(|| request(addr, "GET", "/ready").0 == 200).await;

    let stopped = b.shutdown();
    assert_eq!(request(addr, "GET", "/ready").0, 503);
    soon(stopped).await;
    assert_eq!(request(addr, "GET", "/ready"), (503, "no node is running\n".into()));
    assert_eq!(scrape(addr, "/health"), "OK");
    let _b = builder("app", addr).build().await.expect("starts");
    assert_eq!(request(addr, "GET", "/ready").0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn gauges_follow_a_group_until_it_is_closed() {
    if !in_own_process(module_path!(), "gauges_follow_a_group_until_it_is_closed") {
        return;
    }
    let (addr, dirs) = (reserved_addr(), TempDir::new());
    let (key, mut nodes, mut groups) = (GroupKey::random(), Vec::new(), Vec::new());
    // Each member has another name, because the nodes of a process share their series.
    let names = [("a", "a"), ("b \\\"x\" \\\n\\", r#"b \\\"x\" \\\n\\"#), ("c", "c")];
    for (at, (name, _)) in names.iter().enumerate() {
        let node = builder("app", addr).with_data_dir(dirs.path().join(at.to_string()));
        let node = node.build().await.expect("starts");
        groups
            .push(member(&node, key, Counter::default()).with_founders(3).with_name(*name).join());
        nodes.push(node);
    }
    let all = |metric| names.map(|(_, label)| value(addr, metric, label));
    let are = |metric, value| eventually(move || all(metric) == [Some(value); 3]);
    are("online", 0).await;
    discover_all(&nodes).await;
    soon(groups[0].when().online()).await;
    soon(groups[0].execute(1)).await.expect("committed");
    for (metric, value) in
        [("voters", 3), ("usable_voters", 3), ("online", 1), ("has_leader", 1), ("lag", 0)]
    {
        are(metric, value).await;
    }
    eventually(|| all("is_leader").into_iter().sum::<Option<u64>>() == Some(1)).await;

    // The handles are kept, as a program does until it exits.
    let survivor = |metric, value| eventually(move || all(metric) == [Some(value), None, None]);
    soon(futures::future::join(nodes[1].shutdown(), nodes[2].shutdown())).await;
    for (metric, value) in [("online", 0), ("has_leader", 0), ("is_leader", 0), ("voters", 3)] {
        survivor(metric, value).await;
    }
    eventually(|| all("usable_voters")[0].is_some_and(|usable| usable <= 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_syncs_are_counted() {
    if !in_own_process(module_path!(), "slow_syncs_are_counted") {
        return;
    }
    let (addr, is_slow) = (reserved_addr(), Arc::new(AtomicBool::new(false)));
    let delays = Arc::clone(&is_slow);
    let store = HookedStore::new(move |call| {
        if call == Call::Sync && delays.swap(false, Ordering::SeqCst) {
            std::thread::sleep(limits::STORE_SLOW_SYNC);
        }
        Ok(())
    });
    let node = builder("app", addr).build().await.expect("starts");
    let group = member(&node, GroupKey::random(), Counter::default());
    let group = group.with_log_storage(store).with_name("log").join();
    soon(group.when().online()).await;
    for _ in 0..20 {
        soon(group.execute(1)).await.expect("committed");
    }
    let before = value(addr, "disk_slow_syncs_total", "log").expect("exported from the start");
    assert!(before < 20, "fast syncs are not counted");
    is_slow.store(true, Ordering::SeqCst);
    soon(group.execute(1)).await.expect("committed");
    eventually(|| value(addr, "disk_slow_syncs_total", "log") > Some(before)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg(target_os = "linux")]
async fn size_gauges_follow_the_content_the_files_and_the_memory() {
    const VALUE: u64 = 100_000;
    if !in_own_process(module_path!(), "size_gauges_follow_the_content_the_files_and_the_memory") {
        return;
    }
    let (addr, dir) = (reserved_addr(), TempDir::new());
    let node = builder("app", addr).with_data_dir(dir.path()).build().await.expect("starts");
    let gauge = |name: &str| {
        let page = scrape(addr, "/metrics");
        let line = page.lines().find(|line| line.starts_with(&format!("mosaik_{name}_bytes{{")))?;
        line.rsplit(' ').next()?.parse::<u64>().ok()
    };
    // The gauges leave out preallocated space and the small files.
    let matches_files = |name: &str, id: GroupId| {
        let files = std::fs::read_dir(dir.path().join(id.to_string())).expect("a store");
        let bytes: u64 = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum();
        gauge(name).is_some_and(|it| it <= bytes && bytes - it <= it / 8 + 2 * limits::SEGMENT_STEP)
    };
    let raft = Map::<u8, String>::new(&node, "raft");
    let crdt = collections::eventual::Map::<u8, String>::new(&node, "crdt");
    soon(raft.when().online()).await;
    for key in 0..20 {
        soon(raft.insert(key, "x".repeat(VALUE as usize))).await.expect("committed");
        soon(crdt.insert(key, "x".repeat(VALUE as usize))).await.expect("stored");
    }
    eventually(|| gauge("groups_content").is_some_and(|it| it / VALUE == 20)).await;
    eventually(|| matches_files("groups_disk", *raft.group_id())).await;
    eventually(|| matches_files("eventual_disk", *crdt.group_id())).await;

    let before = gauge("process_resident").expect("exported");
    let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
    assert!(gauge("process_resident") > Some(before + touched.len() as u64 / 2));

    soon(raft.clear()).await.expect("committed");
    soon(raft.compact()).await.expect("compacted");
    eventually(|| gauge("groups_content") == Some(0) && gauge("groups_disk") < Some(VALUE)).await;
    soon(node.shutdown()).await;
    eventually(|| ["groups_disk", "eventual_disk"].map(gauge) == [None; 2]).await;
}

/// MEM-01: without a setting or a cgroup, that is the machine's memory.
#[tokio::test(flavor = "multi_thread")]
#[cfg(target_os = "linux")]
async fn every_node_on_linux_has_a_memory_limit() {
    if !in_own_process(module_path!(), "every_node_on_linux_has_a_memory_limit") {
        return;
    }
    let addr = reserved_addr();
    let _node = builder("app", addr).build().await.expect("starts");
    let limit = || {
        let page = scrape(addr, "/metrics");
        let line = page.lines().find(|line| line.starts_with("mosaik_memory_limit_bytes{"))?;
        line.rsplit(' ').next()?.parse::<u64>().ok()
    };
    eventually(|| limit() > Some(0)).await;
}

/// MEM-01: the rest of the program counts towards the limit.
#[tokio::test(flavor = "multi_thread")]
#[cfg(target_os = "linux")]
async fn the_room_is_exported_and_refusals_are_counted() {
    const LIMIT: usize = 128 << 20;
    if !in_own_process(module_path!(), "the_room_is_exported_and_refusals_are_counted") {
        return;
    }
    let (addr, dir) = (reserved_addr(), TempDir::new());
    let builder = builder("app", addr).with_data_dir(dir.path()).with_memory_limit(LIMIT as u64);
    let node = builder.build().await.expect("starts");
    let metric = |name: &str, label: &str| {
        let (page, start) = (scrape(addr, "/metrics"), format!("mosaik_{name}{{"));
        let line = page.lines().find(|line| line.starts_with(&start) && line.contains(label))?;
        line.rsplit(' ').next()?.parse::<usize>().ok()
    };
    let map = Map::<u8, u8>::new(&node, "map");
    soon(map.insert(0, 0)).await.expect("there is room");
    eventually(|| metric("groups_disk_room_bytes", "") > Some(0)).await;
    assert_eq!(metric("memory_limit_bytes", ""), Some(LIMIT));

    let ballast = std::hint::black_box(vec![1_u8; LIMIT]);
    eventually(|| metric("memory_room_bytes", "") == Some(0)).await;
    // The gauge is set a moment before the collections learn of it.
    let mut keys = 1..=u8::MAX;
    let refused = eventually_async(async || map.insert(keys.next()?, 0).await.err()).await;
    assert!(matches!(refused, collections::Error::Refused(_, groups::Rejection::MemoryFull)));
    assert_eq!(metric("storage_writes_refused_total", "\"memory\""), Some(1));
    assert_eq!(metric("groups_commands_rejected_total", ""), Some(1));

    drop(ballast);
    eventually_async(async || map.insert(u8::MAX, 0).await).await;
}
