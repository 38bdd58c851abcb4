//! A collection that is recreated in a store repeats no offset or job id, and resets its readers.

use std::time::Duration;

use futures::{StreamExt, future::join};
use mosaik::collections::{Change, Log, LogError, Queue, Store};
use mosaik_sim::{Cluster, HostId, Role};

use super::hosts::{Hosts, start_hosts};

fn open(cluster: &mut Cluster, at: usize) -> Store {
    let store = <Store>::new(&cluster.node_at(at), "shop");
    cluster.wait(store.when().online());
    store
}

fn log(cluster: &mut Cluster, store: &Store) -> Log<u32> {
    cluster.wait(store.log("events")).expect("opened")
}

fn queue(cluster: &mut Cluster, store: &Store) -> Queue<u32> {
    cluster.wait(store.queue("jobs")).expect("opened")
}

/// Restarts the first host from a snapshot.
fn reload(cluster: &mut Cluster, store: &Store) -> Store {
    cluster.wait(store.compact()).expect("compacted");
    cluster.stop(HostId(0));
    cluster.start(HostId(0));
    open(cluster, 0)
}

#[test]
fn col_32_offsets_and_job_ids_rise_across_a_deletion_and_a_snapshot() {
    for reloads in [false, true] {
        let mut cluster = start_hosts(1, 1, Role::Server);
        let mut store = open(&mut cluster, 0);
        let (events, jobs) = (log(&mut cluster, &store), queue(&mut cluster, &store));
        let last_offset = cluster.wait(events.extend(0..50)).unwrap().end - 1;
        cluster.wait(events.delete()).unwrap();
        if reloads {
            store = reload(&mut cluster, &store);
        }
        let events = log(&mut cluster, &store);
        assert!(cluster.wait(events.append(0)).unwrap() > last_offset);

        let jobs = if reloads { queue(&mut cluster, &store) } else { jobs };
        let last_id = cluster.wait(jobs.push_many(0..200)).unwrap().pop().unwrap();
        assert!(cluster.wait(store.delete_collection("jobs")).unwrap());
        if reloads {
            store = reload(&mut cluster, &store);
        }
        let jobs = queue(&mut cluster, &store);
        assert!(cluster.wait(jobs.push(0)).unwrap() > last_id);
    }
}

#[test]
fn col_33_a_batch_that_races_with_the_deletion_counts() {
    let mut cluster = start_hosts(2, 2, Role::Server);
    let mut stores = [0, 1].map(|at| open(&mut cluster, at));
    let mut raced = 0;
    for delay_us in (0..4_000).step_by(250) {
        // Only a batch from the leader can overtake the deletion.
        stores.reverse();
        let [deleter, writer] = stores.each_ref().map(|store| {
            cluster.wait(store.sync()).unwrap();
            log(&mut cluster, store)
        });
        // Brings the index up to the offsets, so that only the racing batch is ahead.
        while cluster.wait(deleter.append(0)).unwrap() > deleter.version().0.0 {
            for _ in 0..10 {
                cluster.wait(stores[0].counter("steps").add(1)).unwrap();
            }
        }
        let host = cluster.world().host(HostId(1));
        let batch = async {
            host.sleep(Duration::from_micros(delay_us)).await;
            writer.extend(0..10).await
        };
        let (deleted, offsets) = cluster.wait(join(deleter.delete(), batch));
        deleted.unwrap();
        if let Ok(offsets) = offsets {
            raced += 1;
            let events = log(&mut cluster, &stores[0]);
            assert!(cluster.wait(events.append(0)).unwrap() >= offsets.end);
        }
    }
    assert!(raced > 0);
}

#[test]
fn log_06_readers_and_watches_of_a_recreated_collection_are_reset() {
    let mut cluster = start_hosts(3, 1, Role::Server);
    let mut store = open(&mut cluster, 0);
    let (events, map) = (log(&mut cluster, &store), store.map::<u32, u32>("map"));
    let cursors = cluster.wait(events.extend(0..50)).unwrap();
    let version = cluster.wait(map.insert(1, 1)).unwrap();
    cluster.wait(events.delete()).unwrap();
    cluster.wait(map.delete()).unwrap();
    let events = log(&mut cluster, &store);
    let first = cluster.wait(events.extend(100..180)).unwrap().start;
    cluster.wait(store.map::<u32, u32>("map").insert(2, 2)).unwrap();
    for _ in 0..2 {
        let events = log(&mut cluster, &store);
        for cursor in [cursors.start, cursors.end - 1] {
            let read: Vec<_> = cluster.wait(events.read_after(Some(cursor)).take(2).collect());
            assert_eq!(read, [Err(LogError::Reset), Ok((first, 100))]);
        }
        assert_eq!(cluster.wait(events.read_after(Some(first - 1)).next()), Some(Ok((first, 100))));
        let change = cluster.wait(store.map::<u32, u32>("map").changes_since(version).next());
        assert!(matches!(change, Some(Change::Reset { entries, .. }) if entries == [(2, 2)]));
        store = reload(&mut cluster, &store);
    }
}
