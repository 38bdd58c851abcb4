//! Tests a stream across random network outages (cuts). Two processes run in separate network
//! namespaces, and the route between them is blackholed and restored.
//!
//! `cargo test --release --test stress cuts:: -- --ignored --nocapture --test-threads 1` runs two variants
//! with a hundred outages each and prints the results. `MOSAIK_SEED=N` repeats a run's schedule.

#![cfg(unix)]

mod consumer;
mod producer;

use std::{
    thread,
    time::{Duration, Instant},
};

use mosaik::{
    __private::driver::quic::{IDLE_MAX, KEEP_ALIVE},
    discovery::EndpointAddr,
    proto::{limits::SILENCE_MAX, rng::Rng},
    *,
};
use mosaik_testkit::{Process, child_role::answer, size::pick};
use serde::{Deserialize, Serialize};

use crate::support::{Hosts, child_role, hosts};
use consumer::ConsumerReport;

/// Name of the stream.
const STREAM: &str = "cuts";

/// A stream item with a sequence number and a verifiable body.
#[derive(Debug, Serialize, Deserialize)]
struct Item {
    number: u64,
    body: Bytes,
}

impl Item {
    /// Creates the item with this number. Body sizes range from empty to more than one packet.
    fn new(number: u64) -> Self {
        let length = number * 7919 % 2048;
        Self { number, body: vec![number as u8; length as usize].into() }
    }

    fn is_intact(&self) -> bool {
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

/// The duration of an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outage {
    /// The QUIC connection survives the outage.
    Short,
    /// The link times out: the outage exceeds the idle timeout plus one keep-alive interval.
    Link,
    /// The link times out, and discovery also declares the peer dead.
    Peer,
}

impl Outage {
    fn time(self, rng: &mut Rng) -> Duration {
        match self {
            Self::Short => Duration::from_millis(50 + rng.below(350)),
            Self::Link => IDLE_MAX + KEEP_ALIVE + Duration::from_millis(500 + rng.below(1_500)),
            Self::Peer => IDLE_MAX + SILENCE_MAX + Duration::from_millis(3_000 + rng.below(2_000)),
        }
    }
}

/// Returns the run's seed, which determines the outages but not the kernel's timing.
fn seed() -> u64 {
    let given = std::env::var("MOSAIK_SEED").ok().and_then(|seed| seed.parse().ok());
    given.unwrap_or_else(|| pick(1, u64::from(std::process::id())))
}

fn rng(seed: u64, what: &str) -> Rng {
    Rng::new(*Digest::from(seed.to_string().as_str()).as_bytes()).fork(what)
}

/// Returns `cuts` outages in random order. `long` of them end the link, and `longest` of those also
/// lose the peer.
fn schedule(cuts: usize, long: usize, longest: usize, rng: &mut Rng) -> Vec<Outage> {
    let mut all = vec![Outage::Short; cuts];
    all[..long].fill(Outage::Link);
    all[..longest].fill(Outage::Peer);
    rng.shuffle(&mut all);
    all
}

/// The producer and consumer processes, each in its own network namespace.
struct Endpoints {
    hosts: Hosts,
    producer: Process,
    consumer: Process,
    rng: Rng,
    /// The long outages in which the producer and the consumer received nothing, so that their end
    /// timed out. The other end may see the link replaced, without a new event (REACH-16).
    timeouts: [u64; 2],
}

impl Endpoints {
    /// Starts both processes. With `witness` a second consumer reads too, so that the producer
    /// never waits.
    fn new(hosts: Hosts, witness: bool, seed: u64) -> Self {
        let network = NetworkId::random();
        let words = format!("producer {network} {witness}");
        let producer = child_role::start(module_path!(), Some((&hosts, 0)), &words);
        let EndpointAddr { id, addrs } = answer(&producer, "address");
        let here = addrs.into_iter().find(|addr| addr.ip() == hosts.addr(0));
        let words = format!("consumer {network} {id}@{}", here.expect("its address"));
        let consumer = child_role::start(module_path!(), Some((&hosts, 1)), &words);
        Self { hosts, producer, consumer, rng: rng(seed, "cuts"), timeouts: [0; 2] }
    }

    /// Returns the number of items that the consumer has received so far.
    fn arrived(&self) -> u64 {
        self.consumer.find("progress", progress)
    }

    /// Waits until this many items have arrived.
    fn wait_for_items(&self, items: u64) {
        let what = format!("item {items}");
        self.consumer.find(&what, |lines| progress(lines).filter(|arrived| *arrived >= items));
    }

