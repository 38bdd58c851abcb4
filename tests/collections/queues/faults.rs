//! The job queue on simulated hosts, with deadlines, crashes and partitions.

use std::{array, time::Duration};

use futures::{FutureExt, StreamExt};
use mosaik::{
    Bytes,
    collections::{Change, Error, Job, JobFailure, NewJob, Queue, Store, Worker},
};
use mosaik_sim::{Cluster, Fault, HostId, Role, level2::Bottleneck};

use crate::{
    collections::deletion::hosts::{Hosts, start_hosts},
    common::simulated_nodes::Nodes,
};

const SECOND: Duration = Duration::from_secs(1);

/// Starts three durable voters. The first queue is the leader's.
fn cluster() -> (Cluster, [(usize, Queue<u32>); 3]) {
    let mut hosts = start_hosts(1, 3, Role::Server);
    let stores: [_; 3] = array::from_fn(|at| <Store>::new(&hosts.node_at(at), "app"));
    hosts.fill(&stores.each_ref().map(|store| store.map("map")));
    let mut queues: [_; 3] = array::from_fn(|at| (at, open(&mut hosts, at)));
    let leader = stores[0].admin().status().leader;
    queues.sort_by_key(|(at, _)| Some(hosts.node_at(*at).local().id()) != leader);
    (hosts, queues)
}

fn open(hosts: &mut Cluster, at: usize) -> Queue<u32> {
    let store = <Store>::new(&hosts.node_at(at), "app");
    hosts.wait(async move { store.queue("jobs").await }).expect("opened")
}

fn poll(worker: &mut Worker<u32>) -> Option<Job<u32>> {
    worker.next().now_or_never().flatten()
}

#[track_caller]
fn next(hosts: &mut Cluster, worker: &mut Worker<u32>) -> Job<u32> {
    let mut job = None;
    hosts.wait_until(|| {
        job = job.take().or_else(|| poll(worker));
        job.is_some()
    });
    job.expect("a job")
}

#[test]
fn que_13_delays_and_backoffs_never_end_early() {
    let (mut hosts, [_leader, (_, queue), _voter]) = cluster();
    let mut worker = queue.worker(1);
    let mut waits = |hosts: &mut Cluster, seconds: u32| {
        let start = hosts.now();
        let job = next(hosts, &mut worker);
        let waited = hosts.now().since(start);
        assert!(waited >= seconds * SECOND && waited < (seconds + 1) * SECOND, "{waited:?}");
        job
    };
    let queue = queue.with_backoff(2 * SECOND, 3 * SECOND);
    drop(queue.push(NewJob::new(1).after(20 * SECOND)));
    drop(waits(&mut hosts, 20).retry_after(5 * SECOND));
    drop(waits(&mut hosts, 5));
    drop(waits(&mut hosts, 2));
    assert_eq!(waits(&mut hosts, 3).deliveries(), 4);
}

#[test]
fn que_10_a_hung_worker_loses_its_job_and_gets_no_other() {
    let (mut hosts, [(_, queue), (_, remote), _voter]) = cluster();
    hosts.wait(queue.push_many([1_u32, 2])).expect("pushed");
    let mut hung = remote.worker(1).with_ack_timeout(2 * SECOND);
    let late = next(&mut hosts, &mut hung);
    hosts.wait(late.extend_deadline(6 * SECOND)).expect("extended");
    hosts.pass(5 * SECOND);
    assert_eq!(queue.stats().running, 1);
    hosts.pass(10 * SECOND);
    assert_eq!(queue.stats().ready, 2);
    assert!(matches!(hosts.wait(late.extend_deadline(SECOND)), Err(Error::JobLost(_))));

    let again = next(&mut hosts, &mut queue.worker(1));
    assert!(again.id() == late.id() && again.deliveries() == 2 && again.token() > late.token());
    assert!(matches!(hosts.wait(late.confirm()), Err(Error::JobLost(_))));
    let other = next(&mut hosts, &mut hung);
    assert_eq!((*other, other.deliveries()), (2, 1));
}

#[test]
fn que_02_an_isolated_worker_loses_its_job_and_joins_again() {
    let (mut hosts, [(_, queue), (far, remote), _voter]) = cluster();
    hosts.wait(queue.clone().with_retries(0).push(1)).expect("pushed");
    let mut worker = remote.worker(1);
    let _lost = next(&mut hosts, &mut worker);
    hosts.wait(queue.sync()).expect("synced");
    hosts.isolate(HostId(far));
    let start = hosts.now();
    hosts.wait_until(|| queue.stats().running == 0);
    let waited = hosts.now().since(start);
    assert!(waited > 2 * SECOND && waited < 4 * SECOND, "{waited:?}");
    assert_eq!(
        (queue.stats().workers, &queue.dead_letters()[0].cause),
        (0, &JobFailure::WorkerLost)
    );
    hosts.wait(queue.push(2)).expect("pushed");
    hosts.world().inject(Fault::Calm);
    assert_eq!(*next(&mut hosts, &mut worker), 2);
}

