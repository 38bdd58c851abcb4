//! Starts a node on the default QUIC transport. The runtime adapters call this.

use std::sync::Arc;

use crate::{
    event_loop,
    network::{Network, config::Config, error::Error},
    quic::{
        PolledTransport,
        config::{self, Profile, Settings},
    },
    runtime::Runtime,
};

/// Binds the default QUIC transport and starts a node on it. `quinn` is the same runtime as
/// `runtime`, as quinn's trait object.
///
/// # Errors
/// Fails if a socket cannot be bound, or for the same reasons as [`start`](crate::start).
pub fn start<R: Runtime>(
    runtime: R,
    quinn: Arc<dyn quinn::Runtime>,
    config: Config,
) -> Result<Network, Error> {
    let (key, addrs) = (config.key(), config.addrs());
    let settings = Settings {
        congestion: config.congestion_control,
        provider: config.crypto_provider.clone(),
        memory_budget: config.memory_budget(),
    };
    if let Some(provider) = &settings.provider {
        let profile = Profile::polled(settings.congestion, Some(provider));
        config::client(key, profile).map_err(Error::CryptoProvider)?;
    }
    let transport =
        PolledTransport::bind_with(quinn, key, addrs, &settings).map_err(Error::Bind)?;
    event_loop::start(runtime, transport, config)
}
