//! The builder that configures a node and starts it on an async runtime.
//!
//! This file has the node's identity, its environment and `build`. The submodules have the other
//! settings, by subject.

mod access;
mod discovery;
mod groups;
mod resources;
mod transport;

use std::{convert::identity, fmt, path::PathBuf, pin::Pin};

use mosaik_proto::{NetworkId, crypto::SecretKey};
use mosaik_storage::internal::Background;

use super::{
    config::Config,
    environment::{self, Environment},
    error::Error,
    launch::Launch,
    network_on::NetworkOn,
};
use crate::outlined::Outlined;

/// Configures a node; [`build`](Self::build) starts it.
#[must_use = "the node is not started until `build()` is called"]
pub struct NetworkBuilder<L> {
    config: Outlined<Config>,
    launch: L,
    /// What `with_env` has left for `build` to apply or refuse.
    environment: Option<Outlined<Environment>>,
}

impl<L: Launch> NetworkBuilder<L> {
    /// Creates a builder with default settings for a node in the given network.
    pub fn new(network: impl Into<NetworkId>) -> Self {
        Self {
            config: Outlined::new(Config::new(crate::telemetry::id_names::declare(network))),
            launch: L::default(),
            environment: None,
        }
    }

    /// Sets the runtime that the node runs on. Default: the driver crate's default runtime.
    pub fn with_runtime(mut self, launch: L) -> Self {
        self.launch = launch;
        self
    }

    /// Sets the id of the network to join.
    pub fn with_network_id(mut self, network: impl Into<NetworkId>) -> Self {
        self.config.network = crate::telemetry::id_names::declare(network);
        self
    }

    /// Configures the node from the environment variables of `mosaik serve`, so that one binary
    /// runs on every host, and the same variables work for the CLI.
    ///
    /// | variable | example | method |
    /// |---|---|---|
    /// | `MOSAIK_BOOTSTRAP` | `a,b,c:4401` | [`with_bootstrap`](Self::with_bootstrap) |
    /// | `MOSAIK_LISTEN` | `4400`, `10.0.0.7:4400` | [`with_addresses`](Self::with_addresses) |
    /// | `MOSAIK_LISTEN_TCP` | `443`, `off` | [`with_tcp_address`](Self::with_tcp_address) |
    /// | `MOSAIK_DATA_DIR` | `/var/lib/app` | [`with_data_dir`](Self::with_data_dir) |
    /// | `MOSAIK_TAG` | `api,eu` | [`with_tags`](Self::with_tags) |
    /// | `MOSAIK_NAME` | `api-1` | [`Inspection::named`](crate::network::inspect::Inspection::named) |
    /// | `MOSAIK_FAILURE_DOMAIN` | `zone-a` | [`with_failure_domain`](Self::with_failure_domain) |
    /// | `MOSAIK_AUTOPILOT` | `off` | [`without_autopilot`](Self::without_autopilot); `on` is [`with_autopilot`](Self::with_autopilot) |
    /// | `MOSAIK_EXISTING` | `on` | [`with_existing_network`](Self::with_existing_network) |
    /// | `MOSAIK_METRICS` | `127.0.0.1:9400` | `with_prometheus_addr`, with the feature `prometheus` |
    /// | `MOSAIK_SERVE_FOUNDERS` | `2` | [`with_founders`](Self::with_founders) |
    ///
    /// A variable replaces an earlier call of its method, and a later call acts as if the variable
    /// had been the first: `with_tcp_address` then adds an address. Seeds and tags are always added,
    /// and `MOSAIK_NAME` applies in any order. An empty variable counts as unset. Only the first
    /// call of this method has an effect, and none in the simulator.
    ///
    /// With `MOSAIK_BOOTSTRAP`, two defaults change, as in `mosaik serve`: the node listens on UDP
    /// port 4400, and its founders are a majority of those seeds, and at least 2. For a second node
    /// on the same host, set another port, or `MOSAIK_LISTEN=0` for a free one.
    ///
    /// A node that has a fixed UDP port, and a secret or required tickets, also listens on that port
    /// for TCP, which carries [bulk data](Self::with_bulk_over_tcp). If the port is taken, the node
    /// warns and starts without it. `MOSAIK_LISTEN_TCP` chooses other addresses, or none with `off`.
    ///
    /// Every node reads `MOSAIK_SECRET`, `MOSAIK_SECRET_FILE`, `MOSAIK_OPEN_ACCESS`, `MOSAIK_STRICT`,
    /// `MOSAIK_FOUNDERS`, `MOSAIK_INSPECTION`, `MOSAIK_MDNS` and `MOSAIK_PORT_MAPPING`, also without
    /// this call. Other settings, such as `MOSAIK_KEY` or a different
    /// `MOSAIK_NETWORK`, are ignored with a warning.
    ///
    /// # Errors
    /// [`build`](Self::build) fails with [`Error::Environment`] if a value is invalid, or if a
    /// variable restricts access in `mosaik serve` and would not do so here. Those are
    /// `MOSAIK_REQUIRE_TICKET` and its rules, `MOSAIK_DENY`, `MOSAIK_MEMBERS`, `MOSAIK_RIGHTS`, the
    /// readers, writers and creators, and a secret beside the program's own. It also fails if
    /// `MOSAIK_DATA_DIR` is empty and the program sets no directory, since the node would be diskless.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// // MOSAIK_BOOTSTRAP=a,b,c MOSAIK_SECRET_FILE=network.secret MOSAIK_TAG=api my-app
    /// let builder = mosaik::Network::builder("my-app").with_data_dir("data");
    /// let network = builder.with_env().build().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias("from_env", "environment"))]
    pub fn with_env(mut self) -> Self {
        if L::READS_ENVIRONMENT && self.environment.is_none() {
            let environment = self.environment.insert(Outlined::new(Environment::of_process()));
            environment.apply(&mut self.config, L::BINDS_REAL_PORTS);
        }
        self
    }

