//! Prepares the pushes of a transaction that confirms a job (QUE-41 to QUE-43).
//!
//! The sender does this with the ordinary commands of a transaction, so all members decide alike.
//! The size of a job never changes, so a replica that has the job cannot misjudge it.

use alloc::vec::Vec;

use super::{
    Command, LEASE_BYTES, NewJob, Queue,
    growth::{pushed, size},
    jobs::{self, Job, OnceHash, State},
};

/// The steps for one queue in a branch of a transaction.
#[derive(Debug)]
#[non_exhaustive]
pub struct Steps<'a> {
    /// The steps, in order.
    pub commands: Vec<Command>,
    queue: &'a Queue,
    /// The limit of the handle whose job the steps confirm, if they confirm one.
    source_limit: Option<u64>,
}

impl<'a> Steps<'a> {
    /// Creates the steps for `queue`. If they confirm a job, `source_limit` is the limit of the
    /// handle that has received it.
    #[must_use]
    pub const fn new(queue: &'a Queue, commands: Vec<Command>, source_limit: Option<u64>) -> Self {
        Self { commands, queue, source_limit }
    }

    /// Rewrites the steps of one branch, so that neither a full queue nor the key of a confirmed job
    /// stops its follow-ups.
    pub fn prepare(branch: &mut [Self]) {
        if !branch.iter().any(Self::confirms) {
            return;
        }
        let added: u64 = branch.iter().map(Self::pushed_bytes).sum();
        let freed: u64 = branch.iter().flat_map(|it| it.queue.removed(&it.commands)).sum();
        let sources = branch.iter().filter(|_| added <= freed);
        let overfull: Vec<_> = sources.filter_map(Self::overfull_source).collect();
        for steps in branch {
            if steps.confirms() {
                steps.queue.raise_limits(&mut steps.commands);
                steps.release_keys();
            } else {
                steps.lend_room(&overfull);
            }
        }
    }

    fn confirms(&self) -> bool {
        self.commands.iter().any(|command| matches!(command, Command::Confirm(_)))
    }

    fn pushed_bytes(&self) -> u64 {
        pushed(&self.commands).map(size).sum()
    }

    fn overfull_source(&self) -> Option<Fill> {
        let fill = Fill { bytes: self.queue.jobs.bytes(), limit: self.source_limit?.max(1) };
        (fill.bytes > fill.limit).then_some(fill)
    }

    /// QUE-42: raises the limits of a queue that the branch only pushes to.
    fn lend_room(&mut self, overfull: &[Fill]) {
        let added = self.pushed_bytes();
        for command in &mut self.commands {
            let Command::Push { max_bytes, .. } = command else { continue };
            // The fullest queue of a cycle can always move a job on, and the next one then exceeds
            // it by no more than that job.
            let levels = overfull.iter().map(|fill| fill.at(*max_bytes).saturating_add(added));
            *max_bytes = levels.fold(max_bytes.saturating_mul(2), u64::max);
        }
    }

    /// QUE-43: ends the deduplication key of a confirmed job before its successor takes it.
    fn release_keys(&mut self) {
        let queue = self.queue;
        let needed = queue.jobs.bytes() + self.pushed_bytes();
        let confirmed = self.commands.iter().filter_map(|command| match command {
            Command::Confirm(receipt) => Some((receipt.id, queue.jobs.get(receipt.id)?)),
            _ => None,
        });
        let confirmed: Vec<_> = confirmed.collect();
        let mut keys = Vec::new();
        for command in &mut self.commands {
            let Command::Push { jobs, max_bytes } = command else { continue };
            for new in jobs {
                let Some(first) = queue.leases.first_push(new) else { continue };
                // A revived job has another id than the one in the lease. It is known by the hash of
                // its key, or, because only a gated queue keeps that, by its payload.
                let has_ended =
                    queue.jobs.get(first).is_none_or(|job| matches!(job.state, State::Dead(_)));
                let holder = confirmed.iter().find(|(id, job)| {
                    let is_same = |once| Some(once) == OnceHash::of(new);
                    let resembles = job.marks.once.map_or(job.payload == new.payload, is_same);
                    *id == first || has_ended && resembles
                });
                let Some((_, old)) = holder.filter(|(_, old)| !is_repetition(new, old)) else {
                    continue;
                };
                let grows = size(new) > jobs::size(&old.payload, old.order_key.as_ref());
                if grows && needed > max_bytes.saturating_mul(2) {
                    // The queue checks its limit before any step runs, when this job still looks
                    // like a duplicate that takes no room. This makes it refuse the job.
                    new.once = None;
                    *max_bytes = 0;
                } else {
                    keys.extend(queue.leases.of_key(new));
                }
            }
        }
        if !keys.is_empty() {
            self.commands.insert(0, Command::Expire(keys));
        }
    }
}

impl Queue {
    /// QUE-41: raises the limit in the pushes of a write that confirms at least as much as it pushes,
    /// so that a queue of any size takes it.
    fn raise_limits(&self, commands: &mut [Command]) {
        let pushed: u64 = pushed(commands).map(size).sum();
        if pushed > self.removed(commands).sum() {
            return;
        }
        let needed = self.jobs.bytes() + pushed;
        for command in commands {
            if let Command::Push { max_bytes, .. } = command
                && *max_bytes < needed
            {
                // QUE-07 doubles this, which leaves room for concurrent pushes. A higher value would
                // also raise the limit of the deduplication keys.
                *max_bytes = needed.max(LEASE_BYTES / 2);
            }
        }
    }
}

/// How full a queue is.
struct Fill {
    bytes: u64,
    limit: u64,
}

impl Fill {
    /// Returns the size at which a queue with this limit is as full.
    fn at(&self, limit: u64) -> u64 {
        let bytes = u128::from(self.bytes) * u128::from(limit) / u128::from(self.limit);
        bytes.try_into().unwrap_or(u64::MAX)
    }
}

/// Returns true if a job would only run the confirmed one again at once, as a crawler's page that
/// links to itself does. That is a real duplicate, and would otherwise loop forever.
fn is_repetition(new: &NewJob, confirmed: &Job) -> bool {
    new.delay_ms == 0 && new.payload == confirmed.payload
}
