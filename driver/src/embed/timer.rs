//! The timers of a driver. They fire when the program calls `run`.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
    time::{Duration, Instant as StdInstant},
};

use mosaik_proto::time::Instant;

use crate::{
    runtime::{Timer, ready_queue::Ready},
    sync::watch::lock,
};

/// A driver's monotonic clock, and the tasks that wait for it.
pub(super) struct Timers {
    origin: StdInstant,
    /// The waiting tasks, by the deadline and id of their timer.
    waiting: Mutex<BTreeMap<(Instant, u64), Waker>>,
    created: AtomicU64,
    ready: Ready,
}

impl Timers {
    pub(super) fn new(ready: Ready) -> Self {
        let origin = StdInstant::now();
        Self { origin, waiting: Mutex::default(), created: AtomicU64::new(0), ready }
    }

    pub(super) fn timer(self: &Arc<Self>) -> LoopTimer {
        LoopTimer { timers: Arc::clone(self), id: self.created.fetch_add(1, Relaxed), at: None }
    }

    /// Reads the real clock. Lock guards do so between two runs, so it must not be cached.
    pub(super) fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    /// Returns the time until the first deadline.
    pub(super) fn until_next(&self) -> Option<Duration> {
        let (at, _) = *lock(&self.waiting).first_key_value()?.0;
        Some(at.since(self.now()))
    }

    /// Wakes the tasks whose deadline has passed.
    pub(super) fn fire_due(&self) {
        let now = self.now();
        while let Some(waker) = self.pop_due(now) {
            waker.wake();
        }
    }

    fn pop_due(&self, now: Instant) -> Option<Waker> {
        let mut waiting = lock(&self.waiting);
        let first = waiting.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    fn insert(&self, key: (Instant, u64), waker: Waker) {
        let mut waiting = lock(&self.waiting);
        let is_earliest = waiting.first_key_value().is_none_or(|(first, _)| key < *first);
        let _replaced = waiting.insert(key, waker);
        drop(waiting);
        // If another thread has set this timer, the loop may be sleeping past its deadline.
        if is_earliest {
            self.ready.wake_sleeper();
        }
    }
}

/// A timer of a driver.
pub(super) struct LoopTimer {
    timers: Arc<Timers>,
    id: u64,
    at: Option<Instant>,
}

impl Timer for LoopTimer {
    fn arm(&mut self, at: Option<Instant>) {
        let before = std::mem::replace(&mut self.at, at);
        let waker = before.and_then(|before| lock(&self.timers.waiting).remove(&(before, self.id)));
        if let Some((at, waker)) = at.zip(waker) {
            self.timers.insert((at, self.id), waker);
        }
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(at) = self.at else { return Poll::Pending };
        if at <= self.timers.now() {
            self.arm(None);
            return Poll::Ready(());
        }
        self.timers.insert((at, self.id), cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for LoopTimer {
    fn drop(&mut self) {
        self.arm(None);
    }
}
