//! The worker of a store: group commit, and another start for a store that failed.
//!
//! ```text
//!            write, sync                                 a wipe
//!   open ───────────────► failed ──back-off──► open     damaged ──────► open, empty
//!                           ▲ └─ still no room ─┘          ▲
//!                           └───────────── load ───────────┘
//! ```
//!
//! A write that failed, or whose sync did, says nothing about what is on disk. The store is opened again,
//! as the next start of the process would, and everything since the last sync that succeeded is written
//! again before anybody hears that it is durable.

use std::{
    mem::take,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use mosaik_proto::{
    limits,
    raft::{LogIndex, Position, Seat, SeatId, Stored, Ticket, Write},
    time::Instant,
};

use super::{
    Damage, LogStore, StoreError,
    queue::{Hints, Queue, Report, Task},
};
use crate::{background::Background, sync::cell::lock};

/// A change that is not durable yet: a store that is opened again has to take it again.
enum Owed {
    Write(Ticket, Write),
    Seen(Seat, u64),
    Compact(Position),
    OpenSnapshot,
}

/// The reason why the store does not work at present.
struct Trouble {
    error: StoreError,
    /// The moment at which the store is opened again; a damaged store never is.
    again: Option<Instant>,
    /// The time for which the store was left alone before that.
    pause: Duration,
}

/// A snapshot on its way into the store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Staging {
    None,
    Begun,
    /// The snapshot was dropped because the store failed, and that was reported.
    Dropped,
}

/// The reason why a worker returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// There is nothing to do until tasks come, or until this moment.
    Rest(Option<Instant>),
    /// The handle is gone, and no task is left.
    Over,
}

/// The duty of a worker before its store rests.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Before {
    /// The store is to be opened.
    Opening,
    /// The last mark of the store is to be synced, at this moment if that is known.
    Settling(Option<Instant>),
    Nothing,
}

/// The worker of a store: see the module's documentation.
pub(super) struct Worker {
    store: Box<dyn LogStore>,
    report: Box<dyn FnMut(Report) + Send>,
    queue: Arc<Queue<Self>>,
    background: Background,
    before: Before,
    owed: Vec<Owed>,
    staging: Staging,
    /// The seat of the store that was reported to be open; `None` before that.
    seat: Option<SeatId>,
    /// Set if the store is to be wiped before it is opened; true if its files are to be kept beside
    /// the new one.
    wipe: Option<bool>,
    trouble: Option<Trouble>,
    /// The last message about trouble, so that it is logged once.
    told: Option<String>,
    /// The moment until which another user of the directory is waited for in silence.
    patience: Instant,
}

impl Worker {
    pub(super) fn new(
        store: Box<dyn LogStore>,
        report: Box<dyn FnMut(Report) + Send>,
        queue: Arc<Queue<Self>>,
        background: Background,
    ) -> Self {
        Self {
            store,
            report,
            queue,
            before: Before::Opening,
            owed: Vec::new(),
            staging: Staging::None,
            seat: None,
            wipe: None,
            trouble: None,
            told: None,
            patience: background.now() + limits::STORE_LOCK,
            background,
        }
    }

    /// Does everything that there is to do at present.
    pub(super) fn serve(&mut self) -> Next {
        if self.before == Before::Opening {
            self.before = Before::Settling(None);
            self.open();
        }
        let mut tasks = Vec::new();
        loop {
            let goes_on = self.queue.take(&mut tasks);
            if !tasks.is_empty() {
                self.before = Before::Settling(None);
            }
            let rests = tasks.is_empty();
            tasks.drain(..).for_each(|task| self.carry_out(task));
            self.commit();
            self.save_commit();
            if !goes_on {
                // The store gets one more try for writes that could not be made so far.
                if self.trouble.is_some() && self.seat.is_some() && !self.owed.is_empty() {
                    self.open();
                }
                return Next::Over;
            }
            if let Some(trouble) = &self.trouble {
                let again = trouble.again;
                if again.is_some_and(|at| at <= self.background.now()) {
                    self.before = Before::Settling(None);
                    self.open();
                } else if rests {
                    return Next::Rest(again);
                }
            } else if rests && let Some(rest) = self.rest() {
                return rest;
            }
        }
    }

    /// Rests, or syncs the last mark when the store has been idle for a while.
    fn rest(&mut self) -> Option<Next> {
        let Before::Settling(at) = self.before else { return Some(Next::Rest(None)) };
        let now = self.background.now();
        let at = at.unwrap_or(now + limits::STORE_SETTLE);
        self.before = Before::Settling(Some(at));
        if now < at {
            return Some(Next::Rest(Some(at)));
        }
        self.before = Before::Nothing;
        self.settle();
        None
    }

