//! A simulated log store for one group, with disk faults.
//!
//! # How it works
//!
//! This models `mosaik_driver::storage` without threads or files. A host [opens](Disk::open) the
//! store, [submits](Disk::submit) [`Task`]s, and collects [`Report`]s when they are due
//! ([`deadline`](Disk::deadline), [`advance`](Disk::advance)). It follows `docs/spec/store.md`:
//!
//! - Writes that queue up while the disk is busy share one sync (STORE-17).
//! - A crash preserves all synced writes and a prefix of the others (STORE-01).
//! - After an error, the store reopens until it succeeds and repeats unsynced writes (STORE-07).
//! - A snapshot takes effect with the write that refers to it (STORE-12).
//!
//! ```text
//!            submit                     disk is free              sync is done
//! Task ─────────────► queue ─────────────────────────► tail ─────────────────────► synced
//!                       │ lost by a crash                │ a prefix survives          │ survives
//!                                                                    Report ◄─────────┘ later, maybe
//!                                                                              in another order
//! ```
//!
//! | fault | call |
//! |---|---|
//! | latency and stalls | [`Habits`] |
//! | no response for a period | [`Disk::hang`], [`Disk::is_hung`] |
//! | completions reported out of order | [`Habits::shuffled`] |
//! | process crash or power loss | [`Disk::crash`] |
//! | disk full or I/O errors, until repaired | [`Disk::fail`], [`Disk::mend`] |
//! | bit rot, which fails the next load | [`Disk::flip`] |
//! | restore from an older copy | [`Disk::copy`], [`Disk::roll_back`] |
//! | deleted directory | [`Disk::delete`] |
//!
//! The disk is deterministic: the same calls and random generator produce the same reports.

mod contents;
mod events;
mod log_reads;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    mem::take,
    ops::Range,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    limits,
    raft::{Position, Snapshot, Ticket, Write},
    rng::Rng,
    time::Instant,
};

use self::contents::Change;
pub use self::{
    contents::Contents,
    events::{Busy, DiskError, Loaded, Report, Task},
};
use crate::Hangs;

/// The latency and completion order of a working disk.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// The minimum and maximum latency of a sync or any other operation.
    pub delay: (Duration, Duration),
    /// The number of operations in a million that take longer by [`stall`](Self::stall).
    pub stalls: u32,
    /// The time for which a disk that stalls does not answer.
    pub stall: Duration,
    /// If true, write completions are reordered by an extra random [`delay`](Self::delay).
    pub shuffled: bool,
}

impl Default for Habits {
    fn default() -> Self {
        Self {
            delay: (Duration::from_millis(1), Duration::from_millis(5)),
            stalls: 0,
            stall: Duration::from_secs(1),
            shuffled: false,
        }
    }
}

/// Counts of what happened to a disk so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Writes that became durable.
    pub written: u64,
    /// Syncs that made writes durable.
    pub syncs: u64,
    /// Writes that were lost in a crash.
    pub lost: u64,
    /// Writes that were refused.
    pub refused: u64,
    /// Times that the disk stalled.
    pub stalls: u64,
}

/// The part of a store in which a bit is corrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The log entries, votes, replica id and boot numbers.
    Log,
    /// The snapshot. Its corruption is also detected when it is read.
    Snapshot,
}

/// The operation that the disk is busy with.
#[derive(Debug)]
enum Work {
    Load,
    /// A sync of the tail, for these tickets.
    Sync(Vec<Ticket>),
    Other(Task),
}

