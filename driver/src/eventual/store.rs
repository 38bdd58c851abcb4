//! Keeps the records and snapshots of an eventual collection in a [`LogStore`].
//!
//! Each record is one log entry at a constant term. A snapshot resets the log, and later records
//! wait until it is written, because they may depend on changes that only the snapshot has.

use std::{
    collections::VecDeque,
    io,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    eventual::{self, Input},
    internal::MovingSnapshot,
    limits,
    raft::{HardState, Kind, LogIndex, Origin, Position, Run, Snapshot, Ticket, Write},
};
use mosaik_storage::internal::{Background, Request};

use crate::{
    data_dir::eventual_log::{LINEAGE, Replay, TERM, WINDOW_BYTES},
    repair::{self, OpenStore, Registration, Rewritten},
    storage::{Loaded, LogReader, LogStore, Report, SnapshotReader, StoreError, StoreThread, Task},
    sync::watch::{Watched, lock},
};

/// The ticket of writes that the core does not wait for.
const OWN: Ticket = Ticket(0);

/// News from the store's thread.
#[derive(Debug)]
pub(super) enum Event {
    Input(Input),
    /// The store has failed for this reason, or works again.
    Fault(Option<String>),
    /// The store is closed, and its directory is unlocked.
    Closed,
}

/// A request of the core, with its ticket.
pub(super) enum Job {
    Record(u64, Bytes),
    Snapshot(u64, eventual::State),
}

/// The non-blocking handle of one collection's store.
pub(super) struct Store {
    title: String,
    background: Background,
    report: Box<dyn Fn(Event) + Send + Sync>,
    state: Mutex<State>,
    progress: Watched<Progress>,
    registration: Option<Registration>,
    reader: Option<LogReader>,
}

#[derive(Default)]
struct State {
    thread: Option<StoreThread>,
    phase: Phase,
    /// The index of the last log entry.
    last: u64,
    /// The jobs that wait for a snapshot. The core bounds the jobs that are not confirmed.
    backlog: VecDeque<Job>,
    /// The repairs that wait for the next snapshot.
    repairs: Vec<Rewritten>,
    /// The wait before the last retry.
    pause: Duration,
    /// True from a failure of the log until a write is durable.
    probing: bool,
    closing: bool,
}

#[derive(Default)]
enum Phase {
    #[default]
    Opening,
    /// The snapshot is being opened. These entries follow it.
    Loading(Vec<Run>),
    Appending,
    /// A snapshot with this ticket is being written.
    Snapshot(u64, Encoding),
    /// A snapshot has failed or the store is new, so records are useless until the next snapshot.
    Interrupted,
    /// A corrupt store is being replaced after the collection was loaded.
    Replacing,
}

/// The rest of the snapshot that is being written. It is locked while one part is encoded.
type Encoding = Arc<Mutex<Option<MovingSnapshot>>>;

#[derive(Clone, Copy, Default)]
struct Progress {
    submitted: u64,
    synced: u64,
    /// The ticket of the latest snapshot.
    snapshot: u64,
    failed: bool,
    closed: bool,
}

impl Store {
    /// Opens and loads a store on a blocking thread, on which `report` is called.
    pub(super) fn start(
        title: String,
        mut log: Box<dyn LogStore>,
        registration: Option<Registration>,
        background: &Background,
        report: impl Fn(Event) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let this = Arc::new(Self {
            title,
            background: background.clone(),
            report: Box::new(report),
            state: Mutex::default(),
            progress: Watched::default(),
            registration,
            reader: log.log_reader(WINDOW_BYTES),
        });
        // Lock first, because a report may arrive at once and needs the thread's handle.
        let (mut state, store) = (lock(&this.state), Arc::clone(&this));
        state.thread =
            Some(StoreThread::on(background.clone(), log, move |it| store.on_report(it)));
        drop(state);
        this
    }

    /// Queues a job. Its ticket is reported when it is durable.
    pub(super) fn submit(&self, job: Job) {
        let (Job::Record(ticket, _) | Job::Snapshot(ticket, _)) = job;
        self.progress.change_if(|progress| {
            progress.submitted = ticket;
            let is_snapshot = matches!(job, Job::Snapshot(..));
            if is_snapshot {
                progress.snapshot = ticket;
            }
            is_snapshot
        });
        lock(&self.state).perform(job);
    }