    /// Calls the store. A store that panics has failed.
    fn call<T>(
        &mut self,
        act: impl FnOnce(&mut dyn LogStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let store = &mut *self.store;
        catch_unwind(AssertUnwindSafe(|| act(store))).unwrap_or(Err(StoreError::Panicked))
    }

    // --- opening ---------------------------------------------------------------------------

    fn open(&mut self) {
        match self.try_open() {
            Ok(()) => (self.trouble, self.told) = (None, None),
            Err(error) => self.fail(error),
        }
    }

    fn try_open(&mut self) -> Result<(), StoreError> {
        if let Some(aside) = self.wipe {
            self.call(|store| if aside { store.set_aside() } else { store.wipe() })?;
            self.wipe = None;
        }
        let known = self.seat;
        let loaded = self.call(|store| {
            let mut loaded = store.load()?;
            if known.is_none() {
                loaded.boot = store.raise_boot()?;
            }
            Ok(Box::new(loaded))
        })?;
        match known {
            None => {
                let hints = self.call(|store| {
                    Ok(Hints { commit: store.saved_commit(), copied: store.copied() })
                })?;
                *lock(&self.queue.hints) = hints;
                self.seat = Some(loaded.seat);
                let early = (!self.owed.is_empty()).then(|| loaded.stored.clone());
                (self.report)(Report::Loaded(Ok(loaded)));
                early.map_or(Ok(()), |stored| self.write_again(&stored))
            }
            Some(seat) if seat == loaded.seat => self.write_again(&loaded.stored),
            // The seat differs: somebody deleted the directory.
            Some(_) => Err(StoreError::damaged("the directory", 0, Damage::Entries)),
        }
    }

    /// STORE-07: brings a store that was opened again to where it was before it failed.
    fn write_again(&mut self, stored: &Stored) -> Result<(), StoreError> {
        let owed = take(&mut self.owed);
        let result = self.try_write_again(&owed, stored);
        self.owed = owed;
        result?;
        self.all_durable();
        Ok(())
    }

    fn try_write_again(&mut self, owed: &[Owed], stored: &Stored) -> Result<(), StoreError> {
        let base = stored.base.last.index;
        let mut last = stored.runs.last().map_or(base, |run| run.end().index);
        // The store may hold the first of these writes. Writes before a reset that it has are over.
        let has = |owed: &Owed| {
            matches!(owed, Owed::Write(_, write)
            if base > LogIndex(0) && write.reset.as_ref() == Some(&stored.base))
        };
        let from = owed.iter().rposition(has);
        for (at, owed) in owed.iter().enumerate() {
            match owed {
                Owed::Write(..) if from.is_some_and(|from| at < from) => {}
                Owed::Write(_, write) => {
                    let write = behind(write, from == Some(at), base, &mut last);
                    self.call(|store| store.write(&write))?;
                }
                Owed::Seen(seat, boot) => self.call(|store| store.remember_boot(*seat, *boot))?,
                Owed::Compact(position) if position.index <= base => {
                    (self.report)(Report::Compacted(Ok(*position)));
                }
                Owed::Compact(position) => match self.call(|store| store.compact(*position)) {
                    Err(error) if !matches!(error, StoreError::NoSnapshot(_)) => return Err(error),
                    compacted => (self.report)(Report::Compacted(compacted.map(|()| *position))),
                },
                Owed::OpenSnapshot => {
                    let opened = self.call(LogStore::open_snapshot)?;
                    (self.report)(Report::Opened(Ok(opened)));
                }
            }
        }
        self.call(LogStore::sync)
    }

    // --- trouble ---------------------------------------------------------------------------

    /// Notes that the store does not work: it is opened again after a while, unless it is damaged.
    fn fail(&mut self, error: StoreError) {
        let damaged = matches!(error, StoreError::Damaged { .. });
        let waits = matches!(error, StoreError::Locked) && self.seat.is_none();
        let patient = waits && self.background.now() < self.patience;
        let pause = match self.trouble.take() {
            _ if patient => limits::STORE_LOCK_RETRY,
            _ if waits => 10 * limits::STORE_LOCK_RETRY,
            Some(before) => (before.pause * 2).min(limits::STORE_RETRY_MAX),
            None => limits::STORE_RETRY_MIN,
        };
        let error = match self.store.holder().filter(|_| waits && !patient) {
            Some(holder) => StoreError::Held { holder },
            None => error,
        };
        if self.staging == Staging::Begun {
            self.staging = Staging::Dropped;
            (self.report)(Report::Staged(Err(error.clone())));
        }
        let words = error.to_string();
        if !patient && self.told.as_ref() != Some(&words) {
            self.told = Some(words);
            (self.report)(if self.seat.is_none() || damaged {
                Report::Loaded(Err(error.clone()))
            } else {
                Report::Failed(error.clone())
            });
        }
        let again = (!damaged).then(|| self.background.now() + pause);
        self.trouble = Some(Trouble { error, again, pause });
    }

    // --- tasks -----------------------------------------------------------------------------

    fn carry_out(&mut self, task: Task) {
        match task {
            Task::Write(ticket, write) => {
                let written = match self.trouble {
                    None => self.call(|store| store.write(&write)),
                    Some(_) => Ok(()),
                };
                self.owed.push(Owed::Write(ticket, write));
                self.note(written);
            }
            Task::RememberBoot(seat, boot) => {
                let written = match self.trouble {
                    None => self.call(|store| store.remember_boot(seat, boot)),
                    Some(_) => Ok(()),
                };
                self.owed.push(Owed::Seen(seat, boot));
                self.note(written);
            }
            Task::BeginSnapshot(snapshot) => {
                let begun = match &self.trouble {
                    None => self.call(|store| store.begin_snapshot(&snapshot)),
                    Some(trouble) => Err(trouble.error.clone()),
                };
                self.staging = if begun.is_ok() { Staging::Begun } else { Staging::Dropped };
                if let Err(error) = begun {
                    let poisoned = matches!(error, StoreError::Poisoned);
                    (self.report)(Report::Staged(Err(error.clone())));
                    if poisoned && self.trouble.is_none() {
                        self.fail(error);
                    }
                }
            }
            Task::SnapshotChunk(_) if self.staging == Staging::Dropped => {}
            Task::SnapshotChunk(chunk) => match self.call(|store| store.snapshot_chunk(&chunk)) {
                Ok(()) => (self.report)(Report::ChunkWritten),
                // An earlier chunk failed, and that was reported.
                Err(StoreError::NoSnapshot(_)) => {}
                Err(error) => {
                    self.staging = Staging::Dropped;
                    (self.report)(Report::Staged(Err(error)));
                }
            },
            Task::FinishSnapshot if self.staging == Staging::Dropped => {}
            Task::FinishSnapshot => {
                self.staging = Staging::None;
                let staged = self.call(LogStore::finish_snapshot);
                (self.report)(Report::Staged(staged));
            }
            Task::Compact(last) => self.compact(last),
            Task::OpenSnapshot => self.open_snapshot(),
            Task::Wipe => {
                self.commit();
                self.owed.clear();
                (self.seat, self.trouble, self.told) = (None, None, None);
                self.staging = Staging::None;
                self.wipe = Some(self.queue.keeps_what_is_wiped());
                self.open();
            }
        }
    }

    fn note(&mut self, result: Result<(), StoreError>) {
        if let Err(error) = result {
            self.fail(error);
        }
    }

    fn save_commit(&mut self) {
        if let Some(point) = self.queue.take_commit().filter(|_| self.trouble.is_none()) {
            let saved = self.call(|store| {
                store.save_commit(point);
                Ok(())
            });
            self.before = Before::Settling(None);
            self.note(saved);
        }
    }

    fn settle(&mut self) {
        match self.call(LogStore::settle) {
            Ok(()) => self.all_durable(),
            Err(error) => self.fail(error),
        }
    }

    fn open_snapshot(&mut self) {
        let opened = match self.trouble {
            None => self.call(LogStore::open_snapshot),
            Some(_) => return self.owed.push(Owed::OpenSnapshot),
        };
        match opened {
            Err(error) if !matches!(error, StoreError::Damaged { .. }) => {
                self.owed.push(Owed::OpenSnapshot);
                self.fail(error);
            }
            opened => (self.report)(Report::Opened(opened)),
        }
    }

    fn compact(&mut self, last: Position) {
        self.commit();
        if self.trouble.is_some() {
            return self.owed.push(Owed::Compact(last));
        }
        match self.call(|store| store.compact(last)) {
            Err(error) if !matches!(error, StoreError::NoSnapshot(_)) => {
                self.owed.push(Owed::Compact(last));
                self.fail(error);
            }
            compacted => (self.report)(Report::Compacted(compacted.map(|()| last))),
        }
    }

    /// Makes everything written durable by one sync.
    fn commit(&mut self) {
        if !self.owed.iter().any(|owed| matches!(owed, Owed::Write(..))) {
            return;
        }
        match &self.trouble {
            None => match self.call(LogStore::sync) {
                Ok(()) => self.all_durable(),
                Err(error) => self.fail(error),
            },
            Some(Trouble { again: Some(_), .. }) => {}
            Some(Trouble { error, .. }) => {
                let error = error.clone();
                for owed in take(&mut self.owed) {
                    if let Owed::Write(ticket, _) = owed {
                        (self.report)(Report::PersistFailed { ticket, error: error.clone() });
                    }
                }
            }
        }
    }

    /// Reports that everything taken so far survives a crash.
    fn all_durable(&mut self) {
        for owed in self.owed.drain(..) {
            if let Owed::Write(ticket, _) = owed {
                (self.report)(Report::Persisted(ticket));
            }
        }
    }
}

/// The write as it is for a log that may hold it already, and writes behind it: what it puts into
/// the log takes the place of what is there. `last` is the end of the log, before and then behind
/// the write. `has_reset` says that the log begins with the write's reset.
fn behind(write: &Write, has_reset: bool, base: LogIndex, last: &mut LogIndex) -> Write {
    let mut write = write.clone();
    if has_reset {
        write.reset = None;
        write.truncate = Some(base.next());
    }
    if let Some(reset) = &write.reset {
        *last = reset.last.index;
    }
    let first = write.runs.first().map(|run| run.first).filter(|first| first <= last);
    write.truncate = write.truncate.into_iter().chain(first).min();
    if let Some(from) = write.truncate {
        *last = from.prev().min(*last);
    }
    if let Some(run) = write.runs.last() {
        *last = run.end().index;
    }
    write
}
