//! Identifies who makes a write: a task, or a context that the program has declared (GRP-153,
//! GRP-156).

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    hash::{Hash, Hasher},
    mem::DropGuard,
    pin::{Pin, pin},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::runtime::clock::Clock;

thread_local! {
    /// The caller of the context that this thread has entered.
    static DECLARED: Cell<Option<Caller>> = const { Cell::new(None) };
    static LOAD: RefCell<WriteLoad> = RefCell::default();
    static THREAD: u64 = next_id();
}

/// The origin of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    Task(u64),
    /// Any task, because the runtime cannot tell them apart.
    Unnamed,
    /// A batch, which awaits its writes itself.
    Batch,
    /// The write neither reports a failure nor leaves one.
    Exempt,
    /// The same, and dropping its future does not give it up.
    Background,
}

impl Caller {
    #[inline]
    pub(super) fn current(runtime: &Clock) -> Self {
        DECLARED.get().unwrap_or_else(|| runtime.current_task().map_or(Self::Unnamed, Self::Task))
    }

    pub(super) const fn is_declared(self) -> bool {
        matches!(self, Self::Batch | Self::Exempt | Self::Background)
    }
}

/// A context whose writes belong to neither their handle nor their task.
#[derive(Clone, Copy, Debug)]
pub struct WriteContext(Caller);

impl WriteContext {
    /// Each write has only its own result.
    pub const EXEMPT: Self = Self(Caller::Exempt);
    /// The writes are not awaited, so they continue when their futures are dropped.
    pub const BACKGROUND: Self = Self(Caller::Background);

    /// Calls `work` in this context.
    #[inline]
    pub fn enter<R>(self, work: impl FnOnce() -> R) -> R {
        // The outer context is restored after a panic too.
        let _restore = DropGuard::new(DECLARED.replace(Some(self.0)), |outer| DECLARED.set(outer));
        work()
    }

    /// Awaits `future` in this context.
    pub async fn run<F: Future>(self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|cx| self.enter(|| future.as_mut().poll(cx))).await
    }
}

/// A write whose future was dropped inside a batch. Resolves to true if it has succeeded.
pub type DroppedWrite = Pin<Box<dyn Future<Output = bool> + Send>>;

/// What one step of a batch has queued.
#[derive(Default, derive_more::Debug)]
#[debug("WriteLoad {{ bytes: {bytes}, .. }}")]
#[non_exhaustive]
pub struct WriteLoad {
    /// The encoded size.
    pub bytes: u64,
    /// True if the pending writes take much of the memory or disk space that is left.
    pub is_tight: bool,
    /// The writes that the batch has to await in place of the program.
    pub dropped: Vec<DroppedWrite>,
}

impl WriteLoad {
    /// Calls `work` as a step of a batch, and returns its load too.
    #[inline]
    pub fn of<R>(work: impl FnOnce() -> R) -> (R, Self) {
        let _restore = DropGuard::new(LOAD.take(), |outer| drop(LOAD.replace(outer)));
        (WriteContext(Caller::Batch).enter(work), LOAD.take())
    }

    pub(crate) fn add(bytes: u64, is_tight: bool) {
        LOAD.with_borrow_mut(|load| {
            load.bytes += bytes;
            load.is_tight |= is_tight;
        });
    }

    /// COL-40: hands a dropped write to the batch whose step is running, if there is one.
    #[cold]
    pub(crate) fn adopt(succeeds: impl Future<Output = bool> + Send + 'static) {
        if DECLARED.get() == Some(Caller::Batch) {
            LOAD.with_borrow_mut(|load| load.dropped.push(Box::pin(succeeds)));
        }
    }
}

/// Returns the integer in a runtime's opaque task id.
#[inline]
pub fn task_number(id: impl Hash) -> u64 {
    let mut number = Identity(0);
    id.hash(&mut number);
    number.finish()
}

/// Returns a number for this thread. They count down, so that they differ from those of tasks.
#[inline]
#[must_use]
pub fn thread_number() -> u64 {
    !THREAD.with(|id| *id)
}

fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

/// A hasher without collisions for values of up to 64 bits.
struct Identity(u64);

impl Hasher for Identity {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    #[inline]
    fn write_u64(&mut self, value: u64) {
        self.0 = self.0.rotate_left(32) ^ value;
    }
}
