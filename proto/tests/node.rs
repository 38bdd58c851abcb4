//! Tests how a node routes events between its cores, and the order of its shutdown.
#![allow(clippy::unwrap_used, reason = "tests")]

mod common;

#[path = "node/pacing.rs"]
mod pacing;
#[path = "node/secrets.rs"]
mod secrets;

use core::time::Duration;

use bytes::Bytes;
use common::{clock, id, streams::batch};
use mosaik_proto::{
    Core as _, Outbox,
    ids::{ChannelId, ConsumerId, LinkId, ProducerId, RequestId, Side, StreamId, SubscriptionId},
    links::{DialError, DownReason},
    node::{Action, Event, Output},
    rng::Rng,
    streams::{ConsumerConfig, ProducerConfig},
    time::{Instant, Now},
    wire::CloseCode,
};
use mosaik_testkit::net::Nodes;
use mosaik_testkit::size;

/// The nodes `b` and `x`, connected without delay.
struct World {
    nodes: Nodes,
    /// A log of all actions, with the index of the node that emitted each.
    trace: Vec<(usize, String)>,
    actions: Vec<(usize, Action)>,
}

impl World {
    fn new(seed: u8) -> Self {
        let nodes = Nodes::new(&["b", "x"], seed, Duration::ZERO, Duration::from_millis(1));
        let mut world = Self { nodes, trace: Vec::new(), actions: Vec::new() };
        for end in [0, 1] {
            world.step(end, Event::LocalEntry(world.nodes.entries[end].signed().clone()));
        }
        world
    }

