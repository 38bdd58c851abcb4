//! Helpers that set up a stream, and send and check its items.

use std::{fmt::Debug, panic::Location};

use mosaik::{
    Datum, Network,
    streams::{ChannelInfo, Consumer, Producer},
};
use mosaik_testkit::soon;

use super::{Data2, nodes};

/// Starts two connected nodes, with a default producer on the first and a default consumer on the
/// second. The subscription may not be established yet.
pub(crate) async fn stream_pair<D: Datum>() -> ([Network; 2], Producer<D>, Consumer<D>) {
    let [n0, n1] = nodes().await;
    let (producer, consumer) = (n0.streams().produce(), n1.streams().consume());
    ([n0, n1], producer, consumer)
}

/// Waits until both ends know of their subscription.
pub(crate) async fn subscribed<D: Datum>(producer: &Producer<D>, consumer: &Consumer<D>) {
    soon(producer.when().subscribed()).await;
    soon(consumer.when().subscribed()).await;
}

/// Waits for the only subscription, and returns the producer's and the consumer's view of it.
pub(crate) async fn subscription<D: Datum>(
    producer: &Producer<D>,
    consumer: &Consumer<D>,
) -> [ChannelInfo; 2] {
    subscribed(producer, consumer).await;
    let here = producer.consumers().next().expect("a consumer");
    [here, consumer.producers().next().expect("a producer")]
}

/// Sends an item, and asserts that it is the next one that the consumer receives.
#[track_caller]
pub(crate) fn assert_delivers<D: Datum + Clone + Debug + PartialEq>(
    producer: &Producer<D>,
    consumer: &mut Consumer<D>,
    item: D,
) -> impl Future<Output = ()> {
    let at = Location::caller();
    async move {
        soon(producer.send(item.clone())).await.unwrap_or_else(|error| panic!("{error} at {at}"));
        assert_eq!(soon(consumer.next()).await, Some(item), "at {at}");
    }
}

/// Sends these numbers in order.
pub(crate) async fn send_range(producer: &Producer<Data2>, numbers: impl Iterator<Item = u64>) {
    for n in numbers {
        soon(producer.send(Data2(n))).await.expect("the item is accepted");
    }
}

/// Returns a task that sends these items in order, on a clone of the producer.
pub(crate) fn sender<D: Datum + Debug, I: Iterator<Item = D> + Send>(
    producer: &Producer<D>,
    items: I,
) -> impl Future<Output = ()> + use<D, I> {
    let producer = producer.clone();
    async move {
        for item in items {
            soon(producer.send(item)).await.expect("the item is accepted");
        }
    }
}

/// Returns the numbers of the next `count` items.
pub(crate) async fn take(consumer: &mut Consumer<Data2>, count: u64) -> Vec<u64> {
    let mut got = Vec::new();
    for _ in 0..count {
        got.push(soon(consumer.next()).await.expect("an item").0);
    }
    got
}

/// Asserts that these numbers are the next items that the consumer receives.
pub(crate) async fn expect_range(
    consumer: &mut Consumer<Data2>,
    numbers: impl Iterator<Item = u64>,
) {
    for n in numbers {
        assert_eq!(soon(consumer.next()).await, Some(Data2(n)));
    }
}

/// Reads up to the item before `end`, and returns the ranges of numbers that did not arrive.
pub(crate) async fn read_gaps(consumer: &mut Consumer<Data2>, end: u64) -> Vec<(u64, u64)> {
    let (mut next, mut missed) = (0, Vec::new());
    while next < end {
        let Data2(n) = soon(consumer.next()).await.expect("an item");
        if n > next {
            missed.push((next, n - 1));
        }
        next = n + 1;
    }
    missed
}
