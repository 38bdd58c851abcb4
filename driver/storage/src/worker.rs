//! The worker that executes a store's tasks with group commit, and reopens the store after a
//! failure.
//!
//! ```text
//!         write or sync fails                            wipe
//!   open ─────────────────────► failed      corrupt ──────────► open, empty
//!     ▲                           │            ▲
//!     └──── reopen with backoff ──┴────────────┘
//! ```
//!
//! After a failed write or sync, the state of the disk is unknown. The worker reopens the store, as
//! a restart would, and rewrites everything since the last successful sync before reporting it as
//! durable. A node's store that is corrupt by then continues from memory (STORE-87).

use std::{
    mem::take,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};

use metrics::Counter;
use mosaik_os::internal::watch::lock;
use mosaik_proto::{
    internal::{admission::Account, invariants::Pace},
    limits,
    raft::{LogIndex, Position, ReplicaId, StorageId, Stored, Ticket, Write},
    time::{Backoff, Instant},
};

use super::{
    Damage, Freed, Loaded, LogStore, ReadOnly, Reopened, SnapshotReader, Space, StoreError,
    background_work::{BackgroundWork, Step},
    loaded::last_command,
    queue::{Hints, Queue, Queued as _, Report, Request, StoreFn, Task},
};
use crate::blocking::Background;

/// The interval at which an idle store checks whether its full disk has room again.
const SPACE_POLL: Duration = Duration::from_secs(1);

/// An operation that is not durable yet, and must be repeated if the store is reopened.
enum Unsynced {
    Write(Ticket, Write),
    Seen(ReplicaId, u64),
    Compact(Position),
    OpenSnapshot,
}

/// The store's current failure and its retry schedule.
struct Failure {
    error: StoreError,
    /// When to reopen the store; `None` if it is corrupt.
    again: Option<Instant>,
    /// The current backoff interval.
    pause: Duration,
}

/// STORE-53: what was reported of a store that has not been writable since its start.
struct Unwritable {
    boot: u64,
    last: LogIndex,
    /// The answer to the first [`Task::OpenSnapshot`].
    snapshot: Option<Box<dyn SnapshotReader>>,
    opened: bool,
}

/// The state of the snapshot that is being written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Staging {
    None,
    Begun,
    /// The snapshot was dropped because the store failed, and that was reported.
    Dropped,
}

/// The reason why [`Worker::serve`] returned.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// The worker is idle until the next task, or until this time.
    Rest(Option<Instant>),
    /// The handle was dropped, and all tasks are done.
    Over,
}

/// The deferred work that the store's worker must finish before it can be idle without a timer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PendingWork {
    /// Open the store.
    Opening,
    /// Flush the log's record of its last fsync (the sync mark), at this time if one has been
    /// chosen.
    Settling(Option<Instant>),
    Nothing,
}

/// Executes the tasks of one store, and retries after failures.
pub(super) struct Worker {
    store: Box<dyn LogStore>,
    report: Box<dyn FnMut(Report) + Send>,
    queue: Arc<Queue<Self>>,
    background: Background,
    slow_syncs: Counter,
    before: PendingWork,
    unsynced: Vec<Unsynced>,
    staging: Staging,
    /// The replica id, once the store has been reported as open.
    storage_id: Option<StorageId>,
    /// Set if the store must be wiped before it is opened; the flag is true if its files must be
    /// kept.
    wipe: Option<bool>,
    failure: Option<Failure>,
    unwritable: Option<Unwritable>,
    space: Arc<Space>,
    work: BackgroundWork,
    /// The last error message that was reported, to avoid repeating it.
    reported: Option<String>,
    /// The time until which a locked directory is retried without reporting an error.
    quiet_until: Instant,
    invariant_checks: Pace,
}

impl Worker {
    pub(super) fn new(
        store: Box<dyn LogStore>,
        report: Box<dyn FnMut(Report) + Send>,
        queue: Arc<Queue<Self>>,
        background: Background,
        slow_syncs: Counter,
    ) -> Self {
        Self {
            space: store.space().unwrap_or_default(),
            work: BackgroundWork::default(),
            unwritable: None,
            store,
            report,
            queue,
            slow_syncs,
            before: PendingWork::Opening,
            unsynced: Vec::new(),
            staging: Staging::None,
            storage_id: None,
            wipe: None,
            failure: None,
            reported: None,
            quiet_until: background.now() + limits::STORE_LOCK,
            invariant_checks: Pace::default(),
            background,
        }
    }

