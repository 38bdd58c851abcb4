//! The net effect of a write on a queue, by which a full volume admits it.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{Command, JOB_OVERHEAD, NewJob, Queue, jobs};
use crate::collections::{Growth, NetChange};

impl Queue {
    /// Returns the size of each job that the commands confirm or remove.
    pub(super) fn removed(&self, commands: &[Command]) -> impl Iterator<Item = u64> {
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
    fn growth(&self, commands: Vec<Command>) -> NetChange {
        let key = |job: &NewJob| job.once.as_ref().map_or(0, |(key, _)| key.len() as u64);
        let replaces = matches!(commands[..], [Command::Replace { .. }]);
        let is_new = |job: &&NewJob| {
            let ends = |lease| matches!(&commands[..], [Command::Expire(keys), ..] if keys.contains(&lease));
            replaces || self.leases.of_key(job).is_none_or(ends)
        };
        let new = pushed(&commands).filter(is_new);
        let added = new.map(|job| size(job) - JOB_OVERHEAD + key(job) + 1);
        let freed = self.removed(&commands).map(|size| size - JOB_OVERHEAD + jobs::FIELD_BYTES);
        let added = added.map(|bytes| NetChange { bytes: bytes.cast_signed(), entries: 1 });
        added.chain(freed.map(|bytes| NetChange { bytes: -bytes.cast_signed(), entries: -1 })).sum()
    }
}

pub(super) fn pushed(commands: &[Command]) -> impl Iterator<Item = &NewJob> {
    commands.iter().flat_map(|command| match command {
        Command::Push { jobs, .. } => jobs.as_slice(),
        Command::Replace { job, .. } => core::slice::from_ref(job),
        _ => &[],
    })
}

pub(super) fn size(job: &NewJob) -> u64 {
    jobs::size(&job.payload, job.order_key.as_ref())
}
