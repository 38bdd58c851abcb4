//! Tests consumer groups: what happens to a job when its worker fails, stops or is slow.

use std::time::Duration;

use mosaik::{
    declare::stream,
    streams::{Job, StreamEvent, Worker, producer::Error},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually_async, soon};

use crate::{
    common::{Data2, nodes, simulated_nodes::Nodes, streams::send_range},
    streams::undelivered::{sink, sorted},
};

stream!(Tasks = Data2, "workers.tasks");

fn worker(network: &Network) -> Worker<Data2> {
    network.streams().consumer::<Data2>().with_window(1, 1_000).shared("all").build()
}

async fn next(worker: &mut Worker<Data2>) -> Job<Data2> {
    soon(worker.next()).await.expect("the node is running")
}

/// STR-31: a job is redelivered to another worker if its task panics, is cancelled or returns an
/// error.
#[test]
fn str_31_a_job_whose_task_fails_is_redelivered() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = sim.connected();
    let producer = Tasks::producer(&n0);
    let mut fails = Tasks::worker(&n1, "all");
    sim.wait(producer.when().subscribed());
    sim.wait(producer.send(Data2(7)))?;
    let job = sim.wait(next(&mut fails));
    assert!(!job.repeated() && *job == Data2(7) && job.sender().peer == n0.local().id());
    let mut steady = Tasks::worker(&n2, "all");
    sim.wait(producer.when().subscribed().minimum_of(2));
    let panics = std::thread::spawn(move || {
        let _job = job;
        panic!("injected panic");
    });
    assert!(panics.join().is_err());
    let job = sim.wait(next(&mut steady));
    assert_eq!((job.repeated(), job.deliveries(), job.sender().number), (true, 2, 0));
    sim.assert_pending(Duration::from_secs(2), producer.flush());
    assert_eq!(job.confirm(), Data2(7));
    sim.wait(producer.flush())?;
    Ok(())
}

/// STR-31: an acknowledged job is not redelivered, even if its worker exits immediately.
#[tokio::test(flavor = "multi_thread")]
async fn str_31_an_acknowledgement_survives_the_workers_exit() -> anyhow::Result<()> {
    let [n0, n1, n2] = nodes().await;
    let producer = Tasks::producer(&n0);
    let mut last = worker_of_tasks(&n2);
    soon(producer.when().subscribed()).await;
    for round in 0..20 {
        let mut short = worker_of_tasks(&n1);
        soon(producer.when().subscribed().minimum_of(2)).await;
        producer.send(Data2(2 * round)).await?;
        producer.send(Data2(2 * round + 1)).await?;
        let (one, other) = (next(&mut short).await, next(&mut last).await);
        assert!(!one.repeated() && !other.repeated(), "round {round}");
        one.confirm();
        drop(short);
        other.confirm();
        soon(producer.flush()).await?;
        soon(producer.when().subscribed().minimum_of(2).unmet()).await;
    }
    // The same when the whole node ends.
    let mut short = worker_of_tasks(&n1);
    soon(producer.when().subscribed().minimum_of(2)).await;
    producer.send(Data2(100)).await?;
    producer.send(Data2(101)).await?;
    let (one, other) = (next(&mut short).await, next(&mut last).await);
    one.confirm();
    soon(n1.shutdown()).await;
    other.confirm();
    soon(producer.flush()).await?;
    assert!(last.try_next().is_err(), "no job is redelivered");
    Ok(())
}

fn worker_of_tasks(network: &Network) -> Worker<Data2> {
    let tasks = network.streams().consumer::<Data2>().with_stream_id("workers.tasks");
    tasks.with_window(1, 1_000).shared("all").build()
}

/// STR-32: unacknowledged jobs apply backpressure to the producer until they are acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn str_32_unacknowledged_jobs_apply_backpressure() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer =
        n0.streams().producer::<Data2>().with_tail(16, 1_000_000).with_buffer_size(16).build()?;
    let mut worker = worker(&n1);
    soon(producer.when().subscribed()).await;
    let mut sent = 0;
    loop {
        match producer.try_send(Data2(sent)) {
            Ok(()) => sent += 1,
            Err(Error::Full(_)) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let name = producer.stream_id().to_string();
    eventually_async(async || n0.why(&name).await.to_string().contains("unacknowledged")).await;
    for number in 0..sent {
        assert_eq!(
            next(&mut worker).await.confirm(),
            Data2(number),
            "one worker has them in order"
        );
    }
    producer.send(Data2(sent)).await?;
    assert_eq!(next(&mut worker).await.confirm(), Data2(sent));
    Ok(())
}

/// STR-33: a dropped producer keeps running until all jobs are acknowledged. If no worker is left,
/// the remaining jobs are reported.
#[tokio::test(flavor = "multi_thread")]
async fn str_33_a_closed_producer_waits_for_its_workers() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data2>();
    let (mut fails, mut steady) = (worker(&n1), worker(&n1));
    soon(producer.when().subscribed().minimum_of(2)).await;
    send_range(&producer, 0..10).await;
    drop(producer);
    let first = next(&mut fails).await;
    drop(fails);
    drop(first);
    let mut done: Vec<_> = Vec::new();
    for _ in 0..10 {
        done.push(next(&mut steady).await.confirm().0);
    }
    done.sort_unstable();
    assert!(done.into_iter().eq(0..10));
    soon(steady.when().unsubscribed()).await;

    // All workers leave and the node shuts down. The remaining jobs are reported and returned.
    let (left, sink) = sink();
    let builder = n0.streams().producer::<Data2>().with_stream_id("left");
    let producer = builder.with_undelivered_sink(sink).build()?;
    let mut events = producer.events();
    let builder = n1.streams().consumer::<Data2>().with_stream_id("left").with_window(2, 1_000);
    let mut worker = builder.shared("all").build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..5).await;
    next(&mut worker).await.confirm();
    let _kept = next(&mut worker).await;
    drop(worker);
    soon(producer.when().unsubscribed()).await;
    soon(n0.shutdown_within(Duration::from_millis(200))).await;
    let mut told = 0;
    while let Ok(event) = soon(events.recv()).await {
        if let StreamEvent::Undone { items } = event {
            told += items;
        }
    }
    assert_eq!(told, 4);
    assert_eq!(sorted(&left), [1, 2, 3, 4]);
    Ok(())
}
