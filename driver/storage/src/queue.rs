//! The tasks and reports of a store, and the bounded queue in which tasks wait for its worker.

use std::{
    collections::VecDeque,
    mem::take,
    sync::{Arc, Mutex},
    time::{Duration, Instant as StdInstant},
};

use bytes::Bytes;
use event_listener::Listener as _;
use mosaik_os::internal::watch::{Watched, lock};
use mosaik_proto::{
    groups::CommitPoint,
    limits,
    raft::{Position, ReplicaId, Snapshot, Ticket, Write},
    time::Instant,
};

use super::{Copied, Loaded, LogStore, SnapshotReader, StoreError};

/// A request to a store. Requests are executed in order.
#[derive(Debug)]
pub enum Task {
    /// Make this write durable.
    Write(Ticket, Write),
    /// See [`LogStore::remember_boot`](super::LogStore::remember_boot); durable with the next write.
    RememberBoot(ReplicaId, u64),
    /// See [`LogStore::begin_snapshot`](super::LogStore::begin_snapshot).
    BeginSnapshot(Snapshot),
    /// See [`LogStore::snapshot_chunk`](super::LogStore::snapshot_chunk).
    SnapshotChunk(Bytes),
    /// See [`LogStore::finish_snapshot`](super::LogStore::finish_snapshot).
    FinishSnapshot,
    /// See [`LogStore::compact`](super::LogStore::compact).
    Compact(Position),
    /// See [`LogStore::open_snapshot`](super::LogStore::open_snapshot).
    OpenSnapshot,
    /// Discard all data and create a new, empty store.
    Wipe,
}

/// An entry of a store's queue: a [`Task`], or a request that only the driver makes.
#[derive(derive_more::Debug, derive_more::From)]
pub enum Request {
    /// A request that any caller can make.
    #[from]
    #[debug("{_0:?}")]
    Task(Task),
    /// See [`LogStore::discard_snapshot`](super::LogStore::discard_snapshot). The callback follows
    /// the last report about that snapshot.
    #[debug("DiscardSnapshot")]
    DiscardSnapshot(Box<dyn FnOnce() + Send>),
    /// See [`LogStore::open_staged_snapshot`](super::LogStore::open_staged_snapshot).
    #[debug("OpenStaged")]
    OpenStaged(Box<dyn FnOnce(Opened) + Send>),
    /// Calls a function with the store, even one that has failed, after a sync of the earlier writes.
    #[debug("Call")]
    Call(StoreFn),
    /// Like [`Call`](Self::Call), for a function that replaces the log. The store is then opened and
    /// reported again, as after [`Task::Wipe`].
    #[debug("Replace")]
    Replace(StoreFn),
    /// Makes an idle store settle again, which measures its room.
    Settle,
}

/// A function that runs on the store's thread. If it poisons the store, that is reopened.
pub type StoreFn = Box<dyn FnOnce(&mut dyn LogStore) + Send>;

/// The result of opening a snapshot.
type Opened = Result<Option<Box<dyn SnapshotReader>>, StoreError>;

/// A message from the store: the outcome of a [`Task`], or a failure.
#[derive(derive_more::Debug)]
pub enum Report {
    /// The result of opening the store, at startup or after [`Task::Wipe`]. On success, the boot
    /// number has been incremented. A corrupt store waits for a wipe; other failures are retried.
    Loaded(Result<Box<Loaded>, StoreError>),
    /// The write with this ticket, and all earlier ones, are durable.
    Persisted(Ticket),
    /// The write failed because the store is corrupt. All writes fail until it is wiped.
    PersistFailed {
        /// The ticket of the write.
        ticket: Ticket,
        /// The reason, which is the same for all writes that follow.
        error: StoreError,
    },
    /// The store has failed temporarily. It is reopened until it works, and pending writes are
    /// reported then. [`StoreError::Damaged`] here means that it works again, but needs a repair.
    Failed(StoreError),
    /// The chunk of a [`Task::SnapshotChunk`] was written, so there is room for another.
    ChunkWritten,
    /// The result of [`Task::FinishSnapshot`]. If a chunk fails, the error is reported at once and
    /// the snapshot is discarded. The log is not affected.
    Staged(Result<(), StoreError>),
    /// The result of [`Task::Compact`]: the position after which the log now starts.
    Compacted(Result<Position, StoreError>),
    /// The snapshot that [`Task::OpenSnapshot`] asked for.
    #[debug("Opened({:?})", _0.as_ref().map(Option::is_some))]
    Opened(Opened),
}

