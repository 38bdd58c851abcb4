//! Incidents of job queues.

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::collections::{JobFailure, NewJob, Queue};
use mosaik_sim::Fault;

use super::site::Site;
use crate::common::simulated_nodes::Nodes as _;

/// Longer than every timeout and backoff of a queue.
const LONG: Duration = Duration::from_mins(20);

fn push(site: &mut Site, queue: &Queue<String>, count: usize) -> Vec<String> {
    let jobs: Vec<_> = (0..count).map(|n| format!("{n} at {:?}", site.cluster.now())).collect();
    for job in &jobs {
        site.cluster.wait(queue.push(job.clone())).expect("committed");
    }
    jobs
}

/// Confirms all jobs, and returns them in the order of their delivery.
fn drain(site: &mut Site, queue: &Queue<String>) -> Vec<String> {
    let mut worker = queue.worker(1);
    let mut jobs = Vec::new();
    while !queue.is_empty() {
        let job = site.cluster.wait(worker.next()).expect("a job");
        jobs.push(String::clone(&job));
        site.cluster.wait(job.confirm()).expect("confirmed");
    }
    jobs
}

/// Jepsen on NATS 2.12.1: nats-server#7564, #7567, #7549 and #7556.
#[test]
fn jobs_survive_power_loss_and_a_corrupt_minority() {
    for damaged in 0..3 {
        let (mut site, hosts) = Site::new::<3>(damaged as u64);
        let hosts = site.leader_first(hosts);
        let queue = site.queue(hosts[1]);
        let mut jobs = push(&mut site, &queue, 20);
        site.cluster.wait(queue.compact()).expect("compacted");
        jobs.extend(push(&mut site, &queue, 20));
        site.kill(&hosts);
        site.corrupt(hosts[damaged]);
        site.start(&hosts);
        let queue = site.queue(hosts[(damaged + 1) % 3]);
        assert_eq!(drain(&mut site, &queue), jobs);
    }
}

/// nats-server#7545.
#[test]
fn jobs_survive_the_replacement_of_every_voter() {
    let (mut site, mut hosts) = Site::new::<3>(1);
    let mut jobs = Vec::new();
    for turn in 0..3 {
        let old = hosts[turn];
        let survivor = hosts[(turn + 1) % 3];
        let heal = site.cluster.isolate(old);
        site.cluster.pass(Duration::from_secs(5));
        let queue = site.queue(survivor);
        jobs.extend(push(&mut site, &queue, 5));
        hosts[turn] = site.add_host();
        site.kill(&[old, survivor]);
        site.cluster.world().inject(heal);
        site.start(&[hosts[turn], survivor]);
        let queue = site.queue(hosts[turn]);
        jobs.extend(push(&mut site, &queue, 5));
        site.await_voters(&hosts);
        site.cluster.wait(queue.admin().redundant());
    }
    let queue = site.queue(hosts[0]);
    assert_eq!(drain(&mut site, &queue), jobs);
}

/// nats-server#7817.
#[test]
fn dead_letters_survive_failover_and_restart() {
    let (mut site, hosts) = Site::new::<3>(1);
    let [leader, follower, _] = site.leader_first(hosts);
    let queue = site.queue(leader).with_retries(1);
    let jobs = push(&mut site, &queue, 3);
    let mut worker = queue.worker(1);
    for _ in 0..2 * jobs.len() {
        drop(site.cluster.wait(worker.next()));
    }
    site.cluster.wait_until(|| queue.stats().dead == 3);
    let check = |site: &mut Site| {
        let letters = site.queue(follower).dead_letters();
        assert!(letters.iter().all(|it| it.deliveries == 2 && it.cause == JobFailure::Dropped));
        let dead: Vec<_> = letters.into_iter().map(|it| it.job.expect("a string")).collect();
        assert_eq!(dead, jobs);
    };
    site.kill(&[leader]);
    site.cluster.pass(Duration::from_secs(10));
    check(&mut site);
    site.cluster.wait(site.store(follower).compact()).expect("compacted");
    site.kill(&hosts);
    site.start(&hosts);
    check(&mut site);
}

