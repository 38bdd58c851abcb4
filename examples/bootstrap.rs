//! A meeting point, and nodes that know nothing but its host and port. `mosaik node` is such a meeting point, ready made.
//!
//! ```text
//! cargo run --example bootstrap                            # the meeting point, at UDP port 4400
//! cargo run --example bootstrap -- --join localhost:4400   # in other terminals, or on other hosts
//! ```
//!
//! Nodes that have met go on without the meeting point; only newcomers need it.

use std::{net::SocketAddr, path::PathBuf, pin::pin};

use clap::Parser;
use mosaik::{
    discovery::{Event, RecvError},
    *,
};

/// Runs a meeting point, or a node that begins with one.
#[derive(Parser)]
struct Args {
    /// The meeting point to begin with; without it this node is one
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    /// Only nodes in the same network meet
    #[arg(long, default_value = "bootstrap")]
    network: String,
    /// The address at which the meeting point listens
    #[arg(long, default_value = "0.0.0.0:4400")]
    listen: SocketAddr,
    /// The directory that keeps the meeting point's key, and so its id
    #[arg(long, default_value = "data/bootstrap")]
    data_dir: PathBuf,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let builder = Network::builder(&args.network);
    let builder = match &args.join {
        Some(point) => builder.with_bootstrap(point),
        // Any node is a meeting point if others know its port.
        None => builder.with_addresses(args.listen).with_data_dir(args.data_dir),
    };
    let network = builder.build().await?;
    let mut events = network.discovery().events();
    println!("this is {}", network.local().id());
    network.local().addr().addrs.iter().for_each(|addr| println!("others may --join {addr}"));

    let mut stop = pin!(tokio::signal::ctrl_c());
    loop {
        tokio::select! {
            _ = &mut stop => break,
            event = events.recv() => match event {
                Ok(Event::PeerDiscovered(peer)) => println!("met {}", peer.id()),
                Ok(Event::PeerDeparted(peer)) => println!("{peer} has left"),
                Err(RecvError::Closed) => break,
                _ => {}
            },
        }
    }
    network.shutdown().await;
    Ok(())
}
