//! Thrifty replication (RAFT-22): while commits follow each other quickly, only a majority gets each entry at once.
//!
//! A message costs far more than a small entry, and a commit needs the quickest majority only. The other voters are *spare*:
//! they get their entries together, a little later. Each such message is also a race, so a spare voter that has become the
//! quicker one takes the place of another. Nothing here decides what is committed: to Raft it is a slower link.

use core::time::Duration;

use super::{
    LogIndex, Raft,
    progress::{Pace, Progress},
};
use crate::{limits, time::Instant};

/// Quick commits that a slow one undoes: a hiccup of a disk does not end a streak, a slow disk does.
const SETBACK: u32 = 4;

/// The count of recent commits that came within [`limits::COMMIT_WORD`] of the one before.
#[derive(Debug, Default)]
pub(super) struct Streak(u32);

impl Streak {
    /// Counts a commit that came `pause` after the last, and marks the voters that it did not need.
    pub(super) fn on_commit(
        &mut self,
        commit: LogIndex,
        pause: Duration,
        members: &mut [Progress],
    ) {
        self.0 = match pause {
            // Commits of one moment count once: a host whose clock stands still would never send what is held.
            Duration::ZERO => self.0,
            _ if pause < limits::COMMIT_WORD => (self.0 + 1).min(2 * limits::SPARE_AFTER),
            _ if pause < limits::SPARE_HOLD => self.0.saturating_sub(SETBACK),
            _ => 0,
        };
        for member in members {
            member.spare = self.0 >= limits::SPARE_AFTER && member.voter && member.durable < commit;
        }
    }
}

impl Progress {
    /// True if this member's next entries wait. Entries up to `urgent` never do.
    pub(super) fn is_held(&self, urgent: LogIndex, now: Instant) -> bool {
        self.spare
            && self.level
            && self.pace == Pace::Stream
            && self.told >= self.awaits.max(urgent)
            && now < self.sent + limits::SPARE_HOLD
    }
}

impl Raft {
    /// RAFT-22: lets this member, when it leads a busy log, send fewer and larger messages to the voters that commits do not
    /// wait for. They then lag by about [`limits::SPARE_HOLD`]. Members of groups do so.
    #[must_use]
    pub const fn thrifty(mut self) -> Self {
        self.thrifty = true;
        self
    }
}