    fn cut(&mut self, cut: Outage) -> Duration {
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
            self.timeouts[usize::from(to)] += u64::from(cut != Outage::Short);
        }
        thread::sleep(time);
        for (from, to) in ends.into_iter().flatten() {
            self.hosts.pass(from, to).expect("a route");
        }
        time
    }

    /// Ends the transfer; returns the items sent, the gaps that the producer reported, and the
    /// consumer's findings.
    fn end(&mut self) -> (u64, Vec<(u64, u64)>, ConsumerReport) {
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
    let Some(hosts) = hosts(2) else { return };
    let (seed, start) = (seed(), Instant::now());
    println!("{count} cuts, {long} of them long, MOSAIK_SEED={seed}");
    let mut site = Endpoints::new(hosts, witness, seed);
    site.wait_for_items(1);
    let mut down = Duration::ZERO;
    for cut in schedule(count, long, longest, &mut rng(seed, "schedule")) {
        down += site.cut(cut);
        if cut == Outage::Short {
            continue;
        }
        // The next outage should hit a running transfer, not a reconnection attempt.
        let arrived = site.arrived();
        site.wait_for_items(arrived + 1);
    }
    let (sent, told, found) = site.end();
    println!("  {:.0?} in all, {down:.0?} of them cut; {sent} items sent", start.elapsed());
    println!("  {found}");
    assert_eq!(found.damaged, 0);
    assert_eq!(found.missing, joined(&found.told), "the gap events match the missing items");
    assert_eq!(found.told, without_superseded(&told), "both ends report the same gaps");
    let missed = found.missing.iter().map(|(first, last)| last - first + 1).sum::<u64>();
    assert_eq!((found.received + missed, found.missed), (sent, missed), "the numbers add up");
    let reconnects = [answer(&site.producer, "reconnects"), found.connections - 1];
    for (reconnects, timeouts) in reconnects.into_iter().zip(site.timeouts) {
        assert!(reconnects >= timeouts, "{reconnects} reconnects after {timeouts} long outages");
    }
    assert!(witness || missed == 0, "a producer waits for its only consumer");
    assert!(!witness || missed > 0, "the producer kept sending, so items were missed");
}

/// Joins adjacent gaps, which arise if the link is lost again before an item has arrived.
fn joined(gaps: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let runs = gaps.chunk_by(|before, after| before.1 + 1 == after.0);
    runs.map(|run| (run[0].0, run[run.len() - 1].1)).collect()
}

/// STR-09: removes the gaps that a later one includes. The link was lost before the consumer had
/// learned of them, so it resumed from its old position.
fn without_superseded(gaps: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut latest = Vec::new();
    for &(first, last) in gaps {
        latest.retain(|&(from, to)| from < first || to > last);
        latest.push((first, last));
    }
    latest
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, told| match *words {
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

/// STR-28: the link is lost while the producer's node shuts down. The consumer reconnects and
/// receives the rest.
#[test]
fn an_outage_during_shutdown_loses_nothing() {
    let Some(hosts) = hosts(2) else { return };
    let mut site = Endpoints::new(hosts, false, seed());
    site.wait_for_items(1_000);
    site.producer.say("pause");
    site.wait_for_items(answer(&site.producer, "paused"));
    let ends = [(0, 1), (1, 0)];
    ends.iter().for_each(|(from, to)| site.hosts.swallow(*from, *to).expect("a route"));
    // The network drops the last items.
    site.producer.say("continue");
    let sent: u64 = answer(&site.producer, "sent");
    site.producer.say("end");
    thread::sleep(Outage::Link.time(&mut site.rng));
    ends.iter().for_each(|(from, to)| site.hosts.pass(*from, *to).expect("a route"));
    site.consumer.say(&format!("until {sent}"));
    let missed: u64 = answer(&site.producer, "ended");
    let found: ConsumerReport = answer(&site.consumer, "found");
    assert_eq!((found.received, found.missed, missed), (sent, 0, 0));
    assert!(found.connections > 1, "the outage closed the link");
}

#[test]
fn eight_outages_lose_nothing() {
    cuts(8, 1, 0, false);
}

#[test]
#[ignore = "long: `cargo xtask long` runs it"]
fn a_hundred_outages_lose_nothing() {
    cuts(100, 12, 2, false);
}

#[test]
#[ignore = "long: `cargo xtask long` runs it"]
fn a_hundred_outages_with_a_second_consumer_report_every_gap() {
    cuts(100, 12, 2, true);
}
