//! Rebinds failed sockets of the polled transport. Some systems break the sockets of suspended
//! applications.

use std::time::Duration;

use mosaik_proto::time::{Instant, TimerQueue};

use super::local_endpoint::LocalEndpoint;
use crate::transport::quic::direct::engine::Engine;

/// The interval between attempts to rebind a port.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The sockets that could not be rebound to their original port, each with the time of its next
/// retry.
#[derive(Debug, Default)]
pub(super) struct Rebinder(TimerQueue<usize>);

impl Rebinder {
    /// Replaces failed sockets and retries the rebinds that are due.
    pub(super) fn rebind_failed(
        &mut self,
        engine: &mut Engine,
        local: &LocalEndpoint,
        now: Instant,
    ) {
        if !self.0.is_empty() || engine.dead_port().is_some() {
            self.rebind(engine, local, now);
        }
    }

    #[cold]
    fn rebind(&mut self, engine: &mut Engine, local: &LocalEndpoint, now: Instant) {
        if let Some(port) = engine.dead_port().filter(|port| local.listens_at(*port))
            && self.0.at(&port).is_none_or(|at| at <= now)
        {
            // The failed socket holds the port until the connections have switched to a new one.
            let elsewhere =
                local.bind_replacement(port, false).map(|socket| engine.rebind(port, socket));
            if !self.rebind_original(port, engine, local, now) {
                tracing::error!(
                    addr = %local.original_addr(port), elsewhere = elsewhere.is_ok(),
                    "a UDP socket failed and its port cannot be rebound; retrying, but peers may be unable to reach this node"
                );
            }
        }
        while let Some(port) = self.0.pop_due(now) {
            self.rebind_original(port, engine, local, now);
        }
    }

    /// Returns the time of the next retry.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.next()
    }

    /// Rebinds a socket to its original port. Returns false if the port is still in use.
    fn rebind_original(
        &mut self,
        port: usize,
        engine: &mut Engine,
        local: &LocalEndpoint,
        now: Instant,
    ) -> bool {
        let socket = local.bind_replacement(port, true);
        self.0.set(port, socket.is_err().then_some(now + RETRY_INTERVAL));
        let Ok(socket) = socket else { return false };
        engine.rebind(port, socket);
        tracing::warn!(addr = %local.original_addr(port), "replaced a failed UDP socket");
        true
    }
}
