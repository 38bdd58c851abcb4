//! mosaik beside the systems that its users know, in one run, over loopback.
//!
//! `cargo bench --manifest-path benches/peers/Cargo.toml [-- [--rounds N] [--seconds S] filter…]`
//!
//! | rows | beside | described in |
//! |---|---|---|
//! | `peers/pubsub`, `peers/roundtrip` | iroh, zenoh, NATS | `pubsub.rs` |
//! | `peers/groups` | openraft | `groups.rs` |
//! | `calls` | tonic, NATS | `calls.rs` |
//!
//! Systems take turns, in an order that changes with each round; a row shows the median of each. Versions are those of
//! `Cargo.lock`. NATS is left out where `nats-server` is not on the path.

mod calls;
#[path = "../support/child.rs"]
mod child;
mod groups;
mod grpc;
mod nats;
mod pubsub;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::Result;
use bytes::Bytes;
use mosaik::{Network, NetworkId, discovery::Config};

/// Any port of loopback.
const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

struct Options {
    rounds: usize,
    time: Duration,
    filters: Vec<String>,
}

impl Options {
    fn wants(&self, row: &str) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|filter| row.contains(filter))
    }

    /// Prints the rows that one measurement has a figure for each of. The first of `systems` is ours.
    fn compare(
        &self,
        rows: &[String],
        unit: &str,
        systems: &[&str],
        measure: impl Fn(&str) -> Result<Vec<f64>>,
    ) -> Result<()> {
        if !rows.iter().any(|row| self.wants(row)) {
            return Ok(());
        }
        let mut figures = vec![Vec::new(); systems.len()];
        for round in 0..self.rounds {
            for place in 0..systems.len() {
                let at = (round + place) % systems.len();
                figures[at].push(measure(systems[at])?);
            }
        }
        let digits = usize::from(unit == "us");
        for (at, row) in rows.iter().enumerate() {
            let median = |rounds: &[Vec<f64>]| {
                middle(rounds.iter().map(|round| round[at]).collect()).unwrap_or_default()
            };
            for (peer, rounds) in systems.iter().zip(&figures).skip(1) {
                let (ours, theirs) = (median(&figures[0]), median(rounds));
                println!(
                    "RESULT name={row} ours={ours:.digits$} peer={peer} theirs={theirs:.digits$} ratio={:.3} unit={unit}",
                    ours / theirs
                );
            }
        }
        Ok(())
    }
}

fn main() -> Result<()> {
    let mut options = Options { rounds: 3, time: Duration::from_secs(1), filters: Vec::new() };
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let mut value = || args.next().unwrap_or_default();
        match arg.as_str() {
            "--bench" => {}
            "--rounds" => options.rounds = value().parse()?,
            "--seconds" => options.time = Duration::try_from_secs_f64(value().parse()?)?,
            pubsub::END => return pubsub::end(&args.collect::<Vec<_>>()),
            flag if flag.starts_with("--") => {
                anyhow::bail!(
                    "{flag} is unknown; there are --rounds N, --seconds S and names of rows"
                )
            }
            _ => options.filters.push(arg),
        }
    }
    pubsub::compare(&options)?;
    groups::compare(&options)?;
    if options.wants("calls/1") || options.wants("calls/64") {
        calls::compare(&options)?;
    }
    Ok(())
}

/// A node on loopback that looks for nobody.
async fn node() -> Result<Network> {
    let builder =
        Network::builder(NetworkId::from("mosaik.bench.peers")).with_addresses([LOOPBACK]);
    Ok(builder
        .with_mdns(false)
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await?)
}

fn middle(mut all: Vec<f64>) -> Option<f64> {
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied()
}

/// The operations of one task, on a cache line of their own.
#[derive(Default)]
#[repr(align(64))]
struct Count(AtomicU64);

impl Count {
    fn add(&self) {
        self.0.store(self.0.load(Relaxed) + 1, Relaxed);
    }
}

/// Operations per second of all tasks, once each has begun and they are warm.
async fn rate(counts: &[Arc<Count>], time: Duration) -> Result<f64> {
    let each = || counts.iter().map(|count| count.0.load(Relaxed));
    let begun = Instant::now();
    while each().any(|count| count == 0) {
        anyhow::ensure!(begun.elapsed() < Duration::from_secs(20), "a task gets nothing done");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    tokio::time::sleep(time / 3).await;
    let (start, before) = (Instant::now(), each().sum::<u64>());
    tokio::time::sleep(time).await;
    Ok((each().sum::<u64>() - before) as f64 / start.elapsed().as_secs_f64())
}

/// Something that can be called.
trait Echo: Send + Sync {
    fn call(&self, argument: Bytes) -> Answer<'_>;
}

type Answer<'a> = Pin<Box<dyn Future<Output = Result<Bytes>> + Send + 'a>>;
