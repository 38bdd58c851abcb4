//! The limits of job queues: workers that fail every job, and consumer groups that are abandoned.

use std::{
    future::pending,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use mosaik_driver::streams::{StreamEvent, producer::Producer, worker::Worker};
use mosaik_proto::limits::{CONSUMER_GROUP_IDLE, CONSUMER_GROUPS};
use mosaik_sim::{
    Failure,
    level2::{Host, Network, World},
};

use crate::support::secs;

const MIB: usize = 1 << 20;

/// Runs a test that has the nodes of a producer and of its workers.
fn run<F>(test: impl FnOnce(Host, Network, Network) -> F) -> Result<(), Failure>
where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut world, nodes) = (World::new(7), Arc::new(Mutex::new(Vec::new())));
    let [host, _] = ["a", "b"].map(|name| {
        let nodes = Arc::clone(&nodes);
        world.spawn_node(name, move |host| {
            let nodes = Arc::clone(&nodes);
            async move {
                let network = host.network("jobs").build().await.expect("a node");
                nodes.lock().expect("no panic").push(network);
                pending().await
            }
        })
    });
    world.run_for(secs(1))?;
    let node = || nodes.lock().expect("no panic").pop().expect("started");
    let test = test(world.host(host), node(), node());
    world.block_on(world.now() + secs(1_000), test)
}

fn producer(node: &Network) -> Producer<String> {
    node.streams().producer().with_stream_id("jobs").build().expect("the only one")
}

fn worker(node: &Network, group: &str) -> Worker<String> {
    let builder = node.streams().consumer().with_stream_id("jobs").shared(group);
    builder.with_ack_timeout(Duration::from_millis(100)).build()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Drops,
    TimesOut,
    Restarts,
}

/// STR-45: however the jobs fail, `send` waits, `why` explains it, and the queue recovers.
#[test]
fn str_45_failing_workers_apply_backpressure() -> Result<(), Failure> {
    for fault in [Fault::Drops, Fault::TimesOut, Fault::Restarts] {
        run(|host, a, b| async move {
            let (sent, mended) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
            let (producer, count) = (producer(&a), Arc::clone(&sent));
            host.spawn(async move {
                for _ in 0..40 * 8 {
                    producer.send("x".repeat(MIB / 8)).await.expect("the node is running");
                    count.fetch_add(1, Relaxed);
                }
            });
            let (works, clock) = (Arc::clone(&mended), host.clone());
            host.spawn(async move {
                let (mut jobs, mut held) = (worker(&b, "workers"), Vec::new());
                while let Some(job) = jobs.next().await {
                    match fault {
                        _ if works.load(Relaxed) => drop(job.confirm()),
                        Fault::Drops => drop(job),
                        Fault::TimesOut => {
                            held.truncate(16);
                            held.insert(0, job);
                        }
                        Fault::Restarts => {
                            drop(jobs);
                            clock.sleep(Duration::from_millis(10)).await;
                            jobs = worker(&b, "workers");
                        }
                    }
                }
            });
            host.sleep(secs(30)).await;
            assert!(sent.load(Relaxed) <= 24 * 8, "{fault:?}: {sent:?} jobs");
            let why = a.why("jobs").await.to_string();
            assert!(fault == Fault::Restarts || why.contains("failed ones are retried"), "{why}");
            mended.store(true, Relaxed);
            host.sleep(secs(30)).await;
            assert_eq!(sent.load(Relaxed), 40 * 8, "{fault:?}");
        })?;
    }
    Ok(())
}

/// STR-45: a few poison jobs block no others, although they exceed the group's limit.
#[test]
fn str_45_a_few_large_poison_jobs_block_nothing() -> Result<(), Failure> {
    run(|host, a, b| async move {
        let (producer, mut worker) = (producer(&a), worker(&b, "workers"));
        host.spawn(async move {
            for size in [5 * MIB; 4].into_iter().chain([1; 20]) {
                producer.send("x".repeat(size)).await.expect("the node is running");
            }
        });
        let mut done = 0;
        while done < 20 {
            let job = worker.next().await.expect("the node is running");
            if job.len() == 1 {
                done += job.confirm().len();
            }
        }
        drop(a);
    })
}

