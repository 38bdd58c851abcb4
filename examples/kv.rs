//! The service of the tutorial: a replicated map that the CLI reads and writes.
//!
//! ```sh
//! cargo run --example kv --features json,prometheus -- serve data/a
//! mosaik put stock apples '{"cents":120,"count":3}'    # in a second terminal
//! ```
//!
//! On several hosts, set `MOSAIK_SECRET_FILE=network.secret MOSAIK_BOOTSTRAP=a,b,c`, and open port 4400 for UDP and TCP.
//! `docs/operations/checklist.md` has the other settings for production.

use mosaik::{
    json::{Api, Audience},
    prelude::*,
};
use std::{env, io};

// Stored as `Cbor<Item>`, with the names of its fields, so that it can gain fields later.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Item {
    cents: u64,
    count: u32,
}

// The service. It gets its node and its stop signal from outside, so a test can run it too.
async fn serve(network: Network, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    // All servers that open "stock" replicate it. Your own code would use this handle.
    let stock = Map::<String, Cbor<Item>>::new(&network, "stock");

    // Lets every peer that the network admits, such as the CLI, read and write the map as JSON.
    let api = Api::new(&network)
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .with("stock", stock);
    tokio::spawn(api.serve()?);

    stop.await;
    network.shutdown().await;
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| "info".into());
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
    log.with_ansi(false).init();
    let stop = mosaik::stop_signal(); // Ctrl-C or SIGTERM, from now on

    let args: Vec<String> = env::args().skip(1).collect();
    let dir = match &args[..] {
        [command, dir] if command == "serve" => dir,
        _ => anyhow::bail!("usage: kv serve DIR"),
    };
    // Seeds, addresses and metrics come from the variables such as MOSAIK_BOOTSTRAP.
    let builder = Network::builder("kv").with_env().with_data_dir(dir);
    let network = builder.build().await?;
    serve(network, async { stop.await.expect("signals can be caught") }).await
}