/// A simulated disk: see the module's documentation.
#[derive(Debug)]
pub struct Disk {
    rng: Rng,
    /// The disk's behaviour, which may be changed at any time.
    pub habits: Habits,
    /// While this is true the disk has no [`deadline`](Self::deadline), so it completes nothing.
    pub is_hung: bool,
    hangs: Hangs,
    tally: Tally,
    is_open: bool,
    /// Contents that survive a crash; `None` if there is no store.
    synced: Option<Contents>,
    /// Changes that were written but not yet synced.
    tail: VecDeque<Change>,
    begun: Option<(Snapshot, BytesMut)>,
    staged: Option<(Snapshot, Bytes)>,
    queue: VecDeque<Task>,
    queued: usize,
    work: Option<(Instant, Work)>,
    reports: BTreeMap<(Instant, u64), Report>,
    numbered: u64,
    /// The error with which the device answers every write at present.
    broken: Option<DiskError>,
    /// The error that the store reported, and how long it waits before it is opened again.
    trouble: Option<(DiskError, Duration)>,
    /// A permanent error from corruption or an invalid write, returned until the store is wiped.
    poisoned: Option<DiskError>,
    flipped: Option<Part>,
    deleted: bool,
}

impl Disk {
    /// An empty disk.
    #[must_use]
    pub fn new(rng: Rng, habits: Habits) -> Self {
        Self {
            rng,
            habits,
            is_hung: false,
            hangs: Hangs::default(),
            tally: Tally::default(),
            is_open: false,
            synced: None,
            tail: VecDeque::new(),
            begun: None,
            staged: None,
            queue: VecDeque::new(),
            queued: 0,
            work: None,
            reports: BTreeMap::new(),
            numbered: 0,
            broken: None,
            trouble: None,
            poisoned: None,
            flipped: None,
            deleted: false,
        }
    }

    // --- the host --------------------------------------------------------------------------

    /// Opens the store, or creates it. [`Report::Loaded`] follows.
    ///
    /// # Panics
    /// If the store is open.
    pub fn open(&mut self, now: Instant) {
        assert!(!self.is_open, "the store is already open");
        self.is_open = true;
        if take(&mut self.deleted) {
            (self.synced, self.flipped) = (None, None);
        }
        self.work = Some((self.end_of_work(now), Work::Load));
    }

