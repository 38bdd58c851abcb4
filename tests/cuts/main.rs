//! A link that is cut at random moments of a transfer: two hosts made of network namespaces, a
//! process on each, and a route that becomes a black hole and comes back.
//!
//! `cargo test --release --test cuts -- --ignored --nocapture --test-threads 1` cuts it a hundred
//! times in each of two ways and prints what happened; `MOSAIK_SEED=N` repeats a run's schedule.

#![cfg(unix)]

#[path = "../common/mod.rs"]
mod common;
mod consumer;
mod producer;
#[path = "../support/mod.rs"]
mod support;

use std::{
    thread,
    time::{Duration, Instant},
};

use mosaik::{
    discovery::EndpointAddr,
    driver::quic::{IDLE_MAX, KEEP_ALIVE},
    proto::{limits::SILENCE_MAX, rng::Rng},
    *,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use consumer::Found;
use support::{Hosts, Process, role};

/// Limit for steps without a figure of their own: on a busy machine, dials back off.
const PATIENCE: Duration = Duration::from_secs(120);

/// Name of the stream.
const STREAM: &str = "cuts";

/// An item: its number, and a body.
#[derive(Debug, Serialize, Deserialize)]
struct Item {
    number: u64,
    body: Bytes,
}

impl Item {
    /// Makes the item with this number, whose body has between no bytes and more than a packet.
    fn new(number: u64) -> Self {
        let length = number * 7919 % 2048;
        Self { number, body: vec![number as u8; length as usize].into() }
    }

    fn is_whole(&self) -> bool {
        self.body == Self::new(self.number).body
    }
}

/// Direction in which packets are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Producer,
    Consumer,
    Both,
}

/// Length of a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    /// QUIC survives the cut.
    Short,
    /// The link ends: the cut is longer than its idle time, which QUIC counts from its own next keep-alive.
    Link,
    /// The peer is given up, too.
    Peer,
}

impl Cut {
    fn time(self, rng: &mut Rng) -> Duration {
        match self {
            Self::Short => Duration::from_millis(50 + rng.below(350)),
            Self::Link => IDLE_MAX + KEEP_ALIVE + Duration::from_millis(500 + rng.below(1_500)),
            Self::Peer => IDLE_MAX + SILENCE_MAX + Duration::from_millis(3_000 + rng.below(2_000)),
        }
    }
}

/// The seed of a run. It repeats the schedule, but not what the kernel does with it.
fn seed() -> u64 {
    let given = std::env::var("MOSAIK_SEED").ok().and_then(|seed| seed.parse().ok());
    given.unwrap_or_else(|| u64::from(std::process::id()))
}

fn rng(seed: u64, what: &str) -> Rng {
    Rng::new(*Digest::from(seed.to_string().as_str()).as_bytes()).fork(what)
}

/// Draws `cuts` cuts in any order, `long` of them long and `longest` of those very long.
fn schedule(cuts: usize, long: usize, longest: usize, rng: &mut Rng) -> Vec<Cut> {
    let mut all = vec![Cut::Short; cuts];
    all[..long].fill(Cut::Link);
    all[..longest].fill(Cut::Peer);
    rng.shuffle(&mut all);
    all
}

/// Two hosts with a process each.
struct Site {
    hosts: Hosts,
    producer: Process,
    consumer: Process,
    rng: Rng,
}

impl Site {
    /// Starts both processes. With `witness` a second consumer reads too, so that the producer
    /// never waits.
    fn new(hosts: Hosts, witness: bool, seed: u64) -> Self {
        let network = NetworkId::random();
        let words = format!("producer {network} {witness}");
        let producer = Process::start(
            "producer",
            &mut role::command(module_path!(), Some((&hosts, 0)), &words),
        );
        let EndpointAddr { id, addrs } = answer(&producer, "address");
        let here = addrs.into_iter().find(|addr| addr.ip() == hosts.addr(0));
        let words = format!("consumer {network} {id}@{}", here.expect("its address"));
        let consumer = Process::start(
            "consumer",
            &mut role::command(module_path!(), Some((&hosts, 1)), &words),
        );
        Self { hosts, producer, consumer, rng: rng(seed, "cuts") }
    }

    /// Items that have arrived by now.
    fn arrived(&self) -> u64 {
        self.consumer.find("progress", Instant::now() + PATIENCE, progress)
    }

    /// Waits until this many items have arrived.
    fn arrives(&self, items: u64) {
        let what = format!("item {items}");
        self.consumer.find(&what, Instant::now() + PATIENCE, |lines| {
            progress(lines).filter(|arrived| *arrived >= items)
        });
    }