/// Lets a new group take one job of this size and leave without confirming it.
async fn abandon(producer: &Producer<String>, node: &Network, group: &str, size: usize) {
    let mut worker = worker(node, group);
    worker.when().subscribed().await;
    producer.send("x".repeat(size)).await.expect("the node is running");
    assert!(worker.next().await.is_some());
}

/// STR-46, STR-47: a new group is refused visibly until another is abandoned. The evicted group's
/// loss is reported at both ends, and a group with a worker loses nothing.
#[test]
fn str_46_a_new_group_evicts_an_abandoned_one() -> Result<(), Failure> {
    run(|host, a, b| async move {
        let (producer, mut live) = (producer(&a), worker(&b, "live"));
        live.when().subscribed().await;
        for release in 1..CONSUMER_GROUPS {
            abandon(&producer, &b, &format!("release {release}"), 1).await;
            live.next().await.expect("the node is running").confirm();
        }
        let (mut events, new) = (producer.events(), worker(&b, "new"));
        host.sleep(CONSUMER_GROUP_IDLE / 2).await;
        for node in [&a, &b] {
            let why = node.why("jobs").await.to_string();
            assert!(why.contains("or of consumer groups"), "{why}");
        }
        new.when().subscribed().await;
        let undone = loop {
            if let StreamEvent::Undone { items } = events.recv().await.expect("an event") {
                break items;
            }
        };
        assert_eq!(undone, CONSUMER_GROUPS as u64 - 1, "the first release has missed the most");
        let mut returned = worker(&b, "release 1");
        returned.when().subscribed().await;
        producer.send("last".into()).await.expect("the node is running");
        for worker in [&mut returned, &mut live, &mut { new }] {
            assert_eq!(worker.next().await.expect("the node is running").confirm(), "last");
        }
        assert_eq!((returned.missed(), live.missed()), (undone, 0));
        producer.flush().await.expect("evicted groups are not waited for");
    })
}

/// STR-32: a group that blocks nobody keeps its jobs, however long its workers are away.
#[test]
fn str_32_jobs_wait_for_workers_that_are_away() -> Result<(), Failure> {
    run(|host, a, b| async move {
        let producer = producer(&a);
        abandon(&producer, &b, "workers", 1).await;
        let mut flush = Box::pin(producer.flush());
        assert!((&mut flush).now_or_never().is_none());
        host.sleep(5 * CONSUMER_GROUP_IDLE).await;
        assert!((&mut flush).now_or_never().is_none(), "the flush hides an unconfirmed job");
        let mut worker = worker(&b, "workers");
        assert_eq!(worker.next().await.expect("the node is running").confirm(), "x");
        flush.await.expect("the node is running");
        assert_eq!((producer.missed(), worker.missed()), (0, 0));
    })
}

/// STR-32, STR-46: a group that holds up a send or a flush while another consumer waits is evicted,
/// and its jobs are counted and returned.
#[test]
fn str_32_a_group_that_blocks_another_consumer_is_abandoned() -> Result<(), Failure> {
    for further_items in [0, 400] {
        run(|host, a, b| async move {
            let returned = Arc::new(AtomicUsize::new(0));
            let count = Arc::clone(&returned);
            let builder = a.streams().producer::<String>().with_stream_id("jobs");
            let builder = builder.with_undelivered_sink(move |_| _ = count.fetch_add(1, Relaxed));
            let producer = builder.build().expect("the only one");
            let mut live = worker(&b, "live");
            live.when().subscribed().await;
            host.spawn(async move {
                while let Some(job) = live.next().await {
                    job.confirm();
                }
            });
            abandon(&producer, &b, "retired", 1).await;
            host.sleep(2 * CONSUMER_GROUP_IDLE).await;
            assert_eq!(producer.missed(), 0, "it has blocked nobody yet");
            for _ in 0..further_items {
                producer.send("x".repeat(MIB / 8)).await.expect("the node is running");
            }
            producer.flush().await.expect("an evicted group is not waited for");
            host.sleep(secs(1)).await;
            assert!(producer.missed() > 0 && returned.load(Relaxed) == 1, "{returned:?}");
        })?;
    }
    Ok(())
}
