//! A producer and a consumer over links that are lost at any moment.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use mosaik_proto::{
    Core as _,
    ids::{ChannelId, ConsumerId, SubscriptionId},
    links::DownReason,
    rng::Rng,
    streams::{Change, Input, Output, Report, item},
    wire::CloseCode,
};
use mosaik_testkit::net::{Network, Queues, written};
use mosaik_testkit::size;

use crate::common::{clock, streams::Bench};

const CONSUMER: usize = 0;
const PRODUCER: usize = 1;

/// Two connected streams cores: `x` produces and `m` consumes.
struct Pair {
    producer: Bench,
    consumer: Bench,
    rng: Rng,
    net: Network,
    /// The events in flight to each host.
    queues: Queues<usize, (ChannelId, Due)>,
    offered: u64,
    /// The items and bytes delivered to the application, per subscription. `taken` counts those
    /// consumed.
    delivered: BTreeMap<SubscriptionId, (u64, u64)>,
    taken: BTreeMap<SubscriptionId, (u64, u64)>,
    waiting: VecDeque<(SubscriptionId, Bytes)>,
    missed: [u64; 2],
}

enum Due {
    Up,
    Data(Bytes),
    Down(CloseCode),
}

impl Pair {
    fn new(seed: u64, producer: &str, consumer: &str) -> Self {
        let rng = Rng::new([seed as u8; 32]).fork(&seed.to_string());
        let mut pair = Self {
            producer: Bench::of("x", rng.fork("x").bytes()),
            consumer: Bench::of("m", rng.fork("m").bytes()),
            rng,
            net: Network::default(),
            queues: Queues::default(),
            offered: 0,
            delivered: BTreeMap::new(),
            taken: BTreeMap::new(),
            waiting: VecDeque::new(),
            missed: [0; 2],
        };
        pair.producer.run(&format!("producer 1 s {producer}"));
        pair.producer.run("peer m");
        pair.consumer.run(&format!("consumer 1 s {consumer}"));
        pair.consumer.run("peer x streams=s");
        pair.link();
        while pair.queues.pending().next().is_some() {
            pair.deliver();
        }
        pair
    }

    fn link(&mut self) {
        if self.net.link(CONSUMER, PRODUCER).is_none() {
            let link = self.net.connect(CONSUMER, PRODUCER);
            self.producer.run(&format!("link m {}", link.0));
            self.consumer.run(&format!("link x {}", link.0));
            self.carry();
        }
    }

    fn lose(&mut self) {
        if let Some(link) = self.net.link(CONSUMER, PRODUCER) {
            self.net.disconnect(link);
            self.queues.discard(|_| true);
            self.producer.run("drop m lost");
            self.consumer.run("drop x lost");
            self.carry();
        }
    }

    /// Queues an event for the other end of a channel.
    fn send(&mut self, from: usize, channel: ChannelId, due: Due) {
        let (_, (to, channel)) = self.net.route((from, channel)).unwrap();
        self.queues.push(to, self.consumer.now.mono, (channel, due));
    }

    /// Collects the actions of both cores and queues the resulting messages.
    fn carry(&mut self) {
        let actions = [(CONSUMER, self.consumer.take()), (PRODUCER, self.producer.take())];
        for (host, actions) in actions {
            actions.into_iter().for_each(|action| self.execute(host, action));
        }
        for report in self.producer.reports.drain(..) {
            if let Report::GapRepeated { items, .. } = report {
                self.missed[PRODUCER] -= items;
            }
        }
    }

    fn execute(&mut self, host: usize, action: Output) {
        match action {
            Output::Open { link, channel } => {
                self.net.open(link, (host, channel));
                self.send(host, channel, Due::Up);
            }
            Output::Write { channel, head, body } => {
                self.send(host, channel, Due::Data(written(head, &body)));
            }
            Output::Close { channel, code } => self.send(host, channel, Due::Down(code)),
            Output::Deliver(delivery) => {
                for item in item::Items::new(delivery.data) {
                    self.waiting.push_back((delivery.subscription, item.unwrap()));
                }
                self.delivered.entry(delivery.subscription).or_default().0 +=
                    u64::from(delivery.items);
            }
            Output::Publish(Change::Gap { first, last, .. }) => {
                self.missed[host] += last - first + 1;
            }
            _ => {}
        }
    }

