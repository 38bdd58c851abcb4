//! Monitors the load, memory and network traffic of every host that runs this program.
//!
//! Processes on one host find each other. For several hosts, set `MOSAIK_SECRET_FILE` on all
//! (`mosaik secret generate`), and pass the address of one process to the others:
//!
//! ```text
//! cargo run --example hostwatch -- --name alpha
//! cargo run --example hostwatch -- --name beta --bootstrap <the address that alpha prints>
//! ```
//!
//! With `--data-dir data/alpha` or `--secret TEXT` it keeps its peer id across restarts.
//!
//! With `--runtime smol` it runs on smol instead of tokio; the two can be mixed.
//!
//! `mosaik top` shows all the processes.

mod reading;
mod runtimes;
mod table;

use std::{error::Error, io, path::PathBuf, pin::pin, time::Instant};

use clap::Parser;
use futures::{Stream, StreamExt};
use mosaik::{
    Digest, Inspection,
    discovery::{Config, EndpointAddr, Event, RecvError},
    driver::{Launch, Network, NetworkOn},
    prelude::*,
};

use crate::{reading::Reading, runtimes::Runtime, table::HostTable};

stream!(
    /// The stream on which every host publishes one reading per second.
    Readings = Reading,
    "hostwatch"
);

/// Watches all hosts on which this program runs.
#[derive(Parser)]
struct Args {
    /// Name of this host in the table
    #[arg(long, default_value_t = reading::name())]
    name: String,
    /// The name of the network; only hosts in the same network see each other
    #[arg(long, default_value = "hostwatch")]
    network: String,
    /// A seed peer; may be repeated. Not needed on the same host
    #[arg(long, value_name = "PEER[@ADDR]")]
    bootstrap: Vec<EndpointAddr>,
    /// The data directory, which keeps the peer id stable across restarts
    #[arg(long, value_name = "PATH")]
    data_dir: Option<PathBuf>,
    /// Derive the peer's key from this text: the same text gives the same peer
    #[arg(long, value_name = "TEXT")]
    secret: Option<String>,
    /// Runtime to run on
    #[arg(long, value_enum, default_value_t = Runtime::Tokio)]
    runtime: Runtime,
    /// Stop after this many seconds
    #[arg(long = "for", value_name = "SECONDS")]
    seconds: Option<u64>,
    /// Print a JSON object for every event instead of a table
    #[arg(long)]
    json: bool,
}

fn main() -> Result<(), Box<dyn Error>> {
    let logs = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(logs).with_writer(io::stderr).init();
    let args = Args::parse();
    match args.runtime {
        Runtime::Tokio => runtimes::tokio(args),
        Runtime::Smol => runtimes::smol(args),
    }
}

/// Runs a node on any runtime, until `stop` resolves.
async fn run<L: Launch>(
    args: Args,
    seconds: impl Stream<Item = ()>,
    stop: impl Future<Output = io::Result<()>>,
) -> Result<(), Box<dyn Error>> {
    let inspection = Inspection::anybody().named(&args.name);
    let mut network = NetworkOn::<L>::builder(&args.network)
        .with_discovery(Config::builder().with_local_discovery(true))
        .with_inspection(inspection.with_labels([&args.network, "hostwatch"]))
        .with_bootstrap(args.bootstrap.clone());
    if let Some(dir) = &args.data_dir {
        network = network.with_data_dir(dir);
    }
    if let Some(secret) = &args.secret {
        network = network.with_secret_key(Digest::from(secret.as_str()));
    }
    let network = network.build().await?;
    let EndpointAddr { id, addrs } = network.local().addr();
    eprintln!("{} is {id} in the network {:?}", args.name, args.network);
    addrs.iter().for_each(|addr| eprintln!("--bootstrap {id}@{addr}"));

    let result = watch(&network, args, seconds, stop).await;
    network.shutdown().await;
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

/// Publishes our readings and shows those of all hosts, until `stop` resolves.
async fn watch(
    network: &Network,
    args: Args,
    seconds: impl Stream<Item = ()>,
    stop: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let (me, discovery) = (network.local().id(), network.discovery());
    let mut events = discovery.events();
    let mut readings = Readings::consumer(network);
    let producer = Readings::producer(network);

    let mut board = HostTable::new(args.json);
    let started = Instant::now();
    let (mut seconds, mut stop) = (pin!(seconds), pin!(stop));
    loop {
        // `select!` works without a tokio runtime.
        tokio::select! {
            biased;
            result = &mut stop => return result,
            event = events.recv() => {
                let gone = match event {
                    Ok(Event::PeerDeparted(peer)) => Some(peer),
                    Err(RecvError::Closed) => return Ok(()),
                    // The catalog below also reflects any events that were missed.
                    _ => None,
                };
                let there = discovery.catalog();
                board.retain(|peer| Some(*peer) != gone && there.get(peer).is_some())?;
            }
            _ = seconds.next() => {
                let reading = Reading::take(me, args.name.clone(), started.elapsed());
                board.reading(reading.clone())?;
                board.draw()?;
                // This fails while there is no consumer, and the reading is then dropped.
                let _ = producer.try_send(reading);
            }
            Some(reading) = readings.next() => {
                // A reading may arrive after its host has left.
                if reading.peer != me && discovery.catalog().get(&reading.peer).is_some() {
                    board.reading(reading)?;
                }
            }
        }
    }
}
