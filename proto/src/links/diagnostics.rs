//! Diagnostics that record, and log once, why a peer is not connected.

use alloc::{collections::BTreeSet, vec::Vec};
use core::cmp::Reverse;

use super::{DialError, DownReason, LinksCore, Output};
use crate::{
    core::Outbox,
    ids::PeerId,
    inspect::Obstacle,
    limits,
    support::{
        refusals::{By, Refusal, remember},
        sorted::sort_by_key,
    },
    time::Instant,
    why::{Finding, Findings, Reason},
    wire::CloseCode,
};

impl LinksCore {
    /// Records that one side refused the connection.
    pub(super) fn refused(&mut self, peer: PeerId, by: By, code: CloseCode, now: Instant) {
        // This node never dials a connected peer except to migrate, so a replaced connection means
        // that another node uses our key.
        if by == By::Them
            && code == CloseCode::REPLACED
            && self.unanswered(&peer).is_none()
            && !core::mem::replace(&mut self.warned_key_reuse, true)
        {
            tracing::warn!(%peer, "another node with this node's key replaced its connection, so peers see only one of \
             them at a time; give each its own key and data directory");
        }
        let refusal = Refusal { by, code };
        // Any host can get itself refused, which says nothing about this node's problems.
        let blocks = refusal.remedy().is_some() && self.dialing.is_wanted(&peer);
        if blocks {
            let closed = if by == By::Us { DownReason::Local } else { DownReason::Closed };
            self.paths.refused.insert(peer, closed(code));
        } else if code == CloseCode::NOT_ADMITTED {
            self.paths.refused.remove(&peer);
        }
        if code.is_about_secret() {
            // Any host can cause these, so they must not use up the log of other refusals.
            self.refusals.record(peer, refusal, now);
            if self.mismatch_log.allows(peer, now) {
                tracing::warn!(%peer, "network secret mismatch: {}", refusal.advise());
            }
        } else if self.refusals.note(peer, by, code, now).is_some() {
            if blocks {
                tracing::warn!(%peer, "cannot connect to this peer: {}", refusal.advise());
            } else {
                tracing::info!(%peer, "cannot connect to this peer: {refusal}");
            }
        }
    }

    /// Records that a dial failed or was refused by the peer.
    pub(super) fn not_reached(&mut self, peer: PeerId, reason: DialError, now: Instant) {
        if let DialError::Closed(code) = reason {
            return self.refused(peer, By::Them, code, now);
        }
        self.paths.refused.remove(&peer);
        if self.paths.get(&peer).is_none() {
            remember(&mut self.unreachable, peer, reason, now);
        }
    }

    /// Clears the recorded failures of a peer that is now connected.
    pub(super) fn reached(&mut self, peer: &PeerId) {
        self.refusals.forget(peer);
        self.unreachable.remove(peer);
        self.paths.refused.remove(peer);
    }

    /// LINK-27: decides whether a refusal keeps this node out of its network, and reports changes.
    #[inline]
    pub(super) fn review_refusals(&mut self, out: &mut Outbox<Output>) {
        if self.paths.refused.by_peer.is_empty() && !self.paths.refused.changed {
            return;
        }
        let mut peers = self.paths.refused.by_peer.keys().copied();
        let lockout = match &self.awaited_seeds {
            Some(seeds) => peers.find(|peer| seeds.contains(peer)),
            None => peers.next().filter(|_| self.paths.is_empty()),
        };
        let refused = &mut self.paths.refused;
        let moved = core::mem::replace(&mut refused.lockout, lockout) != lockout;
        if core::mem::take(&mut refused.changed) || moved {
            out.push(Output::RefusalsChanged);
        }
    }

    /// Returns why a peer is not connected, or `Connecting` if no failure is known.
    pub(crate) fn why(&self, peer: &PeerId) -> Reason {
        let unreachable = self.unreachable.get(peer).map(|(error, _)| Reason::Unreachable(*error));
        let refused = self.refusals.get(peer).map(Reason::Refused);
        refused.or(unreachable).unwrap_or(Reason::Connecting)
    }

    /// Returns the recent refusals with their age, and the unreachable peers, for a diagnostic
    /// report.
    pub(crate) fn obstacles(&self, now: Instant) -> impl Iterator<Item = Obstacle> {
        let mut refusals: Vec<_> = self.refusals.with_ages(now).collect();
        sort_by_key(&mut refusals, |(.., age)| *age);
        let refused = refusals.into_iter().filter_map(|(peer, refusal, age)| {
            let obstacle =
                Obstacle::of(&Finding { peer: *peer, reason: Reason::Refused(refusal) })?;
            Some(Obstacle { age_ms: age.as_millis() as u64, ..obstacle })
        });
        let unreached = self.latest_unreachable().filter_map(|finding| Obstacle::of(&finding));
        refused.take(limits::FINDINGS).chain(unreached.take(limits::FINDINGS))
    }

    /// Adds a finding for each peer to which there is no link for a known reason.
    pub(crate) fn why_all(&self, findings: &mut Findings) {
        for (peer, refusal) in self.refusals.iter() {
            findings.push(*peer, Reason::Refused(refusal));
        }
        for found in self.latest_unreachable().filter(|it| self.refusals.get(&it.peer).is_none()) {
            findings.push(found.peer, found.reason);
        }
    }

    /// Returns the peers whose dials failed last. Earlier ones are more likely gone for good.
    fn latest_unreachable(&self) -> impl Iterator<Item = Finding> {
        let mut all: Vec<_> = self.unreachable.iter().collect();
        sort_by_key(&mut all, |(_, (_, at))| Reverse(*at));
        all.truncate(limits::FINDINGS);
        sort_by_key(&mut all, |(peer, _)| **peer);
        all.into_iter()
            .map(|(peer, (error, _))| Finding { peer: *peer, reason: Reason::Unreachable(*error) })
    }
}

/// The rate limit on warnings about mismatched secrets (LINK-22).
#[derive(Debug, Default)]
pub(super) struct MismatchLog {
    /// The end of the current interval.
    until: Instant,
    /// The peers that were logged in the current interval.
    peers: BTreeSet<PeerId>,
}

impl MismatchLog {
    /// Returns true if a mismatch with this peer should be logged now.
    fn allows(&mut self, peer: PeerId, now: Instant) -> bool {
        if now >= self.until {
            *self = Self { until: now + limits::SECRET_WARNING_INTERVAL, peers: BTreeSet::new() };
        }
        self.peers.len() < limits::SECRET_WARNINGS && self.peers.insert(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_22_mismatches_are_logged_at_a_limited_rate() {
        let (mut log, peer) = (MismatchLog::default(), |n| PeerId::from_bytes([n; 32]));
        for now in [Instant::ZERO, Instant::ZERO + limits::SECRET_WARNING_INTERVAL] {
            assert!(log.allows(peer(0), now) && !log.allows(peer(0), now));
            let others = (1..=255).filter(|n| log.allows(peer(*n), now));
            assert_eq!(1 + others.count(), limits::SECRET_WARNINGS);
        }
    }
}
