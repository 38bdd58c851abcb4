//! Tests backpressure, slow and lost consumers, and the end of a stream.

use std::time::Duration;

use futures::StreamExt as _;
use mosaik::{
    streams::{StreamEvent, producer},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, size::pick, soon};

use crate::common::{
    Data1, Data2, gaps, is_ready, known_entry, nodes,
    simulated_nodes::Nodes,
    streams::{assert_delivers, expect_range, send_range, sender, stream_pair},
};

/// A consumer that does not read applies backpressure to its producer, and loses nothing.
#[test]
fn a_slow_consumer_applies_backpressure() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    const SIZE: usize = 10_000;
    let items = pick(1_000, 3_000);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().producer::<Bytes>().disconnect_lagging(false).build()?;
    let mut consumer = n1.streams().consume::<Bytes>();
    sim.wait(producer.when().subscribed());
    let mut sending = sim.spawn(sender(&producer, (0..items).map(|n| vec![n as u8; SIZE].into())));
    // 10 MB do not fit: the windows hold 2 MiB, the replay buffer 4 MiB, the send queue 512 KiB.
    let info = producer.consumers().next().expect("a consumer");
    sim.pass(Duration::from_secs(2));
    assert!(!is_ready(&mut sending), "the sender waits");
    let ahead = info.stats().bytes();
    assert!(ahead < 8_000_000, "{ahead} bytes were sent ahead");
    for n in 0..items {
        let item = sim.wait(consumer.next()).expect("an item");
        assert!(item.len() == SIZE && item[0] == n as u8, "item {n}");
    }
    sim.wait(sending);
    Ok(())
}

/// Reads `count` items with a pause before each, and asserts that the consumer stays connected.
fn read_slowly(
    lag: Duration,
    (window_items, window_bytes): (u64, u64),
    count: u64,
    pause: impl Fn(u64) -> Duration,
) -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().producer::<Data2>().with_lag_timeout(lag).build()?;
    let mut consumer = n1.streams().consumer().with_window(window_items, window_bytes).build();
    sim.wait(producer.when().subscribed());
    let mut events = producer.events();
    let sending = sim.spawn(sender(&producer, (0..count).map(Data2)));
    for n in 0..count {
        sim.pass(pause(n));
        assert_eq!(sim.wait(consumer.next()), Some(Data2(n)));
    }
    sim.wait(sending);
    let mut told = std::iter::from_fn(|| events.try_recv().ok().flatten());
    assert!(!told.any(|event| matches!(event, StreamEvent::Disconnected { .. })));
    Ok(())
}

/// A consumer that reads a little from time to time is not disconnected.
#[test]
fn a_slow_consumer_is_not_disconnected() -> anyhow::Result<()> {
    let lag = Duration::from_secs(3);
    read_slowly(lag, (4, 1_000), 24, |_| lag / 12)
}

/// A consumer that works slowly through a large batch is not disconnected.
#[test]
fn a_slow_consumer_of_a_large_batch_is_not_disconnected() -> anyhow::Result<()> {
    let lag = Duration::from_secs(4);
    // A quarter of the window takes longer than the lag timeout.
    read_slowly(lag, (64, 100_000), 200, |n| if n < 20 { lag / 8 } else { Duration::ZERO })
}

/// A consumer that reads nothing is disconnected, and the others continue.
#[test]
fn a_stalled_consumer_is_disconnected() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1, n2] = sim.connected();
    let lag = Duration::from_secs(3);
    let producer = n0.streams().producer::<Bytes>().with_lag_timeout(lag).build()?;
    let mut reader = n1.streams().consume::<Bytes>();
    let mut stuck = n2.streams().consumer::<Bytes>().with_window(2, 10_000).build();
    sim.wait(producer.when().subscribed().minimum_of(2));
    let (mut seen, mut told) = (stuck.events(), producer.events());
    let victim = producer.consumers().find(|c| c.peer().id() == n2.local().id());
    let cut = victim.expect("the consumer is subscribed").disconnected();
    // More items than the replay buffer and the send queue hold.
    let items: u32 = pick(600, 2_000);
    let numbered = |n: u32| Bytes::from([&n.to_le_bytes()[..], &[0; 9_996]].concat());
    let sending = sim.spawn(sender(&producer, (0..items).map(numbered)));
    let start = sim.now();
    let reading = async {
        for n in 0..items {
            let item = reader.next().await.expect("an item");
            assert_eq!(item[..4], n.to_le_bytes(), "the reader misses nothing");
        }
    };
    let (_, ()) = sim.wait(async { tokio::join!(cut, reading) });
    assert!(
        sim.now().since(start) >= lag,
        "the consumer is not disconnected before the lag timeout"
    );
    sim.wait(sending);

    // The consumer first gets its buffered items, then resumes and learns what it missed.
    let first = sim.wait(stuck.next()).expect("an item");
    assert_eq!(first[..4], 0_u32.to_le_bytes());
    let mut last = 0;
    let mut got = 1;
    while last < items - 1 {
        let item = sim.wait(stuck.next()).expect("an item");
        let n = u32::from_le_bytes(item[..4].try_into()?);
        assert!(n > last, "in order, and once");
        (last, got) = (n, got + 1);
    }
    let missed = stuck.producers().next().map_or(0, |p| p.stats().missed());
    println!("got {got}, missed {missed}, last {last}");
    assert_eq!(got + missed, u64::from(items), "every item arrived or is known as missed");
    assert_eq!(stuck.missed(), missed);
    assert_eq!(
        stuck.try_recv(),
        Err(streams::consumer::TryRecvError::Empty),
        "no item follows the last one"
    );

    // Both ends reported the same gaps.
    let missing = gaps(&mut seen);
    assert_eq!(missing.iter().map(|(first, last)| last - first + 1).sum::<u64>(), missed);
    assert_eq!(gaps(&mut told), missing);
    Ok(())
}

