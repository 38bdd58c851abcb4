//! A service of three roles: servers hold the data, while API nodes and workers have no replica.
//! `docs/guides/services.md` explains it, and has the commands that submit an event over HTTP.
//!
//! ```sh
//! cargo run --example webhooks --features json -- server data/a
//! cargo run --example webhooks --features json -- api GATEWAY_ID
//! cargo run --example webhooks --features json -- worker
//! ```

use anyhow::Result;
use mosaik::{
    CallContext,
    collections::NewJob,
    json::{Api, Audience, Client, remote::Delivery},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use std::{env, io, time::Duration};

#[derive(Clone, Serialize, Deserialize)]
struct Event {
    id: u64,
    url: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Hook {
    tenant: String,
    event: Event,
}

// The tenant, and the id of its event.
type Key = (String, u64);

// Only a server opens the store. It exposes each collection under the name that clients use.
async fn server(network: &Network) -> Result<()> {
    let store = <Store>::new(network, "webhooks");
    let api = Api::new(network)
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .with("states", store.map::<Key, String>("states"))
        .with("hooks", store.queue::<Cbor<Hook>>("hooks").await?.with_retries(2));
    api.serve()?.await;
    Ok(())
}

// An API node serves a function, and is a client of the servers.
async fn api_node(network: &Network, gateway: PeerId) -> Result<()> {
    let client = Client::new(network);
    let handler = network.functions().handler();
    let handler = handler.serve(move |event, call| submit(client.clone(), event, call))?;
    let api = Api::new(network)
        .writers(Audience::only(gateway))
        .gateways(Audience::only(gateway))
        .with("submit", handler);
    api.serve()?.await;
    Ok(())
}

// Returns false for an event that was submitted before, so a caller can repeat its request.
async fn submit(client: Client, event: Event, call: CallContext) -> Result<bool, String> {
    let tenant = call.token_name().ok_or("the request needs a named token")?.to_owned();
    let states = client.map::<Key, String>("states");
    let key = (tenant.clone(), event.id);
    let job = NewJob::new(Hook { tenant, event: event.clone() }).ordered_by(&event.url);
    let new = client.transact().when(&states, &key, None).put(&states, &key, &"pending".into());
    new.push(&client.queue("hooks"), job).await.map_err(|error| error.to_string())
}

// A worker is only a client. Its loop ends when the node shuts down.
async fn worker(network: &Network) -> Result<()> {
    let client = Client::new(network);
    let mut worker = client.queue::<Hook>("hooks").worker(64);
    while let Some(job) = worker.next().await {
        tokio::spawn(deliver(client.clone(), job));
    }
    Ok(())
}

async fn deliver(client: Client, job: Delivery<Hook>) {
    let outcome = tokio::select! {
        outcome = post(&job.event.url) => outcome,
        () = job.lost() => return,
    };
    let (state, ending) = match outcome {
        Ok(()) => ("delivered", client.transact().confirming(&job)),
        Err(why) if job.is_last_attempt() => ("dead", client.transact().failing(&job, why)),
        Err(why) => ("retrying", client.transact().failing(&job, why)),
    };
    let states = client.map::<Key, String>("states");
    let key = (job.tenant.clone(), job.event.id);
    if let Err(error) = ending.put(&states, &key, &state.into()).await {
        eprintln!("{error}"); // the job is delivered again unless the write was committed
    }
}

// Stands in for an HTTP request.
async fn post(url: &str) -> Result<(), &'static str> {
    println!("POST {url}");
    tokio::time::sleep(Duration::from_millis(200)).await;
    if url.contains("broken") { Err("HTTP 500") } else { Ok(()) }
}

#[tokio::main]
async fn main() -> Result<()> {
    let filter = env::var("RUST_LOG").unwrap_or_else(|_| "info".into());
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr).init();
    let signal = mosaik::stop_signal(); // Ctrl-C or SIGTERM, from now on

    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let mut builder = Network::builder("webhooks").with_env();
    if let ["server", dir] = args[..] {
        builder = builder.with_data_dir(dir);
    }
    let network = builder.build().await?;
    let run = async {
        match args[..] {
            ["server", _] => server(&network).await,
            ["api", gateway] => api_node(&network, gateway.parse()?).await,
            ["worker"] => worker(&network).await,
            _ => anyhow::bail!("usage: webhooks server DIR | api GATEWAY_ID | worker"),
        }
    };
    let stop = async {
        signal.await?;
        network.shutdown().await; // waits for running calls and jobs
        Ok(())
    };
    tokio::try_join!(run, stop).map(drop)
}
