//! Tests consuming a node's own streams, and identifying the sender of an item.

use std::time::Duration;

use mosaik::streams::StreamEvent;
use mosaik_testkit::soon;

use crate::common::{Data2, assert_pending, nodes, streams::send_range};

/// STR-26: a consumer receives from producers on its own node only if it opts in.
#[tokio::test]
async fn str_26_a_consumer_can_opt_in_to_local_producers() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let producer = node.streams().produce::<Data2>();
    let mut deaf = node.streams().consume::<Data2>();
    let mut own = node.streams().consumer::<Data2>().with_own(true).with_window(4, 1_000).build();
    let mut events = own.events();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..20).await;
    for n in 0..20 {
        let (item, from) = soon(own.recv_from()).await.expect("an item");
        assert_eq!((item, from.peer, from.number), (Data2(n), node.local().id(), n));
    }
    soon(producer.flush()).await?;
    assert_pending(Duration::from_millis(50), deaf.next()).await;
    assert_eq!(own.missed(), 0);
    drop(producer);
    soon(own.when().unsubscribed()).await;
    let me = node.local().id();
    assert_eq!(soon(events.recv()).await?, StreamEvent::Connected { peer: me, first: 0 });
    Ok(())
}

/// Each item identifies its sender when items of several producers interleave.
#[tokio::test]
async fn items_identify_their_sender() -> anyhow::Result<()> {
    let [n0, n1, n2] = nodes().await;
    let mut consumer = n0.streams().consume::<Data2>();
    let producers = [&n1, &n2].map(|node| (node.local().id(), node.streams().produce::<Data2>()));
    for (_, producer) in &producers {
        soon(producer.when().subscribed()).await;
    }
    for number in 0..10 {
        for (peer, producer) in &producers {
            producer.send(Data2(number)).await?;
            let (_, from) = soon(consumer.recv_from()).await.expect("an item");
            assert_eq!((from.peer, from.number), (*peer, number));
        }
    }
    Ok(())
}
