//! Reasons why there is no link to a peer: logged once, and remembered.

use alloc::vec::Vec;

use super::{DialError, Links};
use crate::{
    ids::PeerId,
    inspect::Obstacle,
    limits,
    refusals::By,
    time::Instant,
    why::{Finding, Findings, Reason},
    wire::CloseCode,
};

impl Links {
    /// Notes that one end refused the other.
    pub(super) fn refused(&mut self, peer: PeerId, by: By, code: CloseCode, now: Instant) {
        // A link that was replaced means that another node has our key: unless it moves, this one never
        // dials a peer that it has a link to.
        if by == By::Them
            && code == CloseCode::REPLACED
            && self.unanswered(&peer).is_none()
            && !core::mem::replace(&mut self.twin, true)
        {
            tracing::warn!(%peer, "another node with this node's key took its link: they take turns at being \
                seen by others; give each a key and a data directory of its own");
        }
        if let Some(refusal) = self.refusals.note_at(peer, by, code, now) {
            tracing::info!(%peer, "no link to this peer: {refusal}");
        }
    }

    /// Notes that a dial reached nobody, or only the peer's refusal.
    pub(super) fn not_reached(&mut self, peer: PeerId, reason: DialError, now: Instant) {
        if let DialError::Closed(code) = reason {
            return self.refused(peer, By::Them, code, now);
        }
        if self.paths.get(&peer).is_none()
            && (self.unreachable.len() < limits::REFUSALS || self.unreachable.contains_key(&peer))
        {
            self.unreachable.insert(peer, reason);
        }
    }

    /// Forgets what stood in the way of a link, because there is one.
    pub(super) fn reached(&mut self, peer: &PeerId) {
        self.refusals.forget(peer);
        self.unreachable.remove(peer);
    }

    /// Why there is no link to a peer; `Connecting` if nothing speaks against one.
    pub(crate) fn why(&self, peer: &PeerId) -> Reason {
        let unreachable = self.unreachable.get(peer).copied().map(Reason::Unreachable);
        let refused = self.refusals.get(peer).map(Reason::Refused);
        refused.or(unreachable).unwrap_or(Reason::Connecting)
    }

    /// The latest refusals with their age, and peers that were not reached, for a report.
    pub(crate) fn obstacles(&self, now: Instant) -> impl Iterator<Item = Obstacle> {
        let mut refusals: Vec<_> = self.refusals.with_ages(now).collect();
        refusals.sort_by_key(|(.., age)| *age);
        let refused = refusals.into_iter().filter_map(|(peer, refusal, age)| {
            let obstacle =
                Obstacle::of(&Finding { peer: *peer, reason: Reason::Refused(refusal) })?;
            Some(Obstacle { age_ms: age.as_millis() as u64, ..obstacle })
        });
        let unreached = self.unreachable.iter().filter_map(|(peer, error)| {
            Obstacle::of(&Finding { peer: *peer, reason: Reason::Unreachable(*error) })
        });
        refused.take(limits::FINDINGS).chain(unreached.take(limits::FINDINGS))
    }

    /// Adds a finding for each peer to which there is no link for a known reason.
    pub(crate) fn why_all(&self, findings: &mut Findings) {
        for (peer, refusal) in self.refusals.iter() {
            findings.push(*peer, Reason::Refused(refusal));
        }
        let refused = |peer: &PeerId| self.refusals.get(peer).is_some();
        for (peer, reason) in self.unreachable.iter().filter(|(peer, _)| !refused(peer)) {
            findings.push(*peer, Reason::Unreachable(*reason));
        }
    }
}