/// The store's queue is full or the store is closed. The error returns the task.
#[derive(Debug, thiserror::Error)]
#[error("the store's queue is full or closed; the task was not queued")]
pub struct Busy(pub Box<Task>);

/// The optional hints that were read when the store was opened, in addition to [`Loaded`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Hints {
    /// See [`LogStore::saved_commit`].
    pub commit: Option<CommitPoint>,
    /// See [`LogStore::copied`].
    pub copied: Option<Copied>,
    /// True if the store is full, and its boot number is not durable yet (STORE-53).
    pub boot_pending: bool,
}

/// The task queue of a store. It also holds the worker `W` while that is idle.
#[derive(derive_more::Debug)]
pub(super) struct Queue<W> {
    #[debug(skip)]
    waiting: Mutex<Waiting<W>>,
    /// Set before each successful [`Report::Loaded`].
    #[debug(skip)]
    pub(super) hints: Mutex<Hints>,
    /// True once the store is closed, or closing it has timed out.
    over: Watched<bool>,
}

struct Waiting<W> {
    tasks: VecDeque<Request>,
    bytes: usize,
    /// The commit point to store next; a later one replaces it.
    commit: Option<CommitPoint>,
    /// True if the next wipe must keep the old files.
    keeps: bool,
    /// True once the store's handle has been dropped.
    closed: bool,
    rest: Option<IdleWorker<W>>,
    /// The deadline of the pending call to [`Queue::on_alarm`].
    alarm: Option<Instant>,
    /// The callback to run when the store is closed.
    ended: Option<Ended>,
}

/// A callback that runs when the store is closed; see [`Queue::close`].
pub(super) type Ended = Box<dyn FnOnce() + Send>;

/// An idle worker, and the time at which it must run even without a task.
struct IdleWorker<W> {
    worker: Box<W>,
    until: Option<Instant>,
}

impl<W> Queue<W> {
    pub(super) fn new() -> Self {
        let waiting = Waiting {
            tasks: VecDeque::new(),
            bytes: 0,
            commit: None,
            keeps: false,
            closed: false,
            rest: None,
            alarm: None,
            ended: None,
        };
        Self { waiting: Mutex::new(waiting), hints: Mutex::default(), over: Watched::default() }
    }

    /// Queues a task, unless the queue is full. Returns the worker if it was idle; the caller must
    /// run it.
    pub(super) fn submit<T: Queued>(&self, task: T) -> Result<Option<Box<W>>, Box<T>> {
        let bytes = task.bytes();
        let mut waiting = lock(&self.waiting);
        let over = waiting.bytes > 0 && waiting.bytes + bytes > limits::STORE_QUEUE_BYTES;
        if over || waiting.tasks.len() >= limits::STORE_TASKS || self.over.read(|over| *over) {
            return Err(Box::new(task));
        }
        waiting.bytes += bytes;
        waiting.tasks.push_back(task.into());
        Ok(waiting.wake())
    }

    /// Queues a commit point. Returns the worker if it was idle, as [`submit`](Self::submit) does.
    pub(super) fn submit_commit(&self, point: CommitPoint) -> Option<Box<W>> {
        let mut waiting = lock(&self.waiting);
        waiting.commit = Some(point);
        waiting.wake()
    }

    pub(super) fn take_commit(&self) -> Option<CommitPoint> {
        lock(&self.waiting).commit.take()
    }

    /// Takes as many tasks as one sync may cover. Returns false if the queue is closed and empty.
    pub(super) fn take(&self, into: &mut Vec<Request>) -> bool {
        let mut waiting = lock(&self.waiting);
        let mut bytes = 0;
        while let Some(task) = waiting.tasks.front() {
            bytes += task.bytes();
            if !into.is_empty() && bytes > limits::STORE_BATCH_BYTES {
                break;
            }
            waiting.bytes -= task.bytes();
            into.extend(waiting.tasks.pop_front());
        }
        debug_assert!(!waiting.tasks.is_empty() || waiting.bytes == 0, "an empty queue has bytes");
        !waiting.closed || !into.is_empty()
    }

    /// Takes the next chunk of a snapshot, if it `may_overtake` all requests before it.
    pub(super) fn take_chunk(&self, may_overtake: impl Fn(&Request) -> bool) -> Option<Request> {
        let mut waiting = lock(&self.waiting);
        let at = waiting.tasks.iter().position(|request| !may_overtake(request))?;
        if !matches!(waiting.tasks[at], Request::Task(Task::SnapshotChunk(_))) {
            return None;
        }
        waiting.bytes -= waiting.tasks[at].bytes();
        waiting.tasks.remove(at)
    }

