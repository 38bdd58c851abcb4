//! Measures what a consumer that never reads costs under full load: memory at both ends, and how
//! long it blocks the other consumers.
//!
//! `cargo test --release --test stress flood:: -- --ignored --nocapture --test-threads 1` sends a million
//! items of 1 KiB and prints the results. It runs once in a single process, and once with separate
//! processes for the producer and the stalled consumer.

#![cfg(unix)]

mod dropped_futures;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod freed_memory;
mod item;
mod many_streams;
#[cfg(target_os = "linux")]
mod memory_limit;
mod producer;
mod resident_memory;
mod shared_budget;
mod snapshots;
mod stalled_consumer;
mod tight_memory;

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use mosaik::{
    __private::driver::quic::SEND_WINDOW,
    discovery::EndpointAddr,
    proto::limits::{BATCH_BYTES, CHANNEL_DEBT, LAG_TIMEOUT, LANE_BYTES, TAIL_BYTES, WINDOW_BYTES},
    *,
};
use mosaik_testkit::{
    alone::in_own_process,
    child_role::answer,
    long_run,
    memory::{Counting, Memory},
    soon,
};

use crate::support::child_role::{self, say};
use item::Item;
use producer::{ProducerNode, ProducerStats};
use stalled_consumer::{Buffered, Received, StalledConsumer};

#[global_allocator]
static HEAP: Counting = Counting;

/// The number of consumers that keep reading.
const READERS: usize = 9;
const MIB: usize = 1024 * 1024;

/// The allowance for other allocations, such as idle links, tasks and tables.
const OTHER_MEMORY: usize = 8 * MIB;
/// The producer's memory bound: its replay buffer and send queue, plus for each consumer the
/// transport's send window, the unsent bytes and one batch.
const PRODUCER: usize = TAIL_BYTES as usize
    + LANE_BYTES
    + BATCH_BYTES as usize
    + (READERS + 1) * (SEND_WINDOW as usize + CHANNEL_DEBT as usize + BATCH_BYTES as usize);
/// What the consumer's transport may hold of data that has arrived out of order.
const RECEIVE_BUFFER: usize = 1_280 * 1024;
/// The consumer's memory bound: its window and the transport's receive buffer.
const CONSUMER: usize = WINDOW_BYTES as usize + RECEIVE_BUFFER + BATCH_BYTES as usize;

/// The parameters of a run: its number of items and the lag timeout.
#[derive(Clone, Copy, Debug)]
struct Flood {
    items: u64,
    lag: Duration,
}

/// A short run for everyday tests.
const SHORT: Flood = Flood { items: 20_000, lag: LAG_TIMEOUT };
const FULL: Flood = Flood { items: 1_000_000, lag: LAG_TIMEOUT };

/// Starts a node on loopback without automatic bootstrap, and connects it to `known`.
async fn node(network: NetworkId, tag: &str, known: Option<EndpointAddr>) -> Network {
    let discovery = discovery::Config::builder().no_auto_bootstrap().with_tags(tag);
    let builder = Network::builder(network).with_addresses([([127, 0, 0, 1], 0).into()]);
    let node = soon(builder.with_discovery(discovery).build()).await.expect("a node");
    if let Some(known) = known {
        soon(node.discovery().sync_with(known)).await.expect("the nodes connect");
    }
    node
}

/// Consumers that read everything, each on a node of its own.
struct Readers(Vec<Network>);

impl Readers {
    async fn open(network: NetworkId, source: &EndpointAddr) -> Self {
        let all = (0..READERS).map(|_| node(network, "reads", Some(source.clone())));
        Self(join_all(all).await)
    }

    /// Makes every consumer read this many items of a stream, and checks their order.
    fn read(&self, stream: &'static str, items: u64) -> impl Future<Output = ()> + use<> {
        let tasks: Vec<_> = self
            .0
            .iter()
            .map(|node| {
                let mut consumer = node.streams().consumer::<Item>().with_stream_id(stream).build();
                tokio::spawn(async move {
                    for n in 0..items {
                        let item = consumer.next().await.expect("an item");
                        assert_eq!(item.0, n, "all, in order, once");
                    }
                    assert_eq!(consumer.missed(), 0);
                    consumer
                })
            })
            .collect();
        async move {
            let all = long_run(try_join_all(tasks));
            drop(all.await.expect("every reader got everything"));
        }
    }
}

/// The measurements of the producer and the stalled consumer.
#[derive(Debug)]
struct Outcome {
    sent: ProducerStats,
    held: Buffered,
    got: Received,
    told: Vec<(u64, u64)>,
}

impl Outcome {
    fn print(&self, flood: &Flood) {
        let Flood { items, lag } = flood;
        println!(
            "{items} items of {} B, {READERS} read, one never does; lag timeout {lag:?}",
            item::BYTES
        );
        let ProducerStats { calm, free, cut_after, stalled, after, .. } = &self.sent;
        println!("  before, nine consumers only   {calm:>9.0} items/s");
        println!("  until the tenth was full      {free:>9.0} items/s");
        println!(
            "  cut off {cut_after:.2} s after the first item; nothing accepted for {stalled:.2} s"
        );
        println!(
            "  after the cut                 {after:>9.0} items/s, {:.2} of before",
            after / calm
        );
        let Received { received, missed, gaps, .. } = &self.got;
        println!("  it got {received} and missed {missed}: {gaps:?}");
    }

