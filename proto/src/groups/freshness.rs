//! Whether a member's state is recent enough for it to be online (GRP-71).
//!
//! A follower cannot tell its lag from the messages that it receives, because they may have waited
//! in a queue for minutes. It therefore *probes*: it makes a round trip to the leader behind those
//! messages, and waits until it has applied what was committed by then. An idle group needs no probe.

use core::time::Duration;

use super::{ConsensusConfig, Index};
use crate::{
    ids::PeerId,
    limits,
    raft::LogIndex,
    time::{Instant, earliest},
};

/// Tracks how far this member's state may be behind the acknowledged writes.
#[derive(Debug, Default)]
pub(super) struct Freshness {
    state: State,
    probe: Option<Probe>,
    /// Since when there may be writes that neither a finished probe nor the running one covers.
    unchecked: Option<Instant>,
    /// True if the process was paused since the last probe began.
    was_paused: bool,
    /// The highest commit index that a probe covers.
    checked: LogIndex,
    /// The last command that the state machine is known to have applied.
    applied: Index,
}

impl Freshness {
    pub(super) const fn state(&self) -> State {
        self.state
    }

    /// Returns what the running probe waits for.
    pub(super) fn stage(&self) -> Option<Stage> {
        self.probe.map(|probe| probe.stage)
    }

    pub(super) const fn applied(&self) -> Index {
        self.applied
    }

    /// Returns when the next probe starts, or the state expires. A probe needs a leader.
    pub(super) fn deadline(&self, timing: &ConsensusConfig, led: bool) -> Option<Instant> {
        const { assert!(limits::LAG_PROBE.as_nanos() <= limits::LAG.as_nanos()) };
        let probe = self.next_probe().filter(|_| led && self.state == State::Fresh);
        probe.or_else(|| self.expiry(timing))
    }

    /// Returns true if a probe should start now.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.probe.is_none() && self.state != State::Fresh
            || self.next_probe().is_some_and(|at| at <= now)
    }

    /// Records that entries are arriving, which may delay newer ones.
    pub(super) fn on_activity(&mut self, now: Instant) {
        self.unchecked.get_or_insert(now);
    }

    /// Records that this member has not run since about this time. The messages that it gets next may
    /// be as old.
    pub(super) fn on_paused(&mut self, since: Instant) {
        self.unchecked = earliest([self.unchecked, Some(since)]);
        self.was_paused = true;
    }

    /// Returns true if the next probe needs a quorum, because the leader may have been replaced.
    pub(super) const fn was_paused(&self) -> bool {
        self.was_paused
    }

    /// Records the highest commit index that this member has heard of.
    pub(super) fn on_commit(&mut self, commit: LogIndex, now: Instant) {
        if commit > self.checked {
            self.on_activity(now);
        }
    }

    /// Records that the leader or the bond with it changed, so that a ping may have been lost.
    pub(super) fn on_leader_changed(&mut self, now: Instant) {
        let lost = self.probe.take_if(|probe| matches!(probe.stage, Stage::Pong(..)));
        self.unchecked = lost.map(|probe| probe.covers).or(self.unchecked).or(Some(now));
    }

    /// Starts a probe that covers everything up to `commit`.
    pub(super) fn start(&mut self, stage: Stage, commit: LogIndex, now: Instant) {
        let covers = self.unchecked.take().unwrap_or(now);
        self.probe = Some(Probe { covers, started: now, stage });
        self.checked = commit;
        self.was_paused = false;
    }

    /// Moves the running probe to its next stage.
    pub(super) fn advance(&mut self, stage: Stage) {
        if let Some(probe) = &mut self.probe {
            probe.stage = stage;
        }
    }

    /// Ends the running probe, with the commands up to `applied` in the state machine.
    pub(super) fn finish(&mut self, applied: Index, timing: &ConsensusConfig, now: Instant) {
        self.applied = applied;
        // The next probe covers the time that this one took, so two in a row must fit the limit.
        if self.probe.take().is_some_and(|probe| now.since(probe.started) <= limit(timing) / 2) {
            self.state = State::Fresh;
        }
    }

    /// Leaves the fresh state once a write may have been missing for too long.
    pub(super) fn expire(&mut self, timing: &ConsensusConfig, led: bool, now: Instant) {
        if self.expiry(timing).is_some_and(|at| at <= now) {
            self.state = if led { State::Lagging } else { State::Unconfirmed };
        }
    }

    fn next_probe(&self) -> Option<Instant> {
        self.unchecked.filter(|_| self.probe.is_none()).map(|since| since + limits::LAG_PROBE)
    }

    fn expiry(&self, timing: &ConsensusConfig) -> Option<Instant> {
        let since = self.probe.map(|probe| probe.covers).or(self.unchecked)?;
        (self.state == State::Fresh).then(|| since + limit(timing))
    }
}

/// Returns how long a write may be missing. Long election timeouts are set for slow networks.
fn limit(timing: &ConsensusConfig) -> Duration {
    limits::LAG.max(timing.election_timeout.saturating_mul(3))
}

/// What a member knows about the age of its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// The member has just entered the lineage, or has had no leader for long.
    #[default]
    Unconfirmed,
    Fresh,
    /// The member has a leader, but does not keep up with it.
    Lagging,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    /// The time of the oldest write that the probe covers.
    covers: Instant,
    started: Instant,
    stage: Stage,
}

/// What a probe waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The read index with this id. Unlike a pong, it proves that the leader has a quorum.
    ReadIndex(u64),
    /// The response to the ping with this number.
    Pong(PeerId, u64),
    /// The log up to this entry is dispatched to the state machine.
    Dispatch(LogIndex),
    /// The driver confirms the barrier with this id, which follows the given command.
    Barrier(u64, Index),
}
