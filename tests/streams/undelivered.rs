//! Tests the reporting of items that a producer accepted but no consumer received.

use std::{
    iter,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data2, nodes,
    simulated_nodes::Nodes,
    streams::{assert_delivers, send_range},
};

pub(super) type Seen = Arc<Mutex<Vec<u64>>>;

pub(super) fn sink() -> (Seen, impl Fn(Data2) + Send + Sync + 'static) {
    let seen = Seen::default();
    let push = Arc::clone(&seen);
    (seen, move |Data2(n)| push.lock().expect("no panic").push(n))
}

pub(super) fn sorted(seen: &Seen) -> Vec<u64> {
    let mut seen = seen.lock().expect("no panic").clone();
    seen.sort_unstable();
    seen
}

/// STR-20: each item goes to a consumer or to the sink.
#[tokio::test(flavor = "multi_thread")]
async fn undelivered_items_reach_the_sink() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (seen, sink) = sink();
    let builder = n0.streams().producer::<Data2>().online_when(|c| c.minimum_of(0));
    let producer = builder.with_undelivered_sink(sink).build()?;
    send_range(&producer, 0..5).await;
    eventually(|| sorted(&seen) == [0, 1, 2, 3, 4]).await;
    let mut consumer = n1.streams().consume::<Data2>();
    soon(producer.when().subscribed()).await;
    for n in 5..10 {
        assert_delivers(&producer, &mut consumer, Data2(n)).await;
    }
    drop(consumer);
    soon(producer.when().unsubscribed()).await;
    producer.send(Data2(10)).await?;
    eventually(|| sorted(&seen) == [0, 1, 2, 3, 4, 10]).await;
    Ok(())
}

/// The sink also gets the items that are pending when the producer or its node closes: queued,
/// waiting for a stalled consumer, or waiting for any consumer.
#[tokio::test(flavor = "multi_thread")]
async fn items_pending_at_close_reach_the_sink() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    // The producer ends after its consumer took two items and left.
    let (seen, sink) = sink();
    let producer = n0.streams().producer::<Data2>().with_undelivered_sink(sink).build()?;
    let consumer = n1.streams().consumer::<Data2>().with_window(2, 1_000).build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..10).await;
    let info = producer.consumers().next().expect("a consumer");
    eventually(|| info.stats().datums() == 2).await;
    drop(producer);
    drop(consumer);
    eventually(|| sorted(&seen) == (2..10).collect::<Vec<_>>()).await;

    // The node ends while items wait for a consumer to come.
    let (seen, sink) = self::sink();
    let builder = n0.streams().producer::<Data2>().with_stream_id("other");
    let producer = builder.with_undelivered_sink(sink).build()?;
    let consumer = n1.streams().consumer::<Data2>().with_stream_id("other").with_window(1, 99);
    let consumer = consumer.build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..4).await;
    let info = producer.consumers().next().expect("a consumer");
    eventually(|| info.stats().datums() == 1).await;
    drop(n0);
    soon(producer.when().offline()).await;
    eventually(|| sorted(&seen) == [1, 2, 3]).await;
    drop(consumer);
    Ok(())
}

/// STR-18, STR-20: the sink of a lossy stream gets the items that left the replay buffer unsent.
#[tokio::test(flavor = "multi_thread")]
async fn items_evicted_from_a_lossy_stream_reach_the_sink() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (seen, sink) = sink();
    let builder = n0.streams().producer::<Data2>().lossy().with_tail(10, 1 << 20);
    let producer = builder.with_undelivered_sink(sink).build()?;
    let mut stuck = n1.streams().consumer::<Data2>().with_window(4, 1_000).build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..1_000).await;
    let mut got = Vec::new();
    while got.last() != Some(&999) {
        got.push(soon(stuck.next()).await.expect("an item").0);
    }
    drop(producer);
    let all = || {
        let mut all = [sorted(&seen), got.clone()].concat();
        all.sort_unstable();
        all
    };
    eventually(|| all() == (0..1_000).collect::<Vec<_>>()).await;
    assert_eq!(stuck.missed(), sorted(&seen).len() as u64);
    Ok(())
}

/// A sink that panics loses only the items at which it panicked.
#[tokio::test]
async fn a_sink_that_panics() -> anyhow::Result<()> {
    let [n0] = nodes().await;
    let (seen, sink) = sink();
    let builder = n0.streams().producer::<Data2>().lossy().with_tail(1, 1);
    let producer = builder
        .with_undelivered_sink(move |Data2(n)| {
            assert!(n % 2 == 0, "deliberate");
            sink(Data2(n));
        })
        .build()?;
    send_range(&producer, 0..10).await;
    drop(producer);
    eventually(|| sorted(&seen) == [0, 2, 4, 6, 8]).await;
    // The event loop still runs.
    soon(n0.shutdown()).await;
    Ok(())
}

/// What follows the crash of the only consumer.
#[derive(Clone, Copy, Debug)]
enum Next {
    Nothing,
    Flush,
    Drop,
    Shutdown,
}

#[test]
fn str_20_the_items_sent_to_a_crashed_consumer_reach_the_sink() -> anyhow::Result<()> {
    for next in [Next::Nothing, Next::Flush, Next::Drop, Next::Shutdown] {
        let mut sim = Cluster::empty(1);
        let [source, node] = [(); 2].map(|()| sim.start_node(|builder| builder));
        let (seen, sink) = sink();
        let producer = source.network.streams().producer().with_undelivered_sink(sink).build()?;
        let _consumer = node.network.streams().consume::<Data2>();
        (0..5).try_for_each(|n| sim.wait(producer.send(Data2(n))))?;
        sim.pass(Duration::from_secs(1));
        sim.crash(node.host);
        (5..8).try_for_each(|n| producer.try_send(Data2(n)))?;
        match next {
            Next::Nothing => sim.pass(Duration::from_secs(30)),
            Next::Flush => sim.wait(producer.flush())?,
            Next::Drop => {
                drop(producer);
                sim.pass(Duration::from_secs(30));
            }
            Next::Shutdown => sim.wait(source.network.shutdown_within(Duration::from_secs(1))),
        }
        assert_eq!(sorted(&seen), [5, 6, 7], "{next:?}");
    }
    Ok(())
}

#[test]
fn str_20_items_that_are_evicted_in_flight_do_not_reach_the_sink() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [source, node] = [(); 2].map(|()| sim.start_node(|builder| builder));
    sim.world().set_latency(source.host, node.host, Duration::from_millis(50));
    let (seen, sink) = sink();
    let builder = source.network.streams().producer().with_tail(2, 1_000);
    let producer = builder.with_undelivered_sink(sink).build()?;
    let mut consumer = node.network.streams().consume::<Data2>();
    for n in 0..50 {
        sim.wait(producer.send(Data2(n)))?;
        sim.pass(Duration::from_millis(1));
    }
    sim.stop(source.host);
    assert_eq!(iter::from_fn(|| consumer.try_recv().ok()).count(), 50);
    assert_eq!(sorted(&seen), [0; 0]);
    Ok(())
}
