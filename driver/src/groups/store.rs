//! The store of a group, as the core uses it, in the background.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    groups::{CommitPoint, Index},
    limits,
    raft::{Seat, Ticket, Write},
};

use crate::{
    background::Background,
    storage::{Busy, Hints, Loaded, LogStore, Report, StoreThread, Task},
    sync::cell::{Watched, lock},
};

#[derive(Debug, Default)]
struct State {
    thread: Option<StoreThread>,
    /// Tasks that did not fit into the store's queue. The core gives no more entries to a store that is behind
    /// (RAFT-20).
    backlog: VecDeque<Task>,
    /// True from when a wipe was asked for until the new store is there.
    wiping: bool,
    hints: Hints,
    /// The last command of a store that was just restored, until that is reported.
    restored: Option<Index>,
    /// The index after the last gap that the machine passed.
    gap_end: Index,
}

/// Counts of writes, for callers that wait for the disk.
#[derive(Clone, Copy, Debug, Default)]
struct Writes {
    submitted: u64,
    durable: u64,
    wipes: u64,
}

/// The store of one group.
#[derive(Debug)]
pub(crate) struct Store {
    background: Background,
    state: Mutex<State>,
    /// True until the store is closed.
    open: Watched<bool>,
    writes: Watched<Writes>,
}

impl Store {
    pub(super) fn new(background: Background) -> Self {
        Self {
            background,
            state: Mutex::default(),
            open: Watched::default(),
            writes: Watched::default(),
        }
    }

    /// Opens a store in the background, where `report` is called.
    pub(super) fn start(
        &self,
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) {
        self.open.change(|open| *open = true);
        // Reports come at once, and want to know the state.
        let state = &mut *lock(&self.state);
        state.thread = Some(StoreThread::on(self.background.clone(), store, report));
    }

    /// Writes, and reports the ticket when that is durable.
    pub(crate) fn write(&self, ticket: Ticket, write: Write) {
        self.writes.change_if(|writes| {
            writes.submitted += 1;
            false
        });
        self.submit(Task::Write(ticket, write));
    }

    /// Waits until all writes submitted so far are durable. False if the store was wiped instead.
    pub(super) async fn flushed(&self) -> bool {
        let Writes { submitted, wipes, .. } = self.writes.read(|writes| *writes);
        self.writes.until(|now| (now.durable >= submitted).then_some(now.wipes == wipes)).await
    }

    /// Stores the commit point in the background.
    pub(crate) fn save_commit(&self, point: CommitPoint) {
        if let Some(thread) = &lock(&self.state).thread {
            thread.save_commit(point);
        }
    }

    pub(crate) fn remember_boot(&self, seat: Seat, boot: u64) {
        self.submit(Task::RememberBoot(seat, boot));
    }

    /// Keeps the files of the store that is wiped next: it was damaged or rolled back.
    pub(crate) fn keep_what_is_wiped(&self) {
        if let Some(thread) = &lock(&self.state).thread {
            thread.keep_what_is_wiped();
        }
    }

    /// Empties the store, which then begins anew.
    pub(crate) fn wipe(&self) {
        {
            let state = &mut *lock(&self.state);
            state.backlog.clear();
            state.wiping = true;
        }
        self.writes
            .change(|writes| (writes.durable, writes.wipes) = (writes.submitted, writes.wipes + 1));
        self.submit(Task::Wipe);
    }

    /// As [`submit`](Self::submit), after a moment.
    pub(super) fn submit_again(self: &Arc<Self>, task: Task) {
        let (this, open) = (Arc::clone(self), Arc::clone(self));
        let at = self.background.now() + limits::STORE_RETRY_MIN;
        let closed = async move { open.closed().await };
        self.background.call_at(at, closed, move || this.submit(task));
    }

    /// Hands a task to the store, behind those that wait.
    pub(crate) fn submit(&self, task: Task) {
        let state = &mut *lock(&self.state);
        if state.thread.is_some() {
            state.backlog.push_back(task);
            state.hand_over();
        }
    }

    /// Closes the store when its last writes are done.
    pub(crate) fn close(self: &Arc<Self>) {
        let Some(thread) = lock(&self.state).thread.take() else { return };
        let this = Arc::clone(self);
        thread.end(move || this.open.change(|open| *open = false));
    }

    /// True until the store is closed and its directory free.
    pub(crate) fn is_open(&self) -> bool {
        self.open.read(|open| *open)
    }

    /// Resolves when the store is closed.
    pub(crate) async fn closed(&self) {
        self.open.until(|open| (!*open).then_some(())).await;
    }

    // --- restores --------------------------------------------------------------------------

    /// The index at which the log continued after the last restore, and the last command of the copy
    /// that the store began as. Versions below the first or above the second may be from a lost future.
    pub(crate) fn restore_marks(&self) -> (Index, Option<Index>) {
        let state = lock(&self.state);
        (state.gap_end, state.hints.copied.map(|copied| copied.through))
    }

    pub(super) fn set_gap_end(&self, index: Index) {
        lock(&self.state).gap_end = index;
    }

    pub(super) fn take_restored(&self) -> Option<Index> {
        lock(&self.state).restored.take()
    }

    // --- what its reports need -------------------------------------------------------------

    /// True while a wipe is under way: reports until then are about the old store.
    pub(super) fn is_wiping(&self) -> bool {
        lock(&self.state).wiping
    }

    /// Notes that the store was opened, also after a wipe.
    pub(super) fn opened(&self, loaded: &Loaded) {
        let state = &mut *lock(&self.state);
        state.wiping = false;
        state.hints = state.thread.as_ref().map(StoreThread::hints).unwrap_or_default();
        // Only a restore puts entries into a store before its first start.
        let restored = loaded.fresh && !loaded.stored.runs.is_empty();
        let copied = state.hints.copied.is_some_and(|copied| copied.first_start);
        state.restored = (restored || copied).then(|| loaded.last_command());
    }

    /// The commit point that the store held when it was opened.
    pub(super) fn saved_commit(&self) -> Option<CommitPoint> {
        lock(&self.state).hints.commit
    }

    /// Counts a write that became durable, unless a wipe has counted it already.
    pub(super) fn persisted(&self) {
        self.writes.change(|writes| writes.durable = writes.submitted.min(writes.durable + 1));
    }

    /// Hands over further tasks, because one is done and there may be room.
    pub(super) fn hand_over(&self) {
        lock(&self.state).hand_over();
    }
}

impl State {
    fn hand_over(&mut self) {
        let Some(thread) = &self.thread else { return };
        while let Some(task) = self.backlog.pop_front() {
            if let Err(Busy(task)) = thread.submit(task) {
                self.backlog.push_front(*task);
                return;
            }
        }
    }
}