    /// Parks an idle worker until the next task or `until`, and returns the deadline of a timer to
    /// set, if one is needed. Returns the worker as an error if tasks have arrived meanwhile.
    pub(super) fn rest(
        &self,
        worker: Box<W>,
        until: Option<Instant>,
    ) -> Result<Option<Instant>, Box<W>> {
        let waiting = &mut *lock(&self.waiting);
        if !waiting.tasks.is_empty() || waiting.commit.is_some() || waiting.closed {
            return Err(worker);
        }
        waiting.rest = Some(IdleWorker { worker, until });
        Ok(waiting.next_alarm())
    }

    /// Handles a timer. Returns the worker if it is due, or else the deadline of the next timer to
    /// set.
    pub(super) fn on_alarm(&self, at: Instant, now: Instant) -> (Option<Box<W>>, Option<Instant>) {
        let waiting = &mut *lock(&self.waiting);
        waiting.alarm.take_if(|alarm| *alarm <= at);
        let due = |rest: &IdleWorker<W>| rest.until.is_some_and(|until| until <= now);
        if waiting.rest.as_ref().is_some_and(due) {
            return (waiting.wake(), None);
        }
        (None, waiting.next_alarm())
    }

    /// Makes the next wipe keep the old files.
    pub(super) fn keep_what_is_wiped(&self) {
        lock(&self.waiting).keeps = true;
    }

    /// Returns whether this wipe must keep the old files, and clears that request.
    pub(super) fn keeps_what_is_wiped(&self) -> bool {
        take(&mut lock(&self.waiting).keeps)
    }

    /// Closes the queue; `ended` is called when the store is closed. Returns the worker if it was
    /// idle; the caller must run it one last time.
    pub(super) fn close(&self, ended: Ended) -> Option<Box<W>> {
        let waiting = &mut *lock(&self.waiting);
        waiting.closed = true;
        waiting.ended = Some(ended);
        waiting.wake()
    }

    /// Returns true once the store's handle has been dropped.
    pub(super) fn is_closed(&self) -> bool {
        lock(&self.waiting).closed
    }

    /// Marks the store as closed and runs the close callback. Returns false if no callback was
    /// pending.
    pub(super) fn end(&self) -> bool {
        self.over.change(|over| *over = true);
        let ended = lock(&self.waiting).ended.take();
        ended.map(|ended| ended()).is_some()
    }

    /// Resolves when the store is closed.
    pub(super) async fn ended(self: Arc<Self>) {
        self.over.until(|over| over.then_some(())).await;
    }

    /// Blocks for up to `time` until the store is closed. Returns true if it is.
    pub(super) fn wait(&self, time: Duration) -> bool {
        let by = StdInstant::now() + time;
        loop {
            let changed = self.over.listen();
            if self.over.read(|over| *over) {
                return true;
            }
            if changed.wait_deadline(by).is_none() {
                return false;
            }
        }
    }
}

impl<W> Waiting<W> {
    fn wake(&mut self) -> Option<Box<W>> {
        self.rest.take().map(|rest| rest.worker)
    }

    /// Returns the deadline of a new timer, if the idle worker is due before the pending one.
    fn next_alarm(&mut self) -> Option<Instant> {
        let until = self.rest.as_ref()?.until?;
        let needed = self.alarm.is_none_or(|alarm| until < alarm);
        needed.then(|| *self.alarm.insert(until))
    }
}

/// What a queue accepts, and returns if it is full.
pub(super) trait Queued: Into<Request> {
    /// The size that counts against the limits of the queue.
    fn bytes(&self) -> usize;
}

impl Queued for Request {
    fn bytes(&self) -> usize {
        if let Self::Task(task) = self { task.bytes() } else { 0 }
    }
}

impl Queued for Task {
    fn bytes(&self) -> usize {
        match self {
            Self::Write(_, write) => write.runs.iter().map(|run| run.data.len()).sum(),
            Self::SnapshotChunk(chunk) => chunk.len(),
            Self::RememberBoot(..)
            | Self::BeginSnapshot(_)
            | Self::FinishSnapshot
            | Self::Compact(_)
            | Self::OpenSnapshot
            | Self::Wipe => 0,
        }
    }
}
