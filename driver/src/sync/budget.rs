//! Cooperative scheduling: a handle that stays ready makes its task yield to the event loop
//! (ADR 0044).

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker, ready},
};

use futures_util::{Stream, StreamExt as _, stream};

use super::{
    loop_monitor::{LoopMonitor, NO_ROUND},
    watch::Watched,
};

/// The time in nanoseconds for which a handle may stay ready without a round of the loop.
const SLICE: u64 = 1_000_000;
/// The maximum number of polls between two reads of the clock.
const MAX_UNCHECKED: u32 = 63;
/// The number of polls that are pending in a yield. `FuturesUnordered` polls a future that has woken
/// itself again, and lets its own task yield only the second time.
const PENDING_POLLS: u32 = 2;
/// The checks that a [shared](Budget::shared) budget passes in any case.
const SHARED_MIN_CHECKS: u32 = 8;

/// Limits the time for which a handle stays ready while the event loop does not run.
///
/// Poll it before an operation takes effect, which keeps the operation cancel safe.
// The atomics only make the type `Sync`. A race between two tasks moves a yield by a few polls.
#[derive(Debug)]
pub struct Budget {
    monitor: Arc<LoopMonitor>,
    min_checks: u32,
    /// The polls that are left before the next check, and their number after the last one.
    unchecked: AtomicU32,
    interval: AtomicU32,
    /// Zero before the first check.
    checked_at: AtomicU64,
    /// The monitor's count of yields at the last check.
    yields: AtomicU64,
    /// The loop's last round when the time slice began, or [`NO_ROUND`] if none has begun.
    round: AtomicU64,
    began_at: AtomicU64,
    checks: AtomicU32,
    /// The polls that still have to be pending.
    owed: AtomicU32,
    /// True while the handle may have items left, even if the node has stopped.
    has_backlog: AtomicBool,
}

impl Budget {
    /// Creates the budget of a handle that one task sends to or receives from.
    pub(crate) fn new(monitor: &Arc<LoopMonitor>) -> Self {
        Self {
            monitor: Arc::clone(monitor),
            min_checks: 0,
            unchecked: AtomicU32::new(0),
            interval: AtomicU32::new(0),
            checked_at: AtomicU64::new(0),
            yields: AtomicU64::new(monitor.yields.0.load(Relaxed)),
            round: AtomicU64::new(NO_ROUND),
            began_at: AtomicU64::new(0),
            checks: AtomicU32::new(0),
            owed: AtomicU32::new(0),
            has_backlog: AtomicBool::new(false),
        }
    }

    /// Creates a budget for the short-lived futures of many tasks, such as conditions. A few of those
    /// on an idle node are no sign of a busy task.
    pub(crate) fn shared(monitor: &Arc<LoopMonitor>) -> Arc<Self> {
        Arc::new(Self { min_checks: SHARED_MIN_CHECKS, ..Self::new(monitor) })
    }

    /// Creates the budget of another handle of the same node.
    #[must_use]
    pub fn for_handle(&self) -> Self {
        Self::new(&self.monitor)
    }

    /// Lets a receiver hand out its last items without a yield when the node has stopped, until
    /// [`on_drained`](Self::on_drained). A program that is about to exit would otherwise lose them.
    #[must_use]
    pub fn with_backlog(self) -> Self {
        // A loop that opens its receiver again whenever it ends would never yield.
        self.has_backlog.store(!self.monitor.is_stopping(), Relaxed);
        self
    }

    /// Records that a receiver has ended.
    pub fn on_drained(&self) {
        self.has_backlog.store(false, Relaxed);
    }

    pub(crate) const fn monitor(&self) -> &Arc<LoopMonitor> {
        &self.monitor
    }

    /// Returns `Ready` if the task may continue. Otherwise the task is woken again.
    #[inline]
    pub fn poll(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_spent(cx.waker()) { self.yield_task(cx.waker()) } else { Poll::Ready(()) }
    }

    /// Yields if the budget is spent.
    pub async fn proceed(&self) {
        poll_fn(|cx| self.poll(cx)).await;
    }

    /// Like [`proceed`](Self::proceed), for an operation that waits by itself while the node runs.
    pub async fn proceed_if_stopping(&self) {
        poll_fn(|cx| self.poll_if_stopping(cx)).await;
    }

    pub(crate) fn poll_if_stopping(&self, cx: &Context<'_>) -> Poll<()> {
        if self.monitor.is_stopping() { self.poll(cx) } else { Poll::Ready(()) }
    }

    /// Makes the next use of a stopped node yield.
    pub(crate) fn exhaust(&self) {
        if let Some(guard) = self.monitor.spin_guard() {
            guard.end_streak();
        }
    }

    /// Passes on the result of polling the handle. One that waits has not stayed ready.
    #[inline]
    pub fn track<T>(&self, poll: Poll<T>) -> Poll<T> {
        if poll.is_pending() {
            self.end_slice();
        }
        poll
    }

    /// Makes a stream yield when this budget is spent.
    pub fn limit<S: Stream + Unpin>(self, mut items: S) -> impl Stream<Item = S::Item> + Unpin {
        let budget = self.with_backlog();
        stream::poll_fn(move |cx| {
            ready!(budget.poll(cx));
            let item = ready!(budget.track(items.poll_next_unpin(cx)));
            if item.is_none() {
                budget.on_drained();
            }
            Poll::Ready(item)
        })
    }

