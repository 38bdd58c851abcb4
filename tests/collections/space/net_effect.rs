//! A full volume judges a write by its net effect (STORE-76).

use futures::future::join_all;
use mosaik::{
    Bytes,
    collections::{
        BoundedPriorityQueue, Cell, CollectionConfig, Lock, Log, Map, NewJob, Queue, Step, Store,
        eventual,
    },
};
use mosaik_sim::Cluster;

use super::{KB, MB, fill, is_disk_full, pass, start, value};
use crate::common::simulated_nodes::{Nodes, modelled};

fn open_queue(nodes: &mut Cluster, store: &Store) -> Queue<Bytes> {
    nodes.wait(store.when().online());
    nodes.wait(store.queue("jobs")).expect("opened")
}

/// The worker has no disk, and knows the room only from the voters.
#[test]
fn a_worker_takes_a_lock_and_confirms_each_job_with_a_record() {
    let mut nodes = modelled(1);
    let config = || CollectionConfig::default().with_founders(2);
    let servers = [(); 2].map(|()| start(&mut nodes, 3 * MB));
    let stores =
        servers.each_ref().map(|(node, _)| <Store>::writer_with_config(node, "shop", config()));
    let jobs = open_queue(&mut nodes, &stores[0]);
    let count = fill(&mut nodes, |_| jobs.push(value(50 * KB)));

    let client = nodes.start_node(|builder| builder).network;
    let shop = <Store>::writer_with_config(&client, "shop", config());
    let jobs = open_queue(&mut nodes, &shop);
    for (_, volume) in &servers {
        volume.set_free(count as usize * 50 * KB);
    }
    pass(&mut nodes, 3);
    let sent = shop.map::<u32, bool>("sent");
    let total = shop.counter("total");
    assert!(is_disk_full(&nodes.wait(sent.insert(0, true))));
    let lock = shop.lock("drain");
    let guard = nodes.wait(lock.lock()).expect("locked");
    let mut worker = jobs.worker(1);
    for number in 0..count {
        let job = nodes.wait(worker.next()).expect("a job");
        let record = shop.transact().when_held(&guard).then(&sent, Step::Insert(number, true));
        nodes.wait(record.then(&total, 1).confirming(&job)).expect("confirmed");
    }
    nodes.wait(guard.unlock()).expect("released");
    assert_eq!((jobs.len(), sent.len(), total.get()), (0, count as usize, count.into()));
}

/// The follow-ups write several times the margin that the volume had.
#[test]
fn jobs_push_follow_ups_of_their_own_size() {
    let mut nodes = modelled(2);
    let (node, _volume) = start(&mut nodes, 3 * MB);
    let shop = Store::new(&node, "shop");
    let jobs = open_queue(&mut nodes, &shop);
    let count = fill(&mut nodes, |_| jobs.push(value(20 * KB)));
    let mut worker = jobs.worker(4);
    for _ in 0..16 {
        let taken = [(); 4].map(|()| nodes.wait(worker.next()).expect("a job"));
        let follow_up =
            |job| shop.transact().then(&jobs, NewJob::new(value(20 * KB))).confirming(job);
        for result in nodes.wait(join_all(taken.iter().map(|job| follow_up(job).commit()))) {
            result.expect("confirmed");
        }
    }
    assert_eq!(jobs.len(), count as usize);
    nodes.wait(shop.compact()).expect("a snapshot still fits");
}

/// QUE-44: each job of the producers has three follow-ups, for which they have left no room.
#[test]
fn jobs_fan_out_to_another_queue() {
    let mut nodes = modelled(6);
    let (node, _volume) = start(&mut nodes, 2 * MB);
    let shop = Store::new(&node, "shop");
    let jobs = open_queue(&mut nodes, &shop);
    let parts = nodes.wait(shop.queue::<Bytes>("parts")).expect("opened");
    let count = fill(&mut nodes, |_| jobs.push(value(10 * KB)));
    let (mut splitter, mut finisher) = (jobs.worker(1), parts.worker(1));
    let mut left = count;
    while left > 0 {
        // A snapshot that was replaced is freed in the background (STORE-89).
        pass(&mut nodes, 2);
        // It runs until it is refused, as it does if the next stage is slow.
        while left > 0 {
            let job = nodes.wait(splitter.next()).expect("a job");
            let part = || NewJob::new(value(10 * KB));
            let split = (0..3).fold(shop.transact(), |split, _| split.then(&parts, part()));
            if is_disk_full(&nodes.wait(split.confirming(&job))) {
                break;
            }
            left -= 1;
        }
        assert!((1..3 * count as usize).contains(&parts.len()), "{left} of {count} jobs are left");
        pass(&mut nodes, 2);
        nodes.wait(shop.compact()).expect("a snapshot still fits");
        while !parts.is_empty() {
            let part = nodes.wait(finisher.next()).expect("a job");
            nodes.wait(part.confirm()).expect("confirmed");
        }
    }
    assert_eq!(jobs.stats().bytes, 0);
}

