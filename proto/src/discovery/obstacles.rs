//! The reasons why a finished search may have missed a cluster (DISC-69).

use core::time::Duration;

use crate::{
    ids::PeerId,
    limits,
    support::{
        paths::HandshakeFailure,
        refusals::{By, Refusal, remember},
        sorted::SortedMap,
    },
    time::{Instant, earliest},
    wire::CloseCode,
};

/// What may hide a cluster from this node: a peer that refuses its ticket, a peer of an incompatible
/// version, or a DHT that has never answered. These delay a bootstrap (GRP-162).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SearchObstacles {
    refusal: Option<(PeerId, Refusal)>,
    /// The start of the wait for an admission. `None` if the wait has no end.
    refused_since: Option<Instant>,
    dht_silent_since: Option<Instant>,
}

impl SearchObstacles {
    pub(crate) const NONE: Self =
        Self { refusal: None, refused_since: None, dht_silent_since: None };

    /// Returns a peer that a refusal separates from this node, unless the wait for it has ended.
    pub(crate) fn refusal(&self, timeout: Duration, now: Instant) -> Option<(PeerId, Refusal)> {
        self.refusal.filter(|_| self.refused_since.is_none_or(|since| now.since(since) < timeout))
    }

    pub(crate) fn awaits_dht(&self, timeout: Duration, now: Instant) -> bool {
        self.dht_silent_since.is_some_and(|since| now.since(since) < timeout)
    }

    /// Returns when the next of the waits ends.
    pub(crate) fn deadline(&self, timeout: Duration, now: Instant) -> Option<Instant> {
        let end = |since: Option<Instant>| Some(since? + timeout).filter(|end| *end > now);
        earliest([end(self.refused_since), end(self.dht_silent_since)])
    }
}

/// Records the facts behind the [`SearchObstacles`].
#[derive(Debug, Default)]
pub(super) struct Obstacles {
    /// The peers that have refused this node's ticket or have an incompatible version, and when
    /// that last showed.
    refusers: SortedMap<PeerId, (Refusal, Instant)>,
    /// One time for all refusers, so that ever new ones cannot prolong the wait. `None` while this
    /// node's tickets fail its own requirements.
    refused_since: Option<Instant>,
    dht_silent_since: Option<Instant>,
}

impl Obstacles {
    pub(super) const fn is_dht_silent(&self) -> bool {
        self.dht_silent_since.is_some()
    }

    /// Returns when the next refusal is too old to count.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.refusers.values().map(|(_, at)| *at + limits::TICKET_REFUSAL_LIFE).min()
    }

    pub(super) fn on_dht(&mut self, has_answered: bool, now: Instant) {
        self.dht_silent_since = (!has_answered).then(|| self.dht_silent_since.unwrap_or(now));
    }

    /// Records a peer's latest answer. Its silence ends no refusal, because a partition is silent.
    pub(super) fn on_failure(&mut self, peer: PeerId, failure: HandshakeFailure, now: Instant) {
        let (refusal, fails_own_check) = match failure {
            HandshakeFailure::Ticket { code, fails_own_check } => {
                (Refusal { by: By::Them, code }, fails_own_check)
            }
            HandshakeFailure::Version { by_us, fails_own_check } => {
                let by = if by_us { By::Us } else { By::Them };
                (Refusal { by, code: CloseCode::VERSION_MISMATCH }, fails_own_check)
            }
            HandshakeFailure::Foreign
            | HandshakeFailure::Denied
            | HandshakeFailure::TheirTicket => {
                self.refusers.remove(&peer);
                return;
            }
        };
        remember(&mut self.refusers, peer, refusal, now);
        self.refused_since = (!fails_own_check).then(|| self.refused_since.unwrap_or(now));
    }

    /// Gives an endless wait an end, until a refusal shows that the new ticket is no better.
    pub(super) fn on_new_ticket(&mut self, now: Instant) {
        self.refused_since.get_or_insert(now);
    }

    /// Forgets the refusers that hide nothing, because the node `sees` their records.
    pub(super) fn review(
        &mut self,
        sees: impl Fn(&PeerId) -> bool,
        now: Instant,
    ) -> SearchObstacles {
        self.refusers
            .retain(|peer, (_, at)| now.since(*at) < limits::TICKET_REFUSAL_LIFE && !sees(peer));
        let refusal = self.refusers.first_key_value().map(|(peer, (refusal, _))| (*peer, *refusal));
        self.refused_since = refusal.and(self.refused_since);
        let Self { refused_since, dht_silent_since, .. } = *self;
        SearchObstacles { refusal, refused_since, dht_silent_since }
    }
}