    fn cut(&mut self, cut: Cut) -> Duration {
        thread::sleep(Duration::from_millis(self.rng.below(300)));
        let side = match self.rng.below(3) {
            0 => Side::Producer,
            1 => Side::Consumer,
            _ => Side::Both,
        };
        let ends = [(Side::Producer, 0, 1), (Side::Consumer, 1, 0)];
        let ends =
            ends.map(|(end, from, to)| (side == end || side == Side::Both).then_some((from, to)));
        let time = cut.time(&mut self.rng);
        for (from, to) in ends.into_iter().flatten() {
            self.hosts.swallow(from, to).expect("a route");
        }
        thread::sleep(time);
        for (from, to) in ends.into_iter().flatten() {
            self.hosts.pass(from, to).expect("a route");
        }
        time
    }

    /// Ends the transfer; returns the items sent, the gaps that the producer reported, and the
    /// consumer's findings.
    fn end(&mut self) -> (u64, Vec<(u64, u64)>, Found) {
        self.producer.say("stop");
        let sent: u64 = answer(&self.producer, "sent");
        self.consumer.say(&format!("until {sent}"));
        let found = answer(&self.consumer, "found");
        self.producer.say("gaps");
        (sent, answer(&self.producer, "gaps"), found)
    }
}

fn progress(lines: &[String]) -> Option<u64> {
    lines.iter().rev().find_map(|line| line.strip_prefix("at: ")?.parse().ok())
}

/// Cuts a transfer `count` times, and checks that every lost item is reported.
fn cuts(count: usize, long: usize, longest: usize, witness: bool) {
    let hosts = match Hosts::new(2) {
        Ok(hosts) => hosts,
        Err(reason) => return println!("skipped, no network namespaces here: {reason}"),
    };
    let (seed, start) = (seed(), Instant::now());
    println!("{count} cuts, {long} of them long, MOSAIK_SEED={seed}");
    let mut site = Site::new(hosts, witness, seed);
    site.arrives(1);
    let mut down = Duration::ZERO;
    for cut in schedule(count, long, longest, &mut rng(seed, "schedule")) {
        down += site.cut(cut);
        if cut == Cut::Short {
            continue;
        }
        // The next cut is to hit a running transfer, not an attempt to resume one.
        let arrived = site.arrived();
        site.arrives(arrived + 1);
    }
    let (sent, told, found) = site.end();
    println!("  {:.0?} in all, {down:.0?} of them cut; {sent} items sent", start.elapsed());
    println!("  {found}");
    assert_eq!(found.damaged, 0);
    assert_eq!(found.missing, found.told, "what is missing is what the consumer was told");
    assert_eq!(found.missing, told, "and what the producer was told");
    let missed = found.missing.iter().map(|(first, last)| last - first + 1).sum::<u64>();
    assert_eq!((found.received + missed, found.missed), (sent, missed), "the numbers add up");
    assert!(found.connections > long as u64, "a long cut ends a link");
    assert!(witness || missed == 0, "a producer waits for its only consumer");
    assert!(!witness || missed > 0, "it was not held, so something was missed");
}

fn answer<T: DeserializeOwned>(process: &Process, word: &str) -> T {
    role::answer(process, word, PATIENCE)
}

/// Roles of this test in processes of their own.
#[test]
fn role() {
    role::play(|runtime, words, told| match *words {
        ["producer", network, witness] => {
            runtime.block_on(producer::run(network.into(), witness == "true", told));
        }
        ["consumer", network, known] => {
            let known = known.parse().expect("an address");
            runtime.block_on(consumer::run(network.into(), known, told));
        }
        _ => panic!("no such role: {words:?}"),
    });
}

/// STR-28: the link is lost while the producer's node ends. The consumer comes back for the rest.
#[test]
fn a_cut_at_the_end_loses_nothing() {
    let hosts = match Hosts::new(2) {
        Ok(hosts) => hosts,
        Err(reason) => return println!("skipped, no network namespaces here: {reason}"),
    };
    let mut site = Site::new(hosts, false, seed());
    site.arrives(1_000);
    let ends = [(0, 1), (1, 0)];
    ends.iter().for_each(|(from, to)| site.hosts.swallow(*from, *to).expect("a route"));
    // Some items are on their way into the hole when the last one is accepted.
    thread::sleep(Duration::from_millis(100));
    site.producer.say("stop");
    let sent: u64 = answer(&site.producer, "sent");
    site.producer.say("end");
    thread::sleep(Cut::Link.time(&mut site.rng));
    ends.iter().for_each(|(from, to)| site.hosts.pass(*from, *to).expect("a route"));
    site.consumer.say(&format!("until {sent}"));
    let missed: u64 = answer(&site.producer, "ended");
    let found: Found = answer(&site.consumer, "found");
    assert_eq!((found.received, found.missed, missed), (sent, 0, 0));
    assert!(found.connections > 1, "the cut ended the link");
}

#[test]
fn eight_cuts_lose_nothing() {
    cuts(8, 1, 0, false);
}

#[test]
#[ignore = "the full form: see the top of this file"]
fn a_hundred_cuts_lose_nothing() {
    cuts(100, 12, 2, false);
}

#[test]
#[ignore = "the full form: see the top of this file"]
fn a_hundred_cuts_with_a_witness_lose_what_is_told() {
    cuts(100, 12, 2, true);
}