#[test]
fn que_62_a_watch_sees_a_job_that_dies_of_its_lost_workers() {
    let (mut hosts, [(_, queue), (far, remote), _voter]) = cluster();
    let mut changes = queue.dead_letter_changes();
    let id = hosts.wait(queue.push(1)).expect("pushed");
    let mut worker = remote.worker(1).with_max_crashes(1);
    let job = next(&mut hosts, &mut worker);
    assert!(!job.is_last_attempt());
    hosts.crash(HostId(far));
    let Some(Change::Inserted { key, value, .. }) = hosts.wait(changes.next()) else {
        panic!("no dead letter")
    };
    assert_eq!((key, value.job, value.cause), (id, Ok(1), JobFailure::WorkerLost));
}

/// As in rabbitmq-server#15473, where no consumer owned the jobs after an election.
#[test]
fn que_12_what_is_dropped_or_started_without_a_quorum_takes_effect_later() {
    let (mut hosts, [(_, queue), (a, first), (b, second)]) = cluster();
    hosts.wait(queue.push_many([1_u32, 2, 3])).expect("pushed");
    let mut leaving = queue.worker(3);
    let dropped = next(&mut hosts, &mut leaving);
    hosts.crash(HostId(a));
    hosts.crash(HostId(b));
    drop((first, second));
    hosts.pass(5 * SECOND);
    drop((dropped, leaving));
    let mut joining = queue.worker(3);
    assert!(poll(&mut joining).is_none());
    hosts.pass(60 * SECOND);
    hosts.start(HostId(a));
    let _voter = open(&mut hosts, a);
    hosts.pass(20 * SECOND);
    let jobs = [(); 3].map(|()| next(&mut hosts, &mut joining));
    let mut jobs: Vec<_> = jobs.iter().map(|job| (**job, job.deliveries())).collect();
    jobs.sort_unstable();
    assert_eq!((jobs, queue.stats().workers), (vec![(1, 2), (2, 1), (3, 1)], 1));
}

#[test]
fn que_20_a_stored_queue_opens_without_a_quorum_after_a_power_loss() {
    let (mut hosts, queues) = cluster();
    hosts.wait(queues[0].1.push_many([1_u32, 2])).expect("pushed");
    let mut worker = queues[1].1.worker(1);
    let held = next(&mut hosts, &mut worker);
    hosts.pass(10 * SECOND);
    for at in 0..3 {
        hosts.crash(HostId(at));
    }
    drop((held, worker, queues));
    let [first, _second] = [0, 1].map(|at| {
        hosts.start(HostId(at));
        open(&mut hosts, at)
    });
    let mut worker = first.worker(2);
    let jobs = [next(&mut hosts, &mut worker), next(&mut hosts, &mut worker)];
    assert_eq!(jobs.map(|job| *job + 10 * job.deliveries()).iter().sum::<u32>(), 21 + 12);
}

#[test]
fn col_11_que_20_versions_and_logs_need_only_a_quorum() {
    let (mut hosts, queues) = cluster();
    let (leader, down) = (queues[0].0, queues[2].0);
    hosts.crash(HostId(down as _));
    hosts.pass(10 * SECOND);
    let store = <Store>::new(&hosts.node_at(leader), "app");
    let map = store.map::<u8, u8>("versioned");
    hosts.wait(map.enable_versions()).expect("enabled");
    assert!(matches!(map.get_versioned(&1), Ok(None)));
    hosts.wait(store.log::<u8>("events")).expect("created");
}

#[test]
fn que_20_opening_a_queue_waits_for_a_long_catch_up() {
    let mut nodes = Cluster::empty(1);
    let [first, second] = [(); 2].map(|()| nodes.start_node(|builder| builder));
    let link = Bottleneck { bits_per_second: 400_000, queue: SECOND / 10 };
    nodes.world().limit_link(first.host, second.host, link);
    let store = <Store>::new(&first.network, "app");
    nodes.wait(store.when().online());
    let map = store.map::<u32, Bytes>("map");
    (0..50).for_each(|key| _ = nodes.wait(map.insert(key, vec![7; 10_000].into())));
    let open = |store: Store| async move { store.queue::<u32>("jobs").await };
    let queue = nodes.wait(open(store)).expect("created");
    nodes.wait(queue.push(1_u32)).expect("pushed");

    let start = nodes.now();
    let queue = nodes.wait(open(Store::new(&second.network, "app"))).expect("opened");
    assert!(nodes.now().since(start) > 5 * SECOND, "the catch-up was too short for this test");
    assert_eq!(queue.len(), 1);
}
