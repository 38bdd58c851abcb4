//! Admission of received peer records and tombstones to the catalog, and the response to those that
//! are rejected.

use core::time::Duration;

use super::{
    Change, Counter, Output, PeerEntryVersion, SignedPeerEntry, Tombstone, UnverifiedEntry,
    clocks::Clocks,
    context::Cx,
    frames::Item,
    rejection::Refused,
    repair,
    skewed_records::SkewedRecords,
    timer::Timer,
    validate::{Candidate, Validator, Verifier},
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::{Backoff, Instant},
    why::{Findings, Reason},
    wire::CloseCode,
};

/// The initial backoff between version increases caused by another node using our key.
const RAISE_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff between version increases caused by another node using our key.
const RAISE_MAX: Duration = Duration::from_secs(60);
/// The backoff is reset after this long without a version conflict.
const RAISE_RESET: Duration = Duration::from_secs(600);

/// Decides which records and tombstones may enter the catalog, and remembers why others may not.
#[derive(Debug)]
pub(super) struct Intake {
    verify: Verifier,
    /// Peers whose latest record was rejected, with the reason.
    refused: SortedMap<PeerId, (Refused, Instant)>,
    skewed: SkewedRecords,
    clash: VersionConflict,
}

/// The source of a peer record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The handshake of this connection.
    Hello(LinkId),
    /// A gossip or sync frame on this connection.
    Frame(LinkId),
    /// The application.
    Feed,
}

impl Source {
    pub(super) const fn link(self) -> Option<LinkId> {
        match self {
            Self::Hello(link) | Self::Frame(link) => Some(link),
            Self::Feed => None,
        }
    }
}

/// Tracks conflicting versions of this node's own record, from a previous run or another process
/// with the same key, and rate-limits superseding them.
#[derive(Debug)]
struct VersionConflict {
    count: u64,
    wait: Duration,
    next: Instant,
    asked: PeerEntryVersion,
    pending: Option<PeerEntryVersion>,
}

impl Intake {
    pub(super) fn new() -> Self {
        let asked = PeerEntryVersion::default();
        let clash = VersionConflict {
            count: 0,
            wait: RAISE_MIN,
            next: Instant::ZERO,
            asked,
            pending: None,
        };
        Self {
            verify: UnverifiedEntry::verify,
            refused: SortedMap::new(),
            skewed: SkewedRecords::new(),
            clash,
        }
    }

    pub(super) const fn set_verifier(&mut self, verify: Verifier) {
        self.verify = verify;
    }

    /// Returns the number of distinct conflicting versions of this node's record that were seen.
    pub(super) const fn clashes(&self) -> u64 {
        self.clash.count
    }

    /// Returns until when eventual collections wait for records that were dated in the future.
    pub(super) fn skewed_records_until(&self, now: Instant) -> Option<Instant> {
        self.skewed.awaited_until(now)
    }

    /// Adds a diagnostic finding for each peer whose record was rejected.
    pub(super) fn why_all(&self, findings: &mut Findings) {
        for (peer, (refused, _)) in &self.refused {
            findings.push(*peer, Reason::EntryRefused(*refused));
        }
    }

    /// Validates a peer record. A peer that is `kept` is accepted even when the catalog is full.
    pub(super) fn admit_entry(
        &mut self,
        candidate: Candidate,
        link: Option<LinkId>,
        kept: bool,
        clocks: &mut Clocks,
        cx: &mut Cx<'_>,
    ) -> Result<SignedPeerEntry, Refused> {
        let peer = candidate.claimed().id();
        let version = candidate.claimed().update_version();
        let admitted = self.validator(kept, clocks, cx).entry(candidate);
        let entry = admitted.inspect_err(|refused| {
            if *refused == Refused::Drift {
                self.skewed.on_rejected(peer, version, cx.now.mono);
            }
            self.note_rejected(peer, *refused, cx.now.mono);
            self.on_refused(*refused, link, clocks, cx);
        })?;
        self.refused.remove(&peer);
        self.skewed.on_admitted(peer, version, cx.now.mono);
        Ok(entry)
    }

