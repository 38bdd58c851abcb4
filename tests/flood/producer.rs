//! The producer node of the flood test.

use std::time::{Duration, Instant};

use mosaik::{
    discovery::{EndpointAddr, Events},
    streams::{Producer, StreamEvent},
    *,
};
use mosaik_testkit::{
    memory::{self, Memory},
    soon,
};
use serde::{Deserialize, Serialize};

use crate::{
    common::gaps,
    flood::{READERS, item::Item, node, stalled_consumer},
};

/// The baseline stream, which every consumer reads.
pub(crate) const BASELINE: &str = "flood.calm";
pub(crate) const FLOOD: &str = "flood";

/// Returns the number of items to send on [`BASELINE`] before a flood of this size.
pub(crate) const fn baseline_items(flood: u64) -> u64 {
    flood / 5
}

/// The producer's node, handle and events.
pub(crate) struct ProducerNode {
    network: Network,
    producer: Producer<Item>,
    events: Events<StreamEvent>,
}

/// Measurements of the producer, in items per second and seconds.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ProducerStats {
    /// Rate before the flood, while every consumer reads.
    pub(crate) calm: f64,
    /// The rate until the stalled consumer blocked the producer.
    pub(crate) free: f64,
    /// The time from the first item until the stalled consumer was disconnected.
    pub(crate) cut_after: f64,
    /// The longest time in which no item was accepted.
    pub(crate) stalled: f64,
    /// The rate after the longest stall.
    pub(crate) after: f64,
    /// The peak heap growth in bytes.
    pub(crate) growth: usize,
    pub(crate) memory: String,
}

/// Tracks when the producer accepts items, to find the longest stall.
struct StallTracker {
    start: Instant,
    last: Instant,
    /// The duration of the longest stall, the number of items sent before it, and when it ended.
    stall: (Duration, u64, Instant),
}

impl StallTracker {
    fn new() -> Self {
        let now = Instant::now();
        Self { start: now, last: now, stall: (Duration::ZERO, 0, now) }
    }

    fn accepted(&mut self, before: u64) {
        let now = Instant::now();
        let wait = now - self.last;
        if wait > self.stall.0 {
            self.stall = (wait, before, now);
        }
        self.last = now;
    }
}

fn rate(items: u64, time: Duration) -> f64 {
    items as f64 / time.as_secs_f64()
}

impl ProducerNode {
    pub(crate) async fn open(network: NetworkId, lag: Duration) -> Self {
        let network = node(network, "source", None).await;
        let builder = network.streams().producer().with_stream_id(FLOOD).with_lag_timeout(lag);
        let producer = builder.build().expect("there is exactly one producer");
        let events = producer.events();
        Self { network, producer, events }
    }

    pub(crate) fn address(&self) -> EndpointAddr {
        self.network.local().addr()
    }

    /// Sends all items as fast as they are accepted.
    pub(crate) async fn run(&mut self, items: u64) -> ProducerStats {
        let calm = self.calm(baseline_items(items)).await;
        let producer = &self.producer;
        soon(producer.when().subscribed().minimum_of(READERS + 1)).await;
        let stuck =
            producer.consumers().find(|c| c.peer().tags().contains(&stalled_consumer::TAG.into()));
        let cut = stuck.expect("the consumer is subscribed").disconnected();
        let cut = tokio::spawn(async move {
            cut.await;
            Instant::now()
        });
        memory::reset_peak();
        let before = Memory::now();
        let mut pace = StallTracker::new();
        for n in 0..items {
            producer.send(Item(n)).await.expect("sent");
            pace.accepted(n);
        }
        let cut = soon(cut).await.expect("the stalled consumer is disconnected") - pace.start;
        let after = Memory::now();
        let (stalled, free, resumed) = pace.stall;
        ProducerStats {
            calm,
            free: rate(free, resumed - stalled - pace.start),
            cut_after: cut.as_secs_f64(),
            stalled: stalled.as_secs_f64(),
            after: rate(items - free, pace.last - resumed),
            growth: after.growth_since(&before),
            memory: format!("before: {before}; after: {after}"),
        }
    }

    async fn calm(&self, items: u64) -> f64 {
        let producer = self.network.streams().producer().with_stream_id(BASELINE).build();
        let producer = producer.expect("there is exactly one producer");
        soon(producer.when().subscribed().minimum_of(READERS)).await;
        let start = Instant::now();
        for n in 0..items {
            producer.send(Item(n)).await.expect("sent");
        }
        let over = producer.when().offline();
        drop(producer);
        // The subscriptions end after the last item.
        soon(over).await;
        rate(items, start.elapsed())
    }

    /// The gaps that were reported to the producer so far.
    pub(crate) fn gaps(&mut self) -> Vec<(u64, u64)> {
        gaps(&mut self.events)
    }
}