    fn step(&mut self, end: usize, event: Event) {
        let mut out = Outbox::new();
        self.nodes.cores[end].handle(clock(self.nodes.now), event, &mut out);
        for output in out.drain() {
            let Output::Action(action) = output else { continue };
            self.nodes.execute(end, &action);
            self.trace.push((end, format!("{action:?}")));
            self.actions.push((end, action));
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.nodes.now + time;
        while let Some((node, event)) = self.nodes.next_event(end) {
            self.step(node, event);
        }
    }

    /// Offers three items to the producer of [`streaming`].
    fn offer(&mut self) {
        let (producer, data) = (ProducerId(1), batch(3, 10));
        self.step(1, Event::Offer { producer, items: 3, payload: 30, data });
    }

    fn index(&self, of: usize, found: impl Fn(&Action) -> bool) -> Option<usize> {
        self.actions.iter().position(|(end, action)| *end == of && found(action))
    }
}

/// Returns two connected nodes, where `x` produces the stream `s` and `b` consumes it.
fn streaming(seed: u8) -> World {
    let mut world = World::new(seed);
    let stream = StreamId::from("s");
    let event = world.nodes.edit(1, |draft| draft.streams().extend([stream]));
    world.step(1, event);
    world.step(
        1,
        Event::OpenProducer { producer: ProducerId(1), config: ProducerConfig::new(stream) },
    );
    world.step(
        0,
        Event::OpenConsumer { consumer: ConsumerId(1), config: ConsumerConfig::new(stream) },
    );
    world.step(0, world.nodes.dial(1));
    world.run_for(Duration::from_secs(2));
    world
}

fn is_delivery(action: &Action) -> bool {
    matches!(action, Action::Deliver(delivery) if delivery.items == 3)
}

/// NODE-01: an event passes through the links, discovery and streams cores in a single step.
#[test]
fn node_01_items_pass_through_all_children() {
    let mut world = streaming(1);
    assert_eq!((world.nodes.cores[0].paths().len(), world.nodes.cores[1].paths().len()), (1, 1));
    assert!(world.nodes.cores[0].catalog().get(&id("x")).is_some());
    world.offer();
    world.run_for(Duration::ZERO);
    assert!(world.index(0, is_delivery).is_some());
    // INV-NODE-1: a timeout that is early, or comes again, finds nothing to do.
    let before = world.trace.len();
    for _ in 0..3 {
        world.step(0, Event::Timeout);
        world.step(1, Event::Timeout);
    }
    assert_eq!(world.trace.len(), before);
}

#[test]
fn node_02_the_end_has_its_order() {
    let mut world = streaming(2);
    // These items are accepted before the shutdown, and are in flight during it.
    world.offer();
    world.actions.clear();
    let tombstone = world.nodes.entries[1].depart(clock(world.nodes.now).wall);
    world.step(1, Event::Shutdown(tombstone));
    world.run_for(Duration::from_secs(3));
    let code = CloseCode::GRACEFUL_SHUTDOWN;
    let channel =
        world.index(1, |a| matches!(a, Action::CloseChannel { code: c, .. } if *c == code));
    let stopped = world.index(1, |action| matches!(action, Action::Stopped));
    assert!(channel.unwrap() < stopped.unwrap(), "streams first");
    let mut behind = world.actions[stopped.unwrap() + 1..].iter().filter(|(end, _)| *end == 1);
    assert!(
        behind.all(|(_, action)| matches!(action, Action::CloseLink { .. })),
        "nothing follows but that `b`, who dialled it, is refused"
    );
    assert!(world.index(0, is_delivery).is_some(), "what was accepted arrives");
    assert_eq!(world.nodes.cores[1].paths().len(), 0);
    // A node that has shut down only closes new links.
    let (link, peer, side) = (LinkId(900), id("b"), Side::Listener);
    world.actions.clear();
    let (rtt, binding) = (Duration::ZERO, [9; 32]);
    world.step(1, Event::LinkUp { link, peer, side, rtt, binding });
    assert!(matches!(world.actions[..], [(1, Action::CloseLink { code: c, .. })] if c == code));
    world.run_for(Duration::from_secs(60));
    assert!(world.index(1, |action| matches!(action, Action::Dial { .. })).is_none());
}

#[test]
fn node_03_the_same_events_give_the_same_actions() {
    let run = |seed| {
        let mut world = streaming(seed);
        world.offer();
        let (link, reason) = (LinkId(1), DownReason::Timeout);
        world.step(0, Event::LinkDown { link, reason });
        world.step(1, Event::LinkDown { link, reason });
        world.run_for(Duration::from_secs(30));
        world.trace
    };
    for seed in 0..size::count(5) as u8 {
        assert_eq!(run(seed), run(seed), "seed {seed}");
    }
}

/// LINK-13: a node tolerates late, early and stale events, and clocks that go backwards.
#[test]
fn link_13_a_node_survives_any_order() {
    for seed in 0..100u8 {
        let mut world = streaming(seed);
        let mut rng = Rng::new([seed; 32]);
        for _ in 0..200 {
            let (link, channel) = (LinkId(rng.below(4)), ChannelId(rng.below(40)));
            let reason = DownReason::Lost;
            let event = match rng.below(12) {
                0 => Event::LinkDown { link, reason },
                1 => Event::ChannelDown { channel, reason },
                2 => Event::Drained { channel, bytes: u32::MAX },
                3 => Event::Data { channel, chunk: Bytes::copy_from_slice(&rng.bytes()) },
                4 => Event::ChannelUp { link, channel: ChannelId::driver(500 + rng.below(500)) },
                5 => Event::DialFailed { peer: id("x"), reason: DialError::Timeout },
                6 => Event::CloseProducer(ProducerId(7)),
                7 => Event::Cancel(RequestId(rng.below(9))),
                8 => Event::LinkRtt { link, rtt: Duration::MAX },
                9 => Event::Consumed {
                    consumer: ConsumerId(1),
                    subscription: SubscriptionId(rng.below(4)),
                    items: u64::MAX,
                    bytes: u64::MAX,
                },
                _ => Event::Timeout,
            };
            let at = Instant::from_millis(rng.below(100_000));
            let mut out = Outbox::new();
            world.nodes.cores[0].handle(Now { mono: at, ..clock(at) }, event, &mut out);
        }
    }
}
