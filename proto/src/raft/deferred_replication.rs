//! Thrifty replication (RAFT-22): while commits follow each other quickly, only a majority gets each entry at once.
//!
//! A message costs far more than a small entry, and a commit needs the quickest majority only. The other voters are *spare*:
//! they get their entries together, a little later. Each such message is also a race, so a spare voter that has become the
//! quicker one takes the place of another. Nothing here decides what is committed: to Raft it is a slower link.

use core::time::Duration;

use super::{
    Config, LogIndex, RaftCore,
    progress::{Progress, ReplicationMode},
};
use crate::{limits, time::Instant};

/// The amount by which one slow commit shortens a streak, so that one disk stall does not end it
/// but a slow disk does.
const SLOW_COMMIT_PENALTY: u32 = 4;

/// The recent commits that followed each other quickly.
#[derive(Debug)]
pub(super) struct Streak {
    count: u32,
    /// The longest pause between two quick commits while the log is busy.
    busy_pace: Duration,
    /// The interval between the batches of a spare voter.
    hold: Duration,
    /// The time before which the next commit counts as quick.
    quick_until: Instant,
    is_quiet: bool,
}

impl Streak {
    pub(super) fn new(now: Instant, config: &Config) -> Self {
        let factor = if config.durable { limits::SPARE_DURABLE_FACTOR } else { 1 };
        Self {
            count: 0,
            busy_pace: limits::COMMIT_WORD * factor,
            hold: limits::SPARE_HOLD * factor,
            quick_until: now + limits::COMMIT_WORD,
            is_quiet: false,
        }
    }

    /// Records that the log has uncommitted entries. If they came soon after the last commit, the time
    /// until the next is spent on them instead of on waiting for callers, and may be longer.
    pub(super) fn on_uncommitted(&mut self, last_commit: Instant, now: Instant) {
        if now < self.quick_until {
            self.quick_until = last_commit + self.busy_pace;
        }
    }

    /// Returns `true` if the last commit gave no reason to expect another one soon.
    pub(super) const fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    /// Returns the interval between the batches of a spare voter, or `None` if a commit is overdue.
    pub(super) fn hold(&self, now: Instant) -> Option<Duration> {
        (now < self.quick_until).then_some(self.hold)
    }

    /// Counts a commit that came `pause` after the previous one, and marks the voters that were not
    /// part of its quorum.
    pub(super) fn on_commit(
        &mut self,
        commit: LogIndex,
        pause: Duration,
        members: &mut [Progress],
        now: Instant,
    ) {
        self.count = match pause {
            // Commits at the same instant count once, or a host with a stopped clock would never
            // send the batched entries.
            Duration::ZERO => self.count,
            _ if now < self.quick_until => (self.count + 1).min(2 * limits::SPARE_AFTER),
            _ if pause < self.hold => self.count.saturating_sub(SLOW_COMMIT_PENALTY),
            _ => 0,
        };
        self.quick_until = now + limits::COMMIT_WORD;
        let is_long = self.count >= limits::SPARE_AFTER;
        self.is_quiet = !is_long && !pause.is_zero();
        for member in members {
            member.spare = is_long && member.voter && member.durable < commit;
        }
    }
}

impl Progress {
    /// Returns `true` if this member's next entries are delayed for batching. Entries up to
    /// `urgent` never are.
    pub(super) fn is_deferred(&self, urgent: LogIndex, hold: Duration, now: Instant) -> bool {
        self.spare
            && self.up_to_date
            && self.mode == ReplicationMode::Pipeline
            && self.commit_sent >= self.awaits.max(urgent)
            && now < self.sent + hold
    }
}

impl RaftCore {
    /// RAFT-22: enables thrifty replication. A busy leader then sends fewer and larger messages to
    /// the voters outside the fastest quorum, which lag by about [`limits::SPARE_HOLD`], or three times
    /// that if the leader is durable. A leader that is not busy announces each commit to all members at
    /// once. Groups enable this.
    #[must_use]
    pub const fn thrifty(mut self) -> Self {
        self.thrifty = true;
        self
    }
}
