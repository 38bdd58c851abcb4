//! The read-write lock around a group's state machine, shared by the executor and queries.

use std::{
    sync::{
        Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use mosaik_proto::{
    groups::{Cursor, Index},
    raft::Term,
};

use super::erased::ErasedMachine;

/// A state machine and its applied index, behind a read-write lock.
#[derive(derive_more::Debug)]
#[debug("MachineLock {{ .. }}")]
pub(crate) struct MachineLock<M: ?Sized> {
    /// The number of queries that are waiting for the lock.
    readers: AtomicUsize,
    /// The state machine that a reset has replaced, until its successor is loaded.
    pub(crate) last: Mutex<Option<Arc<dyn ErasedMachine>>>,
    state: RwLock<State<M>>,
}

/// The maximum number of times that a thread yields while it waits for the lock or for readers.
const YIELDS: usize = 256;

/// The state machine and its progress, as guarded by [`MachineLock`].
#[derive(Debug)]
pub(crate) struct State<M: ?Sized> {
    pub(crate) applied: Cursor,
    /// The reason why the state machine has stopped applying commands, if it has.
    pub(crate) failed: Option<Arc<str>>,
    pub(crate) machine: M,
}

impl<M> MachineLock<M> {
    pub(crate) const fn new(machine: M) -> Self {
        let applied = Cursor::new(Term(0), Index::ZERO);
        let state = RwLock::new(State { machine, applied, failed: None });
        Self { state, readers: AtomicUsize::new(0), last: Mutex::new(None) }
    }
}

impl<M: ?Sized> MachineLock<M> {
    /// Blocks until the read lock is acquired. Panics of the state machine are caught while the
    /// lock is held, so they do not poison it.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, State<M>> {
        if let Some(state) = acquired(self.state.try_read()) {
            return state;
        }
        self.readers.fetch_add(1, Ordering::Relaxed);
        let state = self.state.read().unwrap_or_else(PoisonError::into_inner);
        self.readers.fetch_sub(1, Ordering::Relaxed);
        state
    }

    /// Acquires the read lock, or returns `None` if it is still held after a short spin.
    pub(crate) fn try_read(&self) -> Option<RwLockReadGuard<'_, State<M>>> {
        if let Some(state) = acquired(self.state.try_read()) {
            return Some(state);
        }
        self.readers.fetch_add(1, Ordering::Relaxed);
        let state = spin(|| acquired(self.state.try_read()));
        self.readers.fetch_sub(1, Ordering::Relaxed);
        state
    }

    pub(crate) fn try_write(&self) -> Option<RwLockWriteGuard<'_, State<M>>> {
        spin(|| acquired(self.state.try_write()))
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, State<M>> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Yields until waiting readers have the lock, because relocking it at once would starve them.
    pub(crate) fn yield_to_readers(&self) {
        for _ in 0..YIELDS {
            if self.readers.load(Ordering::Relaxed) == 0 {
                return;
            }
            thread::yield_now();
        }
    }
}

/// Returns the guard if the lock was acquired, ignoring poisoning.
fn acquired<G>(guard: Result<G, TryLockError<G>>) -> Option<G> {
    match guard {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(guard)) => Some(guard.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// Retries `attempt` up to [`YIELDS`] times, yielding the thread in between.
fn spin<T>(attempt: impl Fn() -> Option<T>) -> Option<T> {
    for _ in 0..YIELDS {
        match attempt() {
            None => thread::yield_now(),
            result => return result,
        }
    }
    None
}
