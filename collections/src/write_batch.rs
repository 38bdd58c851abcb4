//! Writes that are not awaited one by one: batches and best-effort writes (COL-40 to COL-42).

use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use futures_util::{FutureExt as _, future::BoxFuture};
use mosaik_driver::{
    Datum,
    groups::{CallError, CommandError, StateMachine},
    internal::{DroppedWrite, WriteContext, WriteLoad},
};
use mosaik_proto::{internal::sorted, limits};

use crate::Error;

/// The pending writes at which a batch waits, and their bytes. They fill a group's pipeline.
const PENDING_WRITES: usize = limits::COMMANDS_IN_FLIGHT as usize;
const PENDING_BYTES: u64 = limits::COMMANDS_BYTES;
/// A batch with more pending writes than this collects results only once in as many writes.
const COLLECT_INTERVAL: usize = 64;

/// Many writes with one result. Use it to load data.
///
/// The writes are pipelined, and may go to any collections and groups. Those of one store or group
/// are applied in order. [`add`](Self::add) waits while 16,384 writes or 16 MiB are pending, or fewer
/// near a memory or disk limit, so a batch may have any size.
///
/// A batch is not a transaction: after a failure, its other writes stay. Only the batch reports its
/// failures, and it reports no others. Dropping it discards their results, and
/// [gives up](mosaik_driver::groups::Group#dropping-a-write) the pending writes.
///
/// # Examples
/// ```
/// use mosaik::collections::{BatchError, Map, WriteBatch};
///
/// async fn load(squares: &Map<u64, u64>) -> Result<(), BatchError> {
///     let mut batch = WriteBatch::new();
///     for n in 0..1_000_000 {
///         batch.add(|| squares.insert(n, n * n)).await?;
///     }
///     batch.finish().await
/// }
/// ```
#[must_use = "await `finish()` to learn whether the writes succeeded"]
#[doc(alias = "bulk", alias = "pipeline")]
#[derive(Default, derive_more::Debug)]
#[debug("WriteBatch {{ started: {started}, pending: {}, .. }}", pending.len())]
pub struct WriteBatch {
    /// Oldest first.
    pending: VecDeque<Pending>,
    pending_bytes: u64,
    /// The next write starts when at most this many are pending.
    window: usize,
    started: u64,
    /// No write starts after a failure, so [`PENDING_WRITES`] bounds these too.
    failures: Vec<(u64, Error<()>)>,
    /// Takes the failures once no write is pending.
    error: Option<BatchError>,
}

struct Pending {
    position: u64,
    bytes: u64,
    result: BoxFuture<'static, Result<(), Error<()>>>,
    /// True if its future queues writes when it is polled, or may do so.
    has_steps: bool,
    dropped: Vec<DroppedWrite>,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Waits for room in the batch, and then calls `write`, which makes one write and returns its
    /// future. Resolves without waiting for that write.
    ///
    /// - The write's response is discarded, so a condition that does not match is no failure.
    /// - A write that starts when it is polled, such as [`Queue::purge`](crate::Queue::purge) or an
    ///   `async` block, ends before the next one starts. Put all of its steps inside the block.
    /// - If `write` makes further writes and drops their futures, the batch waits for them too, and
    ///   reports a failure as [`Error::Unknown`]. Await a future that you keep elsewhere yourself.
    /// - [`feed`](mosaik_driver::groups::Group::feed) succeeds without a commit, so use `execute`.
    /// - A write does not wait for the success of earlier ones. Confirm a job after
    ///   [`finish`](Self::finish), or together with its effects by
    ///   [`confirming`](crate::StoreTransaction::confirming).
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, `write` has not been called.
    ///
    /// # Errors
    /// [`BatchError`] if an earlier write of the batch has failed. `write` is not called then, and
    /// all further calls return the same error.
    pub async fn add<W, R, E>(&mut self, write: impl FnOnce() -> W) -> Result<(), BatchError>
    where
        W: IntoFuture<Output = Result<R, E>, IntoFuture: Send + 'static>,
        E: IntoBatchFailure,
    {
        poll_fn(|cx| self.poll_room(cx)).await?;
        let (write, load) = WriteLoad::of(|| write().into_future());
        let result = write.map(|result| result.map(drop).map_err(E::into_batch_failure));
        self.push(Box::pin(result), load);
        Ok(())
    }

    /// Waits for all writes. `Ok` means that each of them has succeeded.
    ///
    /// # Cancel safety
    /// Dropping the future drops the batch, which gives up its pending writes.
    ///
    /// # Errors
    /// [`BatchError`] lists the writes that have failed.
    pub async fn finish(mut self) -> Result<(), BatchError> {
        self.window = 0;
        poll_fn(|cx| self.poll_room(cx)).await
    }

    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BatchError>> {
        let count = self.pending.len();
        if self.must_wait() {
            self.collect(cx);
        } else if count < COLLECT_INTERVAL || count.is_multiple_of(COLLECT_INTERVAL) {
            self.collect(&mut Context::from_waker(Waker::noop()));
            // That has found a failure, and the task has to be woken for the remaining writes.
            if self.must_wait() {
                self.collect(cx);
            }
        }
        if self.must_wait() {
            return Poll::Pending;
        }
        if !self.failures.is_empty() {
            debug_assert!(self.pending.is_empty(), "the error lists all failures");
            let mut failures = std::mem::take(&mut self.failures);
            sorted::sort_by_key(&mut failures, |(position, _)| *position);
            self.error = Some(BatchError { started: self.started, failures: failures.into() });
        }
        Poll::Ready(self.error.clone().map_or(Ok(()), Err))
    }

