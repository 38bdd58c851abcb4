//! Workers without a replica.

use std::{collections::BTreeSet, time::Duration};

use futures::{FutureExt, StreamExt, future::join_all};
use mosaik::{
    CollectionConfig,
    collections::{JobFailure, NewJob, Queue, Store},
    driver::Error,
    json::{ErrorKind, remote},
};
use mosaik_sim::{
    Cluster, Fault, Role,
    level2::{Host, NetworkBuilder},
};
use mosaik_testkit::size;

use crate::{
    failover::{MEMBERS, TOOL, deploy_with, join, paths},
    support::{Node, SECOND, run, script, simulate, start},
};

/// Exposes the queue `jobs` with one retry, and the counter `done` of the same store.
async fn expose<T>(node: &Node, store: &Store) -> Queue<T>
where
    T: mosaik::collections::Value + serde::Serialize + serde::de::DeserializeOwned,
{
    let jobs = store.queue::<T>("jobs").await.unwrap().with_retries(1);
    node.serve(node.api().with("jobs", jobs.clone()).with("done", store.counter("done")));
    jobs
}

async fn member(host: Host, builder: NetworkBuilder) -> Result<(), Error> {
    let node = Node { network: join(&host, builder).await?, host };
    let config = CollectionConfig::default().with_founders(3);
    expose::<u64>(&node, &<Store>::writer_with_config(&node.network, "shop", config)).await;
    node.host.stopping().await;
    node.network.shutdown().await;
    Ok(())
}

async fn alone(node: &Node) -> Queue<u64> {
    expose(node, &<Store>::new(&node.network, "shop")).await
}

#[test]
fn json_80_a_worker_fills_its_slots_and_ends_jobs_in_every_way() {
    simulate(|[service, tool]| async move {
        let jobs = alone(&service).await;
        let ids = jobs.push_many(0..6).await.unwrap();
        let mut worker = tool.client().queue::<u64>("jobs").worker(5);
        let held: Vec<_> = worker.by_ref().take(5).collect().await;
        tool.host.sleep(60 * SECOND).await;
        assert_eq!((jobs.stats().running, jobs.stats().ready), (5, 1));
        assert!(held.iter().zip(&ids).all(|(job, id)| job.id() == *id && !job.is_lost()));

        let [confirmed, rejected, retried, postponed, dropped] = held.try_into().unwrap();
        confirmed.confirm().await.unwrap();
        rejected.reject("é".repeat(600)).await.unwrap();
        retried.retry_after(5 * SECOND).await.unwrap();
        postponed.postpone(10 * SECOND).await.unwrap();
        drop(dropped);
        let mut rest = Vec::new();
        while rest.len() < 4 {
            let job = worker.next().await.unwrap();
            rest.push((*job, job.deliveries(), job.is_last_attempt()));
            if *job != 4 {
                job.confirm().await.unwrap();
            }
        }
        assert_eq!(rest, [(5, 1, false), (4, 2, true), (2, 2, true), (3, 1, false)]);
        let causes = Vec::from_iter(jobs.dead_letters().into_iter().map(|it| it.cause));
        assert_eq!(causes, [JobFailure::Rejected("é".repeat(512)), JobFailure::Dropped]);
        assert!(jobs.is_empty() && tool.network.discovery().me().groups().is_empty());
    });
}