    /// Sets the node's data directory, which is created if it does not exist. Every node needs its
    /// own.
    ///
    /// The directory holds the node's secret key, so that the peer id survives restarts, and the
    /// persistent state of its groups ([`GroupBuilder::with_data_dir`] overrides the location for
    /// one group). Restoring the directory from a copy counts as losing that group state.
    ///
    /// A node with a data directory searches for peers as soon as it starts, as with
    /// [`with_local_discovery(true)`](crate::discovery::ConfigBuilder::with_local_discovery).
    ///
    /// [`GroupBuilder::with_data_dir`]: crate::groups::GroupBuilder::with_data_dir
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_data_dir("/var/lib/app").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn with_data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.config.identity.data_dir = Some(path.into());
        self
    }

    /// Sets the secret key, which determines the peer id. Default: the key in the data directory,
    /// or else a newly generated one.
    ///
    /// With a data directory, this must be the key of the node that owns the directory. The key is
    /// not saved, so pass it again on every start.
    pub fn with_secret_key(mut self, key: impl Into<SecretKey>) -> Self {
        self.config.identity.key = key.into();
        self.config.identity.given = true;
        self
    }

    /// Sets the defaults for all streams of the node.
    pub fn with_streams(mut self, streams: crate::streams::Config) -> Self {
        self.config.streams = streams;
        self
    }

    /// Passes every event and action of the node to `tap`, for tests.
    #[cfg(feature = "conformance")]
    pub fn with_tap(mut self, tap: std::sync::Arc<dyn crate::shared::event_tap::Tap>) -> Self {
        self.config.tap = Some(tap);
        self
    }

    /// Serves this process's metrics in the Prometheus text format at this address. All nodes of a
    /// process share one exporter, so one address is enough, and repeating it is not an error.
    ///
    /// The path `/health` is a liveness probe, which returns 200 unless a node's event loop has not
    /// run for 3 s. `/ready` returns 200 if the running nodes that were given this address are
    /// [ready](super::Network::readiness), and otherwise 503 with the reasons.
    #[cfg(feature = "prometheus")]
    pub fn with_prometheus_addr(mut self, addr: impl Into<Option<std::net::SocketAddr>>) -> Self {
        self.config.prometheus = addr.into();
        self
    }

    /// Starts the node.
    ///
    /// Resolves once the sockets are bound. It does not wait for peers, and it succeeds without
    /// network connectivity.
    ///
    /// # Cancel safety
    /// If the future is dropped before it resolves, no node is started. The data directory may
    /// already have been created.
    ///
    /// # Errors
    /// Returns an [`Error`] if the configuration is invalid, an address cannot be bound, or the
    /// data directory cannot be used. Nothing is left running.
    ///
    /// # Examples
    /// ```no_run
    /// # use mosaik_driver::{Launch, NetworkBuilder};
    /// # async fn example<L: Launch>(builder: NetworkBuilder<L>) -> Result<(), Box<dyn std::error::Error>> {
    /// let network = builder
    ///     .with_data_dir("/var/lib/shop")
    ///     .with_secret_file("network.secret")
    ///     .with_bootstrap("seed.example:4400")
    ///     .build()
    ///     .await?;
    /// println!("started as {}", network.local().id());
    /// # Ok(())
    /// # }
    /// ```
    pub async fn build(mut self) -> Result<NetworkOn<L>, Error> {
        let advise = if self.environment.is_some() { environment::advise } else { identity };
        if let Some(environment) = self.environment {
            finish(environment, &mut self.config)?;
        }
        if !L::READS_ENVIRONMENT {
            // Simulated hosts have no strangers, and no runtime directory.
            self.config.secrets.ignore_env = true;
            self.config.access.is_open = true;
        }
        if self.config.identity.data_dir.is_some() {
            self.launch.prepare_data_dir();
        }
        let background =
            if self.launch.has_threads() { Background::threads() } else { Background::inline() };
        let mut config = prepare(self.config, background, L::BINDS_REAL_PORTS).await?;
        self.launch.launch(config.take()).map(NetworkOn::new_running).map_err(advise)
    }
}

