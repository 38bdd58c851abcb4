//! Eventual collections over real connections.

mod access;
mod conflicts;
mod durability;
mod list_items;
mod members;
mod merging;
mod reinserting;
mod simulated;
mod type_changes;
mod watching;
mod writes;

use std::path::Path;

use mosaik::{driver, *};
use mosaik_testkit::{eventually_async, soon};

use crate::common::no_auto_bootstrap;

/// Starts a node with a data directory, which finds no peers on its own.
async fn durable(id: NetworkId, dir: impl AsRef<Path>) -> Network {
    let builder =
        Network::builder(id).with_discovery(no_auto_bootstrap()).with_data_dir(dir.as_ref());
    soon(builder.build()).await.expect("a node")
}

/// Connects two nodes. A connection that is still closing may fail the first attempts.
async fn connect(a: &driver::Network, b: &driver::Network) {
    eventually_async(async || a.discovery().sync_with(b.local().addr()).await.is_ok()).await;
}

/// Waits until `node.why(name)` satisfies `fits`.
async fn diagnosed(node: &driver::Network, name: &str, fits: impl Fn(&proto::why::Why) -> bool) {
    eventually_async(async || fits(&node.why(name).await)).await;
}