    /// MEM-10: lets a snapshot that is being written continue with the current state. Waits for the
    /// part that is being encoded, so that the caller can recycle the previous state.
    pub(super) fn move_snapshot_to(&self, current: &eventual::State) {
        let Some(encoding) = self.encoding() else { return };
        if let Some(parts) = &mut *lock(&encoding) {
            parts.move_to(current.clone());
        }
    }

    fn encoding(&self) -> Option<Encoding> {
        match &lock(&self.state).phase {
            Phase::Snapshot(_, encoding) => Some(Arc::clone(encoding)),
            _ => None,
        }
    }

    /// Repairs the files that a backup would copy or miss without noticing damage.
    pub(super) async fn repair_files(&self) {
        if let Some(registration) = &self.registration {
            registration.repair_files().await;
        }
    }

    /// Waits until all jobs so far are durable. Returns false if the store fails or closes first.
    pub(super) async fn flushed(&self) -> bool {
        let submitted = self.progress.read(|progress| progress.submitted);
        let settled = |now: &mut Progress| {
            let synced = now.synced >= submitted;
            (synced || now.failed || now.closed).then_some(synced)
        };
        self.progress.until(settled).await
    }

    /// Waits until a snapshot that is submitted after this call is durable. Returns false if the
    /// store fails or closes first.
    pub(super) fn next_snapshot(&self) -> impl Future<Output = bool> {
        let before = self.progress.read(|progress| progress.snapshot);
        let begun = move |now: &mut Progress| {
            (now.snapshot > before || now.failed || now.closed).then_some(now.snapshot > before)
        };
        async move { self.progress.until(begun).await && self.flushed().await }
    }

    /// Writes a file besides the log in the store's directory. A failure is only logged.
    pub(super) fn write_hint(&self, write: impl FnOnce(&Path) -> io::Result<()> + Send + 'static) {
        lock(&self.state).send(Request::Call(Box::new(move |store| {
            if let Some(Err(error)) = store.directory().map(write) {
                tracing::debug!(%error, "cannot write a hint of the collection");
            }
        })));
    }

    /// Closes the store when its jobs are done, or after a timeout if the disk hangs.
    pub(super) fn close(self: &Arc<Self>) {
        let mut state = lock(&self.state);
        state.closing = true;
        if matches!(state.phase, Phase::Snapshot(..)) {
            drop(state);
            self.after(limits::STORE_CLOSE, Self::end);
        } else {
            drop(state);
            self.end();
        }
    }

    /// Resolves when the store is closed.
    pub(super) async fn closed(self: Arc<Self>) {
        self.progress.until(|progress| progress.closed.then_some(())).await;
    }

    fn end(self: &Arc<Self>) {
        let Some(thread) = lock(&self.state).thread.take() else { return };
        let this = Arc::clone(self);
        thread.end(move || {
            (this.report)(Event::Closed);
            this.progress.change(|progress| progress.closed = true);
        });
    }

    // --- reports, on the store's thread ----------------------------------------------------

    fn on_report(self: &Arc<Self>, report: Report) {
        match report {
            Report::Loaded(Ok(loaded)) => self.on_opened(*loaded),
            Report::Opened(Ok(snapshot)) => self.load(snapshot),
            Report::Loaded(Err(error)) | Report::Opened(Err(error)) => self.fail(&error),
            Report::Failed(StoreError::Damaged { .. }) => {
                if let Some(registration) = &self.registration {
                    registration.suspect();
                }
            }
            Report::Failed(error) => {
                self.fail(&error);
                if matches!(error, StoreError::Misplaced(_) | StoreError::Incompatible(_))
                    && let Some(registration) = &self.registration
                {
                    registration.suspect();
                }
                // The confirmation of this write shows that the store works again.
                let probe = Write { hard: Some(HardState::default()), ..Write::default() };
                let mut state = lock(&self.state);
                state.probing = true;
                state.send(Task::Write(OWN, probe));
            }
            Report::Persisted(Ticket(ticket)) => self.on_persisted(ticket),
            Report::ChunkWritten => self.write_part(),
            Report::Staged(Ok(())) => lock(&self.state).commit_snapshot(),
            Report::Staged(Err(error)) => self.on_snapshot_failed(&error),
            // A corrupt store was reported before, and the log is reset instead of compacted.
            Report::PersistFailed { .. } | Report::Compacted(_) => {}
        }
        let state = lock(&self.state);
        if state.closing && !matches!(state.phase, Phase::Snapshot(..)) {
            drop(state);
            self.end();
        }
    }

