//! Tasks of a store, reports of their outcome, and the queue in which tasks wait for the store's
//! worker.

use std::{
    collections::VecDeque,
    fmt,
    mem::take,
    sync::{Arc, Mutex},
    time::{Duration, Instant as StdInstant},
};

use bytes::Bytes;
use event_listener::Listener as _;
use mosaik_proto::{
    groups::CommitPoint,
    limits,
    raft::{Position, Seat, Snapshot, Ticket, Write},
    time::Instant,
};

use super::{Copied, Loaded, SnapshotReader, StoreError};
use crate::sync::cell::{Watched, lock};

/// A request to a store. Requests are carried out in their order.
#[derive(Debug)]
pub enum Task {
    /// Make this write durable.
    Write(Ticket, Write),
    /// See [`LogStore::remember_boot`](super::LogStore::remember_boot); durable with the next write.
    RememberBoot(Seat, u64),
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
    /// Forget everything and begin anew.
    Wipe,
}

/// A report of the store: the outcome of a [`Task`], or news.
pub enum Report {
    /// The store was opened, at the beginning or after [`Task::Wipe`], and its boot number is
    /// raised already. Or it cannot be opened: a damaged one waits for a wipe, any other is tried
    /// again until it is open.
    Loaded(Result<Box<Loaded>, StoreError>),
    /// The write with this ticket is durable, and all before it.
    Persisted(Ticket),
    /// The write is not durable, and nothing more will be until a wipe: the store is damaged.
    PersistFailed {
        /// The ticket of the write.
        ticket: Ticket,
        /// The reason, which is the same for all writes that follow.
        error: StoreError,
    },
    /// The store does not work at present. It is opened again until it does; all writes that wait
    /// are reported then.
    Failed(StoreError),
    /// The chunk of a [`Task::SnapshotChunk`] was written: there is room for another.
    ChunkWritten,
    /// The snapshot of a [`Task::FinishSnapshot`] is staged, or was dropped because one of its
    /// chunks failed, which is reported at once. The log goes on in any case.
    Staged(Result<(), StoreError>),
    /// The log begins behind the snapshot of a [`Task::Compact`], or that failed.
    Compacted(Result<Position, StoreError>),
    /// The snapshot that [`Task::OpenSnapshot`] asked for.
    Opened(Result<Option<Box<dyn SnapshotReader>>, StoreError>),
}

/// The queue is full, or the store is gone: the task comes back.
#[derive(Debug, thiserror::Error)]
#[error("the store takes no more tasks at present")]
pub struct Busy(pub Box<Task>);

/// What a store knew when it was opened, in addition to [`Loaded`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Hints {
    pub(crate) commit: Option<CommitPoint>,
    pub(crate) copied: Option<Copied>,
}

/// The tasks of a store, and its worker `W` while that has nothing to do.
pub(super) struct Queue<W> {
    waiting: Mutex<Waiting<W>>,
    /// Set before each successful [`Report::Loaded`].
    pub(super) hints: Mutex<Hints>,
    /// The store is closed, or was given up.
    over: Watched<bool>,
}

struct Waiting<W> {
    tasks: VecDeque<Task>,
    bytes: usize,
    /// The commit point to store next; a later one replaces it.
    commit: Option<CommitPoint>,
    /// True if the store that is wiped next is to be set aside.
    keeps: bool,
    /// True if the handle is gone.
    closed: bool,
    rest: Option<Rest<W>>,
    /// The next call of [`Queue::on_alarm`].
    alarm: Option<Instant>,
    /// The caller's function for the end of the store.
    ended: Option<Ended>,
}

/// The function that [`Queue::close`] calls when the store is closed.
pub(super) type Ended = Box<dyn FnOnce() + Send>;

/// A worker that waits for tasks, or for a moment.
struct Rest<W> {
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