    pub(super) fn admit_tombstone(
        &mut self,
        tombstone: &Tombstone,
        link: LinkId,
        clocks: &mut Clocks,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refused> {
        let admitted = self.validator(false, clocks, cx).tombstone(tombstone);
        admitted.inspect_err(|refused| self.on_refused(*refused, Some(link), clocks, cx))
    }

    /// Returns a validator for the current catalog and time.
    fn validator<'a>(&self, kept: bool, clocks: &Clocks, cx: &'a Cx<'_>) -> Validator<'a> {
        let drift = clocks.allowance(cx.config.max_time_drift.unwrap_or(limits::DRIFT_MAX));
        let now = clocks.dated(cx.now);
        Validator { catalog: cx.catalog, now, drift, kept, verify: self.verify }
    }

    /// Records, and logs once, that a peer is invisible because its record was rejected.
    fn note_rejected(&mut self, peer: PeerId, refused: Refused, now: Instant) {
        if !matches!(refused, Refused::Drift | Refused::Limits(_) | Refused::Protocol) {
            return;
        }
        let told = self.refused.contains_key(&peer) || self.refused.len() >= limits::REFUSALS;
        if !told {
            tracing::info!(%peer, "ignoring this peer: {refused}");
        }
        crate::support::refusals::remember(&mut self.refused, peer, refused, now);
    }

    fn on_refused(
        &mut self,
        refused: Refused,
        link: Option<LinkId>,
        clocks: &mut Clocks,
        cx: &mut Cx<'_>,
    ) {
        if !matches!(refused, Refused::Known | Refused::Own { above: None }) {
            cx.out.push(Output::Count(Counter::Refused(refused)));
        }
        match (refused, link) {
            (Refused::Own { above: Some(above) }, _) => self.clashed(above, cx),
            (Refused::Drift, Some(link)) => clocks.too_late(link),
            _ => {}
        }
    }

    // --- our own key ------------------------------------------------------------------------

    /// Supersedes a conflicting version of this node's record. Backs off, to avoid racing another
    /// process with the same key (DISC-05).
    fn clashed(&mut self, above: PeerEntryVersion, cx: &mut Cx<'_>) {
        let clash = &mut self.clash;
        if above <= clash.asked || Some(above) <= clash.pending {
            return;
        }
        clash.count += 1;
        if cx.now.mono < clash.next {
            clash.pending = Some(above);
            cx.timers.set(Timer::Raise, Some(clash.next));
        } else {
            self.raise_above(above, cx);
        }
    }

    fn raise_above(&mut self, above: PeerEntryVersion, cx: &mut Cx<'_>) {
        let clash = &mut self.clash;
        if cx.now.mono.since(clash.next) > RAISE_RESET {
            clash.wait = RAISE_MIN;
        }
        tracing::warn!(%above, "another node uses this node's secret key (give each its own), or the clock was set back \
         since the last start");
        clash.asked = above;
        clash.next = cx.now.mono + clash.wait;
        clash.wait = Backoff::double(clash.wait, RAISE_MAX);
        cx.out.push(Output::Raise { above });
    }

    /// Performs the version increase that was delayed by the backoff.
    pub(super) fn raise_pending(&mut self, cx: &mut Cx<'_>) {
        let Some(above) = self.clash.pending.take() else { return };
        let ours = cx.catalog.local().map(|entry| entry.update_version());
        if ours.is_none_or(|ours| ours <= above) {
            self.raise_above(above, cx);
        }
    }
}

/// Charges an item to the rate limit of its connection. Returns false if it has to be dropped.
pub(super) fn take_gossip_token(item: &Item, link: LinkId, cx: &mut Cx<'_>) -> bool {
    let Some(queue) = cx.connections.queue_mut(link).filter(|queue| !queue.closed) else {
        return false;
    };
    // Known items need no signature check, so they do not count towards the rate limit.
    let news = cx.catalog.rank(&item.peer()) < Some(item.rank());
    if news && !queue.take_gossip_token(cx.now.mono) {
        cx.out.push(Output::Count(Counter::Refused(Refused::Flood)));
        repair::schedule_on(link, cx);
        return false;
    }
    true
}

/// Responds to the sender of a peer's item of this `rank`, after the attempt to merge it.
pub(super) fn answer_sender(
    link: LinkId,
    peer: PeerId,
    rank: (PeerEntryVersion, bool),
    result: Result<(), Refused>,
    cx: &mut Cx<'_>,
) {
    let Some(queue) = cx.connections.queue_mut(link) else { return };
    if result.is_err_and(Refused::is_violation) {
        cx.close(link, CloseCode::PROTOCOL_VIOLATION);
    } else if cx.catalog.rank(&peer) > Some(rank) {
        // The sender's version is outdated, so send it ours.
        queue.push(peer);
        cx.connections.wake(link);
    } else {
        queue.cancel_gossip(&peer);
    }
}

/// Drops what a peer's new record replaces: an unsigned record, and the timers of the earlier item.
pub(super) fn supersede(peer: PeerId, cx: &mut Cx<'_>) {
    if cx.catalog.remove_unsigned(&peer) {
        cx.out.push(Output::Publish(Change::UnsignedGone(peer)));
    }
    cx.timers.cancel(&Timer::Tombstone(peer));
    if let Some(life) = cx.config.purge_after {
        cx.arm(Timer::Purge(peer), life);
    }
}

/// Sends a connected peer its own tombstone, or a later incarnation of its record. A peer
/// whose clock went back is unaware of that version and has to supersede it (DISC-05). More often
/// the peer has restarted and the connection is dead, so this returns true if it needs a probe.
pub(super) fn remind(peer: PeerId, from: Option<LinkId>, cx: &mut Cx<'_>) -> bool {
    let Some(link) = cx.connections.link(&peer).filter(|link| Some(*link) != from) else {
        return false;
    };
    cx.connections.update(link, |queue| queue.push(peer));
    true
}