    fn on_opened(self: &Arc<Self>, loaded: Loaded) {
        let (mut state, stored) = (lock(&self.state), loaded.stored);
        state.last = stored.runs.last().map_or(stored.base.last, Run::end).index.0;
        if stored.base.lineage != LINEAGE {
            let base = Snapshot { lineage: LINEAGE, ..Snapshot::default() };
            state.send(Task::Write(OWN, Write { reset: Some(base), ..Write::default() }));
        }
        if matches!(state.phase, Phase::Replacing) {
            state.phase = Phase::Interrupted;
            drop(state);
            (self.report)(Event::Input(Input::StoreReady));
        } else {
            state.phase = Phase::Loading(stored.runs);
            state.send(Task::OpenSnapshot);
        }
    }

    fn load(self: &Arc<Self>, snapshot: Option<Box<dyn SnapshotReader>>) {
        let runs = match &lock(&self.state).phase {
            Phase::Loading(runs) => runs.clone(),
            _ => return,
        };
        match self.read(snapshot.as_deref(), &runs) {
            Ok((state, logged)) => {
                lock(&self.state).phase = Phase::Appending;
                self.recover();
                // Replaying the log has freed the values that it overwrites.
                mosaik_os::internal::allocator::record_turnover(logged);
                let stored = snapshot.map_or(0, |snapshot| snapshot.bytes());
                let log_bytes = logged + stored.saturating_sub(state.content().encoded_bytes());
                (self.report)(Event::Input(Input::Loaded { state, log_bytes }));
                if let Some(registration) = &self.registration {
                    registration.on_loaded(Arc::<Self>::downgrade(self));
                }
            }
            Err(error @ StoreError::Damaged { .. }) => self.fail(&error),
            Err(error) => {
                self.fail(&error);
                self.retry(|this| lock(&this.state).send(Task::OpenSnapshot));
            }
        }
    }

    /// Returns the stored state, and the bytes of its records.
    fn read(
        &self,
        snapshot: Option<&dyn SnapshotReader>,
        runs: &[Run],
    ) -> Result<(eventual::State, u64), StoreError> {
        let mut replay = Replay::new(snapshot)?;
        for run in runs {
            replay.merge(run, self.reader.as_ref())?;
        }
        replay.finish()
    }

    fn on_persisted(&self, ticket: u64) {
        if ticket != OWN.0 {
            (self.report)(Event::Input(Input::Persisted(ticket)));
        }
        self.progress.change(|progress| progress.synced = progress.synced.max(ticket));
        lock(&self.state).probing = false;
        if matches!(lock(&self.state).phase, Phase::Appending) {
            self.recover();
        }
    }

    fn write_part(&self) {
        let Some(encoding) = self.encoding() else { return };
        let mut rest = lock(&encoding);
        let Some(parts) = &mut *rest else { return };
        let part = parts.next();
        if part.is_none() {
            *rest = None;
        }
        drop(rest);
        lock(&self.state).send(part.map_or(Task::FinishSnapshot, Task::SnapshotChunk));
    }

    fn on_snapshot_failed(self: &Arc<Self>, error: &StoreError) {
        {
            let state = &mut *lock(&self.state);
            if !matches!(state.phase, Phase::Snapshot(..)) {
                return;
            }
            state.phase = Phase::Interrupted;
            state.backlog.clear();
            state.repairs.clear();
        }
        self.fail(error);
        (self.report)(Event::Input(Input::StoreFailed));
        self.retry(|this| (this.report)(Event::Input(Input::StoreReady)));
    }

    /// Reports a failure. STORE-14: a corrupt store is set aside and replaced by an empty one.
    fn fail(&self, error: &StoreError) {
        let collection = &self.title;
        if !matches!(error, StoreError::Damaged { .. }) {
            tracing::error!(collection, %error, "the collection's storage failed; retrying");
            self.progress.change(|progress| progress.failed = true);
            return (self.report)(Event::Fault(Some(error.to_string())));
        }
        let mut state = lock(&self.state);
        let loaded = !matches!(state.phase, Phase::Opening | Phase::Loading(_));
        state.phase = if loaded { Phase::Replacing } else { Phase::Opening };
        state.backlog.clear();
        state.thread.iter().for_each(StoreThread::keep_what_is_wiped);
        state.send(Task::Wipe);
        drop(state);
        if loaded {
            tracing::error!(collection, %error, "rewriting the collection's corrupt storage from memory");
            (self.report)(Event::Input(Input::StoreFailed));
        } else {
            tracing::error!(
                collection,
                %error,
                "the collection's storage is corrupt; it starts empty and is refilled by its peers. \
                 Writes that no peer had received are lost"
            );
        }
    }

