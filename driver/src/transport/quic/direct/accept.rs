//! Accepts incoming connections for the polled transport and tracks them until their handshake
//! completes.

use std::sync::Arc;

use mosaik_proto::{
    ids::LinkId,
    internal::{Turn, sorted::SortedMap},
    time::Instant,
    wire::CloseCode,
};
use quinn::ConnectionError;

use super::local_endpoint::LocalEndpoint;
use crate::transport::quic::{
    direct::engine::Engine,
    handshake_limit::{HandshakePermit, Refusal},
};

/// The incoming handshakes in progress.
pub(super) struct IncomingHandshakes {
    local: Arc<LocalEndpoint>,
    permits: SortedMap<LinkId, HandshakePermit>,
}

impl IncomingHandshakes {
    pub(super) fn new(local: &Arc<LocalEndpoint>) -> Self {
        Self { local: Arc::clone(local), permits: SortedMap::new() }
    }

    /// Accepts or refuses one connection attempt, and returns true if more are waiting. A handshake
    /// is expensive, so other work runs between attempts.
    ///
    /// An attempt is refused at the total or per-source limit. Under load the sender must first
    /// validate its address with a QUIC Retry, so that spoofed packets cannot use up the permits.
    pub(super) fn accept_one(&mut self, engine: &mut Engine, now: Instant) -> bool {
        engine.has_attempts() && self.accept_next(engine, now)
    }

    #[cold]
    fn accept_next(&mut self, engine: &mut Engine, now: Instant) -> bool {
        let handshakes = &self.local.handshakes;
        let attempt = loop {
            match engine.next_turn(now) {
                None => return false,
                Some(Turn::Serve(attempt)) => break attempt,
                Some(Turn::Refuse(attempt)) => {
                    handshakes.report_refused(CloseCode::BUSY);
                    engine.refuse(attempt);
                }
                Some(Turn::Ignore(attempt)) => {
                    handshakes.report_refused(CloseCode::TIMEOUT);
                    engine.ignore(attempt);
                }
            }
        };
        let (ip, over_tcp) = (attempt.remote().ip(), engine.is_over_tcp(&attempt));
        match handshakes.take(ip, over_tcp || attempt.validated()) {
            Ok(permit) => {
                let by = now + handshakes.limits().handshake_timeout;
                let config = self.local.server_for(ip, over_tcp);
                if let Some(link) = engine.accept(attempt, now, config, by) {
                    self.permits.insert(link, permit);
                }
            }
            Err(Refusal::Busy) => {
                handshakes.report_refused(CloseCode::BUSY);
                engine.refuse(attempt);
            }
            Err(Refusal::Unvalidated) => engine.retry(attempt),
        }
        engine.has_attempts()
    }

    /// Iterates over the connections whose handshake is in progress.
    pub(super) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.permits.keys().copied()
    }

    /// Removes a completed incoming handshake and returns its permit. Returns `None` for an
    /// outgoing connection.
    pub(super) fn connected(&mut self, link: LinkId, validated: bool) -> Option<HandshakePermit> {
        let permit = self.permits.remove(&link)?;
        if !validated {
            self.local.handshakes.report_refused(CloseCode::UNKNOWN_PEER);
        }
        Some(permit)
    }

    /// Records a failed incoming handshake. Returns false for an outgoing connection.
    pub(super) fn lost(&mut self, link: LinkId, reason: &ConnectionError) -> bool {
        let is_incoming = self.permits.remove(&link).is_some();
        if is_incoming {
            self.local.handshakes.report_refused(match reason {
                ConnectionError::TimedOut => CloseCode::TIMEOUT,
                _ => CloseCode::UNKNOWN_PEER,
            });
        }
        is_incoming
    }
}
