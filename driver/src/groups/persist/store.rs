//! A group's non-blocking handle of its store thread.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use metrics::Counter;
use mosaik_proto::{
    groups::{CommitPoint, Index},
    internal::LOST_STORE,
    limits,
    raft::{Lineage, LogIndex, Position, Run, Ticket, Write},
};
use mosaik_storage::internal::{Background, Hints, Request, Space, Work, last_command};

use crate::{
    repair::{self, Registration, Rewritten},
    storage::{Loaded, LogReader, LogStore, Report, StoreThread, Task},
    sync::{
        oneshot::Sender,
        watch::{Watched, lock},
    },
};

#[derive(Debug, Default)]
struct State {
    thread: Option<StoreThread>,
    /// Tasks that did not fit into the store's queue. The core bounds them, because it sends no
    /// more entries to a store that lags (RAFT-20).
    backlog: VecDeque<Request>,
    /// True from the request to wipe the store until the new store is open.
    wiping: bool,
    hints: Hints,
    /// The number of tombstones that have to be durable before the backlog is submitted.
    pauses: usize,
    /// True if the store is to be closed when the last pause ends.
    closing: bool,
    cleanup: Cleanup,
    reader: Option<LogReader>,
    /// The repairs that wait for the core to report its log.
    repairs: Vec<Rewritten>,
    /// True if the store that was opened last replaced a lost one, and had no commands.
    is_empty_replacement: bool,
    /// What the next wipe does instead.
    replacement: Option<Request>,
    /// True from such a wipe until the store is open.
    is_replaced: bool,
    /// The recoveries that wait for the outcome of a salvage.
    salvages: Vec<Sender<bool>>,
    /// The last commit point that was saved.
    commit: Option<CommitPoint>,
    /// The last command of a store that was just restored, until that is reported.
    restored: Option<Index>,
    /// The index at which commands continued after the last gap, which a restore leaves, or that of
    /// a later snapshot from which the state was loaded.
    gap_end: Index,
    /// The last command that has deleted data.
    deleted: Index,
    /// The last command of which the files held nothing but the snapshot when they were opened.
    erased_at_open: Index,
}

/// Blocking work that runs after the store's files are closed, and before that is reported.
#[derive(Default, derive_more::Debug)]
#[debug("Cleanup({})", _0.len())]
struct Cleanup(Vec<Work>);

/// Counts of writes, for callers that wait for the disk.
#[derive(Clone, Copy, Debug, Default)]
struct Writes {
    submitted: u64,
    durable: u64,
    wipes: u64,
    /// The snapshot up to which the store was last asked to compact, until it has reported that.
    compacting: Option<Position>,
}

/// The non-blocking handle of one group's store.
#[derive(Debug)]
pub(crate) struct Store {
    pub(super) background: Background,
    slow_syncs: Counter,
    state: Mutex<State>,
    /// True until the store is closed.
    open: Watched<bool>,
    writes: Watched<Writes>,
    pub(crate) space: Arc<Space>,
    pub(crate) registration: Option<Registration>,
}

impl Store {
    pub(crate) fn new(
        background: Background,
        slow_syncs: Counter,
        space: Arc<Space>,
        registration: Option<Registration>,
    ) -> Self {
        Self {
            background,
            slow_syncs,
            state: Mutex::default(),
            open: Watched::default(),
            writes: Watched::default(),
            space,
            registration,
        }
    }

    /// Opens a store on a blocking thread, on which `report` is also called.
    pub(crate) fn start(
        &self,
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) {
        self.open.change(|open| *open = true);
        // Lock first, because a report may arrive at once and needs the thread's handle.
        let state = &mut *lock(&self.state);
        let slow_syncs = self.slow_syncs.clone();
        state.thread =
            Some(StoreThread::counting(self.background.clone(), store, slow_syncs, report));
    }

