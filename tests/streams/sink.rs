//! The contract of `Sink`, and predicates that misbehave in conditions.
use futures::{Sink as _, SinkExt, StreamExt as _};
use mosaik::{streams::producer, *};
use mosaik_testkit::{size::pick, soon};
use std::{future::Future, pin::pin, task::Poll};

use crate::common::{
    streams::{assert_delivers, expect_range, stream_pair, take},
    *,
};

/// Sinks that share a send queue wait for space instead of failing with `Full`.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sinks_that_share_a_producer_never_see_full() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(1).build().unwrap();
    let mut consumer = n1.streams().consume::<Data2>();
    soon(producer.when().online()).await;
    let tasks: Vec<_> = (0..8u64)
        .map(|t| {
            let mut sink = producer.clone();
            tokio::spawn(async move {
                for n in 0..pick(500, 3_000) {
                    if let Err(error) = SinkExt::send(&mut sink, Data2(t * 10_000 + n)).await {
                        return Err(format!("{error:?} at {n}"));
                    }
                }
                Ok(())
            })
        })
        .collect();
    let reader = tokio::spawn(async move { while consumer.next().await.is_some() {} });
    let mut errors = Vec::new();
    for task in tasks {
        if let Err(e) = soon(task).await.unwrap() {
            errors.push(e);
        }
    }
    reader.abort();
    assert!(errors.is_empty(), "{errors:?}");
}

/// A predicate of `online_when` that panics does not end the node.
#[tokio::test]
async fn a_panicking_online_condition_does_not_end_the_node() {
    let [n0, n1] = nodes().await;
    let bad = n0
        .streams()
        .producer::<Data1>()
        .online_when(|c| c.with_predicate(|_| panic!("deliberate")))
        .build()
        .unwrap();
    let _c = n1.streams().consume::<Data1>();
    soon(bad.when().subscribed()).await;
    assert!(!bad.is_online());
    let open = n0.streams().producer::<Data1>().with_stream_id("open").build().unwrap();
    let mut reader = n1.streams().consumer::<Data1>().with_stream_id("open").build();
    assert_delivers(&open, &mut reader, Data1("alive".into())).await;
}

/// A panicking `online_when` of a consumer does not end its node either.
#[tokio::test]
async fn a_panicking_online_condition_of_a_consumer() {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().produce::<Data1>();
    let bad = n1
        .streams()
        .consumer::<Data1>()
        .online_when(|c| c.with_predicate(|_| panic!("deliberate")))
        .build();
    soon(bad.when().subscribed()).await;
    assert!(!bad.is_online());
    let mut good = n1.streams().consume::<Data1>();
    soon(producer.when().subscribed().minimum_of(2)).await;
    assert_delivers(&producer, &mut good, Data1("alive".into())).await;
}

/// A condition's predicate may read its producer's status without deadlocking.
#[test]
fn a_predicate_can_read_its_producers_status() {
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let rt = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        rt.block_on(async {
            let (_nodes, producer, _c) = stream_pair::<Data1>().await;
            soon(producer.when().online()).await;
            let same = producer.clone();
            let condition =
                producer.when().subscribed().with_predicate(move |_| same.consumers().count() == 1);
            tell.send(condition.is_condition_met()).unwrap();
        });
    });
    assert_eq!(told.recv_timeout(mosaik_testkit::timeout()), Ok(true), "the predicate deadlocked");
}

