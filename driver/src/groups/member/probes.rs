//! Passes a state machine's liveness probes of other members to the core, and caches the results.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use mosaik_proto::{PeerId, limits, time::Instant};

use crate::sync::watch::lock;

/// The recent liveness probes of one group. The collections of a store share them.
#[derive(Debug, Default)]
pub(crate) struct Probes(Mutex<BTreeMap<PeerId, Probe>>);

#[derive(Debug)]
struct Probe {
    sent: Instant,
    answered: bool,
    silence: Duration,
}

impl Probes {
    /// Returns for how long `peer` has been unresponsive, according to the last probe. Calls `send`
    /// for a new probe unless one is recent or unanswered.
    pub(crate) fn probe(&self, peer: &PeerId, now: Instant, send: impl FnOnce()) -> Duration {
        let mut probes = lock(&self.0);
        probes.retain(|_, probe| now.since(probe.sent) <= limits::MEMBER_PROBE_GAP);
        let last = probes.get(peer);
        let silence = last.map_or(Duration::ZERO, |last| last.silence);
        if last.is_none_or(|last| last.answered && now.since(last.sent) >= limits::MEMBER_PROBE / 2)
        {
            probes.insert(*peer, Probe { sent: now, answered: false, silence });
            drop(probes);
            send();
        }
        silence
    }

    pub(crate) fn on_report(&self, peer: &PeerId, silence: Duration) {
        if let Some(probe) = lock(&self.0).get_mut(peer) {
            (probe.answered, probe.silence) = (true, silence);
        }
    }
}
