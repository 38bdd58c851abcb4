//! The net effect of a write on a queue, by which a full volume and a full queue judge it.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{Command, JOB_OVERHEAD, LEASE_BYTES, NewJob, Queue, jobs};
use crate::collections::Growth;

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

    /// Returns the size of each job that the commands confirm or remove.
    fn removed(&self, commands: &[Command]) -> impl Iterator<Item = u64> {
        let mut ids = BTreeSet::new();
        for command in commands {
            match command {
                Command::Confirm(receipt) => ids.extend([receipt.id]),
                Command::Replace { job, .. } => ids.extend(self.replaced_by(job)),
                Command::Remove(removed) => ids.extend(removed),
                _ => {}
            }
        }
        let found = ids.into_iter().filter_map(|id| self.jobs.get(id));
        found.map(|job| jobs::size(&job.payload, job.order_key.as_ref()))
    }
}

impl Growth for Queue {
    type Command = Command;

    fn adds_data(command: &Command) -> bool {
        matches!(command, Command::Push { .. } | Command::Replace { .. })
    }

    /// A new job counts without its fixed fields, so that an item can move here from a map. Its
    /// deduplication key counts, although it expires.
    fn growth(&self, commands: Vec<Command>) -> i64 {
        let key = |job: &NewJob| job.once.as_ref().map_or(0, |(key, _)| key.len() as u64);
        let replaces = matches!(commands[..], [Command::Replace { .. }]);
        let new = pushed(&commands).filter(|job| replaces || self.leases.first_push(job).is_none());
        let added: u64 = new.map(|job| size(job) - JOB_OVERHEAD + key(job) + 1).sum();
        let freed: u64 =
            self.removed(&commands).map(|size| size - JOB_OVERHEAD + jobs::FIELD_BYTES).sum();
        added.cast_signed() - freed.cast_signed()
    }
}

fn pushed(commands: &[Command]) -> impl Iterator<Item = &NewJob> {
    commands.iter().flat_map(|command| match command {
        Command::Push { jobs, .. } => jobs.as_slice(),
        Command::Replace { job, .. } => core::slice::from_ref(job),
        _ => &[],
    })
}

fn size(job: &NewJob) -> u64 {
    jobs::size(&job.payload, job.order_key.as_ref())
}
