//! Cancel safety: pending futures may be dropped at any await point.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use futures_util::{SinkExt, future::Either, future::select};
use mosaik_proto::ids::StreamId;

use super::{Bench, Harness, connect, knows, numbers, pair, subscribed};
use crate::streams::{StreamDef, consumer::Consumer, producer::Producer};

/// An upper bound on the number of await points in any future that a handle returns.
const POLLS: usize = 6;
/// The number of items that are sent and received for each cancellation point.
const ITEMS: u64 = 40;

/// Polls a future up to `1 + polls` times as it is woken, then drops it if still pending.
async fn poll_then_drop<H: Harness, T>(
    bench: &Bench<H>,
    mut polls: usize,
    future: impl Future<Output = T>,
) -> Option<T> {
    let mut future = pin!(future);
    let some = poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending if polls == 0 => Poll::Ready(None),
        Poll::Pending => {
            polls -= 1;
            Poll::Pending
        }
    });
    // Some futures are woken only once, or never.
    match select(pin!(some), pin!(bench.sleep(Duration::from_millis(20)))).await {
        Either::Left((value, _)) => value,
        Either::Right(((), _)) => None,
    }
}

/// STR-04, STR-05, DISC-12, NODE-02: futures returned by handles are cancel safe. Cancelling never
/// loses or duplicates an item, abandons a pending request, and does not stop a shutdown.
pub async fn str_04_given_up_anywhere<H: Harness>(bench: Bench<H>) {
    let (a, b) = pair(&bench).await;
    let producer = a.streams().producer_of(numbers()).with_buffer_size(1);
    let mut producer = producer.build().expect("the stream has no producer yet");
    let mut consumer = b.streams().consumer_of(numbers()).with_window(2, 1 << 16).build();
    subscribed(&bench, &producer, &consumer).await;
    let (mut sent, mut taken) = (0, 0);
    for polls in 0..POLLS {
        assert_eq!(poll_then_drop(&bench, polls, consumer.recv()).await, None, "nothing was sent");
        let goal = sent + ITEMS;
        let sending = send(&bench, polls, &mut producer, (&mut sent, goal));
        let taking = take(&bench, polls, &mut consumer, (&mut taken, goal));
        bench.soon(futures_util::future::join(sending, taking)).await;
        conditions(&bench, polls, &a, &producer).await;
        let sync = a.discovery().sync_with(b.local().addr());
        let _ = poll_then_drop(&bench, polls, sync).await;
        drop(a.discovery().sync_with(b.local().addr()));
        poll_then_drop(&bench, polls, a.discovery().dial(b.local().addr())).await;
        connect(&bench, &a, &b).await;
        assert!(knows(&a, &b) && knows(&b, &a));
    }
    assert_eq!((producer.missed(), consumer.missed()), (0, 0));
    ends(&bench, a, b).await;
}

/// Sends items up to `goal`; an item whose future was dropped unsent is sent again.
async fn send<H: Harness>(
    bench: &Bench<H>,
    polls: usize,
    producer: &mut Producer<u64>,
    (sent, goal): (&mut u64, u64),
) {
    while *sent < goal {
        let result = match *sent % 2 {
            0 => poll_then_drop(bench, polls, producer.send(*sent)).await,
            // Sends the item through the sink.
            _ => poll_then_drop(bench, polls, SinkExt::send(producer, *sent)).await,
        };
        match result {
            Some(Ok(())) => *sent += 1,
            Some(Err(error)) => panic!("unexpected send error: {error}"),
            None => bench.sleep(Duration::from_millis(1)).await,
        }
    }
}

/// Takes the items up to `goal`, each once and in order.
async fn take<H: Harness>(
    bench: &Bench<H>,
    polls: usize,
    consumer: &mut Consumer<u64>,
    (taken, goal): (&mut u64, u64),
) {
    while *taken < goal {
        match poll_then_drop(bench, polls, consumer.recv()).await {
            Some(item) => {
                assert_eq!(item, Some(*taken), "cancelled after {polls} polls");
                *taken += 1;
            }
            None => bench.sleep(Duration::from_millis(1)).await,
        }
    }
}

/// Checks that cancelling a wait for a condition does not affect later waits.
async fn conditions<H: Harness>(
    bench: &Bench<H>,
    polls: usize,
    node: &crate::Network,
    producer: &Producer<u64>,
) {
    let mut events = node.discovery().events();
    poll_then_drop(bench, polls, events.recv()).await;
    poll_then_drop(bench, polls, node.discovery().catalog_changed()).await;
    poll_then_drop(bench, polls, producer.when().offline()).await;
    poll_then_drop(bench, polls, producer.when().subscribed().minimum_of(2)).await;
    for channel in producer.consumers() {
        poll_then_drop(bench, polls, channel.disconnected()).await;
    }
    assert_eq!(
        poll_then_drop(bench, polls, node.closed()).await,
        None,
        "the node must still be running"
    );
    bench.soon(node.online()).await;
    bench.soon(producer.when().online()).await;
    bench.soon(producer.when().subscribed()).await;
}

/// Cancels sends that are waiting for a consumer, then cancels the node's shutdown future.
async fn ends<H: Harness>(bench: &Bench<H>, a: crate::Network, b: crate::Network) {
    let other = StreamDef::<u64>::with_stream_id(StreamId::hash(b"nobody yet"));
    let producer = a.streams().producer_of(other).build().expect("the stream has no producer yet");
    for polls in 0..POLLS {
        let sent = poll_then_drop(bench, polls, producer.send(polls as u64)).await;
        assert!(sent.is_none(), "a send must wait while there is no consumer");
    }
    let mut consumer = b.streams().consumer_of(other).build();
    bench.soon(producer.send(7)).await.expect("the producer is online");
    assert_eq!(bench.soon(consumer.recv()).await, Some(7), "cancelled sends must not be delivered");
    let id = a.local().id();
    poll_then_drop(bench, 0, a.shutdown()).await;
    drop(a.shutdown());
    bench.soon(a.closed()).await;
    bench.until(|| bench.tasks(id) == 0).await;
}

/// A dropped sleep leaves no task, and a sleep yields even if its time is zero.
pub async fn dropped_sleeps_leave_nothing<H: Harness>(bench: Bench<H>) {
    let node = bench.node("a");
    let day = Duration::from_secs(86_400);
    for time in [Duration::ZERO, day].repeat(500) {
        assert_eq!(futures_util::FutureExt::now_or_never(node.local().sleep(time)), None);
    }
    assert!(bench.soon(node.local().sleep(Duration::ZERO)).await);
    assert!(bench.tasks(node.local().id()) < 100);
    let stopped = futures_util::future::join(node.local().sleep(day), node.shutdown());
    assert_eq!(bench.soon(stopped).await, (false, ()));
}