/// nats-server#2068.
#[test]
fn ids_keep_rising_after_a_drained_queue_restarts_or_is_restored() {
    let (mut site, [mut host]) = Site::new(1);
    let mut last = None;
    for restores in [false, true, false] {
        let queue = site.queue(host);
        // A batch takes the ids beyond the indexes of the log.
        let ids = site.cluster.wait(queue.push_many(vec![String::new(); 100])).expect("committed");
        assert!(ids.first().copied() > last, "{ids:?} after {last:?}");
        last = ids.last().copied();
        let mut worker = queue.worker(100);
        let jobs = ids
            .iter()
            .map(|_| site.cluster.wait(worker.next()).expect("a job"))
            .collect::<Vec<_>>();
        let all = jobs.iter().fold(site.store(host).transact(), |all, job| all.confirming(job));
        site.cluster.wait(all).expect("confirmed");
        drop((jobs, worker));
        site.cluster.wait_until(|| queue.stats().workers == 0);
        site.cluster.wait(queue.compact()).expect("compacted");
        site.kill(&[host]);
        if restores {
            host = site.restore(host);
        }
        site.start(&[host]);
    }
}

/// rabbitmq-server#15473.
#[test]
fn jobs_that_are_dropped_without_a_quorum_are_delivered_again() {
    let (mut site, hosts) = Site::new::<3>(1);
    let queue = site.queue(hosts[0]);
    let jobs = push(&mut site, &queue, 3);
    let mut worker = queue.worker(2);
    let job = site.cluster.wait(worker.next()).expect("a job");
    site.kill(&hosts[1..]);
    drop((job, worker));
    site.cluster.pass(Duration::from_secs(60));
    site.start(&hosts[1..]);
    let other = site.queue(hosts[1]);
    site.cluster.wait_until(|| other.stats().workers == 0 && other.stats().ready == 3);
    assert_eq!(drain(&mut site, &other), jobs);
}

/// rabbitmq-server#3776.
#[test]
fn a_failing_job_does_not_pin_the_log() {
    const JOB_BYTES: usize = 32 << 10;
    const JOBS: usize = 200;
    let (mut site, [host]) = Site::new(1);
    let queue = site.queue(host);
    site.cluster.wait(queue.push(String::new())).expect("committed");
    let mut worker = queue.worker(2);
    let mut failing = site.cluster.wait(worker.next()).expect("a job");
    let mut peaks = Vec::new();
    for _ in 0..2 {
        let sizes = (0..JOBS).map(|_| {
            site.cluster.wait(queue.push("x".repeat(JOB_BYTES))).expect("committed");
            let job = site.cluster.wait(worker.next()).expect("a job");
            site.cluster.wait(job.confirm()).expect("confirmed");
            site.disk_bytes(host)
        });
        peaks.extend(sizes.max());
        site.cluster.wait(failing.retry_after(Duration::ZERO)).expect("released");
        failing = site.cluster.wait(worker.next()).expect("the job again");
    }
    assert_eq!((failing.as_str(), failing.deliveries()), ("", 3));
    assert!(peaks[1] < peaks[0] + (JOBS * JOB_BYTES / 10) as u64, "{peaks:?}");
}

/// kombu#337 and celery#5935.
#[test]
fn a_long_delay_and_a_long_job_are_delivered_once() {
    let (mut site, [host]) = Site::new(1);
    let queue = site.queue(host);
    let mut workers = [queue.worker(1), queue.worker(1)];
    site.cluster.wait(queue.push(NewJob::new(String::new()).after(LONG))).expect("committed");
    assert!(workers[0].next().now_or_never().is_none());
    site.cluster.pass(LONG - Duration::from_secs(1));
    assert_eq!(queue.stats().delayed, 1);
    let job = site.cluster.wait(workers[0].next()).expect("a job");
    assert!(workers[1].next().now_or_never().is_none());
    site.cluster.pass(LONG);
    assert!(workers[1].next().now_or_never().is_none());
    assert_eq!(job.deliveries(), 1);
    site.cluster.wait(job.confirm()).expect("the job is still held");
    assert!(queue.is_empty());
}

/// etcd#15247.
#[test]
fn a_paused_leader_takes_no_jobs_from_other_workers() {
    let (mut site, hosts) = Site::new::<3>(1);
    let [leader, followers @ ..] = site.leader_first(hosts);
    let held = followers.map(|host| {
        let queue = site.queue(host);
        push(&mut site, &queue, 1);
        let mut worker = queue.worker(1);
        (site.cluster.wait(worker.next()).expect("a job"), worker)
    });
    site.cluster.world().inject(Fault::Freeze(leader, Duration::from_secs(10)));
    site.cluster.pass(Duration::from_secs(20));
    for (job, _worker) in held {
        site.cluster.wait(job.confirm()).expect("the job is still held");
    }
}
