//! Accepted items outlive the producer's last handle.
use mosaik::Bytes;
use mosaik_testkit::{eventually, soon};

use crate::common::{
    Data2, known_entry, nodes,
    streams::{expect_range, send_range},
};

/// Items accepted before the last handle was dropped are still delivered.
#[tokio::test(flavor = "multi_thread")]
async fn accepted_items_outlive_the_producer() {
    const ITEMS: u64 = 500;
    let [n0, n1] = nodes().await;
    for round in 0..5 {
        let producer = n0.streams().produce::<Data2>();
        let mut consumer = n1.streams().consume::<Data2>();
        soon(producer.when().subscribed()).await;
        send_range(&producer, 0..ITEMS).await;
        drop(producer);
        for n in 0..ITEMS {
            assert_eq!(soon(consumer.next()).await, Some(Data2(n)), "round {round}");
        }
        // The subscription ends after the last item.
        soon(consumer.when().unsubscribed()).await;
    }
}

/// Accepted items are delivered too if the consumer has room for only a part of them.
#[tokio::test(flavor = "multi_thread")]
async fn accepted_items_outlive_the_producer_of_a_slow_consumer() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data2>();
    let mut consumer = n1.streams().consumer::<Data2>().with_window(8, 1_000).build();
    soon(producer.when().subscribed()).await;
    send_range(&producer, 0..200).await;
    let stream = *producer.stream_id();
    drop(producer);
    // The consumer's node knows of the end before anything is read.
    eventually(|| !known_entry(&n0, &n1).streams().contains(&stream)).await;
    expect_range(&mut consumer, 0..200).await;
}

/// Accepted items are also delivered under load, when flow control continues during the close.
#[tokio::test(flavor = "multi_thread")]
async fn accepted_items_outlive_the_producer_under_load() -> anyhow::Result<()> {
    const ITEMS: u64 = 4_000;
    let [n0, n1, n2, n3] = nodes().await;
    for round in 0..3 {
        let producer = n0.streams().produce::<(u64, Bytes)>();
        let readers: Vec<_> = [&n1, &n2, &n3]
            .map(|node| {
                let mut consumer = node.streams().consume::<(u64, Bytes)>();
                tokio::spawn(async move {
                    for n in 0..ITEMS {
                        let next = soon(consumer.next()).await.map(|(number, _)| number);
                        assert_eq!(next, Some(n), "round {round}");
                    }
                })
            })
            .into();
        soon(producer.when().subscribed().minimum_of(3)).await;
        let padding = Bytes::from_static(&[7; 1_000]);
        for n in 0..ITEMS {
            producer.send((n, padding.clone())).await?;
        }
        drop(producer);
        for reader in readers {
            soon(reader).await?;
        }
    }
    Ok(())
}
