//! A node's member of one group: it executes the outputs of that group.

mod jobs;
mod storage;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, mem::take};

use mosaik_proto::{
    groups::{Cursor, DeletionOutput, GroupConfig, Index, Input, MachineOutput, Output, Status},
    limits,
    raft::{Lineage, Snapshot},
    rng::Rng,
    time::Instant,
};

use self::{jobs::Jobs, storage::Storage};
use crate::{
    Effect, Job, Machine, Pace, StoredSnapshot,
    disk::{Disk, Task},
    listing::{Listing, Remains},
};

/// A member with its store and state machine. After it has left or crashed, it shows its last state.
#[derive(Debug)]
pub struct Member<M> {
    /// The configuration with which it joins.
    pub config: GroupConfig,
    /// The store, which a durable member uses.
    pub disk: Disk,
    /// The bytes of the log to keep in memory from the next load on, if not all.
    pub memory_tail: Option<u64>,
    /// The last command of a corrupt store whose files were set aside.
    pub set_aside: Option<Index>,
    /// The state machine.
    pub machine: M,
    /// The speed of the state machine.
    pub pace: Pace,
    /// The number of filler bytes in each snapshot, until the next join.
    pub ballast: usize,
    /// The index of the last command that was applied or skipped.
    pub applied: Index,
    /// The fewest indexes that a gap may skip. Only a hostile leader skips fewer than the default.
    pub smallest_gap: u64,
    /// The latest status.
    pub status: Option<Status>,
    /// The position of the last command in the log.
    pub log: Cursor,
    /// The totals that may be submitted since the join.
    pub window: Totals,
    /// The snapshot that other members may read.
    pub taken: Option<StoredSnapshot>,
    /// The snapshot that is being fetched, with the bytes received so far.
    pub fetched: Option<(Snapshot, Vec<u8>)>,
    /// True while the record lists the group.
    pub(crate) is_listed: bool,
    pub(crate) is_outside_zone: bool,
    pub(crate) listing: Listing,
    is_deleted: bool,
    jobs: Jobs,
    /// The barriers of the current step.
    barriers: Vec<u64>,
    storage: Storage,
    effects: VecDeque<Effect>,
    rng: Rng,
}

/// A number of commands, and their bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// The number of commands.
    pub commands: u64,
    /// Their size, including the length prefixes.
    pub bytes: u64,
}

impl<M: Machine> Member<M> {
    pub(crate) fn new(config: GroupConfig, disk: Disk, rng: Rng) -> Self {
        Self {
            config,
            disk,
            memory_tail: None,
            set_aside: None,
            machine: M::default(),
            pace: Pace::default(),
            ballast: 0,
            applied: Index(0),
            smallest_gap: limits::GAP_MIN,
            status: None,
            log: Cursor::default(),
            window: Totals::default(),
            taken: None,
            fetched: None,
            is_listed: false,
            is_outside_zone: false,
            listing: Listing::default(),
            is_deleted: false,
            jobs: Jobs::default(),
            barriers: Vec::new(),
            storage: Storage::default(),
            effects: VecDeque::new(),
            rng,
        }
    }

    pub(crate) fn scan(&mut self) {
        self.listing.on_start(&self.config, self.config.durable && self.disk.has_commands());
    }

    pub(crate) fn join(&mut self, now: Instant) {
        self.reset();
        (self.status, self.log, self.window) = Default::default();
        (self.fetched, self.ballast) = (None, 0);
        self.is_listed = true;
        self.listing.on_opened(&self.config);
        if self.config.durable {
            self.disk.open(now);
        }
        // The record goes first, or the member would bootstrap where no peer looks for it.
        self.effects.push_back(Effect::Record);
        self.answer(Input::Join(Box::new(self.config.clone())));
    }

