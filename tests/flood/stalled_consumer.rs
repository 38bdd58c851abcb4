//! The stalled consumer of the flood test, which reads nothing until all items were sent.

use mosaik::{
    discovery::{EndpointAddr, Events},
    streams::{ChannelInfo, Consumer, StreamEvent},
    *,
};
use mosaik_testkit::{
    memory::{self, Memory},
    soon,
};
use serde::{Deserialize, Serialize};

use crate::{
    common::gaps,
    flood::{item::Item, node, producer},
};

/// The discovery tag of the stalled consumer's node.
pub(crate) const TAG: &str = "never";

/// A node with a consumer that is subscribed but does not read.
pub(crate) struct StalledConsumer {
    _network: Network,
    consumer: Consumer<Item>,
    events: Events<StreamEvent>,
    channel: ChannelInfo,
    before: Memory,
}

/// Items and memory that the consumer held before it read the first item.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Buffered {
    pub(crate) items: u64,
    /// The peak heap growth in bytes.
    pub(crate) growth: usize,
    pub(crate) memory: String,
}

/// What the stalled consumer received and missed once it started reading.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Received {
    pub(crate) received: u64,
    pub(crate) missed: u64,
    /// The gaps found in the item numbers. `told` holds those that events reported.
    pub(crate) gaps: Vec<(u64, u64)>,
    pub(crate) told: Vec<(u64, u64)>,
    /// The number of items before the first gap.
    pub(crate) first_run: u64,
}

impl StalledConsumer {
    pub(crate) async fn open(network: NetworkId, source: EndpointAddr) -> Self {
        let network = node(network, TAG, Some(source)).await;
        let consumer = network.streams().consumer().with_stream_id(producer::FLOOD).build();
        let events = consumer.events();
        soon(consumer.when().subscribed()).await;
        let channel = consumer.producers().next().expect("there is exactly one producer");
        memory::reset_peak();
        Self { _network: network, consumer, events, channel, before: Memory::now() }
    }

    /// Measures the number of unread items and the memory that they use.
    pub(crate) fn held(&self) -> Buffered {
        let now = Memory::now();
        Buffered {
            items: self.channel.stats().datums(),
            growth: now.growth_since(&self.before),
            memory: format!("before: {}; after: {now}", self.before),
        }
    }

    /// Reads until the last item of the flood has arrived, and records the gaps.
    pub(crate) async fn read(&mut self, items: u64) -> Received {
        let (mut received, mut next, mut first_run) = (0, 0, None);
        let mut missing = Vec::new();
        while next < items {
            let Item(n) = soon(self.consumer.next()).await.expect("an item");
            assert!(n >= next, "in order, and once: {n} after {next}");
            if n > next {
                missing.push((next, n - 1));
                first_run.get_or_insert(received);
            }
            (received, next) = (received + 1, n + 1);
        }
        Received {
            received,
            missed: self.consumer.missed(),
            gaps: missing,
            told: gaps(&mut self.events),
            first_run: first_run.unwrap_or(received),
        }
    }
}
