//! Local commands that wait for the driver to revise them (COL-55).
//!
//! They wait here and not in the driver's queue, so that timeouts, deadlines and rejections apply to
//! them as to any other command.

use alloc::collections::VecDeque;

use bytes::Bytes;

/// What the driver says about held commands, by its sequence numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// No command is sent until those before this number are released. It precedes their `Execute`.
    Before(u64),
    /// A held command gets this encoding. It may precede the command's `Execute`.
    Replace(u64, Bytes),
    /// The commands before this number are final. It may precede their `Before`.
    Release(u64),
}

#[derive(Debug, Default)]
pub(super) struct HeldCommands {
    held: u64,
    released: u64,
    /// Those of commands that are still in the driver's queue, which bounds them.
    replacements: VecDeque<(u64, Bytes)>,
}

impl HeldCommands {
    pub(super) fn handle(&mut self, hold: Hold) {
        match hold {
            Hold::Before(end) => self.held = end,
            Hold::Replace(command, data) => self.replacements.push_back((command, data)),
            Hold::Release(end) => self.released = self.released.max(end),
        }
    }

    pub(super) const fn is_holding(&self) -> bool {
        self.released < self.held
    }

    /// Removes the next replacement, if it is of a command before `end`.
    pub(super) fn pop_replacement(&mut self, end: u64) -> Option<(u64, Bytes)> {
        self.replacements.pop_front_if(|(command, _)| *command < end)
    }
}
