//! Tests late consumers that request items from the producer's replay buffer.

use std::{collections::BTreeMap, time::Duration};

use mosaik::streams::{Replay, StreamEvent};
use mosaik_sim::Cluster;
use mosaik_testkit::{size::pick, soon};

use crate::common::{
    Data2, gaps, nodes,
    simulated_nodes::Nodes,
    streams::{read_gaps, send_range, take},
};

/// STR-19: a consumer can start with the whole replay buffer, its last few items, or live items.
/// Both ends know the starting point.
#[tokio::test]
async fn late_joiners_choose_where_to_begin() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().online_when(|c| c.minimum_of(0)).build()?;
    send_range(&producer, 0..100).await;
    let streams = n1.streams();
    let mut joined = BTreeMap::new();
    for (first, replay) in [(0, Replay::Tail), (90, Replay::Last(10)), (100, Replay::Live)] {
        let mut consumer = streams.consumer::<Data2>().with_replay(replay).build();
        let mut events = consumer.events().with_history();
        let event = soon(events.recv()).await?;
        assert_eq!(event, StreamEvent::Connected { peer: n0.local().id(), first });
        assert_eq!(consumer.producers().next().and_then(|p| p.first()), Some(first));
        assert_eq!(take(&mut consumer, 100 - first).await, (first..100).collect::<Vec<_>>());
        joined.insert(first, consumer);
    }
    soon(producer.when().subscribed().minimum_of(3)).await;
    let starts: Vec<_> = producer.consumers().filter_map(|c| c.first()).collect();
    assert_eq!(starts, [0, 90, 100]);
    producer.send(Data2(100)).await?;
    for consumer in joined.values_mut() {
        assert_eq!(take(consumer, 1).await, [100]);
        assert_eq!(consumer.missed(), 0);
    }
    // `Last(0)` starts with live items, and a count above the buffer's size replays everything.
    for (replay, first) in [(Replay::Last(0), 101), (Replay::Last(u64::MAX), 0)] {
        let consumer = streams.consumer::<Data2>().with_replay(replay).build();
        soon(consumer.when().subscribed()).await;
        assert_eq!(consumer.producers().next().and_then(|p| p.first()), Some(first));
    }
    Ok(())
}

/// STR-19: a restarted producer counts as a new one, of which nothing was received.
#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_producer_is_replayed_too() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let mut consumer = n1.streams().consumer::<Data2>().with_replay(Replay::Tail).build();
    for life in 0..3 {
        // The first producer refuses all consumers. The second is replayed from its first item.
        let builder = n0.streams().producer::<Data2>().require(|_| false);
        let closed = builder.online_when(|c| c.minimum_of(0)).build()?;
        drop(closed);
        let producer = n0.streams().producer::<Data2>().online_when(|c| c.minimum_of(0)).build()?;
        for n in 0..20 {
            soon(producer.send(Data2(100 * life + n))).await?;
        }
        let expected: Vec<_> = (0..20).map(|n| 100 * life + n).collect();
        assert_eq!(take(&mut consumer, 20).await, expected);
        soon(producer.when().subscribed()).await;
        drop(producer);
        soon(consumer.when().unsubscribed()).await;
    }
    assert_eq!(consumer.missed(), 0);
    Ok(())
}

/// STR-19: a consumer that requests a replay and then stalls does not block the producer or the
/// live consumer.
#[test]
fn a_replaying_consumer_applies_no_backpressure() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let kept = pick(200, 1_000);
    let [n0, n1, n2] = sim.connected();
    let builder = n0.streams().producer::<Data2>().disconnect_lagging(false);
    let producer = builder.with_tail(kept, 1 << 20).with_buffer_size(pick(205, 1_024)).build()?;
    let mut live = n1.streams().consume::<Data2>();
    sim.wait(producer.when().subscribed());
    for n in 0..kept {
        sim.wait(producer.send(Data2(n)))?;
        assert_eq!(sim.wait(take(&mut live, 1)), [n]);
    }
    let late = n2.streams().consumer::<Data2>().with_replay(Replay::Tail).with_window(8, 1_000);
    let mut late = late.build();
    let mut told = producer.events();
    sim.wait(producer.when().subscribed().minimum_of(2));
    // With `disconnect_lagging(false)`, any backpressure from the late consumer would block
    // forever.
    for n in kept..5 * kept {
        sim.wait(producer.send(Data2(n)))?;
        assert_eq!(sim.wait(take(&mut live, 1)), [n]);
    }
    // The late consumer gets the remaining items, and both ends know which it missed.
    let mut events = late.events().with_history();
    let missed = sim.wait(read_gaps(&mut late, 5 * kept));
    let missing: u64 = missed.iter().map(|(first, last)| last - first + 1).sum();
    assert!(missing > 0 && late.missed() == missing, "{missed:?}");
    assert_eq!([gaps(&mut events), gaps(&mut told)], [missed.clone(), missed]);
    // A consumer that has caught up applies backpressure like any other.
    let sending = send_range(&producer, 5 * kept..7 * kept);
    let drain = async { take(&mut live, 2 * kept).await };
    sim.assert_pending(Duration::from_secs(2), async { tokio::join!(sending, drain) });
    Ok(())
}