    /// True if a process uses the store.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.is_open
    }

    /// Queues a task.
    ///
    /// # Errors
    /// Returns the task in [`Busy`] if the queue is full.
    ///
    /// # Panics
    /// Panics if the store is not open.
    pub fn submit(&mut self, now: Instant, task: Task) -> Result<(), Busy> {
        assert!(self.is_open, "the store is not open");
        let bytes = bytes(&task);
        let over = self.queued > 0 && self.queued + bytes > limits::STORE_QUEUE_BYTES;
        if over || self.queue.len() >= limits::STORE_TASKS {
            return Err(Busy(Box::new(task)));
        }
        self.queued += bytes;
        self.queue.push_back(task);
        self.begin(now);
        Ok(())
    }

    /// Returns the time at which the next operation or report is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let work = self.work.as_ref().map(|(at, _)| *at);
        let report = self.reports.first_key_value().map(|((at, _), _)| *at);
        [work, report].into_iter().flatten().min().filter(|_| !self.is_hung)
    }

    /// Completes the operations that are due and appends their reports to `out`.
    pub fn advance(&mut self, now: Instant, out: &mut Vec<Report>) {
        while let Some((at, work)) = self.work.take_if(|(at, _)| *at <= now) {
            match work {
                Work::Load => self.load(at),
                Work::Sync(tickets) => self.sync(at, tickets),
                Work::Other(task) => self.carry_out(at, task),
            }
            self.begin(at);
        }
        while let Some(entry) = self.reports.first_entry().filter(|entry| entry.key().0 <= now) {
            out.push(entry.remove());
        }
    }

    /// Closes the store gracefully. Queued writes are synced unless the disk is failing.
    pub fn close(&mut self) {
        if self.broken.is_some() {
            // Unsynced writes were never acknowledged, so they may be lost.
            return self.crash();
        }
        while let Some(at) = self.work.as_ref().map(|(at, _)| *at) {
            self.advance(at, &mut Vec::new());
        }
        if self.poisoned.or(self.broken).is_none() {
            self.keep(self.tail.len());
        }
        self.stop();
    }

    /// Kills the process, or cuts the host's power. Of what was not synced a random prefix
    /// survives.
    pub fn crash(&mut self) {
        // The operation in progress completes with a probability of one half.
        match self.work.take_if(|_| self.rng.chance(500_000)) {
            Some((_, Work::Load)) => drop(self.read()),
            Some((_, Work::Other(Task::Compact(last)))) => drop(self.compact(last)),
            Some((_, Work::Other(Task::Wipe))) if self.broken.is_none() => self.forget(),
            _ => {}
        }
        let kept = self.rng.below(self.tail.len() as u64 + 1) as usize;
        self.keep(kept);
        let queued = self.queue.iter().filter(|task| matches!(task, Task::Write(..))).count();
        let lost = self.tail.iter().filter(|change| matches!(change, Change::Write(..))).count();
        self.tally.lost += (queued + lost) as u64;
        self.stop();
    }

    fn stop(&mut self) {
        self.is_open = false;
        self.tail.clear();
        self.queue.clear();
        self.queued = 0;
        self.reports.clear();
        (self.begun, self.staged, self.work) = (None, None, None);
        (self.poisoned, self.trouble) = (None, None);
    }

    // --- what happens to it ----------------------------------------------------------------

    /// Lets every write fail from now on.
    pub const fn fail(&mut self, error: DiskError) {
        self.broken = Some(error);
    }

    /// Makes operations that would end within a period end after it.
    pub fn hang(&mut self, period: Range<Instant>) {
        self.hangs.add(period);
    }

    /// Repairs the device. The store recovers the next time that it is reopened.
    pub const fn mend(&mut self) {
        self.broken = None;
    }

    /// Corrupts a bit. The corruption is detected the next time that the store is opened.
    pub const fn flip(&mut self, part: Part) {
        if self.synced.is_some() {
            self.flipped = Some(part);
        }
    }

    /// Deletes the directory. A running process is unaffected; the next one finds an empty store.
    pub const fn delete(&mut self) {
        self.deleted = true;
    }

    /// Returns true if the device works and the store is neither corrupt nor deleted.
    #[must_use]
    pub const fn is_sound(&self) -> bool {
        self.broken.is_none() && self.flipped.is_none() && !self.deleted
    }

    /// Returns true if a start would list the store. One that cannot be read may have commands.
    pub(crate) fn has_commands(&self) -> bool {
        let synced = self.synced.as_ref().filter(|_| !self.deleted);
        synced.is_some_and(|synced| self.flipped == Some(Part::Log) || synced.has_commands())
    }

    /// The contents that survive a crash; `None` if there is no store.
    #[must_use]
    pub fn copy(&self) -> Option<Contents> {
        self.synced.clone().filter(|_| !self.deleted)
    }

    /// Restores a copy, which may be older than what was there, or another disk's.
    ///
    /// # Panics
    /// If the store is open.
    pub fn roll_back(&mut self, copy: Option<Contents>) {
        assert!(!self.is_open, "cannot restore a store that is open");
        (self.synced, self.flipped, self.deleted) = (copy, None, false);
    }

    /// Counts of what happened so far.
    #[must_use]
    pub const fn tally(&self) -> Tally {
        self.tally
    }

    // --- the disk --------------------------------------------------------------------------

    fn end_of_work(&mut self, now: Instant) -> Instant {
        let delay = self.delay();
        self.hangs.end_of(now, delay)
    }

    fn delay(&mut self) -> Duration {
        let (least, most) = self.habits.delay;
        let span = most.saturating_sub(least).as_nanos() as u64;
        let mut delay = least + Duration::from_nanos(self.rng.below(span + 1));
        if self.rng.chance(self.habits.stalls) {
            self.tally.stalls += 1;
            delay += self.habits.stall;
        }
        delay
    }

    /// Starts the next queued tasks, unless the disk is busy.
    fn begin(&mut self, now: Instant) {
        if self.work.is_some() {
            return;
        }
        let mut tickets = Vec::new();
        let mut taken = 0;
        while let Some(task) = self.queue.front() {
            let is_write = matches!(task, Task::Write(..) | Task::RememberBoot(..));
            taken += bytes(task);
            let full = !tickets.is_empty() && taken > limits::STORE_BATCH_BYTES;
            if full || !is_write && !tickets.is_empty() {
                break;
            }
            self.queued -= bytes(task);
            match self.queue.pop_front() {
                Some(Task::Write(ticket, write)) => {
                    tickets.push(ticket);
                    self.write(write);
                }
                Some(Task::RememberBoot(replica, boot)) if self.poisoned.is_none() => {
                    self.tail.push_back(Change::Seen(replica, boot));
                }
                Some(Task::RememberBoot(..)) | None => {}
                Some(task) => {
                    let done = self.end_of_work(now);
                    self.work = Some((done, Work::Other(task)));
                    return;
                }
            }
        }
        if !tickets.is_empty() {
            let done = self.end_of_work(now);
            self.work = Some((done, Work::Sync(tickets)));
        }
    }

    /// Appends a write to the unsynced changes.
    fn write(&mut self, write: Write) {
        if self.poisoned.is_some() {
            return;
        }
        let mut snapshot = None;
        if let Some(reset) = &write.reset {
            snapshot = self.staged.take_if(|(staged, _)| staged == reset).map(|(_, bytes)| bytes);
            if snapshot.is_none() && reset.last.index.0 > 0 {
                self.poisoned = Some(DiskError::NoSnapshot);
                return;
            }
        }
        self.tail.push_back(Change::Write(Box::new(write), snapshot));
    }

    fn sync(&mut self, at: Instant, tickets: Vec<Ticket>) {
        if let Some(error) = self.broken.filter(|_| self.poisoned.is_none()) {
            return self.try_again(at, error, Work::Sync(tickets));
        }
        if self.poisoned.is_none() {
            self.trouble = None;
            self.tally.syncs += 1;
            self.keep(self.tail.len());
        }
        for ticket in tickets {
            let late = if self.habits.shuffled { self.delay() } else { Duration::ZERO };
            match self.poisoned {
                None => self.report(at + late, Report::Persisted(ticket)),
                Some(error) => {
                    self.tally.refused += 1;
                    self.report(at + late, Report::PersistFailed(ticket, error));
                }
            }
        }
    }

    /// STORE-07: retries after a backoff. Any prefix of the unsynced changes may be on disk, so all
    /// of them are written again.
    fn try_again(&mut self, at: Instant, error: DiskError, work: Work) {
        self.tally.refused += 1;
        let (told, pause) = self.trouble.map_or((None, Duration::ZERO), |(e, p)| (Some(e), p));
        let pause = (pause * 2).clamp(limits::STORE_RETRY_MIN, limits::STORE_RETRY_MAX);
        if told != Some(error) {
            let opens = matches!(work, Work::Load | Work::Other(Task::Wipe));
            let failed = Report::Failed(error);
            self.report(at, if opens { Report::Loaded(Err(error)) } else { failed });
        }
        self.trouble = Some((error, pause));
        self.work = Some((self.hangs.end_of(at, pause), work));
    }

    /// Makes the first `changes` unsynced changes durable.
    fn keep(&mut self, changes: usize) {
        let Some(synced) = &mut self.synced else { return };
        for change in self.tail.drain(..changes) {
            self.tally.written += u64::from(matches!(change, Change::Write(..)));
            synced.apply(change);
        }
    }

    fn report(&mut self, at: Instant, report: Report) {
        self.numbered += 1;
        self.reports.insert((at, self.numbered), report);
    }

    fn load(&mut self, at: Instant) {
        let loaded = self.read();
        if let (Err(error), Some(_)) = (&loaded, self.broken)
            && *error != DiskError::Damaged
        {
            return self.try_again(at, *error, Work::Load);
        }
        (self.poisoned, self.trouble) = (loaded.as_ref().err().copied(), None);
        self.report(at, Report::Loaded(loaded.map(Box::new)));
    }

    fn read(&mut self) -> Result<Loaded, DiskError> {
        if self.flipped.is_some() {
            return Err(DiskError::Damaged);
        }
        if let Some(error) = self.broken {
            return Err(error);
        }
        let rng = &mut self.rng;
        let contents = self.synced.get_or_insert_with(|| Contents::new(rng));
        let fresh = contents.boot() == 0;
        contents.apply(Change::Boot(contents.boot() + 1));
        Ok(Loaded { fresh, ..contents.loaded() })
    }

    fn carry_out(&mut self, at: Instant, task: Task) {
        match task {
            // Writes and boot numbers go with the next sync.
            Task::Write(..) | Task::RememberBoot(..) => {}
            Task::BeginSnapshot(snapshot) => {
                self.staged = None;
                self.begun = Some((snapshot, BytesMut::new()));
            }
            Task::SnapshotChunk(chunk) => {
                if let Some((_, bytes)) = &mut self.begun {
                    bytes.extend_from_slice(&chunk);
                }
            }
            Task::FinishSnapshot => {
                let staged = self.finish();
                self.report(at, Report::Staged(staged));
            }
            Task::Compact(last) if self.broken.is_some() && self.poisoned.is_none() => {
                let error = self.broken.unwrap_or(DiskError::Io);
                self.try_again(at, error, Work::Other(Task::Compact(last)));
            }
            Task::Compact(last) => {
                let compacted = self.compact(last);
                self.report(at, Report::Compacted(compacted));
            }
            Task::ReadSnapshot => {
                let read = match (self.flipped, &self.synced) {
                    (Some(Part::Snapshot), _) => Err(DiskError::Damaged),
                    (_, synced) => Ok(synced.as_ref().and_then(Contents::snapshot)),
                };
                self.report(at, Report::Snapshot(read));
            }
            Task::Wipe => {
                match self.broken {
                    // The old store is still there.
                    Some(error) => self.try_again(at, error, Work::Other(Task::Wipe)),
                    None => {
                        self.forget();
                        self.load(at);
                    }
                }
            }
        }
    }

    fn forget(&mut self) {
        (self.synced, self.flipped, self.deleted) = (None, None, false);
        (self.begun, self.staged, self.poisoned) = (None, None, None);
        self.tail.clear();
    }

    fn finish(&mut self) -> Result<(), DiskError> {
        let (snapshot, bytes) = self.begun.take().ok_or(DiskError::NoSnapshot)?;
        // A snapshot that cannot be written leaves the log alone.
        self.broken.or(self.poisoned).map_or(Ok(()), Err)?;
        self.staged = Some((snapshot, bytes.freeze()));
        Ok(())
    }

    fn compact(&mut self, last: Position) -> Result<Position, DiskError> {
        self.poisoned.or(self.broken).map_or(Ok(()), Err)?;
        let staged = self.staged.take_if(|(staged, _)| staged.last == last);
        let (snapshot, bytes) = staged.ok_or(DiskError::NoSnapshot)?;
        self.trouble = None;
        self.tail.push_back(Change::Base(Box::new(snapshot), bytes));
        self.keep(self.tail.len());
        self.flipped = self.flipped.filter(|part| *part != Part::Snapshot);
        Ok(last)
    }
}

fn bytes(task: &Task) -> usize {
    match task {
        Task::Write(_, write) => write.runs.iter().map(|run| run.data.len()).sum(),
        Task::SnapshotChunk(chunk) => chunk.len(),
        Task::RememberBoot(..)
        | Task::BeginSnapshot(_)
        | Task::FinishSnapshot
        | Task::Compact(_)
        | Task::ReadSnapshot
        | Task::Wipe => 0,
    }
}