    /// Queues a write. Its ticket is reported when it is durable.
    ///
    /// Write step 7 ends here. A write may truncate or continue the one before it, so none is
    /// dropped or overtaken: if the store's queue is full, it waits in the backlog. Next:
    /// `Worker::serve_queue` in the storage crate.
    pub(crate) fn write(&self, ticket: Ticket, write: Write) {
        // Counted first, because the store's thread may report the write before `submit` returns.
        // Nobody waits for this count to rise, so nobody is woken.
        self.writes.change_if(|writes| {
            writes.submitted += 1;
            false
        });
        self.submit(Task::Write(ticket, write));
    }

    /// Waits until all writes submitted so far are durable. Returns false if the store was wiped
    /// instead.
    pub(crate) async fn flushed(&self) -> bool {
        let Writes { submitted, wipes, .. } = self.writes.read(|writes| *writes);
        self.writes.until(|now| (now.durable >= submitted).then_some(now.wipes == wipes)).await
    }

    /// Records that the log is about to be compacted up to `last`.
    pub(crate) fn begin_compaction(&self, last: Position) {
        self.writes.change(|writes| writes.compacting = Some(last));
    }

    /// Records that the log starts after `last`, or with `None` that the store will not get there.
    pub(crate) fn end_compaction(&self, last: Option<Position>) {
        let ends = |pending: &mut Position| last.is_none_or(|last| last == *pending);
        self.writes.change_if(|writes| writes.compacting.take_if(ends).is_some());
    }

    /// Waits until the compaction that is under way has deleted its obsolete files.
    pub(crate) async fn compacted(&self) {
        if let Some(pending) = self.writes.read(|writes| writes.compacting) {
            self.writes.until(|now| (now.compacting != Some(pending)).then_some(())).await;
        }
    }

    /// Stores the commit point in the background.
    pub(crate) fn save_commit(&self, point: CommitPoint) {
        let state = &mut *lock(&self.state);
        state.commit = Some(point);
        if let Some(thread) = &state.thread {
            thread.save_commit(point);
        }
    }

    pub(crate) fn set_log_reader(&self, reader: LogReader) {
        lock(&self.state).reader = Some(reader);
    }

    /// Returns the reader of the log, unless the member keeps all of it in memory.
    pub(crate) fn log_reader(&self) -> Option<LogReader> {
        lock(&self.state).reader.clone()
    }

    /// Lets the store delete the entries up to `through` once a snapshot covers them.
    pub(crate) fn release_log(&self, through: LogIndex) {
        let state = lock(&self.state);
        let frees = state.reader.as_ref().is_some_and(|reader| reader.release(through));
        if let (true, Some(thread), Some(point)) = (frees, &state.thread, state.commit) {
            // This wakes an idle store, which then settles and deletes the files.
            thread.save_commit(point);
        }
    }

    /// Makes the next wipe keep the old files, because the store was corrupt or rolled back.
    pub(crate) fn keep_what_is_wiped(&self) {
        if let Some(thread) = &lock(&self.state).thread {
            thread.keep_what_is_wiped();
        }
    }

    /// Discards all data and creates a new, empty store, unless a replacement is waiting.
    pub(crate) fn wipe(&self) {
        let replacement = {
            let state = &mut *lock(&self.state);
            state.backlog.clear();
            state.wiping = true;
            state.commit = None;
            state.is_replaced = state.replacement.is_some();
            state.replacement.take()
        };
        self.writes
            .change(|writes| (writes.durable, writes.wipes) = (writes.submitted, writes.wipes + 1));
        self.end_compaction(None);
        self.submit(replacement.unwrap_or(Task::Wipe.into()));
    }

    /// Like [`submit`](Self::submit), after [`limits::STORE_RETRY_MIN`].
    pub(crate) fn submit_again(self: &Arc<Self>, task: Task) {
        let (this, open) = (Arc::clone(self), Arc::clone(self));
        let at = self.background.now() + limits::STORE_RETRY_MIN;
        let closed = async move { open.closed().await };
        self.background.call_at(at, closed, move || this.submit(task));
    }