/// The window of an unread consumer bounds items as well as bytes.
#[tokio::test]
async fn windows_count_items() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data2>();
    let mut consumer = n1.streams().consumer::<Data2>().with_window(8, 1 << 20).build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..100).await;
    let sent = || producer.consumers().next().map_or(0, |c| c.stats().datums());
    eventually(|| sent() == 8).await;
    // The later item has arrived over another stream, so nothing more was under way on this one.
    let later = n0.streams().produce::<Data1>();
    let mut arrived = n1.streams().consume::<Data1>();
    soon(later.send(Data1("later".into()))).await?;
    assert!(soon(arrived.next()).await.is_some());
    assert_eq!(sent(), 8);
    expect_range(&mut consumer, 0..100).await;
    Ok(())
}

#[test]
fn dropping_the_producer_ends_the_stream() {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().produce::<Data1>();
    let stream = *producer.stream_id();
    let mut consumer = n1.streams().consume::<Data1>();
    let clone = producer.clone();
    sim.wait(assert_delivers(&producer, &mut consumer, Data1("last".into())));
    drop(producer);
    assert!(n0.discovery().me().streams().contains(&stream), "a clone is left");
    sim.assert_pending(Duration::from_secs(2), consumer.when().unsubscribed());
    drop(clone);
    assert!(!n0.discovery().me().streams().contains(&stream));
    sim.wait(consumer.when().unsubscribed());
    sim.wait_until(|| consumer.producers().count() == 0);
    sim.wait_until(|| !known_entry(&n0, &n1).streams().contains(&stream));

    // The consumer stays, and follows the next producer.
    let again = n0.streams().produce::<Data1>();
    sim.wait(assert_delivers(&again, &mut consumer, Data1("first".into())));
}

#[tokio::test]
async fn dropping_a_consumer_frees_its_slot() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data1>().with_max_consumers(1).build()?;
    for n in 0..20 {
        let mut consumer = n1.streams().consume::<Data1>();
        soon(producer.when().online()).await;
        assert_delivers(&producer, &mut consumer, Data1(n.to_string())).await;
        drop(consumer);
        soon(producer.when().offline()).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn dropping_the_network_of_the_consumer() -> anyhow::Result<()> {
    let ([_n0, n1], producer, mut consumer) = stream_pair::<Data1>().await;
    soon(producer.send(Data1("one".into()))).await?;
    let info = producer.consumers().next().expect("a consumer");
    eventually(|| info.stats().datums() == 1).await;
    let of_consumer = consumer.when().subscribed();
    soon(of_consumer).await;
    eventually(|| consumer.producers().any(|p| p.stats().datums() == 1)).await;
    drop(n1);
    soon(producer.when().offline()).await;
    assert_eq!(producer.consumers().count(), 0);
    assert!(matches!(producer.try_send(Data1("two".into())), Err(producer::Error::Offline(_))));
    // Buffered items can still be read, after which the stream has ended permanently.
    assert_eq!(soon(consumer.next()).await, Some(Data1("one".into())));
    assert_eq!(soon(consumer.next()).await, None);
    assert_eq!(soon(consumer.next()).await, None);
    assert_eq!(consumer.try_recv(), Err(streams::consumer::TryRecvError::Disconnected));
    assert!(!consumer.is_online() && consumer.producers().next().is_none());
    let rest: Vec<_> = soon(consumer.collect()).await;
    assert_eq!(rest, []);
    Ok(())
}

#[test]
fn dropping_the_network_of_the_producer() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = [(); 2].map(|()| sim.droppable());
    sim.wait(crate::common::discover_all([&n0, &n1]));
    let producer = n0.streams().produce::<Data1>();
    let mut consumer = n1.streams().consume::<Data1>();
    sim.wait(producer.when().online());
    sim.wait(consumer.when().subscribed());
    let parked = sim.spawn({
        let other = n0.streams().producer::<Data1>().with_stream_id("nobody").build()?;
        async move { other.send(Data1("never".into())).await }
    });
    let (closed, handle) = (n0.closed(), n0.streams().clone());
    drop(n0);
    sim.wait(consumer.when().unsubscribed());
    sim.wait(closed);
    let error = sim.wait(producer.send(Data1("late".into())));
    assert_eq!(error, Err(producer::Error::Closed(Some(Data1("late".into())))));
    assert!(matches!(sim.wait(parked), Err(producer::Error::Closed(_))));
    sim.assert_pending(Duration::from_secs(2), consumer.next());
    // Opening a stream on an ended node does not panic.
    assert!(handle.produce::<Data2>().try_send(Data2(1)).is_err());
    assert_eq!(sim.wait(handle.consume::<Data2>().next()), None);
    drop(n1);
    assert_eq!(sim.wait(consumer.next()), None);
    Ok(())
}

/// A consumer resumes when the producer's node restarts with the same key.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_follows_a_restarted_producer() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let key = SecretKey::generate();
    let n1 = Network::new(id).await?;
    let mut consumer = n1.streams().consume::<Data1>();
    for life in 0..3 {
        let n0 = Network::builder(id).with_secret_key(key.clone()).build().await?;
        let producer = n0.streams().produce::<Data1>();
        n0.discovery().dial(n1.local().addr()).await;
        assert_delivers(&producer, &mut consumer, Data1(format!("life {life}"))).await;
        assert_eq!(consumer.producers().count(), 1);
        soon(n0.shutdown()).await;
    }
    Ok(())
}