    /// Checks that the numbers add up, and that both ends report the same.
    fn check(&self, flood: &Flood) {
        let Received { received, missed, gaps, told, first_run } = &self.got;
        assert_eq!(received + missed, flood.items, "every item arrived or is known as missed");
        let [(first, last)] = gaps[..] else { panic!("one gap, not {gaps:?}") };
        assert_eq!(first, *first_run, "the gap follows the buffered items");
        assert_eq!(last - first + 1, *missed);
        assert_eq!(*told, *gaps, "the consumer's events report the gap");
        assert_eq!(self.told, *gaps, "the producer's events report the gap");
        // The consumer held exactly its window.
        assert_eq!(
            *first_run, self.held.items,
            "the consumer reads its buffered items before the gap"
        );
        assert_eq!(self.held.items, WINDOW_BYTES / item::BYTES as u64);
    }
}

/// Asserts and prints that a process grew within its bound.
fn within(what: &str, growth: usize, bound: usize, after: &str) {
    let mib = |bytes| bytes as f64 / MIB as f64;
    println!("  {what}: grew by {:.1} MiB, bound {:.1} MiB; {after}", mib(growth), mib(bound));
    assert!(growth <= bound, "{what} grew by {growth} B, bound {bound} B");
}

/// Runs the test with all nodes in this process.
async fn in_one_process(flood: Flood) {
    let network = NetworkId::random();
    let mut source = ProducerNode::open(network, flood.lag).await;
    let address = source.address();
    let readers = Readers::open(network, &address).await;
    let mut never = StalledConsumer::open(network, address).await;
    let calm = readers.read(producer::BASELINE, producer::baseline_items(flood.items));
    let all = readers.read(producer::FLOOD, flood.items);
    let (sent, (), ()) = futures::join!(source.run(flood.items), calm, all);
    let held = never.held();
    let got = never.read(flood.items).await;
    let outcome = Outcome { sent, held, got, told: source.gaps() };
    outcome.print(&flood);
    let bound = PRODUCER + (READERS + 1) * CONSUMER + OTHER_MEMORY;
    within("eleven nodes", outcome.sent.growth, bound, &Memory::now().to_string());
    outcome.check(&flood);
}

/// Runs the producer and the stalled consumer in child processes, and the readers in this one.
async fn in_three_processes(flood: Flood) {
    let network = NetworkId::random();
    let words = format!("source {network} {} {}", flood.items, flood.lag.as_millis());
    let mut producer = child_role::start(module_path!(), None, &words).long_run();
    let address: EndpointAddr = answer(&producer, "address");
    let words = format!("never {network} {address}");
    let mut never = child_role::start(module_path!(), None, &words).long_run();
    let readers = Readers::open(network, &address).await;
    let calm = readers.read(producer::BASELINE, producer::baseline_items(flood.items));
    let all = readers.read(producer::FLOOD, flood.items);
    producer.say("run");
    futures::join!(calm, all);
    let sent: ProducerStats = answer(&producer, "sent");
    never.say("held");
    let held: Buffered = answer(&never, "held");
    never.say(&format!("read {}", flood.items));
    let got: Received = answer(&never, "got");
    producer.say("gaps");
    let told = answer(&producer, "gaps");
    let outcome = Outcome { sent, held, got, told };
    outcome.print(&flood);
    let Outcome { sent, held, .. } = &outcome;
    within("the producer's process", sent.growth, PRODUCER + OTHER_MEMORY, &sent.memory);
    within("the stalled consumer's process", held.growth, CONSUMER + OTHER_MEMORY, &held.memory);
    outcome.check(&flood);
}

/// The entry point of this test's child processes.
#[test]
fn role() {
    child_role::run(|runtime, words, told| match *words {
        ["source", network, items, lag] => {
            let (network, items) = (network.into(), items.parse().expect("a number"));
            let lag = Duration::from_millis(lag.parse().expect("milliseconds"));
            let mut source = runtime.block_on(ProducerNode::open(network, lag));
            say("address", source.address());
            for line in told {
                match line.as_str() {
                    "run" => say("sent", runtime.block_on(source.run(items))),
                    _ => say("gaps", source.gaps()),
                }
            }
        }
        ["never", network, address] => {
            let address = address.parse().expect("an address");
            let mut never = runtime.block_on(StalledConsumer::open(network.into(), address));
            for line in told {
                match line.split_once(' ') {
                    Some((_, items)) => {
                        let items = items.parse().expect("a number");
                        say("got", runtime.block_on(never.read(items)));
                    }
                    None => say("held", never.held()),
                }
            }
        }
        _ => panic!("no such role: {words:?}"),
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_never_reads() {
    if !in_own_process(module_path!(), "a_consumer_that_never_reads") {
        return;
    }
    in_one_process(SHORT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_never_reads_in_a_process_of_its_own() {
    in_three_processes(SHORT).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn a_million_items_in_one_process() {
    in_one_process(FULL).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: `cargo xtask long` runs it"]
async fn a_million_items_in_three_processes() {
    in_three_processes(FULL).await;
}