    /// Executes tasks until the worker is idle or the store is closed.
    pub(super) fn serve(&mut self) -> Next {
        match self.serve_queue() {
            Next::Rest(until) => Next::Rest(until.into_iter().chain(self.work.deadline()).min()),
            Next::Over => Next::Over,
        }
    }

    fn serve_queue(&mut self) -> Next {
        if self.before == PendingWork::Opening {
            self.before = PendingWork::Settling(None);
            self.open();
        }
        let mut tasks = Vec::new();
        loop {
            let goes_on = self.queue.take(&mut tasks);
            let had_tasks = !tasks.is_empty();
            if !goes_on {
                self.work.flush(&mut tasks);
            } else if self.space.is_subscribed() {
                // The other users of a `StoreThread` get their reports in the order of the tasks.
                self.work.divert(&mut tasks, self.background.now());
            }
            // Write step 8, on a blocking thread. All that was queued during the last sync is
            // written before `commit` syncs once, so batches grow with the load, and a lone write
            // waits for no timer. Background work comes after the sync, which callers are waiting
            // for.
            for request in tasks.drain(..) {
                self.on_request(request);
                self.check_invariants();
            }
            self.commit();
            self.save_commit();
            self.check_invariants();
            if !goes_on {
                // Make one last attempt at writes that have failed so far.
                if self.failure.is_some() && self.storage_id.is_some() && !self.unsynced.is_empty()
                {
                    self.open();
                }
                return Next::Over;
            }
            let rests = !self.run_background_work() && !had_tasks;
            if !rests {
                self.before = PendingWork::Settling(None);
            }
            if let Some(failure) = &self.failure {
                let again = failure.again;
                let claimed = self.space.change(Account::take_retry);
                if again.is_some_and(|at| claimed || at <= self.background.now()) {
                    self.before = PendingWork::Settling(None);
                    self.open();
                } else if rests {
                    return Next::Rest(again);
                }
            } else if rests && let Some(rest) = self.rest() {
                return rest;
            }
        }
    }

    /// Takes the steps of background work that are due. Returns false if there was none.
    fn run_background_work(&mut self) -> bool {
        let mut is_first = true;
        loop {
            self.work.catch_up(&self.queue);
            let started = self.background.now();
            match self.work.next(&self.space, started, is_first) {
                Some(Step::Request(request)) => {
                    let bytes = request.bytes() as u64;
                    self.on_request(request);
                    self.check_invariants();
                    self.work.on_written(bytes, started, self.background.now());
                }
                Some(Step::Free) => {
                    let freed = self.call(|store| Ok(store.free_step())).unwrap_or(Freed::Nothing);
                    self.work.on_freed(freed, started, self.background.now());
                    if !matches!(freed, Freed::Bytes(_)) {
                        return !is_first;
                    }
                }
                None => return !is_first,
            }
            is_first = false;
        }
    }

    /// Returns how long the worker can be idle. If it has been idle long enough, syncs the last
    /// sync mark and returns `None`.
    fn rest(&mut self) -> Option<Next> {
        let PendingWork::Settling(at) = self.before else { return Some(Next::Rest(None)) };
        let now = self.background.now();
        let at = at.unwrap_or(now + limits::STORE_SETTLE);
        self.before = PendingWork::Settling(Some(at));
        if now < at {
            return Some(Next::Rest(Some(at)));
        }
        self.before = PendingWork::Nothing;
        self.settle();
        if self.space.read(Account::is_short) {
            // Settling measures the disk, on which another program may free space.
            self.before = PendingWork::Settling(Some(now + SPACE_POLL));
        }
        None
    }