    /// Queues a task for the store, after those already waiting.
    pub(crate) fn submit(&self, task: impl Into<Request>) {
        let state = &mut *lock(&self.state);
        if state.thread.is_some() {
            state.backlog.push_back(task.into());
            state.flush_backlog();
        }
    }

    /// Closes the store when its last writes are done.
    pub(crate) fn close(self: &Arc<Self>) {
        let is_paused = {
            let state = &mut *lock(&self.state);
            state.closing = true;
            state.pauses > 0
        };
        if !is_paused {
            self.close_now();
        }
    }

    /// Like [`close`](Self::close), but drops the tasks that a pause holds back.
    pub(crate) fn close_now(self: &Arc<Self>) {
        let (thread, Cleanup(cleanup)) = {
            let state = &mut *lock(&self.state);
            state.repairs.clear();
            state.salvages.clear();
            (state.thread.take(), std::mem::take(&mut state.cleanup))
        };
        let Some(thread) = thread else { return };
        let this = Arc::clone(self);
        thread.end(move || {
            if cleanup.is_empty() {
                return this.open.change(|open| *open = false);
            }
            this.background.clone().run(move || {
                cleanup.into_iter().for_each(|work| work());
                this.open.change(|open| *open = false);
            });
        });
    }

    /// Holds back further tasks, and the closing of the store, until [`resume`](Self::resume).
    pub(crate) fn pause(&self) {
        lock(&self.state).pauses += 1;
    }

    pub(crate) fn resume(self: &Arc<Self>) {
        let closing = {
            let state = &mut *lock(&self.state);
            state.pauses -= 1;
            state.flush_backlog();
            state.closing
        };
        if closing {
            self.close();
        }
    }

    /// Runs blocking work once the store's files are closed. The store counts as open until it is done.
    pub(crate) fn after_close(&self, work: impl FnOnce() + Send + 'static) {
        let state = &mut *lock(&self.state);
        state.cleanup.0.extend(state.thread.is_some().then(|| Box::new(work) as Work));
    }

    /// Returns true until the store is closed and its directory is unlocked.
    pub(crate) fn is_open(&self) -> bool {
        self.open.read(|open| *open)
    }

    /// Resolves when the store is closed.
    pub(crate) async fn closed(&self) {
        self.open.until(|open| (!*open).then_some(())).await;
    }

    // --- repairs ---------------------------------------------------------------------------

    /// Has the files checked soon, because a read has failed or one of them is missing.
    pub(crate) fn suspect(&self) {
        if let Some(registration) = &self.registration {
            registration.suspect();
        }
    }

    /// Returns true while the store accepts tasks.
    pub(super) fn is_running(&self) -> bool {
        let state = lock(&self.state);
        state.thread.is_some() && !state.closing
    }

    pub(super) fn await_rewrite(&self, done: Rewritten) {
        lock(&self.state).repairs.push(done);
    }

    /// Writes the log to new files, from the entries that the core has in memory.
    pub(crate) fn rewrite_log(&self, lineage: Lineage, runs: Vec<Run>) {
        let waiting = std::mem::take(&mut lock(&self.state).repairs);
        self.submit(repair::rewrite_log(lineage, runs, waiting));
    }

    /// Returns true if the store had lost its data when it was opened.
    pub(crate) fn is_empty_replacement(&self) -> bool {
        lock(&self.state).is_empty_replacement
    }

    /// Registers a recovery that waits for the outcome of the next salvage.
    pub(crate) fn await_salvage(&self, done: Sender<bool>) {
        lock(&self.state).salvages.push(done);
    }

    /// Makes the next wipe call `salvage` instead, which returns true if it has replaced the log.
    pub(crate) fn salvage_instead_of_wipe(
        &self,
        salvage: impl FnOnce(&mut dyn LogStore) -> bool + Send + 'static,
    ) {
        let state = &mut *lock(&self.state);
        let waiting = std::mem::take(&mut state.salvages);
        state.replacement = Some(Request::Replace(Box::new(move |store| {
            let is_replaced = salvage(store);
            for done in waiting {
                _ = done.send(is_replaced);
            }
        })));
    }

