//! Sockets that die, like those of suspended programs, and return to their ports.

use std::time::Duration;

use mosaik_proto::time::{Instant, TimerQueue};

use super::place::Place;
use crate::quic::engine::Engine;

/// Time between two attempts to return to a port.
const AGAIN: Duration = Duration::from_secs(1);

/// Sockets that are not at their ports, with the next attempt of each to return there.
#[derive(Debug, Default)]
pub(super) struct Ports(TimerQueue<usize>);

impl Ports {
    /// Replaces sockets that died, and has others return.
    pub(super) fn mend(&mut self, engine: &mut Engine, place: &Place, now: Instant) {
        if !self.0.is_empty() || engine.dead_port().is_some() {
            self.rebind(engine, place, now);
        }
    }

    #[cold]
    fn rebind(&mut self, engine: &mut Engine, place: &Place, now: Instant) {
        if let Some(port) = engine.dead_port().filter(|port| place.listens_at(*port))
            && self.0.at(&port).is_none_or(|at| at <= now)
        {
            // The dead socket holds the port until the links have another one.
            let elsewhere = place.bind_anew(port, false).map(|socket| engine.rebind(port, socket));
            if !self.go_home(port, engine, place, now) {
                tracing::error!(
                    addr = %place.home(port), elsewhere = elsewhere.is_ok(),
                    "a socket died and its port cannot be bound yet: others may not reach this node"
                );
            }
        }
        while let Some(port) = self.0.pop_due(now) {
            self.go_home(port, engine, place, now);
        }
    }

    /// The next attempt.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.next()
    }

    /// False if the port is still taken.
    fn go_home(&mut self, port: usize, engine: &mut Engine, place: &Place, now: Instant) -> bool {
        let socket = place.bind_anew(port, true);
        self.0.set(port, socket.is_err().then_some(now + AGAIN));
        let Ok(socket) = socket else { return false };
        engine.rebind(port, socket);
        tracing::warn!(addr = %place.home(port), "a socket that died is bound anew");
        true
    }
}