/// A waiting `send` is woken by everything that can end its wait.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_send_is_always_woken() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(1).build()?;
    let send = |n: u64| {
        let producer = producer.clone();
        tokio::spawn(async move { producer.send(Data2(n)).await })
    };
    // A consumer ends the wait.
    let waiting = send(0);
    tokio::task::yield_now().await;
    let mut consumer = n1.streams().consumer::<Data2>().with_window(1, 100).build();
    soon(waiting).await??;
    // Free buffer space ends the wait, once the consumer reads.
    let waiting: Vec<_> = (1..200).map(send).collect();
    let mut got = take(&mut consumer, 200).await;
    for task in waiting {
        soon(task).await??;
    }
    got.sort_unstable();
    assert_eq!(got, (0..200).collect::<Vec<_>>());
    // A shutdown ends the wait of both futures and sinks, whether they wait for a consumer or for
    // space.
    let nobody = n0.streams().producer::<Data2>().with_stream_id("nobody").build()?;
    let mut waiting = vec![tokio::spawn(async move { nobody.send(Data2(7)).await })];
    waiting.extend((0..2_000).map(send));
    let sinks: Vec<_> = (0..20)
        .map(|_| {
            let mut sink = producer.clone();
            tokio::spawn(async move { SinkExt::feed(&mut sink, Data2(7)).await })
        })
        .collect();
    tokio::task::yield_now().await;
    drop(n0);
    let mut refused = 0;
    for task in waiting {
        match soon(task).await? {
            Ok(()) => {}
            Err(producer::Error::Closed(Some(Data2(_)))) => refused += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(refused > 0, "the item comes back");
    for task in sinks {
        assert!(matches!(soon(task).await?, Ok(()) | Err(producer::Error::Closed(_))));
    }
    Ok(())
}

/// The extension traits of sinks deliver everything, in order.
#[tokio::test(flavor = "multi_thread")]
async fn send_all_forward_feed_and_flush() -> anyhow::Result<()> {
    const EACH: u64 = 2_000;
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(3).build()?;
    let mut consumer = n1.streams().consumer::<Data2>().with_window(7, 100).build();
    let sending = tokio::spawn(async move {
        let mut sink = producer.clone();
        let part = |n: u64| futures::stream::iter(n * EACH..(n + 1) * EACH).map(|n| Ok(Data2(n)));
        sink.send_all(&mut part(0)).await?;
        // `forward` closes its sink: this handle only.
        part(1).forward(producer.clone()).await?;
        for n in 2 * EACH..3 * EACH {
            sink.feed(Data2(n)).await?;
        }
        SinkExt::flush(&mut sink).await?;
        SinkExt::close(&mut sink).await?;
        assert!(SinkExt::send(&mut sink, Data2(0)).await.is_err(), "the sink is closed");
        producer.send(Data2(3 * EACH)).await
    });
    expect_range(&mut consumer, 0..=3 * EACH).await;
    soon(sending).await??;
    Ok(())
}

/// `send` and `next` are cancel safe: an item arrives if, and only if, it was accepted.
#[tokio::test(flavor = "multi_thread")]
async fn cancelled_futures_lose_nothing() -> anyhow::Result<()> {
    const ITEMS: u64 = 5_000;
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(2).build()?;
    let mut consumer = n1.streams().consumer::<Data2>().with_window(3, 100).build();
    soon(producer.when().online()).await;
    let sending = tokio::spawn(async move {
        let mut accepted = Vec::new();
        for n in 0..ITEMS {
            let polls = n % 4;
            let mut future = pin!(producer.send(Data2(n)));
            let mut left = polls;
            let outcome = std::future::poll_fn(|cx| {
                let poll = future.as_mut().poll(cx).map(Some);
                left = left.saturating_sub(1);
                if poll.is_pending() && left == 0 { Poll::Ready(None) } else { poll }
            });
            match outcome.await {
                Some(result) => {
                    result?;
                    accepted.push(n);
                }
                None => tokio::task::yield_now().await,
            }
        }
        producer.send(Data2(ITEMS)).await?;
        accepted.push(ITEMS);
        Ok::<_, producer::Error<Data2>>(accepted)
    });
    let mut got = Vec::new();
    while got.last() != Some(&ITEMS) {
        // Most of the futures are polled once and dropped.
        match futures::FutureExt::now_or_never(consumer.next()) {
            Some(item) => got.extend(item.map(|Data2(n)| n)),
            None => got.extend(soon(consumer.next()).await.map(|Data2(n)| n)),
        }
    }
    let accepted = soon(sending).await??;
    println!("{} of {ITEMS} were accepted", accepted.len());
    assert_eq!(got, accepted);
    Ok(())
}

/// A buffer slot that `poll_ready` reserved is released when the handle is dropped.
#[tokio::test]
async fn dropping_a_handle_releases_its_reserved_slot() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(1).build()?;
    let mut consumer = n1.streams().consume::<Data2>();
    soon(producer.when().online()).await;
    for n in 0..1_000 {
        let mut sink = producer.clone();
        soon(std::future::poll_fn(|cx| pin!(&mut sink).poll_ready(cx))).await?;
        assert!(matches!(producer.try_send(Data2(n)), Err(producer::Error::Full(_))));
    }
    assert_delivers(&producer, &mut consumer, Data2(1_000)).await;
    Ok(())
}