#[test]
fn items_move_and_shrink_but_do_not_grow() {
    let mut nodes = modelled(3);
    let (node, _volume) = start(&mut nodes, 3 * MB);
    let shop = Store::new(&node, "shop");
    let jobs = open_queue(&mut nodes, &shop);
    let open = shop.map::<u32, Bytes>("open");
    let done = shop.map::<String, Bytes>("done");
    fill(&mut nodes, |key| open.insert(key, value(50 * KB)));
    let take = |key| shop.transact().then(&open, Step::Remove(key));
    let archive = |bytes| Step::Insert("a longer key".into(), value(bytes));

    assert!(is_disk_full(&nodes.wait(open.insert(0, value(51 * KB)))));
    assert!(is_disk_full(&nodes.wait(take(0).then(&done, archive(51 * KB)))));
    let twice = take(0).then(&open, Step::Remove(0));
    assert!(is_disk_full(&nodes.wait(twice.then(&done, archive(90 * KB)))));

    nodes.wait(take(0).then(&done, archive(50 * KB))).expect("moved");
    nodes.wait(take(1).then(&jobs, NewJob::new(value(50 * KB)))).expect("moved");
    nodes.wait(open.insert(2, value(KB))).expect("replaced");
    assert_eq!((done.len(), jobs.len(), open.get(&2)), (1, 1, Some(value(KB))));
}

#[test]
fn every_kind_of_collection_takes_writes_that_do_not_enlarge_it() {
    let mut nodes = modelled(4);
    let (node, volume) = start(&mut nodes, 10 * MB);
    let cell = Cell::<Bytes>::new(&node, "cell");
    let log = Log::<Bytes>::new(&node, "log");
    let best = BoundedPriorityQueue::<u32, u32, Bytes, 1>::new(&node, "best");
    let lock = Lock::new(&node, "lock");
    let cache = eventual::Map::<u32, Bytes>::new(&node, "cache");
    let hits = eventual::Counter::new(&node, "hits");
    nodes.wait(cell.set(value(2 * KB))).expect("there is room");
    nodes.wait(log.set_max_bytes(3_000)).expect("there is room");
    nodes.wait(log.append(value(2 * KB))).expect("there is room");
    nodes.wait(best.insert(1, 1, value(2 * KB))).expect("there is room");
    nodes.wait(cache.insert(1, value(2 * KB))).expect("there is room");
    nodes.wait(hits.add(1)).expect("there is room");
    drop(nodes.wait(lock.lock()).expect("there is room"));
    volume.set_free(100 * KB);
    nodes.wait(cell.set(value(2 * KB))).expect("of the same size");
    pass(&mut nodes, 2);

    assert!(is_disk_full(&nodes.wait(cell.set(value(3 * KB)))));
    assert!(is_disk_full(&nodes.wait(log.append(value(100)))));
    assert!(is_disk_full(&nodes.wait(best.insert(2, 2, value(3 * KB)))));
    assert!(is_disk_full(&nodes.wait(cache.insert(2, value(KB)))));

    nodes.wait(cell.set(value(KB))).expect("smaller");
    nodes.wait(log.append(value(2 * KB))).expect("it displaces an entry");
    nodes.wait(best.insert(2, 2, value(2 * KB))).expect("it displaces an entry");
    nodes.wait(cache.insert(1, value(KB))).expect("smaller");
    nodes.wait(hits.add(1)).expect("a counter does not grow");
    let guard = nodes.wait(lock.lock()).expect("locked");
    nodes.wait(guard.unlock()).expect("released");
}

/// No snapshot fits, so nothing gives back the space that overwrites take.
#[test]
fn overwrites_leave_the_reserve_to_the_writes_that_drain() {
    let mut nodes = modelled(5);
    let (node, volume) = start(&mut nodes, 100 * MB);
    let map = Map::<u32, Bytes>::new(&node, "map");
    for key in 0..20 {
        nodes.wait(map.insert(key, value(100 * KB))).expect("there is room");
    }
    nodes.wait(map.insert(20, value(5 * KB))).expect("there is room");
    pass(&mut nodes, 1);
    volume.set_free(0);
    let overwrites = fill(&mut nodes, |_| map.insert(20, value(5 * KB)));
    assert!(overwrites > 0 && map.is_online());

    for key in 0..20 {
        nodes.wait(map.insert(key, value(100))).expect("it frees far more than it writes");
    }
    pass(&mut nodes, 3);
    nodes.wait(map.insert(21, value(500 * KB))).expect("the space is back");
}
