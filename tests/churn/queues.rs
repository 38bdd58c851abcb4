//! Durable jobs and their workers, log entries and their readers, and locks.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::collections::{CollectionConfig, NewJob, Queue, Store};

use super::{row::Operation, site::Site};

/// The jobs or entries of one operation. They make a leak stand out from the history per command.
const BATCH: u64 = 16;
const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);

/// Runs `operation` on a durable store of two voters, which take turns.
fn on_store(site: &mut Site, operation: fn(&mut Site, &Store, u64)) -> Operation {
    let members = [(); 2].map(|()| {
        let config = CollectionConfig::default().with_founders(2);
        let node = site.durable_node();
        (<Store>::writer_with_config(&node, "store", config), node)
    });
    site.cluster.wait(members[0].0.when().online());
    Box::new(move |site, number| operation(site, &members[number as usize % 2].0, number))
}

fn queue(site: &mut Site, store: &Store) -> Queue<u64> {
    site.cluster.wait(store.queue("queue")).expect("opened")
}

fn batch(number: u64) -> impl Iterator<Item = u64> {
    number * BATCH..(number + 1) * BATCH
}

/// Jobs with keys of their own, confirmed long before the deadline by a worker of their own.
pub(super) fn jobs(site: &mut Site) -> Operation {
    on_store(site, |site, store, number| {
        let queue = queue(site, store).with_dedup_window(Duration::from_millis(50));
        let jobs = batch(number).map(|job| NewJob::new(job).ordered_by(job).once(job));
        site.cluster.wait(queue.push_many(jobs)).expect("committed");
        let mut worker = queue.worker(BATCH as usize).with_ack_timeout(YEAR);
        let jobs = Vec::from_iter(batch(number).filter_map(|_| site.cluster.wait(worker.next())));
        let all = jobs.iter().fold(store.transact(), |all, job| all.confirming(job));
        site.cluster.wait(all).expect("confirmed");
    })
}

/// A job that is removed during its delay, and one that is removed as a dead letter.
pub(super) fn removed_jobs(site: &mut Site) -> Operation {
    on_store(site, |site, store, number| {
        let queue = queue(site, store).with_retries(0);
        let jobs = [NewJob::new(0).after(YEAR), NewJob::new(1).ordered_by(number)];
        let ids = site.cluster.wait(queue.push_many(jobs)).expect("committed");
        drop(site.cluster.wait(queue.worker(1).next()));
        site.cluster.wait_until(|| queue.stats().dead == 1);
        for id in ids {
            assert!(site.cluster.wait(queue.remove(id)).expect("committed"));
        }
    })
}

/// Entries that retention removes, and readers that are dropped while they wait.
pub(super) fn log_entries(site: &mut Site) -> Operation {
    on_store(site, |site, store, number| {
        let log = site.cluster.wait(store.log::<u64>("log")).expect("opened");
        if log.max_bytes() != 2_000 {
            site.cluster.wait(log.set_max_bytes(2_000)).expect("committed");
        }
        let offsets = site.cluster.wait(log.extend(batch(number))).expect("committed");
        assert!(log.read_after(Some(offsets.end - 1)).next().now_or_never().is_none());
    })
}

/// A holder, and a waiter that gives up.
pub(super) fn locks(site: &mut Site) -> Operation {
    on_store(site, |site, store, _| {
        let lock = store.lock("lock");
        let guard = site.cluster.wait(lock.lock()).expect("locked");
        let mut waiter = Box::pin(lock.lock());
        site.cluster.wait_until(|| {
            assert!(waiter.as_mut().now_or_never().is_none());
            lock.waiters() == 1
        });
        drop((waiter, guard));
        site.cluster.wait_until(|| !lock.is_locked());
    })
}
