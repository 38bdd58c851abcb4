//! Publishing and round trips between two processes, which are started for each measurement.
//!
//! | row | what is measured |
//! |---|---|
//! | `peers/pubsub/SIZE/1:N` | one publisher sends as fast as it may: items per second that each of `N` subscribers gets |
//! | `peers/roundtrip/p50`, `/p99` | 64 bytes that the other process sends back, one at a time; a lower ratio is better |
//!
//! Each process has tokio's default workers. Subscribers share a process, each with a node or connection of its own, and own
//! the bytes that they get. mosaik and iroh encrypt, zenoh and NATS do not; NATS has its server as a third process.

mod iroh;
mod nats;
mod ours;
mod zenoh;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use bytes::Bytes;

use crate::{
    Count, Options,
    child::{self, Child},
    nats::Server,
    rate,
};

/// The argument that makes this program one end of a measurement.
pub(crate) const END: &str = "--end";

/// A node, session or connection of one of the systems.
trait System: Sized + Send + 'static {
    /// The first end, and the address under which others reach it.
    async fn listen(server: &str) -> Result<(Self, String)>;
    async fn connect(address: &str) -> Result<Self>;
    /// Publishes the item again and again.
    fn publish(self, item: Bytes, subscribers: usize) -> impl Future<Output = Result<()>> + Send;
    /// Calls `got` with the length of each item.
    fn subscribe(
        self,
        got: impl Fn(usize) + Send + Sync + 'static,
    ) -> impl Future<Output = Result<()>> + Send;
    /// Sends back what `ping` sends.
    fn echo(self) -> impl Future<Output = Result<()>> + Send;
    fn ping(self, item: Bytes, trips: &mut Trips) -> impl Future<Output = Result<()>> + Send;
}

pub(crate) fn compare(options: &Options) -> Result<()> {
    let mut systems = vec!["mosaik", "iroh", "zenoh"];
    match Server::start() {
        Ok(_) => systems.push("nats"),
        Err(why) => println!("# without NATS: {why}"),
    }
    for subscribers in [1, 4] {
        for (name, size) in [("32B", 32), ("1KiB", 1 << 10), ("64KiB", 64 << 10)] {
            let row = format!("peers/pubsub/{name}/1:{subscribers}");
            options.compare(&[row], "items/s", &systems, |system| {
                measure(system, ["publish", "subscribe"], size, subscribers, options.time)
            })?;
        }
    }
    let rows = ["p50", "p99"].map(|what| format!("peers/roundtrip/{what}"));
    options.compare(&rows, "us", &systems, |system| {
        measure(system, ["echo", "ping"], 64, 1, options.time)
    })
}

/// Starts the end that listens and then the one that measures, and returns the figures of the latter.
fn measure(
    system: &str,
    roles: [&str; 2],
    size: usize,
    subscribers: usize,
    time: Duration,
) -> Result<Vec<f64>> {
    let server = (system == "nats").then(Server::start).transpose()?;
    let [size, subscribers, millis] =
        [size, subscribers, time.as_millis() as usize].map(|number| number.to_string());
    let start = |role, address: &str| {
        Child::start(&[END, system, role, address, &size, &subscribers, &millis])
    };
    let mut first = start(roles[0], server.as_ref().map_or("", |server| &server.address))?;
    let mut second = start(roles[1], &first.line()?)?;
    second.line()?.split(' ').map(|figure| Ok(figure.parse()?)).collect()
}

/// Runs one end with the arguments that [`measure`] gave it.
#[tokio::main]
pub(crate) async fn end(args: &[String]) -> Result<()> {
    child::end_with_parent();
    match args.split_first().map(|(system, args)| (system.as_str(), args)) {
        Some(("mosaik", args)) => play::<mosaik::Network>(args).await,
        Some(("iroh", args)) => play::<iroh::Iroh>(args).await,
        Some(("zenoh", args)) => play::<::zenoh::Session>(args).await,
        Some(("nats", args)) => play::<async_nats::Client>(args).await,
        _ => anyhow::bail!("{END} needs the name of a system"),
    }
}

async fn play<S: System>(args: &[String]) -> Result<()> {
    let [role, address, size, subscribers, millis] = args else {
        anyhow::bail!("{END} needs a role, an address, a size, subscribers and milliseconds");
    };
    let (size, subscribers): (usize, usize) = (size.parse()?, subscribers.parse()?);
    let (item, time) = (Bytes::from(vec![7; size]), Duration::from_millis(millis.parse()?));
    // Work is spawned: the main thread is no worker, and every wake-up of it would cross threads.
    match role.as_str() {
        "subscribe" => {
            let counts: Vec<Arc<Count>> = (0..subscribers).map(|_| Arc::default()).collect();
            for count in counts.clone() {
                tokio::spawn(S::connect(address).await?.subscribe(move |length| {
                    assert_eq!(length, size);
                    count.add();
                }));
            }
            println!("{}", rate(&counts, time).await? / subscribers as f64);
        }
        "ping" => {
            let (system, mut trips) =
                (S::connect(address).await?, Trips { time, starts: Vec::new() });
            let run = async move { system.ping(item, &mut trips).await.map(|()| trips) };
            let trips = tokio::spawn(run).await??;
            println!("{} {}", trips.percentile(50), trips.percentile(99));
        }
        role => {
            let (system, address) = S::listen(address).await?;
            println!("{address}");
            // These fail when the other end is done; it is the other end that notices if they fail before.
            match role {
                "echo" => tokio::spawn(system.echo()),
                _ => tokio::spawn(system.publish(item, subscribers)),
            };
        }
    }
    std::future::pending().await
}

/// Round trips that follow each other. The first quarter only warms up.
struct Trips {
    time: Duration,
    starts: Vec<Instant>,
}

impl Trips {
    /// Ends the trip that was under way. True if another is to begin.
    fn another(&mut self) -> bool {
        let now = Instant::now();
        self.starts.push(now);
        now - self.starts[0] < self.time * 4 / 3
    }

    /// A percentile in microseconds.
    fn percentile(&self, percent: usize) -> f64 {
        let warm = &self.starts[self.starts.len() / 4..];
        let mut trips: Vec<_> = warm.windows(2).map(|pair| pair[1] - pair[0]).collect();
        trips.sort_unstable();
        trips[trips.len() * percent / 100].as_secs_f64() * 1e6
    }
}
