//! The program of a member, which exposes a durable map and a counter.

use std::io;

use anyhow::Result;
use mosaik::{
    Network,
    collections::Store,
    json::{Api, Audience},
};
use mosaik_bench_support::cluster::Response;
use serde::{Deserialize, Serialize};

pub(crate) const NETWORK: &str = "json-access";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Waits until all members vote. The response's count is 1 on the leader.
    Settle,
}

#[tokio::main]
pub(crate) async fn run(dir: &str, seeds: &[&str]) -> Result<()> {
    let builder = Network::builder(NETWORK).with_addresses(([127, 0, 0, 1], 0));
    let network = builder.with_data_dir(dir).with_bootstrap(seeds).build().await?;
    let store = <Store>::new(&network, "store");
    let api = Api::new(&network).readers(Audience::anybody()).writers(Audience::anybody());
    let api = api.with("count", store.counter("count"));
    tokio::spawn(api.with("map", store.map::<String, String>("map")).serve()?);
    println!("{}", network.local().addr());
    for request in io::stdin().lines() {
        let Request::Settle = serde_json::from_str(&request?)?;
        // A group has one voter until its first write.
        store.counter("settled").add(1).await?;
        store.admin().redundant().await;
        let count = (store.admin().status().leader == Some(network.local().id())).into();
        println!("{}", serde_json::to_string(&Response { count, times: Vec::new() })?);
    }
    Ok(())
}
