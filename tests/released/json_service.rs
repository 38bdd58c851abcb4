//! A service that exposes one resource of each kind as JSON, named after its kind.

use std::{error::Error, net::SocketAddr};

use mosaik::{
    Network,
    collections::{Store, eventual},
    discovery::Config,
    json::{Api, Audience},
};

pub const NETWORK: &str = "json";

/// Starts the service, which runs until the process exits.
pub async fn start() -> Result<Network, Box<dyn Error + Send + Sync>> {
    let network = Network::builder(NETWORK)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
        .build()
        .await?;
    let store = <Store>::new(&network, "store");
    store.when().online().await;
    let functions = network.functions();
    let double = functions.handler().with_function_id("double").serve(|number: u8, _| async move {
        number.checked_mul(2).ok_or_else(|| String::from("overflow"))
    })?;
    let streams = network.streams().clone();
    let api = Api::new(&network)
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .with("map", store.map::<u8, u8>("map"))
        .with("set", store.set::<u8>("set"))
        .with("vec", store.vec::<u8>("vec"))
        .with("cell", store.cell::<u8>("cell"))
        .with("once", store.once::<u8>("once"))
        .with("counter", store.counter("counter"))
        .with("priority_queue", store.priority_queue::<u8, u8, u8>("priority_queue"))
        .with("queue", store.queue::<u8>("queue").await?)
        .with("log", store.log::<u8>("log").await?)
        .with("lock", store.lock("lock"))
        .with("eventual_map", eventual::Map::<u8, u8>::new(&network, "map"))
        .with("eventual_set", eventual::Set::<u8>::new(&network, "set"))
        .with("eventual_vec", eventual::Vec::<u8>::new(&network, "vec"))
        .with("eventual_cell", eventual::Cell::<u8>::new(&network, "cell"))
        .with("eventual_counter", eventual::Counter::new(&network, "counter"))
        .with("function", functions.caller::<u8, u8, String>().with_function_id("double").with_own(true).build())
        .with("stream", streams.produce::<u8>())
        .with_tail("stream", move || streams.consumer::<u8>().with_own(true).build())
        .creators(Audience::anybody())
        .with_store(&store)
        .serve()?;
    tokio::spawn(async move {
        api.await;
        drop((store, double));
    });
    Ok(network)
}
