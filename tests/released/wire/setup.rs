//! The environment and the configuration of the nodes of each version.

use std::{env, io, net::SocketAddr, path::PathBuf};

use mosaik::{Network, NetworkBuilder, SecretKey, discovery::Config};

/// The variables that only current nodes get, in every scenario. They stand for the steps that the
/// changelog asks of an operator.
const UPGRADED_ENV: &[(&str, &str)] = &[("MOSAIK_OPEN_ACCESS", "on")];
/// The secret of the network `secret`.
const SECRET: &str = "6f1d0c9b7a3e48d2b5c4f09e81a7d36b";

/// A build of this program, and the variables that its processes get.
pub struct Program {
    pub path: PathBuf,
    pub env: &'static [(&'static str, &'static str)],
}

impl Program {
    pub fn released(path: &str) -> Self {
        Self { path: path.into(), env: &[] }
    }

    pub fn current() -> io::Result<Self> {
        Ok(Self { path: env::current_exe()?, env: UPGRADED_ENV })
    }
}

/// Configures a node on loopback that does not search for peers.
pub fn loopback(network: &str) -> NetworkBuilder {
    Network::builder(network)
        .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
        .with_discovery(Config::builder().no_auto_bootstrap())
}

/// Configures a member with a data directory. Every network but `secret` keeps the defaults.
pub fn member(network: &str, number: u8, is_isolated: bool) -> NetworkBuilder {
    let mut builder = loopback(network)
        .with_secret_key(key(number))
        .with_data_dir(format!("{network}/node-{number}"));
    if !is_isolated {
        builder = builder.with_discovery(Config::builder().with_local_discovery(true));
    }
    if network == "secret" {
        builder = builder
            .with_secret(SECRET)
            .with_autopilot()
            .with_failure_domain(format!("rack-{number}"));
    }
    builder
}

pub fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number + 1; 32])
}