    // --- restores --------------------------------------------------------------------------

    /// Returns the index at which the log continued after the last restore, and the last command of
    /// the copy that the store began as. Indexes below the first or above the second may belong to
    /// writes that were rolled back.
    pub(crate) fn restore_marks(&self) -> (Index, Option<Index>) {
        let state = lock(&self.state);
        (state.gap_end, state.hints.copied.map(|copied| copied.through))
    }

    /// Returns true for a store that was copied from another directory, until its log says so.
    pub(crate) fn is_new_copy(&self) -> bool {
        lock(&self.state).hints.copied.is_some_and(|copied| copied.first_start)
    }

    /// Returns true if the store was read without recording its start.
    pub(crate) fn is_boot_pending(&self) -> bool {
        lock(&self.state).hints.boot_pending
    }

    /// Forgets the marks of a log that was discarded.
    pub(crate) fn clear_marks(&self) {
        let state = &mut *lock(&self.state);
        state.gap_end = Index::ZERO;
        state.deleted = Index::ZERO;
    }

    /// Records that the command at `index` has deleted data. Returns true if that is new, and the
    /// files may still hold the data.
    pub(crate) fn on_data_deleted(&self, index: Index) -> bool {
        let state = &mut *lock(&self.state);
        if index <= state.deleted {
            return false;
        }
        state.deleted = index;
        if let Some(reader) = &state.reader {
            reader.begin_erasing();
        }
        index > state.erased_at_open
    }

    /// Returns the last command that has deleted data, or zero.
    pub(crate) fn last_deletion(&self) -> Index {
        lock(&self.state).deleted
    }

    pub(crate) fn set_gap_end(&self, index: Index) {
        lock(&self.state).gap_end = index;
    }

    pub(crate) fn take_restored(&self) -> Option<Index> {
        lock(&self.state).restored.take()
    }

    // --- used by the report handler --------------------------------------------------------

    /// Returns true while a wipe is in progress. Reports in that time refer to the old store.
    pub(crate) fn is_wiping(&self) -> bool {
        lock(&self.state).wiping
    }

    /// Records that the store was opened, at startup or after a wipe.
    pub(crate) fn opened(&self, loaded: &Loaded) {
        let state = &mut *lock(&self.state);
        state.wiping = false;
        state.hints = state.thread.as_ref().map(StoreThread::hints).unwrap_or_default();
        let has_covered = state.reader.as_ref().is_some_and(LogReader::had_covered_entries);
        state.erased_at_open = Index(if has_covered { 0 } else { loaded.stored.base.commands });
        // Only a restore puts entries into a store before its first start.
        let is_new = loaded.fresh | std::mem::take(&mut state.is_replaced);
        let restored = is_new && !loaded.stored.runs.is_empty();
        let is_replacement = loaded.boots.iter().any(|(id, _)| *id == LOST_STORE);
        state.is_empty_replacement = is_replacement && last_command(loaded).is_zero();
        let copied = state.hints.copied.is_some_and(|copied| copied.first_start);
        state.restored = (restored || copied).then(|| last_command(loaded));
    }

    /// The commit point that the store held when it was opened.
    pub(crate) fn saved_commit(&self) -> Option<CommitPoint> {
        lock(&self.state).hints.commit
    }

    /// Counts a write that became durable, unless a wipe has counted it already.
    pub(crate) fn persisted(&self) {
        self.writes.change(|writes| writes.durable = writes.submitted.min(writes.durable + 1));
    }

    /// Moves tasks from the backlog to the store's queue while that has room.
    pub(crate) fn flush_backlog(&self) {
        lock(&self.state).flush_backlog();
    }
}

impl State {
    fn flush_backlog(&mut self) {
        let Some(thread) = self.thread.as_ref().filter(|_| self.pauses == 0) else { return };
        while let Some(task) = self.backlog.pop_front() {
            if let Err(task) = thread.request(task) {
                self.backlog.push_front(*task);
                return;
            }
        }
    }
}