    fn deliver(&mut self) -> bool {
        let hosts =
            if self.rng.chance(500_000) { [PRODUCER, CONSUMER] } else { [CONSUMER, PRODUCER] };
        let next = hosts.into_iter().find_map(|to| Some((to, self.queues.pop(to)?)));
        let Some((to, (channel, due))) = next else { return false };
        let bench = if to == PRODUCER { &mut self.producer } else { &mut self.consumer };
        match due {
            Due::Up => drop(bench.run(&format!("accept m {}", channel.0))),
            Due::Data(chunk) => {
                // The transport reports the sent bytes to the writer.
                let bytes = chunk.len() as u32;
                bench.step(Input::Data { channel, chunk });
                if to == CONSUMER {
                    let (_, (_, theirs)) = self.net.route((to, channel)).unwrap();
                    self.producer.step(Input::Drained { channel: theirs, bytes });
                }
            }
            Due::Down(code) => bench.end(channel, DownReason::Closed(code)),
        }
        self.carry();
        true
    }

    fn offer(&mut self, size: u64) {
        let room = self.producer.room(1);
        if room.0 > 0 && room.1 > 0 {
            let count = 1 + self.rng.below(3);
            let size = self.rng.below(size) as usize;
            self.producer.step_offer(1, count as u32, size);
            self.offered += count;
            self.carry();
        }
    }

    fn consume(&mut self) {
        for _ in 0..=self.rng.below(4) {
            let Some((subscription, item)) = self.waiting.pop_front() else { return };
            let taken = self.taken.entry(subscription).or_default();
            *taken = (taken.0 + 1, taken.1 + item.len() as u64);
            let (items, bytes) = *taken;
            let consumer = ConsumerId(1);
            self.consumer.step(Input::Consumed { consumer, subscription, items, bytes });
            self.carry();
        }
    }

    fn tick(&mut self, millis: u64) {
        let at = self.consumer.now.mono + core::time::Duration::from_millis(millis);
        (self.consumer.now, self.producer.now) = (clock(at), clock(at));
        self.producer.step(Input::Timeout);
        self.consumer.step(Input::Timeout);
        self.carry();
    }

    /// Stops the faults, and runs until all items are delivered and consumed.
    fn settle(&mut self) {
        self.link();
        for _ in 0..20_000 {
            if !self.deliver() {
                let timers = [self.producer.core.deadline(), self.consumer.core.deadline()];
                if self.waiting.is_empty() && timers == [None; 2] {
                    return;
                }
                self.tick(20);
            }
            self.consume();
        }
        panic!(
            "it does not come to rest: {:?} {:?} of {}, {} wait",
            self.producer.run("state"),
            self.consumer.run("state"),
            self.offered,
            self.waiting.len()
        );
    }

    fn delivered(&self) -> u64 {
        self.delivered.values().map(|(items, _)| items).sum()
    }
}

fn run(seed: u64, producer: &str, consumer: &str, size: u64) -> Pair {
    let mut pair = Pair::new(seed, producer, consumer);
    for _ in 0..400 {
        match pair.rng.below(40) {
            0 => pair.lose(),
            1..4 => pair.link(),
            4..14 => pair.offer(size),
            14..20 => pair.consume(),
            20 => pair.tick(100),
            _ => {
                pair.deliver();
            }
        }
    }
    pair.settle();
    pair
}

/// Runs a random scenario in which the producer closes midway, and stops being advertised shortly
/// after.
fn run_to_its_end(seed: u64, producer: &str, consumer: &str) -> Pair {
    let mut pair = Pair::new(seed, producer, consumer);
    let (end, hidden) = (pair.rng.below(200), pair.rng.below(40));
    for step in 0..300 {
        if step == end {
            pair.producer.run("close producer 1");
            pair.carry();
        }
        if step == end + hidden {
            pair.consumer.run("peer x");
            pair.carry();
        }
        match pair.rng.below(30) {
            0 => pair.lose(),
            1..6 => pair.link(),
            6..12 if step < end => pair.offer(200),
            12..18 => pair.consume(),
            18 => pair.tick(50),
            _ => {
                pair.deliver();
            }
        }
    }
    pair.settle();
    pair
}

