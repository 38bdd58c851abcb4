//! Node cores connected in memory, without delay or loss.

use std::{net::SocketAddr, time::Duration};

use bytes::BytesMut;
use mosaik_proto::{
    Core, Outbox,
    discovery::{Config, LocalEntry},
    ids::{ConsumerId, ProducerId, StreamId, SubscriptionId},
    node::{self, Action, Event, NodeCore, Output},
    streams::{ConsumerConfig, ProducerConfig, item},
    time::{Instant, Now, UnixMillis},
};
use mosaik_testkit::{
    net::Nodes,
    peers::{network, numbered_key},
};

pub(crate) const NOW: Now =
    Now { mono: Instant::from_millis(1_000), wall: UnixMillis(1_700_000_000_000) };

pub(crate) fn entry(n: u64, stream: Option<StreamId>) -> LocalEntry {
    let mut entry = LocalEntry::new(network(), numbered_key(n as usize), NOW.wall);
    let edited = entry.edit(NOW.wall, |draft| {
        draft.addrs().insert(SocketAddr::from(([10, 0, 0, 1], 1 + (n % 60_000) as u16)));
        draft.tags().insert("bench".into());
        draft.streams().extend(stream);
    });
    assert_eq!(edited, Ok(true));
    entry
}

/// A producer, which is node 0, and the nodes that consume its stream.
pub(crate) struct Network {
    pub(crate) nodes: Nodes,
    pub(crate) out: Outbox<Output>,
    delivered: Vec<Delivered>,
    /// True if `settle` reports delivered items to the cores as read.
    pub(crate) consuming: bool,
    send_queue: BytesMut,
}

/// The items delivered to a node's application, and how many of them were reported as read.
#[derive(Clone, Copy, Default)]
struct Delivered {
    subscription: Option<SubscriptionId>,
    items: u64,
    bytes: u64,
    reported: u64,
}

const PRODUCER: ProducerId = ProducerId(1);
const CONSUMER: ConsumerId = ConsumerId(1);

impl Network {
    pub(crate) fn new(consumers: usize) -> Self {
        let stream = StreamId::from("items");
        let entries: Vec<_> =
            (0..=consumers).map(|n| entry(n as u64, (n == 0).then_some(stream))).collect();
        let config = node::Config {
            discovery: Config { no_automatic_bootstrap: true, ..Config::default() },
        };
        let cores = entries.iter().enumerate().map(|(n, entry)| {
            NodeCore::new(config.clone(), network(), entry.id(), [n as u8 + 1; 32], NOW)
        });
        let (cores, rtt) = (cores.collect(), Duration::from_micros(100));
        let mut net = Self {
            nodes: Nodes { now: NOW.mono, cores, entries, rtt, ..Nodes::default() },
            out: Outbox::new(),
            delivered: vec![Delivered::default(); consumers + 1],
            consuming: true,
            send_queue: BytesMut::new(),
        };
        for n in 0..=consumers {
            net.handle(n, Event::LocalEntry(net.nodes.entries[n].signed().clone()));
        }
        let config = ProducerConfig::new(stream);
        net.handle(0, Event::OpenProducer { producer: PRODUCER, config });
        for n in 1..=consumers {
            net.handle(n, net.nodes.dial(0));
            net.settle();
            net.nodes.connect(n, 0);
            net.settle();
            let config = ConsumerConfig::new(stream);
            net.handle(n, Event::OpenConsumer { consumer: CONSUMER, config });
        }
        net.settle();
        let batch = net.batch(1);
        net.handle(0, batch);
        net.settle();
        assert!(
            net.delivered[1..].iter().all(|delivered| delivered.items == 1),
            "every consumer received the first item"
        );
        net
    }

    /// Builds the event that submits a batch of 32-byte items to the producer.
    pub(crate) fn batch(&mut self, items: u32) -> Event {
        self.send_queue.reserve(64 * 1024 + 512);
        for _ in 0..items {
            self.send_queue
                .extend_from_slice(&item::short(32).expect("the length fits a short prefix"));
            self.send_queue.extend_from_slice(&[7; 32]);
        }
        let (payload, data) = (32 * u64::from(items), self.send_queue.split().freeze());
        Event::Offer { producer: PRODUCER, items, payload, data }
    }

    pub(crate) fn handle(&mut self, n: usize, event: Event) {
        self.nodes.cores[n].handle(NOW, event, &mut self.out);
        self.execute_actions(n);
    }

    /// Executes the pending actions of node `n`.
    pub(crate) fn execute_actions(&mut self, n: usize) {
        for output in self.out.drain() {
            let Output::Action(action) = output else { continue };
            match action {
                // Consumers are connected only to the producer.
                Action::Dial { .. } => {}
                Action::Deliver(delivery) => {
                    let delivered = &mut self.delivered[n];
                    delivered.subscription = Some(delivery.subscription);
                    delivered.items += u64::from(delivery.items);
                    delivered.bytes += 32 * u64::from(delivery.items);
                }
                other => self.nodes.execute(n, &other),
            }
        }
    }

    /// Handles events until none is pending.
    pub(crate) fn settle(&mut self) {
        while self.settle_one() {}
    }

    fn settle_one(&mut self) -> bool {
        if let Some((n, event)) = self.nodes.next_event(NOW.mono) {
            self.handle(n, event);
        } else if let Some(n) = (1..self.delivered.len()).find(|n| self.unreported(*n) > 0) {
            if !self.consuming {
                return false;
            }
            let event = self.consumed(n);
            self.handle(n, event);
        } else {
            return false;
        }
        true
    }

    /// Returns the number of items delivered at node `n` but not yet reported as read.
    pub(crate) fn unreported(&self, n: usize) -> u64 {
        self.delivered[n].items - self.delivered[n].reported
    }

    /// Returns the event that reports all items delivered at node `n` as read.
    pub(crate) fn consumed(&mut self, n: usize) -> Event {
        let delivered = &mut self.delivered[n];
        delivered.reported = delivered.items;
        let subscription = delivered.subscription.expect("an item was delivered");
        let (items, bytes) = (delivered.items, delivered.bytes);
        Event::Consumed { consumer: CONSUMER, subscription, items, bytes }
    }

    /// Removes the first pending event that `wanted` accepts, given its node and the event.
    pub(crate) fn take(&mut self, wanted: impl Fn(usize, &Event) -> bool) -> Option<Event> {
        self.nodes.queue.extract(|(n, event)| wanted(*n, event)).next().map(|(_, event)| event)
    }
}