    /// Calls the store, and converts a panic to an error.
    fn call<T>(
        &mut self,
        act: impl FnOnce(&mut dyn LogStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let store = &mut *self.store;
        catch_unwind(AssertUnwindSafe(|| act(store))).unwrap_or(Err(StoreError::Panicked))
    }

    /// Calls a method of the store that fails only by a panic.
    fn tell(&mut self, act: impl FnOnce(&mut dyn LogStore)) {
        let told = self.call(|store| {
            act(store);
            Ok(())
        });
        self.record_result(told);
    }

    /// This bypasses [`call`](Self::call): a violation must end the simulation, not reopen the store.
    fn check_invariants(&mut self) {
        if self.background.checks_invariants() {
            self.invariant_checks.after_step(|check| self.store.assert_invariants(check));
        }
    }

    /// Syncs the store, and counts the sync if it was slow.
    fn sync(&mut self) -> Result<(), StoreError> {
        let started = self.background.now();
        let synced = self.call(LogStore::sync);
        if self.background.now().since(started) >= limits::STORE_SLOW_SYNC {
            self.slow_syncs.increment(1);
        }
        synced
    }

    // --- opening ---------------------------------------------------------------------------

    fn open(&mut self) {
        match self.try_open() {
            Ok(()) => (self.failure, self.reported) = (None, None),
            Err(error) => {
                if matches!(error, StoreError::Full { .. }) && self.storage_id.is_none() {
                    self.open_read_only();
                }
                self.fail(error);
            }
        }
    }

    /// STORE-53: reports the contents of a store whose start cannot be recorded.
    fn open_read_only(&mut self) {
        let intact = self.wipe.is_none();
        let found = self.call(|store| Ok(intact.then(|| store.load_read_only()).flatten()));
        let Ok(Some(ReadOnly { mut loaded, snapshot, commit, copied })) = found else { return };
        if loaded.fresh || last_command(&loaded).is_zero() {
            return;
        }
        loaded.boot += 1;
        let (boot, last) = (loaded.boot, last_index(&loaded.stored));
        self.unwritable = Some(Unwritable { boot, last, snapshot, opened: false });
        *lock(&self.queue.hints) = Hints { commit, copied, boot_pending: true };
        (self.storage_id, self.reported) = (Some(loaded.storage_id), None);
        (self.report)(Report::Loaded(Ok(Box::new(loaded))));
    }

    /// Makes the boot number durable that was reported when the store was read.
    fn record_boot(&mut self, log: &Reopened) -> Result<(), StoreError> {
        let Some(Unwritable { boot, last, .. }) = self.unwritable else { return Ok(()) };
        if log.last < last {
            return Err(StoreError::Misfit("the disk has lost unsynced entries; restart the node"));
        }
        if log.boot < boot {
            self.call(LogStore::raise_boot)?;
        }
        self.unwritable = None;
        Ok(())
    }

    fn try_open(&mut self) -> Result<(), StoreError> {
        if let Some(aside) = self.wipe {
            self.call(|store| if aside { store.set_aside() } else { store.wipe() })?;
            self.wipe = None;
        }
        if let Some(storage_id) = self.storage_id {
            let log = self.reopen(storage_id)?;
            self.record_boot(&log)?;
            return self.write_again(&log);
        }
        let loaded = self.call(|store| {
            let mut loaded = store.load()?;
            loaded.boot = store.raise_boot()?;
            Ok(Box::new(loaded))
        })?;
        let hints = self.call(|store| {
            let (commit, copied) = (store.saved_commit(), store.copied());
            Ok(Hints { commit, copied, boot_pending: false })
        })?;
        *lock(&self.queue.hints) = hints;
        self.storage_id = Some(loaded.storage_id);
        let early = (!self.unsynced.is_empty()).then(|| extent(&loaded));
        (self.report)(Report::Loaded(Ok(loaded)));
        early.map_or(Ok(()), |log| self.write_again(&log))
    }

    /// Opens a store again whose contents have been reported, and are therefore in memory.
    fn reopen(&mut self, storage_id: StorageId) -> Result<Reopened, StoreError> {
        match self.call(LogStore::load) {
            Ok(loaded) if loaded.storage_id == storage_id => Ok(extent(&loaded)),
            // The replica id has changed, so the directory was deleted or replaced.
            Ok(_) => Err(StoreError::damaged("the directory", 0, Damage::Entries)),
            Err(damage @ StoreError::Damaged { .. }) => {
                let Some(log) = self.call(LogStore::resume)? else { return Err(damage) };
                (self.report)(Report::Failed(damage));
                Ok(log)
            }
            Err(error) => Err(error),
        }
    }

    /// STORE-07: repeats the unsynced operations on a reopened store.
    fn write_again(&mut self, log: &Reopened) -> Result<(), StoreError> {
        let unsynced = take(&mut self.unsynced);
        let result = self.try_write_again(&unsynced, log);
        self.unsynced = unsynced;
        result?;
        self.all_durable();
        Ok(())
    }

    fn try_write_again(&mut self, unsynced: &[Unsynced], log: &Reopened) -> Result<(), StoreError> {
        let base = log.base.last.index;
        let mut last = log.last;
        // The store may already hold some of these writes. Skip those before a reset that it holds.
        let has = |unsynced: &Unsynced| {
            matches!(unsynced, Unsynced::Write(_, write)
            if base > LogIndex(0) && write.reset.as_ref() == Some(&log.base))
        };
        let from = unsynced.iter().rposition(has);
        for (at, unsynced) in unsynced.iter().enumerate() {
            match unsynced {
                Unsynced::Write(..) if from.is_some_and(|from| at < from) => {}
                Unsynced::Write(_, write) => {
                    let write = for_replay(write, from == Some(at), base, &mut last);
                    self.call(|store| store.write(&write))?;
                }
                Unsynced::Seen(replica, boot) => {
                    self.call(|store| store.remember_boot(*replica, *boot))?
                }
                Unsynced::Compact(position) if position.index <= base => {
                    (self.report)(Report::Compacted(Ok(*position)));
                }
                Unsynced::Compact(position) => match self.call(|store| store.compact(*position)) {
                    Err(error) if !matches!(error, StoreError::NoSnapshot(_)) => return Err(error),
                    compacted => (self.report)(Report::Compacted(compacted.map(|()| *position))),
                },
                Unsynced::OpenSnapshot => match self.call(LogStore::open_snapshot) {
                    Err(error) if !matches!(error, StoreError::Damaged { .. }) => {
                        return Err(error);
                    }
                    opened => (self.report)(Report::Opened(opened)),
                },
            }
        }
        self.sync()
    }

    // --- failures --------------------------------------------------------------------------

    /// Reports a failure and schedules reopening with backoff, unless the store is corrupt.
    fn fail(&mut self, error: StoreError) {
        let damaged = matches!(error, StoreError::Damaged { .. });
        let waits = matches!(error, StoreError::Locked) && self.storage_id.is_none();
        let quiet = waits && self.background.now() < self.quiet_until;
        let pause = match self.failure.take() {
            _ if quiet => limits::STORE_LOCK_RETRY,
            _ if waits => 10 * limits::STORE_LOCK_RETRY,
            Some(before) => Backoff::double(before.pause, limits::STORE_RETRY_MAX),
            None => limits::STORE_RETRY_MIN,
        };
        let error = match self.store.holder().filter(|_| waits && !quiet) {
            Some(holder) => StoreError::Held { holder },
            None => error,
        };
        self.space.with_volume(Account::end_snapshot);
        if self.staging == Staging::Begun {
            self.staging = Staging::Dropped;
            (self.report)(Report::Staged(Err(error.clone())));
        }
        let message = error.to_string();
        if !quiet && self.reported.as_ref() != Some(&message) {
            self.reported = Some(message);
            (self.report)(if self.storage_id.is_none() || damaged {
                Report::Loaded(Err(error.clone()))
            } else {
                Report::Failed(error.clone())
            });
        }
        let again = (!damaged).then(|| self.background.now() + pause);
        self.failure = Some(Failure { error, again, pause });
    }

    // --- tasks -----------------------------------------------------------------------------

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Task(task) => self.perform(task),
            Request::Settle => {}
            Request::DiscardSnapshot(done) => {
                self.staging = Staging::None;
                // A failed store has begun no new snapshot, and may still need the staged one.
                if self.failure.is_none() {
                    self.tell(LogStore::discard_snapshot);
                }
                done();
            }
            Request::OpenStaged(done) => done(match &self.failure {
                None => self.call(LogStore::open_staged_snapshot),
                Some(failure) => Err(failure.error.clone()),
            }),
            Request::Call(function) => self.run_function(function),
            Request::Replace(function) => {
                self.run_function(function);
                self.start_over();
            }
        }
    }

    fn run_function(&mut self, function: StoreFn) {
        self.commit();
        self.tell(function);
    }

    fn perform(&mut self, task: Task) {
        match task {
            Task::Write(ticket, write) => {
                let written = match self.failure {
                    None => self.call(|store| store.write(&write)),
                    Some(_) => Ok(()),
                };
                // Kept until it is synced, also if it was written without an error. After a failed
                // sync the disk may lack any of these writes, so all are repeated (STORE-07).
                self.unsynced.push(Unsynced::Write(ticket, write));
                self.record_result(written);
            }
            Task::RememberBoot(replica, boot) => {
                let written = match self.failure {
                    None => self.call(|store| store.remember_boot(replica, boot)),
                    Some(_) => Ok(()),
                };
                self.unsynced.push(Unsynced::Seen(replica, boot));
                self.record_result(written);
            }
            Task::BeginSnapshot(snapshot) => {
                let begun = match &self.failure {
                    None => self.call(|store| store.begin_snapshot(&snapshot)),
                    Some(failure) => Err(failure.error.clone()),
                };
                self.staging = if begun.is_ok() { Staging::Begun } else { Staging::Dropped };
                if let Err(error) = begun {
                    (self.report)(Report::Staged(Err(error.clone())));
                    self.fail_if_poisoned(error);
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
                self.wipe = Some(self.queue.keeps_what_is_wiped());
                self.start_over();
            }
        }
    }

    /// Forgets the old log, and opens the store as if for the first time.
    fn start_over(&mut self) {
        self.unsynced.clear();
        (self.storage_id, self.failure, self.reported) = (None, None, None);
        (self.staging, self.unwritable) = (Staging::None, None);
        self.open();
    }

    /// A store may write to its log before a snapshot. If that failed, its next call would only
    /// report that it is poisoned, and not why.
    fn fail_if_poisoned(&mut self, cause: StoreError) {
        if self.failure.is_some() {
            return;
        }
        match self.sync() {
            Ok(()) => {}
            Err(StoreError::Poisoned) => self.fail(cause),
            Err(error) => self.fail(error),
        }
    }

    fn record_result(&mut self, result: Result<(), StoreError>) {
        if let Err(error) = result {
            self.fail(error);
        }
    }

    fn save_commit(&mut self) {
        if let Some(point) = self.queue.take_commit().filter(|_| self.failure.is_none()) {
            self.before = PendingWork::Settling(None);
            self.tell(|store| store.save_commit(point));
        }
    }

    fn settle(&mut self) {
        match self.call(LogStore::settle) {
            Ok(()) => self.all_durable(),
            Err(error) => self.fail(error),
        }
    }

    fn open_snapshot(&mut self) {
        if let Some(unwritable) = self.unwritable.as_mut().filter(|it| !it.opened) {
            unwritable.opened = true;
            return (self.report)(Report::Opened(Ok(unwritable.snapshot.take())));
        }
        let opened = match self.failure {
            None => self.call(LogStore::open_snapshot),
            Some(_) => return self.unsynced.push(Unsynced::OpenSnapshot),
        };
        match opened {
            Err(error) if !matches!(error, StoreError::Damaged { .. }) => {
                self.unsynced.push(Unsynced::OpenSnapshot);
                self.fail(error);
            }
            opened => (self.report)(Report::Opened(opened)),
        }
        if self.staging == Staging::None {
            self.space.on_snapshot_replaced();
        }
    }

    fn compact(&mut self, last: Position) {
        self.commit();
        if self.failure.is_some() {
            return self.unsynced.push(Unsynced::Compact(last));
        }
        match self.call(|store| store.compact(last)) {
            Err(error) if !matches!(error, StoreError::NoSnapshot(_)) => {
                self.unsynced.push(Unsynced::Compact(last));
                self.fail(error);
            }
            compacted => (self.report)(Report::Compacted(compacted.map(|()| last))),
        }
    }

    /// Makes all pending writes durable with one sync (group commit).
    fn commit(&mut self) {
        if !self.unsynced.iter().any(|unsynced| matches!(unsynced, Unsynced::Write(..))) {
            return;
        }
        match &self.failure {
            None => match self.sync() {
                Ok(()) => self.all_durable(),
                Err(error) => self.fail(error),
            },
            Some(Failure { again: Some(_), .. }) => {}
            Some(Failure { error, .. }) => {
                let error = error.clone();
                for unsynced in take(&mut self.unsynced) {
                    if let Unsynced::Write(ticket, _) = unsynced {
                        (self.report)(Report::PersistFailed { ticket, error: error.clone() });
                    }
                }
            }
        }
    }

    /// Reports all pending writes as durable, in order. Call it only after a successful sync,
    /// because Raft counts them towards a quorum. Next, as write step 9: the driver's
    /// `route_report`.
    fn all_durable(&mut self) {
        for unsynced in self.unsynced.drain(..) {
            if let Unsynced::Write(ticket, _) = unsynced {
                (self.report)(Report::Persisted(ticket));
            }
        }
    }
}

fn extent(loaded: &Loaded) -> Reopened {
    let stored = &loaded.stored;
    Reopened { boot: loaded.boot, base: stored.base.clone(), last: last_index(stored) }
}

fn last_index(stored: &Stored) -> LogIndex {
    stored.runs.last().map_or(stored.base.last.index, |run| run.end().index)
}

/// Adapts a write for a log that may already hold it and later writes, by truncating what it
/// overwrites. `last` is the last log index, and is updated. `has_reset` is true if the log already
/// starts at the write's snapshot.
fn for_replay(write: &Write, has_reset: bool, base: LogIndex, last: &mut LogIndex) -> Write {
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
