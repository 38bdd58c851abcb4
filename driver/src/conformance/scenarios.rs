//! The conformance scenarios. Each is an `async fn` that takes a [`Bench`] and is named after the
//! rule of the specification that it checks.

mod cancel;
mod derived_ids;
mod diagnostics;
mod discovery;
mod groups;
mod links;
mod many_streams;
mod shutdown;
mod streams;
mod workers;

use std::{ops::Range, time::Duration};

use mosaik_proto::ids::StreamId;

pub use self::{
    cancel::*, derived_ids::*, diagnostics::*, discovery::*, groups::*, links::*, many_streams::*,
    shutdown::*, streams::*, workers::*,
};
use super::{Bench, Harness};
use crate::{
    Network,
    streams::{
        StreamDef,
        consumer::Consumer,
        producer::{Error, Producer},
    },
};

/// The stream of numbers that most scenarios use.
pub(super) fn numbers() -> StreamDef<u64> {
    StreamDef::with_stream_id(StreamId::hash(b"numbers"))
}

/// Creates a producer of [`numbers`] with the default settings.
fn produce(node: &Network) -> Producer<u64> {
    node.streams().producer_of(numbers()).build().expect("the stream has no producer yet")
}

/// Starts the nodes "a" and "b", and connects the first to the second.
async fn pair<H: Harness>(bench: &Bench<H>) -> (Network, Network) {
    let (a, b) = (bench.node("a"), bench.node("b"));
    connect(bench, &a, &b).await;
    (a, b)
}

/// Connects `a` to `b` and synchronizes their catalogs.
pub(super) async fn connect<H: Harness>(bench: &Bench<H>, a: &Network, b: &Network) {
    let met = bench.soon(a.discovery().sync_with(b.local().addr())).await;
    assert_eq!(met, Ok(()), "catalog sync failed");
}

/// Returns true if the catalog of `a` contains a signed entry for `b`.
pub(super) fn knows(a: &Network, b: &Network) -> bool {
    a.discovery().catalog().get_signed(&b.local().id()).is_some()
}

/// Waits until the producer and the consumer both have a subscription.
pub(super) async fn subscribed<H: Harness>(
    bench: &Bench<H>,
    producer: &Producer<u64>,
    consumer: &Consumer<u64>,
) {
    bench.soon(producer.when().subscribed()).await;
    bench.soon(consumer.when().subscribed()).await;
}

/// Sends the items in order, and waits until the producer has accepted each.
async fn send_all<H: Harness>(bench: &Bench<H>, producer: &Producer<u64>, items: Range<u64>) {
    for item in items {
        bench.soon(producer.send(item)).await.expect("the producer accepts the item");
    }
}

/// Receives `items` items from the consumer.
pub(super) async fn take<H: Harness>(
    bench: &Bench<H>,
    consumer: &mut Consumer<u64>,
    items: u64,
) -> Vec<u64> {
    let mut taken = Vec::new();
    for _ in 0..items {
        taken.extend(bench.soon(consumer.recv()).await);
    }
    taken
}

/// Sends until the producer's buffer has stayed full for one second. Returns the number sent.
async fn fill<H: Harness>(bench: &Bench<H>, producer: &Producer<u64>) -> u64 {
    let (mut sent, mut full) = (0, 0);
    while full < 100 {
        match producer.try_send(sent) {
            Ok(()) => (sent, full) = (sent + 1, 0),
            Err(Error::Full(_)) => {
                full += 1;
                bench.sleep(Duration::from_millis(10)).await;
            }
            Err(error) => panic!("expected backpressure, got an error: {error}"),
        }
        assert!(sent < 200_000, "no backpressure after {sent} items");
    }
    sent
}
