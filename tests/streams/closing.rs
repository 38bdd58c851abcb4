//! Futures and events that wait for a producer or consumer end when it is gone.

use mosaik::{
    discovery::{Events, RecvError},
    streams::StreamEvent,
    *,
};
use mosaik_testkit::soon;

use crate::common::{Data1, nodes, streams::stream_pair};

/// Reads events until they end, and returns the peers that disconnected.
async fn read_until_closed(mut events: Events<StreamEvent>) -> Vec<PeerId> {
    let mut all = Vec::new();
    loop {
        match soon(events.recv()).await {
            Ok(StreamEvent::Disconnected { peer, .. }) => all.push(peer),
            // Items that were accepted, but not delivered before the end.
            Ok(StreamEvent::Gap { .. }) => {}
            Ok(other) => panic!("{other:?}"),
            Err(RecvError::Closed) => return all,
            Err(RecvError::Lagged(_)) => panic!("the event queue does not overflow"),
        }
    }
}

/// Subscriptions outlive the producer's last handle, and so do futures that wait for their end.
#[tokio::test]
async fn waiters_of_a_closed_producer_resolve() -> anyhow::Result<()> {
    let ([_n0, n1], producer, mut consumer) = stream_pair::<Data1>().await;
    soon(producer.when().online()).await;
    let events = producer.events();
    let (offline, unsubscribed) = (producer.when().offline(), producer.when().unsubscribed());
    let over = producer.consumers().next().expect("a consumer").disconnected();
    producer.send(Data1("last".into())).await?;
    drop(producer);
    soon(async { tokio::join!(offline, unsubscribed, over) }).await;
    assert_eq!(read_until_closed(events).await, [n1.local().id()]);
    assert_eq!(soon(consumer.next()).await, Some(Data1("last".into())));
    Ok(())
}

/// Events of a producer without a consumer end at once.
#[tokio::test]
async fn events_of_a_producer_without_consumers_end_at_once() {
    let [n0] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    let events = producer.events();
    let offline = producer.when().offline();
    drop(producer);
    soon(offline).await;
    assert!(read_until_closed(events).await.is_empty());
}

#[tokio::test]
async fn waiters_of_a_closed_consumer_resolve() {
    let ([n0, _n1], producer, consumer) = stream_pair::<Data1>().await;
    soon(consumer.when().subscribed()).await;
    let events = consumer.events();
    let (offline, unsubscribed) = (consumer.when().offline(), consumer.when().unsubscribed());
    drop(consumer);
    soon(async { tokio::join!(offline, unsubscribed) }).await;
    assert_eq!(read_until_closed(events).await, [n0.local().id()]);
    soon(producer.when().offline()).await;
}

/// The node shuts down while a dropped producer still has items to deliver.
#[tokio::test]
async fn waiters_of_a_draining_producer_resolve_at_shutdown() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data1>().disconnect_lagging(false).build()?;
    let _stuck = n1.streams().consumer::<Data1>().with_window(1, 1_000).build();
    soon(producer.when().online()).await;
    for n in 0..10 {
        soon(producer.send(Data1(n.to_string()))).await?;
    }
    let (offline, events) = (producer.when().offline(), producer.events());
    drop(producer);
    drop(n0);
    soon(offline).await;
    read_until_closed(events).await;
    Ok(())
}
