//! Stream events handled by a whole node core, as a driver would pass them.

use bytes::Bytes;
use mosaik_bench_support::steps::{Case, Steps};
use mosaik_proto::{Core as _, ids::ChannelId, node::Event};

use crate::network::{NOW, Network};

/// The number of 32-byte items that fill a producer's send queue.
const BATCH: u32 = 1_000;
/// The stream bytes in one QUIC packet.
const PACKET: usize = 1_415;
/// The number of batches in a quarter of the window, after which a consumer grants more credit.
const QUARTER: u32 = 9;
/// The number of timeouts in one idle step.
const TIMEOUTS: usize = 64;

pub(crate) fn run(steps: &mut Steps) {
    steps.run("cores/node/idle", TIMEOUTS, || Idle(Network::new(8)));
    for (name, consumers, items, input) in [
        ("offer-write/1", 1, BATCH, Input::Offer),
        ("offer-write/8", 8, BATCH, Input::Offer),
        ("offer-write/1/lone", 1, 1, Input::Offer),
        ("data-deliver/packets", 1, BATCH, Input::Data(PACKET)),
        ("data-deliver/whole", 1, BATCH, Input::Data(usize::MAX)),
        ("data-deliver/lone", 1, 1, Input::Data(usize::MAX)),
        ("drained", 1, BATCH, Input::Drained),
        ("consumed-credit", 1, BATCH, Input::Consumed),
        ("credit", 1, BATCH, Input::Credit),
    ] {
        steps.run(&format!("cores/streams/{name}"), 1, || Step::new(consumers, items, input));
    }
}

/// Timeouts at a producer with eight consumers while no timer is due.
struct Idle(Network);

impl Case for Idle {
    const PREPARES: bool = true;

    fn prepare(&mut self) {
        self.0.execute_actions(0);
        self.0.settle();
    }

    fn step(&mut self) {
        for _ in 0..TIMEOUTS {
            self.0.nodes.cores[0].handle(NOW, Event::Timeout, &mut self.0.out);
        }
    }
}

/// The event that a step handles.
#[derive(Clone, Copy)]
enum Input {
    /// The application submits a batch, which is written to the transport.
    Offer,
    /// A batch arrives in chunks of this size, and is delivered to the application.
    Data(usize),
    /// The transport reports that it has accepted a batch.
    Drained,
    /// The application has read a quarter of the window, so the consumer grants credit.
    Consumed,
    /// Credit arrives at the producer.
    Credit,
}

/// Measures one of the events in the life of a batch. The other events run during preparation.
struct Step {
    net: Network,
    items: u32,
    input: Input,
    /// The index of the node that handles `events`.
    node: usize,
    events: Vec<Event>,
}

impl Step {
    fn new(consumers: usize, items: u32, input: Input) -> Self {
        let node = usize::from(matches!(input, Input::Data(_) | Input::Consumed));
        let events = Vec::with_capacity(64);
        Self { net: Network::new(consumers), items, input, node, events }
    }

    fn offer(&mut self) {
        let batch = self.net.batch(self.items);
        self.net.handle(0, batch);
    }

    /// Delivers a quarter of the window, and returns the event that reports it as read.
    fn quarter(&mut self) -> Event {
        self.net.consuming = false;
        for _ in 0..QUARTER {
            self.offer();
            self.net.settle();
        }
        self.net.consuming = true;
        self.net.consumed(1)
    }
}

impl Case for Step {
    const PREPARES: bool = true;

    fn prepare(&mut self) {
        self.net.execute_actions(self.node);
        self.net.settle();
        let found = match self.input {
            Input::Offer => Some(self.net.batch(self.items)),
            Input::Data(size) => {
                self.offer();
                let data = self.net.take(|n, event| n == 1 && matches!(event, Event::Data { .. }));
                let Some(Event::Data { channel, chunk }) = data else { panic!("no batch arrived") };
                return chunks(channel, chunk, size, &mut self.events);
            }
            Input::Drained => {
                self.offer();
                self.net.take(|n, event| n == 0 && matches!(event, Event::Drained { .. }))
            }
            Input::Consumed => Some(self.quarter()),
            Input::Credit => {
                let consumed = self.quarter();
                self.net.handle(1, consumed);
                self.net.take(|n, event| n == 0 && matches!(event, Event::Data { .. }))
            }
        };
        self.events.push(found.expect("the step's event is pending"));
    }

    fn step(&mut self) {
        for event in self.events.drain(..) {
            self.net.nodes.cores[self.node].handle(NOW, event, &mut self.net.out);
        }
        assert!(!self.net.out.is_empty() || !matches!(self.input, Input::Offer | Input::Data(_)));
    }
}

fn chunks(channel: ChannelId, mut data: Bytes, size: usize, events: &mut Vec<Event>) {
    while !data.is_empty() {
        let chunk = data.split_to(data.len().min(size));
        events.push(Event::Data { channel, chunk });
    }
}
