//! The job queue, standalone and in a store, over real connections.

mod deadlines;
mod deployments;
mod failures;
mod faults;
mod first_use;
mod refusals;
mod rules;
mod sessions;
mod shop;
mod steering;
mod successors;

use std::time::Duration;

use futures::{FutureExt, StreamExt};
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{
        Condition, Error, Job, JobFailure, NewJob, Queue, Step, Store, StoreReader, Value, Worker,
    },
    declare::collection,
    *,
};
use mosaik_testkit::{TempDir, eventually, soon};
use serde::{Deserialize, Serialize};

use super::leases::across_a_restart;
use crate::common::{nodes, retry_sync};

/// Opens a standalone queue and one in a store.
async fn both<T: Value>(node: &driver::Network) -> anyhow::Result<[Queue<T>; 2]> {
    let queues = [Queue::new(node, "jobs"), <Store>::new(node, "app").queue("jobs").await?];
    retry_sync(|| queues[0].sync()).await;
    retry_sync(|| queues[1].sync()).await;
    Ok(queues)
}

async fn next<T: Value>(worker: &mut Worker<T>) -> Job<T> {
    soon(worker.next()).await.expect("a job")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_on_another_node_gets_every_job_in_order() -> anyhow::Result<()> {
    collection!(Mails = Queue<u32>, "mails");
    let [producer, consumer, watcher] = nodes().await;
    let mails = soon(Mails::online_writer(&producer)).await;
    let ids = soon(mails.push_many(0..200_u32)).await?;
    let reader = Mails::reader(&watcher);
    eventually(|| reader.try_stats().is_ok_and(|it| it.ready == 200)).await;
    let mut worker = Mails::writer(&consumer).worker(16);
    for (value, id) in (0..).zip(ids) {
        let job = next(&mut worker).await;
        assert_eq!((*job, job.id(), job.deliveries()), (value, id, 1));
        soon(job.confirm()).await?;
    }
    eventually(|| reader.is_empty() && reader.stats().workers == 1).await;
    soon(consumer.shutdown()).await;
    assert!(soon(worker.next()).await.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_06_a_failing_job_becomes_a_dead_letter_and_can_be_revived() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for queue in soon(both::<u32>(&node)).await? {
        let queue = queue.with_retries(2).with_backoff(Duration::ZERO, Duration::ZERO);
        let first = soon(queue.push(NewJob::new(1).ordered_by("key"))).await?;
        soon(queue.push(NewJob::new(2).ordered_by("key"))).await?;
        let mut worker = queue.worker(4);
        for delivery in 1..=3 {
            let job = next(&mut worker).await;
            assert_eq!((*job, job.deliveries(), queue.stats().blocked), (1, delivery, 1));
        }
        soon(next(&mut worker).await.reject("no such user")).await?;
        let letters = queue.dead_letters().into_iter().map(|it| (it.job, it.deliveries, it.cause));
        let rejected = JobFailure::Rejected("no such user".into());
        assert!(letters.eq([(Ok(1), 3, JobFailure::Dropped), (Ok(2), 1, rejected)]));

        let revived = soon(queue.revive(first)).await?;
        assert_eq!(soon(queue.revive(first)).await?, None);
        let job = next(&mut worker).await;
        assert_eq!((*job, Some(job.id()), job.deliveries()), (1, revived, 1));
        assert!(soon(queue.remove(job.id())).await?);
        assert!(matches!(soon(job.confirm()).await, Err(Error::JobLost(_))));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_07_a_full_queue_refuses_a_push_but_not_its_duplicate() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for queue in soon(both::<u8>(&node)).await? {
        let queue = queue.with_max_bytes(193);
        let id = soon(queue.push(NewJob::new(1).once(7))).await?;
        let Err(Error::Full(job, _)) = soon(queue.push(2)).await else { panic!("not full") };
        assert_eq!((job.into_inner(), queue.stats().bytes), (2, 193));
        assert_eq!(soon(queue.push(NewJob::new(1).once(7))).await?, id);
        soon(next(&mut queue.worker(1)).await.confirm()).await?;
        assert_eq!(soon(queue.push(NewJob::new(1).once(7))).await?, id);
        assert!(queue.is_empty() && soon(queue.push(2)).await? > id);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_03_a_transaction_has_all_its_effects_or_none() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let shop = <Store>::new(&node, "shop");
    let (orders, sent) = (shop.map::<u64, u64>("orders"), shop.counter("sent"));
    let mails = soon(shop.queue::<u8>("mails")).await?.with_max_bytes(200);
    let order = |id| shop.transact().then(&orders, Step::Insert(id, 0)).then(&mails, 1.into());
    soon(order(1).commit()).await?;
    assert!(matches!(soon(order(2).commit()).await, Err(Error::Full(..))));
    assert_eq!((orders.len(), mails.len()), (1, 1));

    let mut worker = mails.worker(1);
    let job = next(&mut worker).await;
    let send = |id| {
        let step = shop.transact().when(&orders, Condition::Present(id)).then(&sent, 1);
        soon(step.then(&mails, 2.into()).or_else(&sent, 100).confirming(&job).commit())
    };
    assert!(!send(2).await?.matched());
    assert_eq!((sent.get(), mails.stats().running), (100, 1));
    assert!(send(1).await?.matched());
    for id in [1, 2] {
        assert!(matches!(send(id).await, Err(Error::JobLost(_))));
    }
    drop(job);
    let job = next(&mut worker).await;
    assert_eq!((sent.get(), *job, job.deliveries(), mails.len()), (101, 2, 1, 1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_09_a_dropped_worker_returns_only_the_jobs_it_has_not_started() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for queue in soon(both::<u32>(&node)).await? {
        soon(queue.push_many([1_u32, 2, 3])).await?;
        let started = next(&mut queue.worker(3)).await;
        let rest: Vec<_> = soon(queue.worker(3).take(2).collect()).await;
        assert!(rest.iter().map(|job| (**job, job.deliveries())).eq([(2, 1), (3, 1)]));
        soon(started.confirm()).await?;
        assert_eq!((queue.stats().running, queue.stats().workers), (2, 0));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn que_01_jobs_and_keys_survive_a_restart_on_tokio_and_smol() {
    let before = async |node: &driver::Network| {
        for queue in both::<u32>(node).await? {
            queue.push(NewJob::new(1).once("a")).await?;
            queue.push_many([2_u32, 3]).await?;
            let mut worker = queue.worker(1);
            next(&mut worker).await.reject("broken").await?;
            queue.compact().await?;
            queue.push(4).await?;
        }
        Ok(())
    };
    let after = async |node: &driver::Network| {
        for queue in both::<u32>(node).await? {
            assert_eq!(queue.push(NewJob::new(1).once("a")).await?, queue.dead_letters()[0].id);
            let jobs: Vec<_> = queue.worker(9).take(3).collect().await;
            assert_eq!(jobs.iter().map(|job| **job).sum::<u32>(), 2 + 3 + 4);
        }
        Ok(())
    };
    across_a_restart(before, after).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn que_08_a_restored_backup_has_its_jobs_and_reuses_no_id() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let start = |name| Network::builder(id).with_data_dir(dir.path().join(name)).build();
    let node = start("old").await?;
    let queues = soon(both::<u32>(&node)).await?;
    let mut held = Vec::new();
    for queue in &queues {
        soon(queue.push(1)).await?;
        held.push(next(&mut queue.worker(1)).await);
    }
    soon(node.backup(dir.path().join("file"))).await?;
    let lost = [soon(queues[0].push(2)).await?, soon(queues[1].push(2)).await?];
    soon(node.shutdown()).await;

    let options = RestoreOptions::default().with_network(id);
    backup::restore(dir.path().join("file"), dir.path().join("new"), &options, |_| {})?;
    let node = start("new").await?;
    for (at, queue) in soon(both::<u32>(&node)).await?.into_iter().enumerate() {
        let job = next(&mut queue.worker(1)).await;
        assert!(job.id() == held[at].id() && job.token() > held[at].token());
        assert!(soon(queue.push(3)).await? > lost[at]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_of_a_newer_type_waits_for_a_newer_worker() -> anyhow::Result<()> {
    mod old {
        #[derive(Clone, Debug, super::Serialize, super::Deserialize)]
        pub(super) enum Task {
            Pack,
        }
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    enum Task {
        Pack,
        Ship,
    }
    let [n0, n1] = nodes().await;
    let older = soon(both::<old::Task>(&n0)).await?;
    for queue in &older {
        soon(queue.push(old::Task::Pack)).await?;
    }
    for (new, old) in soon(both::<Task>(&n1)).await?.map(|it| it.with_retries(0)).iter().zip(older)
    {
        soon(new.push_many([Task::Ship, Task::Pack])).await?;
        soon(old.worker(1).take(2).for_each(|job| job.confirm().map(|it| _ = it.unwrap()))).await;
        assert!(old.dead_letters().is_empty());
        assert_eq!(*next(&mut new.worker(1)).await, Task::Ship);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_workers_of_a_deleted_queue_end() -> anyhow::Result<()> {
    let [node] = nodes().await;
    for queue in soon(both::<u32>(&node)).await? {
        soon(queue.push(1)).await?;
        let mut worker = queue.worker(1);
        let job = next(&mut worker).await;
        let waiting = tokio::spawn(async move { worker.next().await });
        soon(queue.delete()).await?;
        assert!(soon(waiting).await?.is_none());
        assert!(matches!(soon(job.confirm()).await, Err(Error::Deleted(_))));
        assert!(matches!(soon(queue.push(2)).await, Err(Error::Deleted(_))));
    }
    for queue in soon(both::<u32>(&node)).await? {
        soon(queue.push(3)).await?;
        assert_eq!(*next(&mut queue.worker(1)).await, 3);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_reports_the_queues_of_a_store_by_name() -> anyhow::Result<()> {
    let [writer, other] = nodes().await;
    let store = <Store>::new(&writer, "app");
    let queue = soon(store.queue::<u32>("mails")).await?;
    soon(queue.push_many([1_u32, 2, 3, 4])).await?;
    let mut worker = queue.worker(1);
    let version = soon(next(&mut worker).await.reject("no")).await?;
    let copy = StoreReader::reader(&other, "app");
    soon(copy.when().reaches(version)).await;
    let report = soon(other.inspect()).await.expect("a report");
    let queues = report.topics.iter().flat_map(|topic| &topic.queues);
    let rows: Vec<_> = queues
        .map(|it| (&*it.name, [it.backlog, it.unacknowledged, it.workers, it.dead_letters]))
        .collect();
    assert_eq!(rows, [("mails", [2, 1, 1, 1])]);
    assert_eq!(soon(copy.queue::<u32>("mails")).await?.dead_letters().len(), 1);
    Ok(())
}
