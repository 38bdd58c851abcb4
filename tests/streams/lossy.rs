//! Tests lossy streams: producers never block, and every gap is reported exactly.

use std::time::Duration;

use mosaik::streams::{EndReason, StreamKind};
use mosaik_sim::Cluster;

use crate::common::{
    Data2, gaps, nodes,
    simulated_nodes::Nodes,
    streams::{assert_delivers, read_gaps, send_range, subscription},
};

/// STR-18: a lossy producer accepts items at once without any consumer, and consumers learn the
/// kind.
#[tokio::test]
async fn a_lossy_producer_never_waits() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().lossy().build()?;
    assert!(producer.is_online() && producer.config().kind == StreamKind::Lossy);
    // More items than any buffer holds, sent to nobody.
    send_range(&producer, 0..10_000).await;
    let mut consumer = n1.streams().consume::<Data2>();
    let [here, there] = subscription(&producer, &consumer).await;
    assert_eq!((there.kind(), here.kind()), (Some(StreamKind::Lossy), Some(StreamKind::Lossy)));
    assert_eq!((there.first(), here.first()), (Some(10_000), Some(10_000)));
    assert_delivers(&producer, &mut consumer, Data2(10_000)).await;
    // A lossy producer with a condition of its own waits for that.
    let picky = n0.streams().producer::<Data2>().with_stream_id("picky").lossy();
    let picky = picky.online_when(|c| c.minimum_of(1)).build()?;
    assert!(!picky.is_online() && picky.try_send(Data2(1)).is_err());
    Ok(())
}

/// STR-18: a stalled consumer neither blocks the producer nor is disconnected. Both ends know which
/// items it missed, and it resumes immediately.
#[test]
fn a_stalled_consumer_resumes_at_the_oldest_buffered_item() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    const ITEMS: u64 = 20_000;
    let [n0, n1, n2] = sim.connected();
    let lag = Duration::from_millis(300);
    let builder = n0.streams().producer::<Data2>().lossy().with_tail(64, 1 << 20);
    let producer = builder.with_lag_timeout(lag).build()?;
    let mut stuck = n1.streams().consumer::<Data2>().with_window(8, 1_000).build();
    let mut reader = n2.streams().consume::<Data2>();
    sim.wait(producer.when().subscribed().minimum_of(2));
    let (mut seen, mut told) = (stuck.events(), producer.events());
    let info = producer.consumers().find(|c| c.peer().id() == n1.local().id()).expect("listed");
    let reading = async {
        let mut got = 0;
        while got + reader.missed() < ITEMS {
            got += u64::from(reader.next().await.is_some());
        }
        got
    };
    let sending = send_range(&producer, 0..ITEMS);
    let (got, ()) = sim.wait(async { tokio::join!(reading, sending) });
    assert!(got > 0);
    // Long after any lag timeout the consumer is still subscribed, and its lag counts the unsent
    // items.
    sim.assert_pending(3 * lag, info.disconnected());
    assert_eq!(info.ended(), None);
    assert_eq!(info.lag().items, ITEMS - 8);

    let missed = sim.wait(read_gaps(&mut stuck, ITEMS));
    assert!(!missed.is_empty());
    assert_eq!(gaps(&mut seen), missed, "the consumer's events report exactly these gaps");
    let missing: u64 = missed.iter().map(|(first, last)| last - first + 1).sum();
    assert_eq!((stuck.missed(), info.stats().missed()), (missing, missing));
    let of_both = gaps(&mut told);
    assert!(missed.iter().all(|gap| of_both.contains(gap)), "{missed:?} of {of_both:?}");
    Ok(())
}

/// Dropping a lossy producer closes its subscriptions gracefully.
#[test]
fn a_lossy_stream_closes_gracefully() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let lag = Duration::from_millis(200);
    let producer = n0.streams().producer::<Data2>().lossy().with_lag_timeout(lag).build()?;
    let mut stuck = n1.streams().consumer::<Data2>().with_window(2, 1_000).build();
    let [_, there] = sim.wait(subscription(&producer, &stuck));
    sim.wait(send_range(&producer, 0..100));
    drop(producer);
    sim.wait(there.disconnected());
    assert_eq!(
        there.ended(),
        Some(EndReason::Closed),
        "the subscription is closed, and not dropped as too slow"
    );
    assert_eq!(sim.wait(stuck.next()), Some(Data2(0)));
    Ok(())
}
