//! Errors that can occur when a node starts.

use std::{fmt, io, path::PathBuf};

use mosaik_proto::{
    PeerId,
    discovery::{EndpointAddr, EntryError},
    limits::MEMORY_BUDGET_MIN,
    links::{LimitsError, SecretError},
};

use crate::{bootstrap::seed::ParseSeedError, data_dir::OpenError, discovery::config::ConfigError};

/// The reason why a node could not be started. `Debug` prints the text too, because `main` and
/// `unwrap` use it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The provider given to `with_crypto_provider` lacks an algorithm that nodes need.
    #[error("the node did not start because its crypto provider is unusable: {0}")]
    CryptoProvider(#[source] io::Error),
    /// The addresses could not be bound.
    #[error("the local addresses could not be bound: {0}")]
    Bind(#[source] io::Error),
    /// The discovery configuration is invalid.
    #[error("discovery is misconfigured: {0}")]
    DiscoveryConfig(#[from] ConfigError),
    /// The connection limits are invalid.
    #[error("invalid connection limits: {0}")]
    LinkLimits(#[from] LimitsError),
    /// The text given to `with_secret` cannot be used as a network secret.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The file of network secrets cannot be read, or its content is invalid.
    #[error("cannot use the network secret file {0}")]
    SecretFile(io::Error),
    /// `MOSAIK_SECRET` is set but invalid, or `MOSAIK_SECRET_FILE` is set but empty.
    #[error(
        "invalid MOSAIK_SECRET or MOSAIK_SECRET_FILE (unset both for a node without a secret): {0}"
    )]
    SecretVariable(SecretError),
    /// A variable that [`with_env`](crate::NetworkBuilder::with_env) reads is invalid, or is a
    /// restriction that the node would not apply. Nothing was created or changed.
    #[error("the node did not start because of its environment: {0}")]
    Environment(String),
    /// The node is [strict](crate::NetworkBuilder::with_strict_access), and requires neither a
    /// secret nor a ticket.
    #[error(
        "the node did not start because strict access needs credentials: set a network \
         secret (`with_secret`, MOSAIK_SECRET or MOSAIK_SECRET_FILE), or require tickets"
    )]
    OpenNetwork,
    /// The node would leave its host, for the given reason, but has no secret, requires no ticket,
    /// has no admission predicate, and is not [open](crate::NetworkBuilder::with_open_access).
    #[error(
        "the node did not start, and no data was changed: {0}, but a node without credentials stays \
         on its host. Run `mosaik secret generate network.secret`, copy that file to every host, \
         and set MOSAIK_SECRET_FILE=network.secret (`with_secret_file`). Or set \
         MOSAIK_OPEN_ACCESS=on (`with_open_access`) to admit every host that knows the network's name"
    )]
    NoCredentials(String),
    /// This method of the builder was called again, which would have discarded a restriction.
    #[error(
        "the node did not start because a second `{0}` would discard the restriction of the first; \
         call it once"
    )]
    RepeatedRestriction(&'static str),
    /// A ticket validator for connections or inspection admits strangers, or may do so.
    #[error("the node did not start because it refuses a ticket validator: {0}")]
    WeakValidator(mosaik_proto::tickets::Weakness),
    /// The memory budget, in bytes, is below the minimum.
    #[error(
        "the memory budget of {0} bytes is too small: pass at least {MEMORY_BUDGET_MIN} bytes to with_memory_budget"
    )]
    MemoryBudget(u64),
    /// A bootstrap peer's address has port 0, which cannot be dialled. A node that binds port 0 is
    /// assigned a free port, which its `local().addr()` returns.
    #[error("a bootstrap peer cannot be dialled at port 0: {0}")]
    Bootstrap(EndpointAddr),
    /// An external address is unspecified or multicast, or has port 0.
    #[error(
        "invalid external address {0}: use the unicast address and the non-zero port that are \
         forwarded to this node"
    )]
    ExternalAddr(std::net::SocketAddr),
    /// A seed (bootstrap) peer could not be parsed.
    #[error(transparent)]
    Seed(#[from] ParseSeedError),
    /// The configured tags or tickets exceed the size limit of the node's discovery entry.
    #[error("the node's discovery entry would be too large: {0}")]
    Entry(#[from] EntryError),
    /// Metrics could not be served: the port is in use, or the process already has a recorder.
    #[error("metrics cannot be served: {0}")]
    Prometheus(String),
    /// The node's [`Driver`](crate::embed::Driver) cannot provide what its settings need.
    #[error("the node did not start because {0}")]
    Unsupported(String),
    /// The data directory is locked by a running node, usually because the program was started
    /// twice. The running node is not affected.
    #[error(
        "this node is already running (process {process}) with the data directory {}. {}",
        data_dir.display(), way_out(*process)
    )]
    Running {
        /// The id of the process that runs the node.
        process: u32,
        /// The path of the data directory.
        data_dir: PathBuf,
    },
    /// The data directory belongs to a different peer than the given key. It was not modified.
    #[error(
        "the data directory {} belongs to peer {key_of}, but the given secret key is that of \
         peer {given}: pass the matching key or no key, or use a different directory", data_dir.display()
    )]
    OtherKey {
        /// The path of the data directory.
        data_dir: PathBuf,
        /// The peer that the directory belongs to.
        key_of: PeerId,
        /// The peer that the given key belongs to.
        given: PeerId,
    },
    /// The data directory cannot be used; its content is unchanged.
    #[error("the data directory {} cannot be used: {error}", data_dir.display())]
    DataDir {
        /// The path of the data directory.
        data_dir: PathBuf,
        /// The cause, and where possible what to do about it.
        #[source]
        error: io::Error,
    },
}

impl Error {
    /// Converts the error of opening the data directory.
    pub(super) fn from_data_dir(error: OpenError) -> Self {
        match error {
            OpenError::Running { process, data_dir } => Self::Running { process, data_dir },
            OpenError::OtherKey { data_dir, key_of, given } => {
                Self::OtherKey { data_dir, key_of, given }
            }
            OpenError::Io { data_dir, error } => Self::DataDir { data_dir, error },
        }
    }
}

/// Advice for a data directory that is in use.
fn way_out(process: u32) -> &'static str {
    if process == mosaik_os::internal::process::id() {
        "Clone this program's existing `Network`, or use a different directory"
    } else {
        "Stop that process first, or use a different directory"
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
