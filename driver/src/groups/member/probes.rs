//! Passes a state machine's liveness probes of other members to the core, and caches the results.

use std::{sync::Mutex, time::Duration};

use mosaik_proto::{
    PeerId, groups::SessionState, internal::sorted::SortedMap, limits, time::Instant,
};

use crate::sync::watch::lock;

/// The recent liveness probes of one group. The collections of a store share them.
#[derive(Debug, Default)]
pub(crate) struct Probes(Mutex<SortedMap<PeerId, Probe>>);

#[derive(Debug)]
struct Probe {
    sent: Instant,
    answered: bool,
    liveness: Liveness,
    /// The announcement that belongs to the coming answer.
    announced: Option<SessionState>,
}

/// For how long a writer has been unresponsive, and what it has announced about its sessions.
pub(crate) type Liveness = (Duration, Option<SessionState>);

impl Probes {
    /// Returns the answer to the last probe of `peer`. Calls `send` for a new probe unless one is recent or unanswered.
    pub(crate) fn probe(&self, peer: &PeerId, now: Instant, send: impl FnOnce()) -> Liveness {
        let mut probes = lock(&self.0);
        probes.retain(|_, probe| now.since(probe.sent) <= limits::MEMBER_PROBE_GAP);
        let last = probes.get(peer);
        let liveness = last.map(|last| last.liveness).unwrap_or_default();
        if last.is_none_or(|last| last.answered && now.since(last.sent) >= limits::MEMBER_PROBE / 2)
        {
            probes.insert(*peer, Probe { sent: now, answered: false, liveness, announced: None });
            drop(probes);
            send();
        }
        liveness
    }

    pub(crate) fn on_sessions(&self, peer: &PeerId, state: SessionState) {
        if let Some(probe) = lock(&self.0).get_mut(peer) {
            probe.announced = Some(state);
        }
    }

    pub(crate) fn on_report(&self, peer: &PeerId, silence: Duration) {
        if let Some(probe) = lock(&self.0).get_mut(peer) {
            probe.answered = true;
            probe.liveness = (silence, probe.announced.take());
        }
    }
}