#[test]
fn que_61_a_transaction_fails_or_confirms_a_job_once() {
    simulate(|[service, tool]| async move {
        let jobs = alone(&service).await;
        let client = tool.client();
        let done = client.counter("done");
        let mut worker = client.queue::<u64>("jobs").worker(1);
        jobs.push_many([1, 2].map(|job| NewJob::new(job).ordered_by("a"))).await.unwrap();
        for (value, is_last) in [(1, false), (1, true), (2, false)] {
            let job = worker.next().await.unwrap();
            assert_eq!((*job, job.is_last_attempt()), (value, is_last));
            let counted = client.transact().add(&done, 1);
            let ending = if value == 1 {
                counted.failing(&job, "HTTP 500")
            } else {
                counted.confirming(&job)
            };
            assert!(ending.clone().await.unwrap() && job.is_lost());
            assert!(!ending.await.unwrap());
            assert_eq!(job.confirm().await.unwrap_err().kind(), ErrorKind::Conflict);
        }
        assert_eq!(done.get().await.unwrap(), 3);
        assert_eq!(jobs.dead_letters()[0].cause, JobFailure::Rejected("HTTP 500".into()));
    });
}

#[test]
fn json_80_a_removed_job_is_lost_and_fails_no_other_of_its_batch() {
    simulate(|[service, tool]| async move {
        let jobs = alone(&service).await;
        let ids = jobs.push_many(0..4).await.unwrap();
        let mut worker = tool.client().queue::<u64>("jobs").worker(4);
        let held: Vec<_> = worker.by_ref().take(3).collect().await;
        for id in [ids[1], ids[3]] {
            jobs.remove(id).await.unwrap();
        }
        let removed = tool.now();
        held[1].lost().await;
        assert!(tool.now() - removed < 3 * SECOND && !held[0].is_lost());
        let results = join_all(held.into_iter().map(remote::Delivery::confirm)).await;
        let kinds = Vec::from_iter(results.into_iter().map(|it| it.err().map(|it| it.kind())));
        assert_eq!(kinds, [None, Some(ErrorKind::Conflict), None]);
        jobs.push_many(4..8).await.unwrap();
        let held: Vec<_> = worker.by_ref().take(4).collect().await;
        assert!(held.iter().map(|job| **job).eq(4..8));

        let keyed = tool.client().with_idempotency_key("k");
        script(&keyed, r#"jobs confirm {"mosaik.worker":[]} => Invalid arguments"#).await;
    });
}

#[test]
fn json_80_large_jobs_come_in_several_responses_and_keep_their_attempts() {
    simulate(|[service, tool]| async move {
        let jobs = expose::<String>(&service, &<Store>::new(&service.network, "shop")).await;
        // JSON escapes each of these characters with six bytes.
        for _ in 0..3 {
            jobs.push("\u{1}".repeat(size::pick(10, 700_000))).await.unwrap();
            jobs.push("x".repeat(600_000)).await.unwrap();
        }
        let worker = tool.client().queue::<String>("jobs").worker(6);
        let held: Vec<_> = worker.take(6).collect().await;
        assert!(held.iter().all(|job| job.deliveries() == 1));
    });
}

#[test]
fn a_job_that_a_worker_cannot_decode_waits_for_another() {
    simulate(|[service, tool]| async move {
        let jobs = alone(&service).await;
        jobs.push_many([300, 7]).await.unwrap();
        let mut old = tool.client().queue::<u8>("jobs").worker(2);
        old.next().await.unwrap().confirm().await.unwrap();
        drop(old);
        let job = tool.client().queue::<u64>("jobs").worker(1).next().await.unwrap();
        assert_eq!((*job, job.deliveries()), (300, 1));
        // The worker is gone, and its job is still renewed.
        tool.host.sleep(30 * SECOND).await;
        assert!(!job.is_lost());
        job.confirm().await.unwrap();
    });
}

#[test]
fn json_84_a_job_that_json_would_change_reaches_no_worker() {
    simulate(|[service, tool]| async move {
        let jobs =
            expose::<Option<Option<u8>>>(&service, &<Store>::new(&service.network, "s")).await;
        jobs.push_many([Some(None), Some(Some(1))]).await.unwrap();
        let mut worker = tool.client().queue::<Option<Option<u8>>>("jobs").worker(2);
        assert_eq!(*worker.next().await.unwrap(), Some(Some(1)));
        tool.host.sleep(SECOND).await;
        assert_eq!(jobs.dead_letters()[0].cause, JobFailure::Undecodable);
    });
}

#[test]
fn a_worker_waits_for_its_service_and_then_writes_nothing_while_it_is_idle() {
    simulate(|[service, tool]| async move {
        let mut worker = tool.client().queue::<u64>("jobs").worker(8);
        let serve = async {
            service.host.sleep(60 * SECOND).await;
            let jobs = alone(&service).await;
            service.host.sleep(20 * SECOND).await;
            let version = jobs.version();
            service.host.sleep(60 * SECOND).await;
            assert_eq!(jobs.version(), version);
            jobs.push(1).await.unwrap();
            service.now()
        };
        let (_job, pushed) = futures::join!(worker.next(), serve);
        assert!(tool.now() - pushed < SECOND / 10);
    });
}

#[test]
fn json_82_a_shutdown_awaits_running_jobs_and_returns_the_others() {
    simulate(|[service, tool, other]| async move {
        let jobs = alone(&service).await;
        jobs.push_many(0..3).await.unwrap();
        let mut worker = tool.client().queue::<u64>("jobs").worker(3);
        let short = worker.next().await.unwrap();
        let stuck = worker.next().await.unwrap();
        let began = tool.now();
        let shutdown = tool.network.shutdown();
        assert!(worker.next().await.is_none());

        let mut successor = other.client().queue::<u64>("jobs").worker(3);
        let unstarted = successor.next().await.unwrap();
        assert_eq!((*unstarted, unstarted.deliveries()), (2, 1));
        tool.host.sleep(3 * SECOND).await;
        short.confirm().await.unwrap();
        stuck.lost().await;
        assert_eq!((tool.now() - began).as_secs(), 5);
        let interrupted = successor.next().await.unwrap();
        assert_eq!((*interrupted, interrupted.deliveries()), (1, 2));
        shutdown.await;
        assert!(tool.now() - began < 7 * SECOND);
        assert_eq!(stuck.confirm().await.unwrap_err().kind(), ErrorKind::UnknownOutcome);
    });
}

#[test]
fn json_82_an_idle_worker_delays_no_shutdown_and_an_unawaited_confirmation_is_sent() {
    simulate(|[service, tool, other]| async move {
        let jobs = alone(&service).await;
        // The node for comparison is a client too, because any write prolongs a shutdown.
        let pusher = other.client().queue::<u64>("jobs");
        pusher.push(&1).await.unwrap();
        let mut worker = tool.client().queue::<u64>("jobs").worker(3);
        let job = worker.next().await.unwrap();
        tool.host.sleep(SECOND).await;
        let began = tool.now();
        drop(job.confirm());
        let ends = [&tool, &other].map(|node| node.network.shutdown().map(|()| tool.now() - began));
        let ends = join_all(ends).await;
        assert!(jobs.is_empty() && ends[0] < ends[1] + SECOND / 10, "{ends:?}");
    });
}

#[test]
fn json_81_a_job_outlives_each_node_that_serves_it() {
    let (mut cluster, tool) = deploy_with(1, member);
    let queue = tool.client().queue::<u64>("jobs");
    let mut worker = queue.worker(2);
    run(&mut cluster, queue.push(&0)).unwrap();
    let job = run(&mut cluster, worker.next()).unwrap();
    for (round, member) in (0..9).zip(MEMBERS.into_iter().cycle()) {
        let cut = paths(member, &MEMBERS);
        let (fault, cure) = match round / 3 {
            0 => (Fault::Crash(member), Fault::Start(member)),
            1 => (Fault::Shutdown(member), Fault::Start(member)),
            _ => (Fault::Cut(cut.clone()), Fault::Mend(cut)),
        };
        run(&mut cluster, queue.push(NewJob::new(1).once(round))).unwrap();
        let short = run(&mut cluster, worker.next()).unwrap();
        cluster.world().inject(fault);
        let confirmed = short.confirm();
        assert!(cluster.within(20 * SECOND, job.lost()).is_none(), "round {round}");
        run(&mut cluster, confirmed).unwrap();
        cluster.world().inject(cure);
        assert!(cluster.within(10 * SECOND, job.lost()).is_none(), "round {round}");
    }
    run(&mut cluster, job.confirm()).unwrap();
}

#[test]
fn json_81_a_worker_that_is_cut_off_learns_of_the_loss_before_the_next_delivery() {
    let (mut cluster, tool) = deploy_with(1, member);
    let client = tool.client();
    let mut worker = client.queue::<u64>("jobs").worker(1).with_session_timeout(3 * SECOND);
    run(&mut cluster, client.queue::<u64>("jobs").push(&7)).unwrap();
    let job = run(&mut cluster, worker.next()).unwrap();
    cluster.run_for(5 * SECOND).unwrap();
    let cut = paths(TOOL, &MEMBERS);
    cluster.world().inject(Fault::Cut(cut.clone()));

    let other = mosaik::json::Client::new(&cluster.start(MEMBERS[0]));
    let mut other = other.queue::<u64>("jobs").worker(1);
    let lost = async {
        job.lost().await;
        tool.now()
    };
    let next = async { (other.next().await.unwrap(), tool.now()) };
    let (lost, (next, delivered)) = run(&mut cluster, futures::future::join(lost, next));
    assert!(lost < delivered && delivered - lost < SECOND && next.token() > job.token());

    cluster.world().inject(Fault::Mend(cut));
    let late = client.transact().add(&client.counter("done"), 1).confirming(&job);
    assert!(!run(&mut cluster, late.commit()).unwrap());
    run(&mut cluster, next.confirm()).unwrap();
}

#[test]
fn json_80_a_full_worker_takes_and_confirms_in_batches() {
    simulate(|[service, tool]| async move {
        let jobs = alone(&service).await;
        jobs.push_many(0..640).await.unwrap();
        let before = jobs.version().0.0;
        let worker = tool.client().queue::<u64>("jobs").worker(64);
        let confirmed = worker.take(640).map(|job| async move {
            let value = *job;
            job.confirm().await.map(|()| value).unwrap()
        });
        let done: BTreeSet<_> = confirmed.buffer_unordered(640).collect().await;
        let takes = jobs.version().0.0 - before - 640;
        assert!(done.len() == 640 && takes < 30, "{takes} takes");
    });
}

/// The time is simulated, so the test measures round trips and transfers.
#[test]
fn a_new_worker_starts_at_once_beside_a_large_store_and_receives_none_of_it() {
    let mut cluster = Cluster::empty(1);
    let [service] = start(&mut cluster);
    let store = <Store>::new(&service.network, "shop");
    let jobs = run(&mut cluster, expose::<u64>(&service, &store));
    let history = store.map::<u64, String>("history");
    for first in (0..size::pick(10_000, 300_000)).step_by(1_000) {
        let rows = (first..first + 1_000).map(|row| (row, "x".repeat(100)));
        run(&mut cluster, history.extend(rows)).unwrap();
    }
    run(&mut cluster, jobs.push(1)).unwrap();

    let sent = cluster.world().wire_bytes(service.host.id());
    let began = service.now();
    let seed = service.host.endpoint();
    let host = cluster.add_node(Role::Client, move |node| node.with_bootstrap(seed.clone()));
    let mut worker =
        mosaik::json::Client::new(&cluster.start(host)).queue::<u64>("jobs").worker(64);
    let job = run(&mut cluster, worker.next()).unwrap();
    assert!(service.now() - began < SECOND);
    run(&mut cluster, job.confirm()).unwrap();
    cluster.run_for(Duration::from_secs(10)).unwrap();
    assert!(cluster.world().wire_bytes(service.host.id()) - sent < 100_000);
}
