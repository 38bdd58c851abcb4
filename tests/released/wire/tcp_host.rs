//! One host of the TCP scenarios. Its input is `IP [SEED]`, and then `send` or `receive` per line.

use std::{
    io::BufRead,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use mosaik::{
    Bytes,
    driver::{NetworkOn, book::Books},
    network::Way,
    proto::limits::BULK_WINDOW,
    streams::Consumer,
};
use tokio::time::timeout;

use crate::{Failure, TIMEOUT, services::until, slow_clock::SlowClock};

/// Bulk data uses TCP only above a rate and below a round-trip time, which load must not decide.
type Network = NetworkOn<SlowClock>;

/// A number and its [`payload`], or `None` at the end.
type Item = Option<(u64, Bytes)>;

/// The items that are sent over a TCP link.
const ITEMS: u64 = 100;

#[tokio::main]
pub async fn run(usage: &str) -> Result<(), Failure> {
    let is_bulk = usage == "tcp-bulk";
    let counters = BulkCounters::default();
    metrics::set_global_recorder(counters.clone())?;
    println!("started");
    let mut lines = std::io::stdin().lock().lines();
    let network = start(&lines.next().ok_or("no address")??, is_bulk).await?;
    let producer = network.streams().produce::<Item>();
    let mut consumer = network.streams().consume::<Item>();
    let send = async || {
        producer.when().subscribed().await;
        let mut has_used_tcp = counters.watch();
        let mut sent = 0;
        while if is_bulk { !has_used_tcp() } else { sent < ITEMS } {
            producer.send(Some((sent, payload(sent)))).await?;
            sent += 1;
        }
        producer.send(None).await?;
        if !is_bulk {
            until(|| network.reachability().links.values().eq([&Way::Tcp])).await;
        }
        Ok::<_, Failure>(sent)
    };
    for line in lines {
        let line = line?;
        let items = match &*line {
            "send" => timeout(*TIMEOUT, send()).await,
            _ => timeout(*TIMEOUT, receive(&mut consumer)).await,
        };
        println!("{}", items.map_err(|_| format!("{line} timed out: {counters:?}"))??);
    }
    Ok(())
}

/// Starts the node, and prints the seed through which the other host reaches it.
async fn start(line: &str, is_bulk: bool) -> Result<Network, Failure> {
    let mut words = line.split(' ');
    let ip: IpAddr = words.next().ok_or("no address")?.parse()?;
    // The other host cannot reach a UDP socket on loopback, as if UDP were blocked.
    let udp = if is_bulk { ip } else { Ipv4Addr::LOCALHOST.into() };
    let builder = Network::builder("tcp")
        .with_open_access()
        .with_books(Books::isolated())
        .with_addresses([SocketAddr::new(udp, 0)]);
    let builder = match words.next() {
        Some(seed) => builder.with_bootstrap(seed.to_owned()),
        // For bulk data too, so that each version sends with and without a TCP address (TCP-37).
        None => builder.with_tcp_address(SocketAddr::new(ip, 0)),
    };
    let network = builder.build().await?;
    match network.reachability().tcp.first().filter(|_| !is_bulk) {
        Some(address) => println!("tcp://{address}"),
        None => println!("{}", network.local().addr()),
    }
    Ok(network)
}

async fn receive(consumer: &mut Consumer<Item>) -> Result<u64, Failure> {
    let mut received = 0;
    while let Some((number, bytes)) = consumer.next().await.ok_or("the consumer ended")? {
        assert_eq!(number, received);
        assert!(bytes == payload(number), "item {number} is damaged");
        received += 1;
    }
    Ok(received)
}

fn payload(number: u64) -> Bytes {
    number.to_le_bytes().repeat(8_000).into()
}

/// Records the node's two metrics of bulk data over TCP.
#[derive(Clone, Debug, Default)]
struct BulkCounters {
    bytes: Arc<AtomicU64>,
    failures: Arc<AtomicU64>,
}

impl BulkCounters {
    /// Returns a predicate that holds once several windows were sent without a failure, so that the
    /// peer has read and acknowledged records. Arrival alone proves nothing: a sender whose peer
    /// cannot read the records repeats them over UDP.
    fn watch(&self) -> impl FnMut() -> bool {
        let mut known_failures = 0;
        let mut start = 0;
        move || {
            let bytes = self.bytes.load(Relaxed);
            let failures = self.failures.load(Relaxed);
            if failures != known_failures {
                known_failures = failures;
                start = bytes;
            }
            bytes - start > 3 * BULK_WINDOW as u64
        }
    }
}

impl Recorder for BulkCounters {
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match key.name() {
            "mosaik.links.bulk.bytes" => Counter::from_arc(self.bytes.clone()),
            "mosaik.links.bulk.failures" => Counter::from_arc(self.failures.clone()),
            _ => Counter::noop(),
        }
    }
    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }
    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}
