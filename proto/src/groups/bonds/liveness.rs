//! Probes of the writers that hold ephemeral entries (COL-05).
//!
//! A connection outlives its peer by up to the transport's idle timeout, so the bond alone would
//! delay the takeover of a lock by several seconds.

use core::time::Duration;

use super::bond::Bond;
use crate::{
    groups::{MachineOutput, context::Cx},
    ids::{GroupId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The writers that are being probed.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    probed: SortedMap<PeerId, ProbeSeries>,
}

impl Liveness {
    /// Begins a probe, and returns since when the writer has been silent during its series.
    pub(super) fn begin_probe(
        &mut self,
        peer: &PeerId,
        heard: Option<Instant>,
        now: Instant,
    ) -> Instant {
        // During a stall of this node, data may have arrived without being read.
        self.probed.retain(|_, it| now.since(it.probed) <= limits::MEMBER_PROBE_GAP);
        self.probed.get(peer).map_or(now, |known| known.since.max(heard.unwrap_or_default()))
    }

    /// Records that a writer is reported as silent from `since` on.
    pub(super) fn end_probe(&mut self, peer: PeerId, since: Instant, now: Instant) {
        if self.probed.len() < limits::BONDS || self.probed.contains_key(&peer) {
            let is_reported_away = now.since(since) >= limits::MEMBER_AWAY;
            self.probed.insert(peer, ProbeSeries { probed: now, since, is_reported_away });
        }
    }

    /// Corrects the last report about a writer from which data has just arrived. The state machine acts
    /// on that report at its next probe, by when the writer may have renewed its session.
    #[inline]
    pub(super) fn retract_silence(
        &mut self,
        group: GroupId,
        peer: &PeerId,
        bond: &Bond,
        cx: &mut Cx<'_>,
    ) {
        if let Some(series) = self.probed.get_mut(peer).filter(|series| series.is_reported_away)
            && bond.heard_as_writer_at().is_some()
        {
            series.is_reported_away = false;
            cx.report(group, MachineOutput::Silence { peer: *peer, silence: Duration::ZERO });
        }
    }

    /// Keeps the time of the last data on a bond that is about to end. The writer may have renewed
    /// its session since the last probe, and counts from then (LOCK-04).
    pub(super) fn keep_last_data(&mut self, peer: &PeerId, bond: &Bond) {
        if let Some(heard) = bond.heard_as_writer_at()
            && let Some(series) = self.probed.get_mut(peer)
        {
            series.since = series.since.max(heard);
        }
    }
}

/// The state of an uninterrupted series of liveness probes to one writer.
#[derive(Clone, Copy, Debug)]
struct ProbeSeries {
    probed: Instant,
    /// The later of the start of the series and the last data from the writer.
    since: Instant,
    /// True if the last report is enough to end a session.
    is_reported_away: bool,
}
