//! Connections that others begin, until their keys are proved.

use std::{collections::BTreeMap, sync::Arc};

use mosaik_proto::{ids::LinkId, time::Instant, wire::CloseCode};
use quinn::ConnectionError;

use super::place::Place;
use crate::quic::{
    engine::Engine,
    handshakes::{HandshakePermit, Refusal},
};

/// The handshakes of others.
pub(super) struct Strangers {
    place: Arc<Place>,
    permits: BTreeMap<LinkId, HandshakePermit>,
}

impl Strangers {
    pub(super) fn new(place: &Arc<Place>) -> Self {
        Self { place: Arc::clone(place), permits: BTreeMap::new() }
    }

    /// Accepts or refuses one of those who came: a handshake takes as long as many packets, so others have their turn in
    /// between. True if more wait.
    ///
    /// A handshake is refused when there are too many, in all or of its source, and its sender has to prove its address when
    /// there are many: forged addresses then cannot take the permits of real peers.
    pub(super) fn meet(&mut self, engine: &mut Engine, now: Instant) -> bool {
        engine.has_attempts() && self.meet_next(engine, now)
    }

    #[cold]
    fn meet_next(&mut self, engine: &mut Engine, now: Instant) -> bool {
        let handshakes = &self.place.handshakes;
        let Some(attempt) = engine.next_attempt() else { return false };
        let ip = attempt.remote().ip();
        match handshakes.take(ip, attempt.proved()) {
            Ok(permit) => {
                let by = now + handshakes.limits().handshake_timeout;
                let config = self.place.server_for(ip);
                if let Some(link) = engine.accept(attempt, now, config, by) {
                    self.permits.insert(link, permit);
                }
            }
            Err(Refusal::Busy) => {
                handshakes.tell(CloseCode::BUSY);
                engine.refuse(attempt);
            }
            Err(Refusal::Unproved) => engine.retry(attempt),
        }
        engine.has_attempts()
    }

    /// The permit of a connection that others began and whose handshake is complete.
    pub(super) fn connected(&mut self, link: LinkId, proved: bool) -> Option<HandshakePermit> {
        let permit = self.permits.remove(&link)?;
        if !proved {
            self.place.handshakes.tell(CloseCode::UNKNOWN_PEER);
        }
        Some(permit)
    }

    /// Notes that a handshake failed. False if others did not begin it.
    pub(super) fn lost(&mut self, link: LinkId, reason: &ConnectionError) -> bool {
        let theirs = self.permits.remove(&link).is_some();
        if theirs {
            self.place.handshakes.tell(match reason {
                ConnectionError::TimedOut => CloseCode::TIMEOUT,
                _ => CloseCode::UNKNOWN_PEER,
            });
        }
        theirs
    }
}
