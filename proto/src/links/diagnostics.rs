//! Diagnostics that record, and log once, why a peer is not connected.

use alloc::{collections::BTreeSet, vec::Vec};
use core::cmp::Reverse;

use super::{
    Counter, DialError, DownReason, Output,
    context::{Close, Cx},
    dialer::Dialer,
    link::{Link, Phase},
};
use crate::{
    ids::{PeerId, Side},
    inspect::Obstacle,
    limits,
    support::{
        paths::HandshakeFailure,
        refusals::{By, Refusal, Refusals, remember},
        sorted::{SortedMap, sort_by_key},
    },
    tickets,
    time::Instant,
    why::{Finding, Findings, Reason},
    wire::CloseCode,
};

/// The latest failure of each peer, and what has been logged about it.
#[derive(Debug)]
pub(super) struct Diagnostics {
    refusals: Refusals<PeerId>,
    /// Wanted peers whose last dial failed, with the error.
    unreachable: SortedMap<PeerId, (DialError, Instant)>,
    /// The seeds, while the node has not reached enough of them.
    awaited_seeds: Option<BTreeSet<PeerId>>,
    mismatch_log: MismatchLog,
    /// True once the warning about another node using our key has been logged.
    warned_key_reuse: bool,
}

impl Diagnostics {
    pub(super) fn new() -> Self {
        Self {
            refusals: Refusals::new(),
            unreachable: SortedMap::new(),
            awaited_seeds: None,
            mismatch_log: MismatchLog::default(),
            warned_key_reuse: false,
        }
    }

    pub(super) fn set_awaited_seeds(&mut self, seeds: Option<BTreeSet<PeerId>>) {
        self.awaited_seeds = seeds;
    }

    /// Counts and records why this node closes a connection.
    pub(super) fn on_close(&mut self, link: &Link, close: Close, dialer: &Dialer, cx: &mut Cx<'_>) {
        let is_violation = matches!(close, Close::Violation(_));
        if is_violation {
            cx.out.push(Output::Count(Counter::Violation));
        }
        if matches!(close, Close::Refusal(..)) || is_violation && !link.is_admitted() {
            let (_, code) = close.link_and_code();
            cx.out.push(Output::Count(Counter::Refused(code)));
            self.on_refusal(link.peer, By::Us, code, dialer, cx);
        }
    }

    /// Records why a connection has closed.
    pub(super) fn on_link_down(
        &mut self,
        link: &Link,
        reason: DownReason,
        dialer: &Dialer,
        cx: &mut Cx<'_>,
    ) {
        record_failure(link, reason, cx);
        if !link.is_outdated_refusal(reason)
            && let Some(code) = refusal(link, reason)
        {
            self.on_refusal(link.peer, By::Them, code, dialer, cx);
        }
    }

    /// Records that a dial failed or was refused by the peer.
    pub(super) fn on_dial_failed(
        &mut self,
        peer: PeerId,
        reason: DialError,
        dialer: &Dialer,
        cx: &mut Cx<'_>,
    ) {
        if let DialError::Closed(code) = reason {
            return self.on_refusal(peer, By::Them, code, dialer, cx);
        }
        cx.shared.paths.refused.remove(&peer);
        if cx.shared.paths.get(&peer).is_none() {
            remember(&mut self.unreachable, peer, reason, cx.now());
        }
    }

    /// Clears the recorded failures of a peer that is now connected.
    pub(super) fn on_admitted(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.refusals.forget(peer);
        self.unreachable.remove(peer);
        cx.shared.paths.refused.remove(peer);
    }

    /// LINK-27: decides whether a refusal keeps this node out of its network, and reports changes.
    #[inline]
    pub(super) fn review_refusals(&mut self, cx: &mut Cx<'_>) {
        if cx.shared.paths.refused.by_peer.is_empty() && !cx.shared.paths.refused.changed {
            return;
        }
        let mut peers = cx.shared.paths.refused.by_peer.keys().copied();
        let lockout = match &self.awaited_seeds {
            Some(seeds) => peers.find(|peer| seeds.contains(peer)),
            None => peers.next().filter(|_| cx.shared.paths.is_empty()),
        };
        let refused = &mut cx.shared.paths.refused;
        let moved = core::mem::replace(&mut refused.lockout, lockout) != lockout;
        if core::mem::take(&mut refused.changed) || moved {
            cx.out.push(Output::RefusalsChanged);
        }
    }

    /// Returns why a peer is not connected, or `Connecting` if no failure is known.
    pub(super) fn why(&self, peer: &PeerId) -> Reason {
        let unreachable = self.unreachable.get(peer).map(|(error, _)| Reason::Unreachable(*error));
        let refused = self.refusals.get(peer).map(Reason::Refused);
        refused.or(unreachable).unwrap_or(Reason::Connecting)
    }

