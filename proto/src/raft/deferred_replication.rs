//! Thrifty replication (RAFT-22): while commits follow each other quickly, only a majority gets each entry at once.
//!
//! A message costs far more than a small entry, and a commit needs the quickest majority only. The other voters are *spare*:
//! they get their entries together, a little later. Each such message is also a race, so a spare voter that has become the
//! quicker one takes the place of another. Nothing here decides what is committed: to Raft it is a slower link.

use core::time::Duration;

use super::{
    LogIndex, RaftCore,
    progress::{Progress, ReplicationMode},
};
use crate::{limits, time::Instant};

/// The amount by which one slow commit shortens a streak, so that one disk stall does not end it
/// but a slow disk does.
const SLOW_COMMIT_PENALTY: u32 = 4;

/// The count of recent commits that came within [`limits::COMMIT_WORD`] of the one before.
#[derive(Debug, Default)]
pub(super) struct Streak(u32);

impl Streak {
    /// Counts a commit that came `pause` after the previous one, and marks the voters that were not
    /// part of its quorum.
    pub(super) fn on_commit(
        &mut self,
        commit: LogIndex,
        pause: Duration,
        members: &mut [Progress],
    ) {
        self.0 = match pause {
            // Commits at the same instant count once, or a host with a stopped clock would never
            // send the batched entries.
            Duration::ZERO => self.0,
            _ if pause < limits::COMMIT_WORD => (self.0 + 1).min(2 * limits::SPARE_AFTER),
            _ if pause < limits::SPARE_HOLD => self.0.saturating_sub(SLOW_COMMIT_PENALTY),
            _ => 0,
        };
        for member in members {
            member.spare = self.0 >= limits::SPARE_AFTER && member.voter && member.durable < commit;
        }
    }
}

impl Progress {
    /// Returns `true` if this member's next entries are delayed for batching. Entries up to
    /// `urgent` never are.
    pub(super) fn is_deferred(&self, urgent: LogIndex, now: Instant) -> bool {
        self.spare
            && self.up_to_date
            && self.mode == ReplicationMode::Pipeline
            && self.commit_sent >= self.awaits.max(urgent)
            && now < self.sent + limits::SPARE_HOLD
    }
}

impl RaftCore {
    /// RAFT-22: enables thrifty replication. A busy leader then sends fewer and larger messages to
    /// the voters outside the fastest quorum, which lag by about [`limits::SPARE_HOLD`]. Groups
    /// enable this.
    #[must_use]
    pub const fn thrifty(mut self) -> Self {
        self.thrifty = true;
        self
    }
}
