//! Workers and delays through graceful shutdowns and rolling restarts.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::select};
use mosaik::collections::{JobState, NewJob, Queue};
use mosaik_sim::Cluster;
use mosaik_testkit::size;

use super::shop::{Process, SECOND, join, next, shop};
use crate::common::simulated_nodes::Nodes as _;

/// Runs jobs of up to 3 s in a process, and records each at its start.
fn work(cluster: &mut Cluster, process: &Process, started: &Arc<Mutex<Vec<u32>>>) {
    let host = cluster.world().host(process.host);
    let mut worker = process.queue::<u32>(cluster).worker(8);
    let started = Arc::clone(started);
    host.clone().spawn(async move {
        while let Some(job) = worker.next().await {
            started.lock().expect("not poisoned").push(*job);
            let work = host.sleep(Duration::from_millis(u64::from(*job * 77 % 3_000)));
            host.spawn(async move {
                select(Box::pin(work), Box::pin(job.lost())).await;
                assert!(!job.is_lost(), "job {} was lost", *job);
                job.confirm().await.expect("confirmed");
            });
        }
    });
}

#[test]
fn que_30_every_job_runs_exactly_once_through_rolling_deployments() {
    let (mut cluster, mut servers) = shop(1);
    let client = Process::client(&mut cluster);
    let queue = client.queue::<u32>(&mut cluster).with_retries(0);
    let started = Arc::default();
    servers.iter().for_each(|server| work(&mut cluster, server, &started));
    let mut pushed = 0;
    for _ in 0..size::pick(1, 20) {
        for server in &mut servers {
            cluster.wait(queue.push_many(pushed..pushed + 40)).expect("committed");
            pushed += 40;
            cluster.pass(SECOND / 2);
            cluster.stop(server.host);
            server.restart(&mut cluster);
            cluster.wait(server.store.admin().redundant());
            work(&mut cluster, server, &started);
        }
    }
    cluster.wait_until(|| queue.is_empty());
    let mut started = started.lock().unwrap().clone();
    started.sort_unstable();
    assert_eq!((started, queue.stats().dead), ((0..pushed).collect(), 0));
}

#[test]
fn a_job_that_outlasts_the_shutdown_is_told_and_returned_without_counting_a_crash() {
    let (mut cluster, [server, _second, _third]) = shop(2);
    let queue = server.queue::<u8>(&mut cluster);
    cluster.wait(queue.push_many([1, 2])).expect("committed");
    let client = Process::client(&mut cluster);
    let mut worker = client.queue::<u8>(&mut cluster).worker(2);
    let job = next(&mut cluster, &mut worker);

    let began = cluster.now();
    let stopped = client.network.shutdown();
    cluster.pass(SECOND / 10);
    cluster.assert_pending(4 * SECOND, select(Box::pin(job.lost()), Box::pin(worker.next())));
    assert_eq!(queue.stats().ready, 1, "the job that has not started is returned at once");
    cluster.wait(job.lost());
    cluster.wait(stopped);
    assert!(cluster.now().since(began) < 7 * SECOND);
    assert!(matches!(worker.next().now_or_never(), Some(None)));
    let jobs =
        queue.jobs(None, None, 9).into_iter().map(|job| (job.state, job.deliveries, job.crashes));
    assert!(jobs.eq([(JobState::Ready, 1, 0), (JobState::Ready, 0, 0)]));
    assert_eq!(queue.stats().workers, 0);
}

#[test]
fn a_retirement_ends_an_idle_worker_and_a_failed_one_lets_it_resume() {
    let (mut cluster, [server, _second, _third]) = shop(3);
    let queue = server.queue::<u8>(&mut cluster);
    let client = Process::client(&mut cluster);
    let mut worker = client.queue::<u8>(&mut cluster).worker(1);
    join(&mut cluster, &mut worker);
    cluster.wait(client.store.admin().retire()).expect("retired");
    cluster.pass(SECOND / 2);
    assert_eq!(queue.stats().workers, 0);

    let alone = Queue::<u8>::new(&server.network, "alone");
    cluster.wait(alone.when().online());
    let mut worker = alone.worker(1);
    join(&mut cluster, &mut worker);
    cluster.wait(alone.admin().retire()).expect_err("the only voter");
    cluster.wait(alone.push(1)).expect("committed");
    assert_eq!(*next(&mut cluster, &mut worker), 1);
}

#[test]
fn col_21_delays_stay_exact_through_rolling_restarts() {
    const DELAY: Duration = Duration::from_secs(140);
    let (mut cluster, mut servers) = shop(4);
    let queue = servers[0].queue::<usize>(&mut cluster);
    let start = cluster.now();
    let mut due = Vec::new();
    for job in 0..20 {
        due.push(cluster.now() + DELAY);
        cluster.wait(queue.push(NewJob::new(job).after(DELAY))).expect("committed");
        cluster.pass(SECOND);
    }
    // Without the exact ages, the jobs would then be up to 6 s late.
    for at in [40, 100] {
        cluster.pass((start + at * SECOND).since(cluster.now()));
        for server in &mut servers {
            cluster.stop(server.host);
            server.restart(&mut cluster);
            cluster.wait(server.store.admin().redundant());
        }
    }
    assert!(cluster.now() < due[0], "the restarts took until {:?}", cluster.now());
    let mut worker = servers[0].queue::<usize>(&mut cluster).worker(20);
    for _ in 0..20 {
        let job = next(&mut cluster, &mut worker);
        let now = cluster.now();
        assert!(
            due[*job] <= now && now <= due[*job] + SECOND,
            "{job:?} is due at {:?}, not {now:?}",
            due[*job]
        );
        drop(job.confirm());
    }
}

#[test]
fn a_job_can_send_to_a_stream_while_its_node_drains() {
    let (mut cluster, [server, second, _third]) = shop(9);
    let queue = server.queue::<u8>(&mut cluster);
    let mut producer = server.network.streams().produce::<u8>();
    let mut consumer = second.network.streams().consume::<u8>();
    cluster.wait(producer.when().subscribed());
    cluster.wait(queue.push(7)).expect("committed");
    let mut worker = queue.worker(1);
    let job = next(&mut cluster, &mut worker);

    let mut shutdown = Box::pin(server.network.shutdown());
    cluster.assert_pending(SECOND, &mut shutdown);
    cluster.wait(futures::SinkExt::send(&mut producer, *job)).expect("the producer is open");
    cluster.wait(job.confirm()).expect("confirmed");
    cluster.wait(shutdown);
    assert_eq!(cluster.wait(futures::StreamExt::next(&mut consumer)), Some(7));
}
