//! The configuration of the nodes.

use std::net::SocketAddr;

use mosaik::{Network, NetworkBuilder, SecretKey, discovery::Config};

/// The secret of the network `secret`.
const SECRET: &str = "6f1d0c9b7a3e48d2b5c4f09e81a7d36b";

/// Configures a node on loopback that does not search for peers.
pub fn loopback(network: &str) -> NetworkBuilder {
    Network::builder(network)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// Configures a member with a data directory. A network other than `open` and `secret` is private.
pub fn member(network: &str, number: u8, is_isolated: bool) -> NetworkBuilder {
    let mut builder = loopback(network)
        .with_secret_key(key(number))
        .with_data_dir(format!("{network}/node-{number}"));
    if !is_isolated {
        builder = builder.with_discovery(Config::builder().with_local_discovery(true));
    }
    match network {
        "open" => builder.with_open_access(),
        "secret" => builder.with_secret(SECRET).with_failure_domain(format!("rack-{number}")),
        _ => builder,
    }
}

pub fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number + 1; 32])
}