/// STR-09: if the replay buffer covers the items in flight, none is lost or duplicated. The harness
/// checks the sequence numbers.
#[test]
fn str_09_links_are_lost_and_items_are_not() {
    for seed in 0..size::count(300) {
        let pair = run(seed, "", "window=8/1000", 200);
        assert_eq!((pair.delivered(), pair.missed), (pair.offered, [0; 2]), "seed {seed}");
    }
}

/// STR-28: a producer that closes while links are lost delivers what it accepted.
#[test]
fn str_28_links_are_lost_at_the_end_and_items_are_not() {
    for seed in 0..size::count(300) {
        let pair = run_to_its_end(seed, "lag=600s", "window=8/1000");
        assert_eq!((pair.delivered(), pair.missed), (pair.offered, [0; 2]), "seed {seed}");
    }
}

/// STR-09: if the replay buffer is too small, every item is either delivered or reported as missed,
/// at both ends.
#[test]
fn str_09_what_is_missed_is_reported() {
    let mut missed = 0;
    for seed in 0..size::count(300) {
        let pair = run(seed, "tail=4/200", "window=2/100", 60);
        assert_eq!(pair.delivered() + pair.missed[0], pair.offered, "seed {seed}");
        assert_eq!(pair.missed[1], pair.missed[0], "seed {seed}");
        missed += pair.missed[0];
    }
    assert!(missed > size::count(100), "{missed}");
}

/// STR-18: a lossy producer never blocks or disconnects a consumer, and every item is either
/// delivered or reported as missed.
#[test]
fn str_18_a_lossy_stream_accounts_for_everything() {
    let mut missed = 0;
    for seed in 0..size::count(300) {
        let pair = run(seed, "lossy tail=4/200 lag=1ms", "window=2/100", 60);
        assert_eq!(pair.delivered() + pair.missed[0], pair.offered, "seed {seed}");
        assert_eq!(pair.missed[1], pair.missed[0], "seed {seed}");
        let room = pair.producer.room(1);
        assert!(room.0 > 0 && room.1 > 0, "seed {seed}: {room:?}");
        missed += pair.missed[0];
    }
    assert!(missed > size::count(100), "{missed}");
}

/// STR-06: items larger than the window do not stall a stream, even after small ones.
#[test]
fn str_06_no_size_is_stuck() {
    for seed in 0..size::count(300) {
        let pair = run(seed, "lag=600s", "window=8/100", 400);
        assert_eq!(pair.delivered(), pair.offered, "seed {seed}");
    }
}

/// STR-07: a host that only offers while it has a consumer must not get ahead with each outage.
#[test]
fn str_07_outages_during_a_catch_up_lose_nothing() {
    outages_during_a_catch_up(1 << 20);
}

#[test]
fn str_07_outages_that_each_drop_a_whole_window_lose_nothing() {
    outages_during_a_catch_up(usize::MAX);
}

/// `in_flight` is what the transport takes before it notices that nothing is acknowledged.
fn outages_during_a_catch_up(in_flight: usize) {
    let mut pair = Pair::new(1, "", "window=65536/2097152");
    pair.offer(100);
    pair.settle();
    for outage in 0..12 {
        let mut taken = 0;
        for _ in 0..5_000 {
            if let Some((channel, Due::Data(chunk))) = pair.queues.pop(CONSUMER) {
                taken += chunk.len();
                let (_, (_, channel)) = pair.net.route((CONSUMER, channel)).unwrap();
                if taken < in_flight {
                    pair.producer.step(Input::Drained { channel, bytes: chunk.len() as u32 });
                    pair.carry();
                }
            } else if pair.deliver() {
            } else if outage > 0 && taken == 0 {
                pair.tick(100);
            } else if pair.producer.room(1).1 > 0 {
                pair.offer(16_000);
            } else {
                break;
            }
        }
        assert!(taken >= 1 << 20, "{taken} B were sent");
        pair.lose();
        pair.link();
    }
    pair.settle();
    assert_eq!((pair.missed, pair.delivered()), ([0; 2], pair.offered));
}
