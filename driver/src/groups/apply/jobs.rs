//! The ordered queue of jobs from the event loop to a group's executor.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use mosaik_proto::{
    Digest,
    groups::{Applying, Outcome},
    raft::{LogIndex, Snapshot},
    time::Instant,
};

use crate::{
    storage::{self, SnapshotReader},
    sync::watch::lock,
};

/// A job for the executor.
#[derive(Debug)]
pub(crate) enum Job {
    /// Work that uses the state machine.
    Work(Work),
    /// Delivers the outcome of a range of this node's commands.
    Outcome { first: u64, count: u32, outcome: Outcome },
    /// The batch of linearizable reads with this number may be served.
    ReadReady(u64),
    /// The batch of linearizable reads with this number failed.
    ReadFailed(u64),
    /// Tells the core that the jobs before the barrier with this id are done.
    Barrier(u64),
    /// Calls a function of this crate once the earlier jobs are done.
    Call(Callback),
    /// The node has left the group. This is the last job.
    End,
}

/// A job that uses the state machine or its snapshots.
#[derive(Debug)]
pub(crate) enum Work {
    /// Apply consecutive committed commands.
    Apply(Applying),
    /// Take a snapshot. It is discarded if the snapshot epoch has changed by the time it is
    /// serialized.
    TakeSnapshot { epoch: u64, snapshot: Box<Snapshot>, head: Bytes },
    /// Restore the state machine from the snapshot that was fetched from other members.
    Install { source: Source, digest: Digest },
    /// Restore the state machine from the stored snapshot at startup.
    Restore { source: Source, loaded: Box<storage::Loaded> },
    /// Call the state machine's `upkeep`, because the timer with this deadline fired.
    Upkeep(Instant),
    /// Report the digest of the state machine's state.
    Digest(LogIndex),
    /// Read a snapshot chunk for another member.
    ReadChunk { read: u64, last: LogIndex, chunk: u64 },
    /// Replace the state machine with an empty one.
    Reset,
}

/// The function of a [`Job::Call`].
#[derive(derive_more::Debug)]
#[debug("Callback {{ .. }}")]
pub(crate) struct Callback(pub(crate) Box<dyn FnOnce() + Send>);

/// A snapshot to restore the state machine from, and the epoch in which it was opened.
#[derive(derive_more::Debug)]
#[debug("Source {{ epoch: {epoch}, .. }}")]
pub(crate) struct Source {
    pub(crate) epoch: u64,
    pub(crate) reader: Arc<dyn SnapshotReader>,
}

impl Job {
    /// Returns true if the job runs application code, which may be slow.
    pub(crate) const fn may_be_slow(&self) -> bool {
        match self {
            Self::Work(work) => !matches!(work, Work::ReadChunk { .. }),
            Self::Outcome { .. }
            | Self::ReadReady(_)
            | Self::ReadFailed(_)
            | Self::Barrier(_)
            | Self::Call(_)
            | Self::End => false,
        }
    }
}

/// The queue of an executor's jobs. The core bounds it to
/// [`limits::APPLY_BYTES`](mosaik_proto::limits) of commands; outcomes and reads have their own
/// limits.
#[derive(Debug, Default)]
pub(crate) struct Jobs {
    queue: Mutex<VecDeque<Job>>,
    waker: AtomicWaker,
}

impl Jobs {
    pub(crate) fn push(&self, job: Job) {
        let first = {
            let mut queue = lock(&self.queue);
            queue.push_back(job);
            queue.len() == 1
        };
        // The executor empties the queue before it sleeps.
        if first {
            self.waker.wake();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.queue).is_empty()
    }

    /// Moves all jobs to `into`, which must be empty, or registers the waker if there are none.
    pub(crate) fn poll(&self, into: &mut VecDeque<Job>, cx: &mut Context<'_>) -> Poll<()> {
        self.waker.register(cx.waker());
        std::mem::swap(into, &mut *lock(&self.queue));
        if into.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }
}