    /// After a failure the batch waits for all writes, so that its error is complete.
    fn must_wait(&self) -> bool {
        let window = if self.failures.is_empty() { self.window } else { 0 };
        self.pending.len() > window || self.pending_bytes >= PENDING_BYTES
    }

    /// Takes the results up to the first write that is pending.
    fn collect(&mut self, cx: &mut Context<'_>) {
        while let Some(write) = self.pending.front_mut()
            && let Poll::Ready(result) = write.poll(cx)
        {
            if let Err(error) = result {
                self.failures.push((write.position, error));
            }
            self.pending_bytes -= write.bytes;
            self.pending.pop_front();
        }
        debug_assert!(!self.pending.is_empty() || self.pending_bytes == 0);
    }

    fn push(&mut self, result: BoxFuture<'static, Result<(), Error<()>>>, load: WriteLoad) {
        debug_assert!(self.failures.is_empty() && self.error.is_none(), "a failure ends the batch");
        debug_assert!(self.pending.len() < PENDING_WRITES && self.pending_bytes < PENDING_BYTES);
        let WriteLoad { bytes, is_tight, dropped, .. } = load;
        let position = self.started;
        self.started += 1;
        let mut write = Pending { position, bytes, result, has_steps: bytes == 0, dropped };
        // The first poll marks the write as awaited, and finds one that was refused at once.
        if let Poll::Ready(result) = write.poll(&mut Context::from_waker(Waker::noop())) {
            self.failures.extend(result.err().map(|error| (position, error)));
            return;
        }
        self.window = if write.has_steps {
            // The steps that have yet to be queued must not be overtaken.
            0
        } else if is_tight {
            self.pending.len().div_ceil(2)
        } else {
            PENDING_WRITES - 1
        };
        self.pending_bytes += bytes;
        self.pending.push_back(write);
    }
}

impl Pending {
    /// Polls the returned future, and then the writes that it or its closure has dropped.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error<()>>> {
        let (result, load) = WriteLoad::of(|| self.result.poll_unpin(cx));
        self.has_steps |= load.bytes > 0;
        self.dropped.extend(load.dropped);
        let mut result = ready!(result);
        if self.dropped.is_empty() {
            return Poll::Ready(result);
        }
        let dropped = std::mem::take(&mut self.dropped);
        self.result = Box::pin(async move {
            for write in dropped {
                if !write.await {
                    result = Err(Error::Unknown(()));
                }
            }
            result
        });
        self.result.poll_unpin(cx)
    }
}

/// Makes a write whose failure is reported to nobody, such as an entry in an access log.
///
/// `write` is called at once, and its write is applied in call order like any other. It waits for
/// a leader as long as an awaited write, and fails no later write and no confirmation of a job.
///
/// Nothing runs the future afterwards. So this is not for calls with several steps, such as
/// [`Queue::purge`](crate::Queue::purge), or for `async` blocks.
///
/// # Examples
/// ```
/// use mosaik::collections::{Log, best_effort};
///
/// fn on_request(accesses: &Log<String>, path: String) {
///     best_effort(|| accesses.append(path));
/// }
/// ```
#[doc(alias = "fire and forget")]
pub fn best_effort<W: IntoFuture>(write: impl FnOnce() -> W) {
    // The failure of a write that was polled is not logged either.
    WriteContext::BACKGROUND.enter(|| drop(write().into_future().now_or_never()));
}

/// Writes of a [`WriteBatch`] have failed. All others that it has started have succeeded.
#[derive(Clone, derive_more::Debug)]
#[debug("BatchError({self})")]
#[non_exhaustive]
pub struct BatchError {
    started: u64,
    /// Not empty.
    failures: Arc<[(u64, Error<()>)]>,
}

impl BatchError {
    /// Returns the number of writes that the batch has started, including the failed ones.
    #[must_use]
    pub const fn started(&self) -> u64 {
        self.started
    }

    /// Returns the failed writes in order, each with its position in the batch, counted from 0.
    /// Each error says whether the write may have been applied.
    #[must_use]
    pub fn failures(&self) -> &[(u64, Error<()>)] {
        &self.failures
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (position, error) = &self.failures[0];
        write!(f, "{} of {} writes of a batch failed", self.failures.len(), self.started)?;
        write!(f, ", the first at position {position}: {error}")
    }
}

impl std::error::Error for BatchError {}

/// The error of a write that a [`WriteBatch`] accepts: that of a collection or of a group.
pub trait IntoBatchFailure {
    /// Returns the error without the write's input.
    fn into_batch_failure(self) -> Error<()>;
}

impl<T> IntoBatchFailure for Error<T> {
    fn into_batch_failure(self) -> Error<()> {
        self.with_input(())
    }
}

impl<M: StateMachine> IntoBatchFailure for CommandError<M> {
    fn into_batch_failure(self) -> Error<()> {
        match self {
            Self::NoCommands => Error::Encoding((), self.to_string().into()),
            error => Error::of_command(error),
        }
    }
}

impl<M: StateMachine, A: Datum> IntoBatchFailure for CallError<M, A> {
    fn into_batch_failure(self) -> Error<()> {
        Error::of_call(self)
    }
}