    /// Waits until `ready` returns a value for the watched state, and for whether the node is
    /// stalled. A yield discards that value, so `ready` must have no effects.
    pub(crate) async fn until<T, R>(
        &self,
        watched: &Watched<T>,
        mut ready: impl FnMut(&T, bool) -> Option<R>,
    ) -> R {
        let (mut changed, mut resumed) = (None, None);
        poll_fn(|cx| {
            let is_stalled = self.monitor.poll_stalled(&mut resumed, cx);
            let has_waited = changed.is_some();
            let value = ready!(watched.poll_until(&mut changed, cx, |now| ready(now, is_stalled)));
            // The end of a node wakes many tasks at once, none of which spins.
            if has_waited && self.monitor.is_stopping() {
                return Poll::Ready(value);
            }
            self.poll(cx).map(|()| value)
        })
        .await
    }

    /// Counts a poll, and returns true if [`poll`](Self::poll) would be pending now.
    #[inline]
    pub(crate) fn is_spent(&self, waker: &Waker) -> bool {
        let unchecked = self.unchecked.load(Relaxed);
        if unchecked > 0 && self.yields.load(Relaxed) == self.monitor.yields.0.load(Relaxed) {
            self.unchecked.store(unchecked - 1, Relaxed);
            return false;
        }
        // No-op wakers have no data. Their caller, such as `now_or_never`, would not poll again.
        !waker.data().is_null() && self.check()
    }

    #[inline(never)]
    fn check(&self) -> bool {
        let yields = self.monitor.yields.0.load(Relaxed);
        let another_yields = replace(&self.yields, yields) != yields;
        if let Some(guard) = self.monitor.spin_guard() {
            self.unchecked.store(0, Relaxed);
            return !self.has_backlog.load(Relaxed) && guard.is_spent(&*self.monitor.scheduler);
        }
        let round = self.monitor.last_round();
        if round == NO_ROUND || self.monitor.has_virtual_time() {
            return false;
        }
        let now = self.monitor.now();
        let is_new = self.checked_at.load(Relaxed) == 0;
        self.plan_next_check(now);
        if replace(&self.round, round) != round {
            let spent = if is_new { self.count_first_use(round, now) } else { None };
            self.began_at.store(spent.unwrap_or(now), Relaxed);
            self.checks.store(0, Relaxed);
            self.owed.store(0, Relaxed);
            if spent.is_none() {
                return false;
            }
        }
        if self.owed.load(Relaxed) == 0 {
            let checks = self.checks.load(Relaxed).saturating_add(1);
            self.checks.store(checks, Relaxed);
            let is_over = now.saturating_sub(self.began_at.load(Relaxed)) >= SLICE;
            if checks < self.min_checks || !(is_over || another_yields) {
                return false;
            }
            // A task that selects among handles yields only if all are pending, so the others follow.
            if !another_yields {
                self.yields.store(self.monitor.yields.0.fetch_add(1, Relaxed) + 1, Relaxed);
            }
            self.owed.store(PENDING_POLLS, Relaxed);
        }
        self.unchecked.store(0, Relaxed);
        true
    }

    /// Counts a first use. If that spends the slice of new handles, returns when it began.
    fn count_first_use(&self, round: u64, now: u64) -> Option<u64> {
        let (earlier, began_at) = self.monitor.first_uses.count(round, now);
        if earlier < SHARED_MIN_CHECKS || now.saturating_sub(began_at) < SLICE {
            return None;
        }
        self.monitor.first_uses.end_slice();
        Some(began_at)
    }

    /// Reads the clock less often while polls follow each other quickly.
    fn plan_next_check(&self, now: u64) {
        let is_fast = now.saturating_sub(replace(&self.checked_at, now)) < SLICE / 4;
        let longer = (2 * self.interval.load(Relaxed) + 1).min(MAX_UNCHECKED);
        let interval = if is_fast { longer } else { 0 };
        self.interval.store(interval, Relaxed);
        self.unchecked.store(interval, Relaxed);
    }

    #[cold]
    fn yield_task(&self, waker: &Waker) -> Poll<()> {
        if let Some(guard) = self.monitor.spin_guard() {
            guard.yield_task(&*self.monitor.scheduler, waker);
            return Poll::Pending;
        }
        let owed = self.owed.load(Relaxed).saturating_sub(1);
        self.owed.store(owed, Relaxed);
        // The loop may have nothing to do, so the next slice does not wait for a round.
        if owed == 0 {
            self.end_slice();
        }
        self.monitor.reschedule(waker);
        Poll::Pending
    }

    fn end_slice(&self) {
        self.round.store(NO_ROUND, Relaxed);
        self.interval.store(0, Relaxed);
        self.unchecked.store(0, Relaxed);
    }
}

/// Like `swap`, without the cost of doing it atomically.
fn replace(cell: &AtomicU64, value: u64) -> u64 {
    let before = cell.load(Relaxed);
    cell.store(value, Relaxed);
    before
}

#[cfg(test)]
mod tests;
