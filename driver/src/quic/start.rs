//! Starting nodes over QUIC, for the adapters of runtimes.

use std::sync::Arc;

use super::PolledTransport;
use crate::{Config, Error, Network, event_loop, runtime::Runtime};

/// Starts a node over QUIC on a runtime that quinn knows as well.
///
/// # Errors
/// As [`start`](crate::start), or if a socket cannot be bound.
pub fn start<R: Runtime>(
    runtime: R,
    quinn: Arc<dyn quinn::Runtime>,
    config: Config,
) -> Result<Network, Error> {
    let (key, addrs) = (config.key(), config.addrs());
    let transport = PolledTransport::bind(quinn, key, addrs).map_err(Error::Bind)?;
    event_loop::start(runtime, transport, config)
}
