//! Probes of the writers that hold ephemeral entries (COL-05).
//!
//! A connection outlives its peer by up to the transport's idle timeout, so the bond alone would
//! delay the takeover of a lock by several seconds.

use core::time::Duration;

use super::{Bonds, frames::Signal};
use crate::{
    groups::{Report, context::Cx},
    ids::PeerId,
    limits,
    raft::Membership,
    time::Instant,
};

/// The state of an uninterrupted series of liveness probes to one writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProbeSeries {
    probed: Instant,
    /// The later of the start of the series and the last data from the writer.
    since: Instant,
    /// True if the last report is enough to end a session.
    is_reported_away: bool,
}

impl Bonds {
    /// Probes a writer, and returns how long it has been unresponsive while this member could reach
    /// a quorum of `voters`.
    pub(in crate::groups) fn probe(
        &mut self,
        peer: PeerId,
        voters: &Membership,
        cx: &mut Cx<'_>,
    ) -> Duration {
        let now = cx.now();
        // During a stall of this node, data may have arrived without being read.
        self.probed.retain(|_, it| now.since(it.probed) <= limits::MEMBER_PROBE_GAP);
        let heard = self.last_data_as_writer(&peer, cx).unwrap_or_default();
        let mut since = self.probed.get(&peer).map_or(now, |known| known.since.max(heard));
        self.ping_if_quiet(&peer, cx);
        if now.since(since) >= limits::MEMBER_PROBE_GAP / 2 {
            voters.seats().iter().for_each(|seat| self.ping_if_quiet(&seat.peer, cx));
        }
        // A partitioned leader hears from no peer, yet a removal that it proposes could commit
        // later.
        let recent = |at: Instant| now.since(at) <= limits::MEMBER_PROBE_GAP;
        let responds =
            |peer: &PeerId| *peer == cx.me || self.last_data(peer, cx).is_some_and(recent);
        if now.since(since) >= limits::MEMBER_PROBE_GAP
            && !voters.has_majority(|seat| responds(&seat.peer), |_| false)
        {
            since = now;
        }
        if self.probed.len() < limits::BONDS || self.probed.contains_key(&peer) {
            let is_reported_away = now.since(since) >= limits::MEMBER_AWAY;
            self.probed.insert(peer, ProbeSeries { probed: now, since, is_reported_away });
        }
        now.since(since)
    }

    /// Corrects the last report about a writer from which data has just arrived. The state machine acts
    /// on that report at its next probe, by when the writer may have renewed its session.
    #[inline]
    pub(super) fn retract_silence(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.probed.get(peer).is_some_and(|series| series.is_reported_away)
            && self.last_data_as_writer(peer, cx).is_some()
            && let Some(series) = self.probed.get_mut(peer)
        {
            series.is_reported_away = false;
            let silence = Duration::ZERO;
            cx.shared.reports.push(Report::Silence { group: self.group, peer: *peer, silence });
        }
    }

    /// Keeps the time of the last data on a bond that is about to end. The writer may have renewed
    /// its session since the last probe, and counts from then (LOCK-04).
    pub(super) fn keep_last_data(&mut self, peer: &PeerId, cx: &Cx<'_>) {
        if let Some(heard) = self.last_data_as_writer(peer, cx)
            && let Some(series) = self.probed.get_mut(peer)
        {
            series.since = series.since.max(heard);
        }
    }

    fn last_data_as_writer(&self, peer: &PeerId, cx: &Cx<'_>) -> Option<Instant> {
        // A writer that returned as a reader cannot remove the entries of its earlier process itself.
        let is_writer = self.may_write(peer) || self.bond(peer).is_some_and(|bond| bond.could_vote);
        self.last_data(peer, cx).filter(|_| is_writer)
    }

    /// Returns when data last arrived from `peer`. Older versions cannot be pinged, so they count
    /// as responsive while connected.
    pub(in crate::groups) fn last_data(&self, peer: &PeerId, cx: &Cx<'_>) -> Option<Instant> {
        self.bond(peer).map(|bond| if cx.is_legacy(peer) { cx.now() } else { bond.last_data })
    }

    fn ping_if_quiet(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.last_data(peer, cx).is_some_and(|at| cx.now().since(at) >= limits::MEMBER_PROBE) {
            self.signal(peer, Signal::Ping, cx);
        }
    }
}
