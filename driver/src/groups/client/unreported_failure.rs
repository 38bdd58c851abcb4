//! Remembers the failure of a write that was not awaited, until a later write reports it (GRP-70).

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use mosaik_proto::ids::GroupId;

/// The value of `from` when no failure is unreported.
const NONE: u64 = u64::MAX;

/// The first write of this node that failed without its caller learning of it.
///
/// Workers and locks write from tasks of their own, and must not take the report from the task that
/// dropped the write. So their [session writes](super::write_options::WriteOptions::of_session) get a
/// report of their own.
#[derive(Debug)]
pub(crate) struct UnreportedFailure {
    group: GroupId,
    /// The number of the first command at or after the failure.
    from: AtomicU64,
    /// Like `from`, until a session write has reported the failure.
    sessions_from: AtomicU64,
    /// False if the state machine refused the write. Confirmations must go on then, or a full queue
    /// could not drain.
    blocks_sessions: AtomicBool,
    overflow_logged: AtomicBool,
}

impl UnreportedFailure {
    pub(crate) const fn new(group: GroupId) -> Self {
        Self {
            group,
            from: AtomicU64::new(NONE),
            sessions_from: AtomicU64::new(NONE),
            blocks_sessions: AtomicBool::new(false),
            overflow_logged: AtomicBool::new(false),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.from.load(Ordering::Relaxed) != NONE
    }

    /// Returns true if the command with this number was submitted after the failed write.
    pub(crate) fn precedes(&self, number: u64) -> bool {
        self.from.load(Ordering::Relaxed) <= number
    }

    /// Returns true if a session write must be refused.
    pub(crate) fn blocks_sessions(&self) -> bool {
        self.blocks_sessions.load(Ordering::Relaxed)
    }

    /// Returns true if the committed session write with this number has to report the failure.
    pub(crate) fn report_to_session(&self, number: u64) -> bool {
        let follows = self.sessions_from.load(Ordering::Relaxed) <= number;
        if follows && !self.blocks_sessions() {
            self.close_for_sessions();
        }
        follows
    }

    /// Records a write that was not committed.
    pub(crate) fn open(&self, number: u64, cause: &dyn fmt::Display) {
        self.blocks_sessions.store(true, Ordering::Relaxed);
        self.open_without_blocking_sessions(number, cause);
    }

    pub(crate) fn open_without_blocking_sessions(&self, number: u64, cause: &dyn fmt::Display) {
        self.from.fetch_min(number, Ordering::Relaxed);
        // Every report clears this, so there is one warning for each error that a caller gets.
        if self.sessions_from.fetch_min(number, Ordering::Relaxed) == NONE {
            tracing::warn!(
                group = %self.group,
                %cause,
                "a write that was not awaited failed; the next awaited write returns an error"
            );
        }
    }

    pub(crate) fn on_overflow(&self, limit: u64) {
        // Callers that await their writes get the error themselves; one line is enough for the rest.
        if !self.overflow_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                group = %self.group,
                limit,
                "the write queue is full; writes are refused until one of them is awaited"
            );
        }
    }

    /// Clears the failure, because a caller has received the error.
    pub(crate) fn close(&self) {
        self.from.store(NONE, Ordering::Relaxed);
        self.close_for_sessions();
    }

    /// Clears the failure for session writes, because one of them has received the error.
    pub(crate) fn close_for_sessions(&self) {
        self.sessions_from.store(NONE, Ordering::Relaxed);
        self.blocks_sessions.store(false, Ordering::Relaxed);
    }
}

/// A write that failed before it was queued. If this is dropped before [`report`](Self::report),
/// the next awaited write fails in its place.
#[derive(Debug)]
pub struct UnsentWrite(Option<(Arc<UnreportedFailure>, u64)>);

impl UnsentWrite {
    /// Creates the guard of a write that precedes the one with this number.
    pub(crate) fn new(gap: &Arc<UnreportedFailure>, number: u64) -> Self {
        Self(Some((Arc::clone(gap), number)))
    }

    /// Records that the caller receives the error, so no later write fails in its place.
    pub fn report(mut self) {
        self.0 = None;
    }
}

impl Drop for UnsentWrite {
    fn drop(&mut self) {
        if let Some((gap, number)) = &self.0 {
            gap.open(*number, &"it is too large or invalid, its job is lost, or the disk is full");
        }
    }
}
