//! Tests consuming a node's own streams, and identifying the sender of an item.

use std::time::Duration;

use mosaik::streams::StreamEvent;
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use crate::common::{Data2, nodes, simulated_nodes::Nodes, streams::send_range};

/// STR-26: a consumer receives from producers on its own node only if it opts in.
#[test]
fn str_26_a_consumer_can_opt_in_to_local_producers() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [node] = sim.connected();
    let producer = node.streams().produce::<Data2>();
    let mut deaf = node.streams().consume::<Data2>();
    let mut own = node.streams().consumer::<Data2>().with_own(true).with_window(4, 1_000).build();
    let mut events = own.events();
    sim.wait(producer.when().subscribed());
    sim.wait(send_range(&producer, 0..20));
    for n in 0..20 {
        let (item, from) = sim.wait(own.recv_from()).expect("an item");
        assert_eq!((item, from.peer, from.number), (Data2(n), node.local().id(), n));
    }
    sim.wait(producer.flush())?;
    sim.assert_pending(Duration::from_secs(2), deaf.next());
    assert_eq!(own.missed(), 0);
    drop(producer);
    sim.wait(own.when().unsubscribed());
    let me = node.local().id();
    assert_eq!(sim.wait(events.recv())?, StreamEvent::Connected { peer: me, first: 0 });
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