    /// Returns the recent refusals with their age, and the unreachable peers, for a diagnostic
    /// report.
    pub(super) fn obstacles(&self, now: Instant) -> impl Iterator<Item = Obstacle> {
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
    pub(super) fn why_all(&self, findings: &mut Findings) {
        for (peer, refusal) in self.refusals.iter() {
            findings.push(*peer, Reason::Refused(refusal));
        }
        for found in self.latest_unreachable().filter(|it| self.refusals.get(&it.peer).is_none()) {
            findings.push(found.peer, found.reason);
        }
    }

    /// Records that one side refused the connection.
    fn on_refusal(
        &mut self,
        peer: PeerId,
        by: By,
        code: CloseCode,
        dialer: &Dialer,
        cx: &mut Cx<'_>,
    ) {
        let now = cx.now();
        // This node never dials a connected peer except to migrate, so a replaced connection means
        // that another node uses our key.
        if by == By::Them
            && code == CloseCode::REPLACED
            && dialer.unanswered(&peer).is_none()
            && !core::mem::replace(&mut self.warned_key_reuse, true)
        {
            tracing::warn!(%peer, "another node with this node's key replaced its connection, so peers see only one of \
             them at a time; give each its own key and data directory");
        }
        let refusal = Refusal { by, code };
        // Any host can get itself refused, which says nothing about this node's problems.
        let blocks = refusal.remedy().is_some() && dialer.schedule().is_wanted(&peer);
        if blocks {
            let closed = if by == By::Us { DownReason::Local } else { DownReason::Closed };
            cx.shared.paths.refused.insert(peer, closed(code));
        } else if code == CloseCode::NOT_ADMITTED {
            cx.shared.paths.refused.remove(&peer);
        }
        if code.is_about_secret() {
            // Any host can cause these, so they must not use up the log of other refusals.
            self.refusals.record(peer, refusal, now);
            if self.mismatch_log.allows(peer, now) {
                tracing::warn!(%peer, "network secret mismatch: {}", refusal.advise());
            }
        } else if self.refusals.note(peer, by, code, now).is_some() {
            // An outdated peer is part of this network even if only it dials, and may hold data.
            if blocks || code == CloseCode::VERSION_MISMATCH {
                tracing::warn!(%peer, "cannot connect to this peer: {}", refusal.advise());
            } else {
                tracing::info!(%peer, "cannot connect to this peer: {refusal}");
            }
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

/// Records for discovery why a connection was refused (DISC-67, DISC-69).
fn record_failure(link: &Link, reason: DownReason, cx: &mut Cx<'_>) {
    let is_our_dial = link.side == Side::Dialer && !link.is_admitted();
    // Our hello is sent only to a peer that has proved the secret.
    let has_our_hello = match link.phase() {
        Phase::Trial | Phase::AwaitProof => false,
        Phase::AwaitHello => is_our_dial,
        Phase::AwaitReady(_) | Phase::Admitted(_) => true,
    };
    let is_ticket = |code| tickets::Refusal::of(code).is_some();
    let fails_own_check = || {
        cx.shared.own.record().is_some_and(|own| {
            let validators = cx.shared.policy.validators();
            tickets::validate_all(validators, own.as_authorized(), cx.env.now.wall).is_err()
        })
    };
    let failure = match (refusal(link, reason), reason) {
        (Some(code), _) if is_ticket(code) && has_our_hello => {
            HandshakeFailure::Ticket { code, fails_own_check: fails_own_check() }
        }
        (Some(CloseCode::VERSION_MISMATCH), _) if has_our_hello => {
            HandshakeFailure::Version { by_us: false, fails_own_check: fails_own_check() }
        }
        // This node reads a hello only from a peer that has proved the secret.
        (_, DownReason::Local(CloseCode::VERSION_MISMATCH)) => {
            HandshakeFailure::Version { by_us: true, fails_own_check: fails_own_check() }
        }
        _ if !is_our_dial => return,
        (Some(code), _) if code.is_about_secret() => HandshakeFailure::Foreign,
        (Some(CloseCode::NOT_ADMITTED), _) => HandshakeFailure::Denied,
        (_, DownReason::Local(code)) if is_ticket(code) => HandshakeFailure::TheirTicket,
        _ => return,
    };
    cx.shared.paths.refused.record_failure(link.peer, failure);
}

/// Returns the code of the peer, if it has closed the connection.
const fn refusal(link: &Link, reason: DownReason) -> Option<CloseCode> {
    let DownReason::Closed(code) = reason else { return None };
    // A node that is too old to know secrets closes before its hello can be refused (LINK-22).
    Some(match (code, link.phase()) {
        (CloseCode::PROTOCOL_VIOLATION, Phase::AwaitProof) => CloseCode::SECRET_UNEXPECTED,
        _ => code,
    })
}

/// The rate limit on warnings about mismatched secrets (LINK-22).
#[derive(Debug, Default)]
struct MismatchLog {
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