impl<L: Launch> NetworkOn<L> {
    /// Starts a node with default settings; see [`NetworkBuilder::build`]. This takes milliseconds
    /// and needs no network connectivity. Unless the environment has a secret, only this user's
    /// processes on this host can connect; see [`NetworkBuilder::with_open_access`].
    ///
    /// # Errors
    /// Returns [`Error::Bind`] if no socket can be bound.
    ///
    /// # Panics
    /// With tokio, panics outside of a runtime that has timers and I/O enabled. Never panics with
    /// smol.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// use mosaik::Network;
    ///
    /// let network = Network::new("my-app").await?;
    /// println!("started as {}", network.local().id());
    /// network.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn new(network: impl Into<NetworkId>) -> Result<Self, Error> {
        Self::builder(network).build().await
    }

    /// Returns a builder for a node in the given network.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let network = mosaik::Network::builder("my-app").with_tags("api").build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(network: impl Into<NetworkId>) -> NetworkBuilder<L> {
        NetworkBuilder::new(network)
    }
}

fn finish(mut environment: Outlined<Environment>, config: &mut Config) -> Result<(), Error> {
    environment.take().finish(config)
}

/// The part of [`NetworkBuilder::build`] that waits. As a trait object, it is compiled here instead
/// of in each application.
fn prepare(
    mut config: Outlined<Config>,
    background: Background,
    binds_real_ports: bool,
) -> Pin<Box<dyn Future<Output = Result<Outlined<Config>, Error>> + Send + Sync>> {
    Box::pin(async move {
        let mut config = config.take().merge_extras()?;
        environment::read_founders(&mut config)?;
        // Opening the directory writes to it, so a refusal has to come first.
        super::access::settle(&mut config)?;
        super::access::check_saved_members(&config, &background).await?;
        let config = config.open_data_dir(&background).await?;
        if binds_real_ports {
            // A node that is shutting down may still hold the requested ports.
            crate::transport::quic::wait_until_free(config.addrs()).await;
        }
        Ok(Outlined::new(config))
    })
}

impl<L> fmt::Debug for NetworkBuilder<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkBuilder").field("config", &*self.config).finish()
    }
}
