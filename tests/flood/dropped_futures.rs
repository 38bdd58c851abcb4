//! Tests that a million pending futures leak no memory when they are dropped.

use std::{
    cell::Cell,
    future::Future,
    pin::pin,
    task::{Context, Waker},
    time::Duration,
};

use futures::Sink;
use mosaik::{proto::limits, streams::Producer, *};
use mosaik_testkit::{alone::in_own_process, memory::Memory, size::pick, soon};

use crate::common::{
    Data2, is_ready, nodes,
    streams::{assert_delivers, expect_range, send_range},
};

const ROUNDS: usize = 4;
/// The items in the replay buffer.
const TAIL: u64 = 1_024;

/// Returns the number of futures that wait at the same time.
fn concurrent_futures() -> usize {
    pick(10_000, 50_000)
}

/// Polls many futures once, drops them, and returns the bytes that are still allocated.
///
/// The node runs on the same thread, so nothing changes between `prepare` and the end of a round.
async fn poll_and_drop<F: Future>(prepare: impl Fn(), make: impl Fn() -> F) -> usize {
    let mut cx = Context::from_waker(Waker::noop());
    let mut before = 0;
    for round in 0..=ROUNDS {
        tokio::task::yield_now().await;
        prepare();
        let waiting: Vec<_> = (0..concurrent_futures())
            .map(|_| {
                let mut future = Box::pin(make());
                assert!(future.as_mut().poll(&mut cx).is_pending());
                future
            })
            .collect();
        drop(waiting);
        // The first round may allocate room that the next ones use again.
        if round == 0 {
            before = Memory::now().heap;
        }
    }
    Memory::now().heap.saturating_sub(before)
}

/// Runs [`poll_and_drop`] with pending sinks, each on its own clone of the producer.
async fn poll_and_drop_sinks(prepare: impl Fn(), producer: &Producer<Data2>) -> usize {
    poll_and_drop(prepare, || {
        let mut sink = producer.clone();
        async move { std::future::poll_fn(|cx| pin!(&mut sink).poll_ready(cx)).await }
    })
    .await
}

/// Drops sends that wait for a consumer or for buffer space: more than a million at the full size.
#[tokio::test]
async fn a_million_waiting_futures_leave_nothing() -> anyhow::Result<()> {
    if !in_own_process(module_path!(), "a_million_waiting_futures_leave_nothing") {
        return Ok(());
    }
    let [n0] = nodes().await;
    let producer = n0.streams().producer::<Data2>().with_buffer_size(1);
    let producer =
        producer.with_tail(TAIL, limits::TAIL_BYTES).disconnect_lagging(false).build()?;
    // Other tasks of the node allocate too, but not per future.
    let slack = pick(51, 256) * 1024;
    for (what, left) in [
        ("send, offline", poll_and_drop(|| (), || producer.send(Data2(0))).await),
        ("sink, offline", poll_and_drop_sinks(|| (), &producer).await),
        ("sleep()", poll_and_drop(|| (), || n0.local().sleep(Duration::MAX)).await),
        ("online()", poll_and_drop(|| (), || producer.when().online()).await),
        ("subscribed()", poll_and_drop(|| (), || producer.when().subscribed()).await),
    ] {
        println!("{what}: {left} B");
        assert!(left < slack, "{what}: {left} B are left");
    }

    // The consumer is local, because a round can block the thread until a connection times out.
    let consumer = n0.streams().consumer::<Data2>().with_own(true);
    let mut consumer = consumer.with_window(512, 100_000).build();
    soon(producer.when().online()).await;
    // Fill the window and the replay buffer. `fill` takes any room that is left in the send queue.
    send_range(&producer, 0..TAIL).await;
    let sent = Cell::new(TAIL);
    let fill = || {
        while producer.try_send(Data2(sent.get())).is_ok() {
            sent.set(sent.get() + 1);
        }
    };
    for (what, left) in [
        ("send, full", poll_and_drop(fill, || producer.send(Data2(u64::MAX))).await),
        ("sink, full", poll_and_drop_sinks(fill, &producer).await),
        ("unsubscribed()", poll_and_drop(|| (), || producer.when().unsubscribed()).await),
    ] {
        println!("{what}: {left} B");
        assert!(left < slack, "{what}: {left} B are left");
    }
    fill();
    assert!(!is_ready(producer.send(Data2(u64::MAX))));
    let sent = sent.get();

    // No dropped send was delivered, and none still reserves buffer space.
    expect_range(&mut consumer, 0..sent).await;
    assert_delivers(&producer, &mut consumer, Data2(sent)).await;
    Ok(())
}

/// A timer of tokio panics if it is polled after its runtime has shut down.
#[test]
fn a_timer_may_outlive_its_runtime() -> anyhow::Result<()> {
    use mosaik_driver::runtime::{Runtime as _, Timer as _};

    let tokio = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let runtime = mosaik_driver_tokio::TokioRuntime::with_handle(tokio.handle().clone());
    let mut timer = runtime.timer();
    timer.arm(Some(runtime.mono() + Duration::from_secs(3_600)));
    drop(tokio);
    assert!(timer.poll_fired(&mut Context::from_waker(Waker::noop())).is_pending());
    Ok(())
}
