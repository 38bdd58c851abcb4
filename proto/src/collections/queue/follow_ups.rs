//! Prepares the pushes of a transaction that confirms a job (QUE-41).

use super::{
    Command, LEASE_BYTES, Queue,
    growth::{pushed, size},
};

impl Queue {
    /// QUE-41: raises the limit in the pushes of a write that confirms at least as much as it pushes,
    /// so that a queue of any size takes it. Returns true if a command has changed.
    ///
    /// The sender calls this, because the limit is part of the command: members of all versions then
    /// decide alike. The size of a job never changes, so a replica that is behind cannot misjudge it.
    #[doc(hidden)]
    pub fn raise_limits(&self, commands: &mut [Command]) -> bool {
        let pushed: u64 = pushed(commands).map(size).sum();
        if pushed > self.removed(commands).sum() {
            return false;
        }
        let needed = self.jobs.bytes() + pushed;
        let mut is_raised = false;
        for command in commands {
            if let Command::Push { max_bytes, .. } = command
                && *max_bytes < needed
            {
                // QUE-07 doubles this, which leaves room for concurrent pushes. A higher value would
                // also raise the limit of the deduplication keys.
                *max_bytes = needed.max(LEASE_BYTES / 2);
                is_raised = true;
            }
        }
        is_raised
    }
}