    fn recover(&self) {
        // A full disk can be read, so loading does not show that it works.
        if lock(&self.state).probing {
            return;
        }
        let mut failed = false;
        self.progress.change_if(|progress| {
            failed = std::mem::take(&mut progress.failed);
            false
        });
        if failed {
            tracing::info!(collection = self.title, "the collection's storage works again");
            lock(&self.state).pause = Duration::ZERO;
            (self.report)(Event::Fault(None));
        }
    }

    fn retry(self: &Arc<Self>, again: fn(&Arc<Self>)) {
        let mut state = lock(&self.state);
        let pause = (state.pause * 2).clamp(limits::STORE_RETRY_MIN, limits::STORE_RETRY_MAX);
        state.pause = pause;
        drop(state);
        self.after(pause, again);
    }

    /// Calls `call` after `time`, unless the store is closed first.
    fn after(self: &Arc<Self>, time: Duration, call: fn(&Arc<Self>)) {
        let (this, at) = (Arc::clone(self), self.background.now() + time);
        self.background.call_at(at, Arc::clone(self).closed(), move || call(&this));
    }
}

impl OpenStore for Store {
    fn is_open(&self) -> bool {
        !lock(&self.state).closing
    }

    fn submit(&self, request: Request) {
        lock(&self.state).send(request);
    }

    fn rewrite(&self, done: Rewritten) {
        lock(&self.state).repairs.push(done);
        (self.report)(Event::Input(Input::Compact));
    }
}

impl State {
    fn perform(&mut self, job: Job) {
        match (&self.phase, job) {
            (Phase::Snapshot(..), job) => self.backlog.push_back(job),
            (Phase::Appending, Job::Record(ticket, data)) => {
                self.last += 1;
                let (first, origin) = (LogIndex(self.last), Origin::default());
                let run = Run { term: TERM, first, count: 1, kind: Kind::Commands, origin, data };
                let write = Write { runs: vec![run], ..Write::default() };
                self.send(Task::Write(Ticket(ticket), write));
            }
            (Phase::Appending | Phase::Interrupted, Job::Snapshot(ticket, state)) => {
                self.last += 1;
                let encoding = Mutex::new(Some(MovingSnapshot::new(&state)));
                self.phase = Phase::Snapshot(ticket, Arc::new(encoding));
                self.send(Task::BeginSnapshot(self.base()));
                // The report of each chunk encodes the next one, off the event loop.
                self.send(Task::SnapshotChunk(Bytes::new()));
            }
            // The snapshot that follows `StoreReady` covers the job.
            _ => {}
        }
    }

    /// Makes the staged snapshot the base of the log, and continues with the jobs behind it.
    fn commit_snapshot(&mut self) {
        let Phase::Snapshot(ticket, _) = self.phase else { return };
        self.phase = Phase::Appending;
        let reset = Write { reset: Some(self.base()), ..Write::default() };
        self.send(Task::Write(Ticket(ticket), reset));
        // The log is empty now, so a repair needs no entries.
        if !self.repairs.is_empty() {
            let waiting = std::mem::take(&mut self.repairs);
            self.send(repair::rewrite_log(LINEAGE, Vec::new(), waiting));
        }
        std::mem::take(&mut self.backlog).into_iter().for_each(|job| self.perform(job));
    }

    /// Returns the metadata of a snapshot that covers the whole log.
    fn base(&self) -> Snapshot {
        let last = Position { term: TERM, index: LogIndex(self.last) };
        Snapshot { lineage: LINEAGE, last, commands: self.last, ..Snapshot::default() }
    }

    /// Queues a task. The core keeps its unconfirmed jobs below half of the queue's limits, so only
    /// a closed store refuses it.
    fn send(&self, task: impl Into<Request>) {
        if let Some(thread) = &self.thread {
            let _ = thread.request(task.into());
        }
    }
}
