//! The neighbours whose writes did not fit in memory, and when to pull them again (MEM-15, MEM-16).

use core::time::Duration;

use super::{
    channel::{Channel, Channels},
    context::Cx,
    estimate::{Estimate, Method},
    vector::Vector,
};
use crate::{
    ids::PeerId,
    limits,
    support::{sorted::SortedMap, title::Title},
    time::{Backoff, Instant, earliest},
};

/// What the log and the status reports say of a replica that is behind.
pub const BEHIND_FOR_MEMORY: &str = "this replica is behind, because the writes of other members do \
    not fit in its memory; remove entries, or raise this node's memory limit";

/// How long a replica is behind before it logs that. The first retry often succeeds.
const WARN_AFTER: Duration = Duration::from_secs(1);
/// The delay of a retry when the neighbour has further writes, which may be removals.
const RETRY_CHANGED: Backoff =
    Backoff { min: Duration::from_secs(1), max: Duration::from_secs(30) };
/// The first delay of a retry when nothing has changed, in seconds, and the factor to the next. The
/// program may have needed the memory only during the last attempt.
const RETRY_UNCHANGED: u32 = 8;
/// The number of failures after which that delay stops growing.
const RETRY_UNCHANGED_STEPS: u32 = 3;

/// The refusals of a replica. It is *behind* while there is one.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// At most one for each peer that has had a channel within `EVENTUAL_ABSENT`.
    refusals: SortedMap<PeerId, Refusal>,
    warn_at: Option<Instant>,
    /// The refused neighbour for whose content the replica has dropped its own (MEM-35).
    reloads_from: Option<PeerId>,
}

/// The latest refusal of one neighbour's delta.
#[derive(Debug, Default)]
struct Refusal {
    /// The writes that the neighbour had.
    goal: Vector,
    at: Instant,
    /// When it is forgotten, while the neighbour has no channel.
    expiry: Option<Instant>,
    pending: Option<Retry>,
    failed_retries: u32,
    /// When the last attempt other than a probe failed, and how many such retries have.
    full_attempt_at: Instant,
    failed_full_retries: u32,
    /// For each method, the highest slack with which it has failed.
    failed_slack: [Option<i128>; 2],
}

/// A pull from a neighbour whose delta was refused.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retry {
    pub(super) at: Instant,
    pub(super) method: Method,
    pub(super) reason: Reason,
    /// Rises with this replica's room, and with the neighbour's removals.
    slack: i128,
}

/// Why a retry may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// There is more room, or less to merge, than in any failed retry.
    Improved,
    /// The neighbour has further writes, which may be removals. The retry gets only a part of the room.
    Probe,
    /// Time has passed.
    Periodic,
}

impl Behind {
    pub(super) const fn is_behind(&self) -> bool {
        !self.refusals.is_empty()
    }

    pub(super) fn has_refused(&self, peer: &PeerId) -> bool {
        self.refusals.contains_key(peer)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if !self.is_behind() {
            return None;
        }
        earliest([self.warn_at, self.refusals.values().filter_map(|it| it.expiry).min()])
    }

    /// Records that a delta on this channel did not fit.
    pub(super) fn on_refused(&mut self, channel: &Channel, now: Instant) {
        if !self.is_behind() {
            self.warn_at = Some(now + WARN_AFTER);
        }
        let refusal = self.refusals.entry(channel.peer).or_default();
        refusal.goal = channel.has.clone();
        refusal.at = now;
        if refusal.pending.is_none_or(|retry| retry.reason != Reason::Probe) {
            refusal.full_attempt_at = now;
            let failed = refusal.failed_full_retries + u32::from(refusal.pending.is_some());
            refusal.failed_full_retries = failed.min(RETRY_UNCHANGED_STEPS);
        }
        if let Some(retry) = refusal.pending.take() {
            refusal.failed_retries = refusal.failed_retries.saturating_add(1);
            let failed = &mut refusal.failed_slack[retry.method as usize];
            *failed = Some(retry.slack).max(*failed);
        }
    }

    /// Records that the replica was dropped for the content of this neighbour.
    pub(super) fn on_dropped(&mut self, channel: &Channel, now: Instant) {
        self.refusals = SortedMap::new();
        self.refusals.insert(
            channel.peer,
            Refusal { goal: channel.has.clone(), at: now, ..Refusal::default() },
        );
        self.reloads_from = Some(channel.peer);
    }

    /// Returns false if the peer might refill a dropped replica with the entries that were removed.
    pub(super) fn may_pull_from(&self, peer: &PeerId) -> bool {
        self.reloads_from.is_none_or(|source| source == *peer)
    }

    pub(super) fn on_retry(&mut self, peer: &PeerId, retry: Retry) {
        if let Some(refusal) = self.refusals.get_mut(peer) {
            refusal.pending = Some(retry);
        }
    }

    /// Returns the next pull from a refused neighbour, unless its writes are known to exceed `room`.
    pub(super) fn retry(&self, channel: &Channel, room: u64) -> Option<Retry> {
        let refusal = self.refusals.get(&channel.peer)?;
        let estimate = channel.estimate?;
        let methods = [Method::CatchUp, Method::Replay].into_iter();
        methods
            // The tail would take a dropped replica through states that it has left.
            .filter(|method| *method == Method::CatchUp || self.reloads_from.is_none())
            .filter(|method| estimate.may_fit(*method, room))
            .map(|method| refusal.retry(method, room, estimate, &channel.has))
            .min_by_key(|retry| retry.at)
    }

    /// Forgets the refusals whose writes have arrived, or are no longer on offer.
    pub(super) fn update(&mut self, seen: &Vector, channels: &Channels, cx: &Cx<'_>) {
        let now = cx.now();
        self.refusals.retain(|peer, refusal| {
            let is_offered = if let Some(channel) = channels.get(peer).filter(|it| it.is_ready()) {
                refusal.expiry = None;
                channel.missing(seen).is_some()
            } else {
                *refusal.expiry.get_or_insert(now + limits::EVENTUAL_ABSENT) > now
            };
            is_offered && !seen.covers(&refusal.goal)
        });
        self.reloads_from.take_if(|source| !self.refusals.contains_key(source));
        if self.is_behind() && self.warn_at.take_if(|at| *at <= now).is_some() {
            tracing::warn!(collection = %Title(cx.id), "{BEHIND_FOR_MEMORY}");
        }
    }
}

impl Refusal {
    fn retry(&self, method: Method, room: u64, estimate: Estimate, has: &Vector) -> Retry {
        let theirs = estimate.peak.saturating_add(estimate.backlog.content.memory());
        let slack = i128::from(room) - i128::from(theirs);
        let step = i128::from(estimate.peak / 8);
        let has_improved = self.failed_slack[method as usize].is_none_or(|it| slack > it + step);
        // A large transfer is not repeated for writes that are known to change little.
        let has_changed = has.fingerprint() != self.goal.fingerprint()
            && estimate.peak <= limits::EVENTUAL_RECEIVE_LEAST;
        let only_removes = estimate.backlog.missing.entries == 0;
        let probe_at = self.at + RETRY_CHANGED.delay(self.failed_retries);
        let period = Duration::from_secs(RETRY_UNCHANGED.pow(self.failed_full_retries).into());
        let (at, reason) = if has_improved || only_removes {
            (self.at + limits::EVENTUAL_BACKLOG, Reason::Improved)
        } else if has_changed && probe_at < self.full_attempt_at + period {
            (probe_at, Reason::Probe)
        } else {
            (self.full_attempt_at + period, Reason::Periodic)
        };
        Retry { at, method, reason, slack }
    }
}
