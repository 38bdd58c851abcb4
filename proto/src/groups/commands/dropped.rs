//! The local commands whose callers have stopped waiting (GRP-199).
//!
//! Such a command stays in the current attempt, because a cancelled task should lose no write in a
//! healthy cluster. Any later attempt could carry it past writes that were made in the meantime.

use crate::support::sorted::SortedSet;

/// Commands by the driver's numbers, which include those that still wait in the driver's queue.
/// That queue and `COMMANDS_IN_FLIGHT` bound both sets.
#[derive(Debug, Default)]
pub(super) struct DroppedCommands {
    /// Those that the current leader may still get.
    in_attempt: SortedSet<u64>,
    /// Those that must not be sent.
    given_up: SortedSet<u64>,
    /// The number after the last command that the driver has passed.
    received: u64,
}

impl DroppedCommands {
    pub(super) fn add(&mut self, command: u64, may_be_sent: bool) {
        if may_be_sent { &mut self.in_attempt } else { &mut self.given_up }.insert(command);
    }

    /// Records the commands before `end`, and forgets those before the oldest one without an outcome.
    pub(super) fn on_received(&mut self, end: u64, oldest: impl Fn() -> u64) {
        self.received = end;
        while self.in_attempt.first().is_some_and(|command| *command < oldest()) {
            self.in_attempt.pop_first();
        }
    }

    pub(super) fn on_attempt_failed(&mut self) {
        self.given_up.extend(core::mem::take(&mut self.in_attempt));
    }

    /// Removes the next command that is given up, once the driver has passed it.
    #[inline]
    pub(super) fn pop_given_up(&mut self) -> Option<u64> {
        self.given_up.first().filter(|command| **command < self.received)?;
        self.given_up.pop_first()
    }
}
