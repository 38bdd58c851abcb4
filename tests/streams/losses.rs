//! A consumer that is behind learns what it will not get when its producer ends.

use std::time::Duration;

use mosaik::{
    streams::{Consumer, StreamEvent},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{
    Data2, is_ready, nodes,
    simulated_nodes::Nodes,
    streams::{expect_range, send_range},
};

/// Returns the first gap event of a consumer.
async fn first_gap(consumer: &Consumer<Data2>) -> StreamEvent {
    let mut events = consumer.events().with_history();
    loop {
        let event = soon(events.recv()).await.expect("an event");
        if matches!(event, StreamEvent::Gap { .. } | StreamEvent::UnknownGap { .. }) {
            return event;
        }
    }
}

/// STR-41: the count includes items that never left the send queue, for remote and local consumers.
#[test]
fn str_41_a_shutdown_that_times_out_is_counted_exactly() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [n0, n1] = sim.connected();
    let producer = n0.streams().producer::<Data2>().with_tail(8, 1_000).disconnect_lagging(false);
    let producer = producer.build()?;
    let local = n0.streams().consumer::<Data2>().with_window(2, 1_000).with_own(true).build();
    let remote = n1.streams().consumer::<Data2>().with_window(2, 1_000).build();
    sim.wait(producer.when().subscribed().minimum_of(2));
    sim.wait(send_range(&producer, 0..10));
    sim.wait_until(|| remote.producers().any(|it| it.lag().items == 2));
    sim.wait(send_range(&producer, 10..100));
    sim.wait(n0.shutdown_within(Duration::from_secs(1)));
    for mut consumer in [local, remote] {
        sim.wait(consumer.when().unsubscribed());
        sim.wait_until(|| (consumer.missed(), consumer.unknown_gaps()) == (98, 0));
        sim.wait(expect_range(&mut consumer, 0..2));
    }
    Ok(())
}

/// STR-42: a consumer that loses access cannot know what it misses, until it gets access again.
#[tokio::test]
async fn str_42_revoked_access_is_a_gap_of_unknown_size() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>();
    let producer = producer.require(|peer| !peer.tags().contains(&"banned".into())).build()?;
    let mut consumer = n1.streams().consumer::<Data2>().with_window(2, 1_000).build();
    send_range(&producer, 0..10).await;
    soon(consumer.when().subscribed()).await;
    n1.discovery().add_tags("banned")?;
    assert_eq!(first_gap(&consumer).await, StreamEvent::UnknownGap { peer: n0.local().id() });
    assert_eq!((consumer.missed(), consumer.unknown_gaps()), (1, 1));
    n1.discovery().remove_tags("banned")?;
    expect_range(&mut consumer, 0..10).await;
    assert_eq!((consumer.missed(), consumer.unknown_gaps()), (0, 0));
    Ok(())
}

/// STR-24: a flush waits for a consumer that subscribed after the previous flush.
#[tokio::test]
async fn str_24_a_second_flush_waits_for_a_new_consumer() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().lossy().build()?;
    send_range(&producer, 0..10).await;
    soon(producer.flush()).await?;
    let consumer = n1.streams().consumer::<Data2>().with_window(2, 1_000);
    let mut consumer = consumer.with_replay(streams::Replay::Tail).build();
    soon(producer.when().subscribed()).await;
    assert!(!is_ready(producer.flush()), "the consumer has room for two items only");
    expect_range(&mut consumer, 0..10).await;
    soon(producer.flush()).await?;
    Ok(())
}
