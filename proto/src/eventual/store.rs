//! Decides what a durable replica writes to its storage, and when.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{events::Report, state::State};
use crate::{compaction::Garbage, limits, time::Instant};

/// Tracks a replica's log records and snapshots until they are synced (EVT-20, EVT-21).
#[derive(Debug, Default)]
pub(super) struct Store {
    mode: Mode,
    /// The ticket of the latest batch or snapshot.
    ticket: u64,
    /// The latest ticket that is synced.
    synced: u64,
    /// The number of snapshots so far.
    generation: u64,
    pending: VecDeque<Pending>,
    /// The bytes of pending records.
    queued: usize,
    /// The bytes of local writes that are not synced.
    unsynced: usize,
    /// The part of `unsynced` that is in no pending record or snapshot.
    skipped: usize,
    /// The bytes of the records after the latest snapshot.
    logged: u64,
    /// The ticket of the snapshot that is being written.
    snapshot: Option<u64>,
    snapshot_after: u64,
    pub(super) garbage: Garbage,
    /// True if the application has asked for a snapshot.
    pub(super) requested: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    /// Each batch becomes a record.
    #[default]
    Logging,
    /// The log lacks batches, so it can continue only after a snapshot.
    Behind,
    /// The storage is unusable.
    Failed,
}

#[derive(Debug)]
struct Pending {
    ticket: u64,
    queued: usize,
    unsynced: usize,
}

impl Store {
    pub(super) fn new(snapshot_after: u64) -> Self {
        Self { snapshot_after, ..Self::default() }
    }

    pub(super) const fn ticket(&self) -> u64 {
        self.ticket
    }

    pub(super) const fn is_synced(&self, ticket: u64) -> bool {
        ticket <= self.synced
    }

    /// Returns the generation of the log, if it has all batches and fewer than `bytes` are pending.
    pub(super) fn generation_with_room(&self, bytes: usize) -> Option<u64> {
        let has_room = self.queued < bytes && self.pending.len() < limits::STORE_TASKS / 4;
        (self.mode == Mode::Logging && has_room).then_some(self.generation)
    }

    pub(super) const fn unsynced(&self) -> usize {
        self.unsynced
    }

    pub(super) fn on_loaded(&mut self, state: &State, log_bytes: u64) {
        self.logged = log_bytes;
        self.garbage.on_snapshot(state.content().encoded_bytes(), 0);
        self.garbage.on_logged(log_bytes);
    }

    /// Returns the record for a batch, unless a later snapshot has to cover it. A slow disk thus
    /// neither stops merging nor makes a queue grow.
    pub(super) fn append(&mut self, batch: &Bytes, local: bool) -> Option<Report> {
        let (queued, unsynced) = (batch.len(), if local { batch.len() } else { 0 });
        self.ticket += 1;
        self.unsynced += unsynced;
        let full = self.pending.len() >= limits::STORE_TASKS / 2
            || self.queued + queued > limits::STORE_QUEUE_BYTES / 2;
        if full && self.mode == Mode::Logging {
            self.mode = Mode::Behind;
        }
        if self.mode != Mode::Logging {
            self.skipped += unsynced;
            return None;
        }
        self.queued += queued;
        self.logged += queued as u64;
        self.garbage.on_logged((queued + limits::RUN_COST) as u64);
        self.pending.push_back(Pending { ticket: self.ticket, queued, unsynced });
        Some(Report::Persist { ticket: self.ticket, record: batch.clone() })
    }

    /// Records a change of the state that has no batch, and so needs a snapshot.
    pub(super) fn skip(&mut self) {
        self.ticket += 1;
        if self.mode == Mode::Logging {
            self.mode = Mode::Behind;
        }
    }

    /// Returns a snapshot if one is due. A `closing` replica also compacts a short log. The
    /// checkpoints of a catch-up with `staged` bytes are not obsolete, and would be written again.
    pub(super) fn snapshot(
        &mut self,
        state: &State,
        staged: u64,
        closing: bool,
        now: Instant,
    ) -> Option<Report> {
        let live = state.content().encoded_bytes();
        let content = live + 2 * staged;
        self.garbage.set_live(live);
        // EVT-44
        let wasteful = self.garbage.poll(now, 1, true) && staged == 0;
        let due = match self.mode {
            // No record is written after a snapshot that fails.
            Mode::Logging if !self.garbage.fits() => false,
            Mode::Logging if self.requested || wasteful => true,
            Mode::Logging if closing => staged == 0 && self.logged > 2 * content + 4_096,
            Mode::Logging => self.logged > content.max(self.snapshot_after),
            Mode::Behind => closing || self.pending.is_empty(),
            Mode::Failed => false,
        };
        // The last snapshot cannot wait for the previous one if it alone covers some batches.
        if !due || self.snapshot.is_some() && !(closing && self.mode == Mode::Behind) {
            return None;
        }
        self.ticket += 1;
        self.generation += 1;
        self.requested = false;
        self.garbage.on_snapshot(live, u64::MAX);
        (self.mode, self.logged, self.snapshot) = (Mode::Logging, 0, Some(self.ticket));
        let unsynced = core::mem::take(&mut self.skipped);
        self.pending.push_back(Pending { ticket: self.ticket, queued: 0, unsynced });
        Some(Report::Snapshot { ticket: self.ticket, state: state.clone() })
    }

    pub(super) fn on_persisted(&mut self, ticket: u64) {
        self.synced = self.synced.max(ticket);
        self.snapshot.take_if(|snapshot| *snapshot <= ticket);
        while let Some(done) = self.pending.front().filter(|done| done.ticket <= ticket) {
            self.queued -= done.queued;
            self.unsynced -= done.unsynced;
            self.pending.pop_front();
        }
    }

    /// Forgets all pending work, because the storage failed or has been reopened.
    pub(super) fn restart(&mut self, usable: bool) {
        self.mode = if usable { Mode::Behind } else { Mode::Failed };
        // What was synced may be gone.
        self.ticket += 1;
        self.pending.clear();
        (self.queued, self.skipped, self.snapshot) = (0, self.unsynced, None);
    }
}