    /// Adds a task, within the limits. Returns the worker if that was at rest: the caller sends it to work.
    pub(super) fn submit(&self, task: Task) -> Result<Option<Box<W>>, Busy> {
        let bytes = task.bytes();
        let mut waiting = lock(&self.waiting);
        let over = waiting.bytes > 0 && waiting.bytes + bytes > limits::STORE_QUEUE_BYTES;
        if over || waiting.tasks.len() >= limits::STORE_TASKS || self.over.read(|over| *over) {
            return Err(Busy(Box::new(task)));
        }
        waiting.bytes += bytes;
        waiting.tasks.push_back(task);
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

    /// Takes as many tasks as one sync may cover. False when the handle is gone and no task is left.
    pub(super) fn take(&self, into: &mut Vec<Task>) -> bool {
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
        !waiting.closed || !into.is_empty()
    }

    /// Keeps a worker that has nothing to do until this moment, and returns when to set an alarm. Returns the worker
    /// if tasks came meanwhile.
    pub(super) fn rest(
        &self,
        worker: Box<W>,
        until: Option<Instant>,
    ) -> Result<Option<Instant>, Box<W>> {
        let waiting = &mut *lock(&self.waiting);
        if !waiting.tasks.is_empty() || waiting.commit.is_some() || waiting.closed {
            return Err(worker);
        }
        waiting.rest = Some(Rest { worker, until });
        Ok(waiting.next_alarm())
    }

    /// Answers an alarm: with the worker if it is due, or with the moment of the next alarm.
    pub(super) fn on_alarm(&self, at: Instant, now: Instant) -> (Option<Box<W>>, Option<Instant>) {
        let waiting = &mut *lock(&self.waiting);
        waiting.alarm.take_if(|alarm| *alarm <= at);
        let due = |rest: &Rest<W>| rest.until.is_some_and(|until| until <= now);
        if waiting.rest.as_ref().is_some_and(due) {
            return (waiting.wake(), None);
        }
        (None, waiting.next_alarm())
    }

    /// Has the next store that is wiped set aside.
    pub(super) fn keep_what_is_wiped(&self) {
        lock(&self.waiting).keeps = true;
    }

    /// True if the store that is wiped now is to be set aside.
    pub(super) fn keeps_what_is_wiped(&self) -> bool {
        take(&mut lock(&self.waiting).keeps)
    }

    /// Closes the queue; `ended` is called when the store is closed. Returns the worker if that was at rest: the caller
    /// sends it to work once more.
    pub(super) fn close(&self, ended: Ended) -> Option<Box<W>> {
        let waiting = &mut *lock(&self.waiting);
        waiting.closed = true;
        waiting.ended = Some(ended);
        waiting.wake()
    }

    /// True if the handle is gone.
    pub(super) fn is_closed(&self) -> bool {
        lock(&self.waiting).closed
    }

    /// Notes that the store is closed, or is not waited for any more. True if `ended` was still to be called.
    pub(super) fn end(&self) -> bool {
        self.over.change(|over| *over = true);
        let ended = lock(&self.waiting).ended.take();
        ended.map(|ended| ended()).is_some()
    }

    /// Resolves when the store is closed.
    pub(super) async fn ended(self: Arc<Self>) {
        self.over.until(|over| over.then_some(())).await;
    }

    /// Blocks until the store is closed, at most this long; true if it is.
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

    /// The alarm that is needed besides the present one.
    fn next_alarm(&mut self) -> Option<Instant> {
        let until = self.rest.as_ref()?.until?;
        let needed = self.alarm.is_none_or(|alarm| until < alarm);
        needed.then(|| *self.alarm.insert(until))
    }
}

impl<W> fmt::Debug for Queue<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("over", &self.over).finish_non_exhaustive()
    }
}

impl Task {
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

impl fmt::Debug for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loaded(loaded) => f.debug_tuple("Loaded").field(loaded).finish(),
            Self::Persisted(ticket) => f.debug_tuple("Persisted").field(ticket).finish(),
            Self::PersistFailed { ticket, error } => {
                f.debug_tuple("PersistFailed").field(ticket).field(error).finish()
            }
            Self::Failed(error) => f.debug_tuple("Failed").field(error).finish(),
            Self::ChunkWritten => f.write_str("ChunkWritten"),
            Self::Staged(staged) => f.debug_tuple("Staged").field(staged).finish(),
            Self::Compacted(compacted) => f.debug_tuple("Compacted").field(compacted).finish(),
            Self::Opened(Ok(_)) => f.write_str("Opened(Ok)"),
            Self::Opened(Err(error)) => f.debug_tuple("Opened").field(error).finish(),
        }
    }
}
