//! Errors at the start of a node.

use std::{fmt, io, path::PathBuf};

use mosaik_proto::{
    PeerId,
    discovery::{EndpointAddr, EntryError},
    links::LimitsError,
};

use crate::{book::seed::ParseSeedError, discovery::config::ConfigError};

/// The reason why a node could not be started. `Debug` prints the text too, because `main` and
/// `unwrap` use it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The addresses could not be bound.
    #[error("the local addresses could not be bound: {0}")]
    Bind(#[source] io::Error),
    /// The configuration of discovery makes no sense.
    #[error("discovery is misconfigured: {0}")]
    DiscoveryConfig(#[from] ConfigError),
    /// The limits on links make no sense.
    #[error("the limits on links make no sense: {0}")]
    LinkLimits(#[from] LimitsError),
    /// A bootstrap peer has port 0, where nobody answers. A node that listens at port 0 got another
    /// one, which its `local().addr()` tells.
    #[error("a bootstrap peer cannot be dialled at port 0: {0}")]
    Bootstrap(EndpointAddr),
    /// An external address names no single host, or has port 0.
    #[error(
        "nobody can dial the external address {0}: name the address and the port that are forwarded to this node"
    )]
    ExternalAddr(std::net::SocketAddr),
    /// A peer to begin with cannot be read.
    #[error(transparent)]
    Seed(#[from] ParseSeedError),
    /// The configured tags do not fit into an entry.
    #[error("the node's entry would be too large: {0}")]
    Entry(#[from] EntryError),
    /// Metrics could not be served: the port is taken, or the process has a recorder already.
    #[error("metrics cannot be served: {0}")]
    Prometheus(String),
    /// The data directory belongs to a node that runs already: the program was started twice. The
    /// running one is not disturbed.
    #[error(
        "this node runs already (process {process}): {} is its data directory. {}",
        data_dir.display(), way_out(*process)
    )]
    Running {
        /// The number of the process that runs the node.
        process: u32,
        /// The directory.
        data_dir: PathBuf,
    },
    /// The data directory belongs to another peer than the given key. Nothing in it changed.
    #[error(
        "{} is the data directory of the peer {key_of}, and the key that was given is that of {given}: give \
         the key of that peer or none, or use another directory", data_dir.display()
    )]
    OtherKey {
        /// The directory.
        data_dir: PathBuf,
        /// The peer that the directory belongs to.
        key_of: PeerId,
        /// The peer of the given key.
        given: PeerId,
    },
    /// The data directory cannot be used; its content is unchanged.
    #[error("the data directory {} cannot be used: {error}", data_dir.display())]
    DataDir {
        /// The directory.
        data_dir: PathBuf,
        /// The cause, and where possible what to do about it.
        #[source]
        error: io::Error,
    },
}

/// Advice for a data directory that is in use.
fn way_out(process: u32) -> &'static str {
    if process == std::process::id() {
        "Use a clone of the Network that this program has there, or another directory"
    } else {
        "End that process first, or give this one a directory of its own"
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
