//! Starts a node on the default QUIC transport. The runtime adapters call this.

use std::sync::Arc;

use crate::{
    event_loop::start::start_with,
    network::{Network, access, config::Config, error::Error},
    runtime::{DynRuntime, Runtime},
    transport::quic::{
        SimulatedHost, Sockets, System,
        config::{self, Settings},
    },
};

/// Binds the QUIC transport and starts a node on it. Call this from the [`Launch`](crate::Launch) of
/// a custom [`Runtime`].
///
/// `quinn` is the same runtime as `runtime`, as the trait object of quinn 0.11. It provides the UDP
/// sockets, and runs the helper tasks of busy connections. A node on a custom runtime can share a
/// network with those on tokio and smol, but uses no TCP.
///
/// # Errors
/// Fails if a socket cannot be bound, or for the same reasons as [`start`](crate::start).
pub fn start<R: Runtime>(
    runtime: R,
    quinn: Arc<dyn quinn::Runtime>,
    config: Config,
) -> Result<Network, Error> {
    start_on(DynRuntime::new(runtime), System::Real(quinn), config)
}

/// Like [`start`], on a simulated host. The node's behaviour depends only on that host and
/// `runtime`.
///
/// # Errors
/// See [`start`].
pub fn start_simulated<R: Runtime>(
    runtime: R,
    host: impl SimulatedHost,
    mut config: Config,
) -> Result<Network, Error> {
    config.bulk_over_tcp &= host.allows_bulk_over_tcp();
    start_on(DynRuntime::new(runtime), System::Simulated(Box::new(host)), config)
}

/// Like [`start`], on any system.
pub(crate) fn start_on(
    runtime: DynRuntime,
    system: System,
    mut config: Config,
) -> Result<Network, Error> {
    // A configuration that no builder has made still has its addresses on all interfaces.
    access::settle(&mut config)?;
    let (key, addrs) = (config.key(), config.addrs());
    let settings = Settings {
        congestion: config.congestion_control,
        provider: config.crypto_provider.clone(),
        memory_budget: config.memory_budget(),
    };
    if settings.provider.is_some() {
        config::client(key, system.profile(&settings)).map_err(Error::CryptoProvider)?;
    }
    let sockets = Sockets::bind(system, key, addrs, &settings).map_err(Error::Bind)?;
    start_with(runtime, Arc::new(sockets.endpoint()), Some(sockets), config)
}
