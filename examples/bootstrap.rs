//! A seed node, and nodes that join through its host and port. `mosaik node` is a ready-made seed
//! node.
//!
//! ```text
//! cargo run --example bootstrap                            # the seed, on UDP port 4400
//! cargo run --example bootstrap -- --join localhost:4400   # in other terminals
//! ```
//!
//! Only joining nodes need the seed. Connected nodes keep working without it.
//!
//! For other hosts, give all of them the same `MOSAIK_SECRET_FILE` (`mosaik secret generate`), and
//! the seed `--listen 0.0.0.0:4400`. With the feature `dht`, they then need no address: they find the
//! seed in the Mainline DHT, by the network's name and secret.
//!
//! ```text
//! cargo run --example bootstrap --features dht -- --dht public --listen 0.0.0.0:4400   # on a public host
//! cargo run --example bootstrap --features dht -- --dht public --join                  # on other hosts
//! ```

use std::{net::SocketAddr, path::PathBuf};

use clap::Parser;
use mosaik::{
    discovery::{Config, Event, RecvError},
    prelude::*,
};

/// Runs a seed node, or a node that joins through one.
#[derive(Parser)]
struct Args {
    /// Join the network, through this seed node or else by searching; if omitted, this node is the seed
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<Option<String>>,
    /// Announce this node and search for others in a DHT: `public`, or a node of a private one
    #[cfg(feature = "dht")]
    #[arg(long, value_name = "public|HOST:PORT")]
    dht: Option<String>,
    /// The name of the network to join
    #[arg(long, default_value = "bootstrap")]
    network: String,
    /// The address on which the seed node listens; any but loopback needs a secret
    #[arg(long, default_value = "127.0.0.1:4400")]
    listen: SocketAddr,
    /// The directory that stores the seed node's key, which determines its id
    #[arg(long, default_value = "data/bootstrap")]
    data_dir: PathBuf,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let builder = Network::builder(&args.network);
    let builder = match &args.join {
        Some(Some(seed)) => builder.with_bootstrap(seed),
        Some(None) => builder.with_discovery(Config::builder().with_local_discovery(true)),
        // Any node with a well-known port can be a seed.
        None => builder.with_addresses(args.listen).with_data_dir(args.data_dir),
    };
    #[cfg(feature = "dht")]
    let builder = match args.dht.as_deref() {
        Some("public") => builder.with_dht(mosaik::Dht::public()),
        Some(node) => builder.with_dht(mosaik::Dht::at([node])),
        None => builder,
    };
    let network = builder.build().await?;
    let mut events = network.discovery().events();
    println!("this is {}", network.local().id());
    network
        .local()
        .addr()
        .addrs
        .iter()
        .for_each(|addr| println!("other nodes can pass --join {addr}"));

    let mut stop = mosaik::stop_signal();
    loop {
        tokio::select! {
            result = &mut stop => break result?,
            event = events.recv() => match event {
                Ok(Event::PeerDiscovered(peer)) => println!("discovered {}", peer.id()),
                Ok(Event::PeerDeparted(peer)) => println!("{peer} has left"),
                Err(RecvError::Closed) => break,
                _ => {}
            },
        }
    }
    network.shutdown().await;
    Ok(())
}