    pub(crate) fn output(&mut self, now: Instant, lineage: Option<Lineage>, output: Output) {
        let mut enqueue = |job| self.enqueue(now, lineage, job);
        match output {
            Output::Apply(applying) => enqueue(Job::Apply(applying)),
            Output::Outcome { first, count, outcome } => {
                enqueue(Job::Outcome { first, count, outcome });
            }
            Output::ReadReady(read) => enqueue(Job::ReadReady(read)),
            Output::TakeSnapshot { snapshot, head } => {
                enqueue(Job::TakeSnapshot { snapshot, head });
            }
            Output::Install { snapshot, head: _, bytes, digest } => {
                enqueue(Job::Install { snapshot, bytes, digest });
            }
            Output::TakeDigest(at) => enqueue(Job::TakeDigest(at)),
            Output::Reset => enqueue(Job::Reset),
            Output::Barrier(barrier) => self.barriers.push(barrier),
            Output::Persist { ticket, write } => self.submit(now, Task::Write(ticket, *write)),
            Output::RememberBoot { replica, boot } => {
                self.submit(now, Task::RememberBoot(replica, boot));
            }
            Output::Wipe => {
                self.taken = None;
                self.submit(now, Task::Wipe);
            }
            Output::Compact(last) if self.config.durable => self.submit(now, Task::Compact(last)),
            Output::Storage(output) => self.on_storage_output(now, &output),
            Output::ReadChunk { read, last, chunk } => {
                let taken = self.taken.as_ref().filter(|taken| taken.snapshot.last.index == last);
                let data = taken.and_then(|taken| taken.chunk(chunk));
                self.answer(Input::Chunk { read, data });
            }
            Output::FetchBegin { snapshot, .. } => self.fetched = Some((*snapshot, Vec::new())),
            Output::FetchChunk(chunk) => {
                if let Some((_, fetched)) = &mut self.fetched {
                    fetched.extend_from_slice(&chunk);
                }
                self.answer(Input::ChunkKept);
            }
            Output::FetchCancel => self.fetched = None,
            Output::Window { commands, bytes } => self.on_window(Totals { commands, bytes }),
            Output::Status(status) => self.status = Some(*status),
            Output::LogPosition(log) => self.log = log,
            Output::Machine(MachineOutput::SchemaMismatch { withdrawn: true, .. }) => {
                (self.is_listed, self.listing.item) = (false, None);
                self.effects.push_back(Effect::Record);
            }
            Output::Deletion(DeletionOutput::Deleted { closes, .. }) => self.is_deleted |= closes,
            Output::Closed => self.jobs.is_closing = true,
            // A member in memory has no log to compact. The others are for clients and operators.
            Output::Compact(_)
            | Output::ReadFailed(_)
            | Output::Taken { .. }
            | Output::Reply { .. }
            | Output::Notice(_)
            | Output::Machine(_)
            | Output::Limits(_)
            | Output::Deletion(_)
            | Output::Admin(_) => {}
        }
    }

    /// A barrier follows the jobs of its step, although the core puts it first.
    pub(crate) fn end_step(&mut self, now: Instant) {
        for barrier in take(&mut self.barriers) {
            self.enqueue(now, None, Job::Barrier(barrier));
        }
    }

    pub(crate) fn poll(&mut self, now: Instant) -> Option<Effect> {
        while self.effects.is_empty() {
            if self.run_job(now) {
                continue;
            }
            if self.jobs.is_closing {
                self.close();
            } else if !self.advance_storage(now) {
                break;
            }
        }
        self.effects.pop_front()
    }

    /// Drops all work in progress, and ends the use of the store in this way.
    pub(crate) fn end(&mut self, end_disk: fn(&mut Disk)) {
        if self.disk.is_open() {
            end_disk(&mut self.disk);
        }
        (self.is_listed, self.is_outside_zone, self.is_deleted) = (false, false, false);
        self.jobs = Jobs::default();
        self.barriers.clear();
        self.storage.log_reads.clear();
        self.effects.clear();
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.jobs.due.into_iter().chain(self.storage_deadline()).min()
    }

    fn on_window(&mut self, window: Totals) {
        if window.commands < self.window.commands || window.bytes < self.window.bytes {
            self.fail(format!("the window shrinks from {:?} to {window:?}", self.window));
        }
        self.window = window;
    }

    fn close(&mut self) {
        let is_deleted = self.is_deleted;
        self.listing.on_closed(&self.config, &self.remains());
        self.end(Disk::close);
        if is_deleted {
            self.disk.delete();
        }
        self.effects.extend([Effect::Record, Effect::Closed(self.config.id)]);
    }

    fn remains(&self) -> Remains {
        if self.is_deleted || !self.config.durable {
            return Remains::Nothing;
        }
        let Some(status) = self.status.as_ref().filter(|status| status.replica.is_some()) else {
            return Remains::Unchanged;
        };
        let votes = status.voters.iter().any(|voter| Some(voter.replica) == status.replica);
        if votes && !self.log.index().is_zero() && !self.config.options.retires_on_leave {
            Remains::Data
        } else {
            Remains::Nothing
        }
    }

    fn answer(&mut self, input: impl Into<Input>) {
        // The core has dropped a member that is closing, and the next one must not get its answers.
        if !self.jobs.is_closing {
            self.effects.push_back(Effect::Input(self.config.id, input.into()));
        }
    }

    fn fail(&mut self, what: String) {
        self.effects.push_back(Effect::Violation(what));
    }
}
