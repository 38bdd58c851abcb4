//! Listing, pausing, purging and replacing jobs.

use mosaik::collections::{Error, JobState, NewJob, Queue};
use mosaik_sim::Role;

use super::shop::{SECOND, next, shop};
use crate::common::simulated_nodes::{Nodes as _, modelled};

#[test]
fn jobs_are_listed_by_state_in_pages_and_purged() {
    let (mut cluster, [server, _second, _third]) = shop(1);
    let queue = server.queue::<u8>(&mut cluster);
    let jobs = [
        1.into(),
        NewJob::new(2).ordered_by(7),
        NewJob::new(3).ordered_by(7),
        NewJob::new(4).after(3_600 * SECOND),
        5.into(),
        6.into(),
    ];
    cluster.wait(queue.push_many(jobs)).expect("committed");
    let mut worker = queue.worker(1);
    let first = next(&mut cluster, &mut worker);
    cluster.wait(first.reject("no")).expect("rejected");
    let _running = next(&mut cluster, &mut worker);

    let values = |state| -> Vec<_> {
        queue.jobs(state, None, 9).into_iter().map(|job| job.job.unwrap()).collect()
    };
    let states =
        [JobState::Dead, JobState::Running, JobState::Blocked, JobState::Delayed, JobState::Ready];
    assert_eq!(states.map(Some).map(values), [&[1][..], &[2], &[3], &[4], &[5, 6]]);
    let page = queue.jobs(None, None, 2);
    assert_eq!(page[1].node, Some(server.network.local().id()));
    assert_eq!(queue.jobs(None, Some(page[1].id), 2)[1].job, Ok(4));

    assert_eq!(cluster.wait(queue.purge(JobState::Ready)).expect("purged"), 2);
    assert_eq!(values(None), [1, 2, 3, 4]);
    // The next job takes the free slot, and stays.
    assert_eq!(cluster.wait(queue.purge(JobState::Running)).expect("purged"), 1);
    assert_eq!(values(Some(JobState::Running)), [3]);
    assert_eq!(cluster.wait(queue.purge(None)).expect("purged"), 3);
    assert_eq!(queue.stats().bytes, 0);
}

#[test]
fn a_pause_lasts_through_a_snapshot_and_a_restart() {
    let (mut cluster, mut servers) = shop(2);
    let queue = servers[0].queue::<u8>(&mut cluster);
    cluster.wait(queue.pause()).expect("paused");
    cluster.wait(queue.push(1)).expect("committed");
    cluster.wait(queue.compact()).expect("compacted");
    servers.iter().for_each(|server| cluster.crash(server.host));
    servers.iter_mut().for_each(|server| server.restart(&mut cluster));
    let queue = servers[0].queue::<u8>(&mut cluster);
    let mut worker = queue.worker(1);
    cluster.assert_pending(20 * SECOND, worker.next());
    assert!(queue.is_paused());
    cluster.wait(queue.resume()).expect("resumed");
    assert_eq!(*next(&mut cluster, &mut worker), 1);
}

#[test]
fn que_29_a_job_is_replaced_for_as_long_as_it_is_delayed() {
    let (mut cluster, [server, _second, _third]) = shop(3);
    let queue = server.queue::<u8>(&mut cluster).with_dedup_window(SECOND).with_max_bytes(193);
    let reminder = |value, seconds| NewJob::new(value).after(seconds * SECOND).once("remind-7");
    let first = cluster.wait(queue.push(reminder(1, 60))).expect("committed");
    cluster.pass(10 * SECOND);
    let second = cluster.wait(queue.replace(reminder(2, 5))).expect("it needs no more room");
    assert!(second > first);
    assert_eq!(cluster.wait(queue.push(reminder(3, 0))).expect("a duplicate"), second);
    let other = cluster.wait(queue.replace(NewJob::new(4).once("other")));
    assert!(matches!(other, Err(Error::Full(..))));
    assert_eq!((*next(&mut cluster, &mut queue.worker(1)), queue.len()), (2, 1));
}

#[test]
fn a_consumer_of_a_log_knows_how_far_it_is_behind() {
    let (mut cluster, [server, _second, _third]) = shop(4);
    let log = cluster.wait(server.store.log::<u8>("events")).expect("opened");
    let first = cluster.wait(log.append(1)).expect("committed");
    cluster.wait(server.store.counter("visits").add(1)).expect("committed");
    let rest = cluster.wait(log.extend([2, 3])).expect("committed");
    let behind = [None, Some(first), Some(rest.start), log.last_offset()]
        .map(|offset| log.count_after(offset));
    assert_eq!(behind, [3, 2, 1, 0]);
}

mod old {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub(super) struct Mail(pub(super) u32);
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Mail(u32, u32);

#[test]
fn the_worker_of_a_standalone_queue_with_incompatible_types_ends() {
    let mut cluster = modelled(5);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let queue = Queue::<old::Mail>::new(&cluster.start(host), "mails");
    cluster.wait(queue.push(old::Mail(1))).expect("committed");
    cluster.stop(host);
    let queue = Queue::<Mail>::new(&cluster.start(host), "mails");
    assert!(cluster.wait(queue.worker(1).next()).is_none());
}
