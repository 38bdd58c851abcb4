//! Failures of writes that nobody awaited, kept until a later write has reported them (GRP-70).

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use mosaik_proto::ids::GroupId;

/// No write is missing.
const NONE: u64 = u64::MAX;

/// The first write of this node that failed without its caller learning of it.
#[derive(Debug)]
pub(crate) struct Gap {
    group: GroupId,
    /// The number of the first command at or after the failure.
    from: AtomicU64,
    overflow_logged: AtomicBool,
}

impl Gap {
    pub(super) const fn new(group: GroupId) -> Self {
        Self { group, from: AtomicU64::new(NONE), overflow_logged: AtomicBool::new(false) }
    }

    pub(super) fn is_open(&self) -> bool {
        self.from.load(Ordering::Relaxed) != NONE
    }

    /// True if the command with this number was called after the failed write.
    pub(super) fn precedes(&self, number: u64) -> bool {
        self.from.load(Ordering::Relaxed) <= number
    }

    pub(super) fn open(&self, number: u64, cause: &dyn fmt::Display) {
        if self.from.fetch_min(number, Ordering::Relaxed) == NONE {
            tracing::warn!(
                group = %self.group,
                %cause,
                "a write that was not awaited failed; the next awaited write returns an error"
            );
        }
    }

    pub(super) fn on_overflow(&self, limit: u64) {
        // Callers that await their writes get the error themselves; one line is enough for the rest.
        if !self.overflow_logged.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                group = %self.group,
                limit,
                "the write queue is full; writes are refused until one of them is awaited"
            );
        }
    }

    /// Notes that a caller has received the error.
    pub(super) fn close(&self) {
        self.from.store(NONE, Ordering::Relaxed);
    }
}

/// A write that failed before it was queued. If this is dropped before [`report`](Self::report),
/// the next awaited write fails in its place.
#[derive(Debug)]
pub struct UnsentWrite(pub(super) Option<(Arc<Gap>, u64)>);

impl UnsentWrite {
    /// Notes that the caller receives the error.
    pub fn report(mut self) {
        self.0 = None;
    }
}

impl Drop for UnsentWrite {
    fn drop(&mut self) {
        if let Some((gap, number)) = &self.0 {
            gap.open(*number, &"it is too large or cannot be encoded");
        }
    }
}
