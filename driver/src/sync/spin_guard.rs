//! Keeps a loop over the futures of a stopped node, which are always ready, from holding its thread
//! (ADR 0044).
//!
//! After a streak of uses, the next polls of all the node's handles are pending. So a task that
//! selects among them yields too. No wake-up depends on the node's tasks, which may never run again.

use std::{sync::Mutex, task::Waker, time::Duration};

use mosaik_proto::time::Instant;

use super::{scheduler::Scheduler, watch::lock};

/// A streak ends after this many uses, or after [`STREAK_TIME`] and the minimum.
const STREAK_MAX: u32 = 64;
const STREAK_MIN: u32 = 8;
const STREAK_TIME: Duration = Duration::from_millis(1);
/// The pending polls after a streak are between half of this and this. The number varies, so that
/// each of several tasks that take turns is sometimes the first to pass.
pub(crate) const PENDING_POLLS_MAX: u32 = 32;
/// In virtual time, a pending poll waits this long for each streak so far, up to the maximum.
/// A task that woke itself would keep the clock from advancing.
const VIRTUAL_PAUSE: Duration = Duration::from_micros(100);
const VIRTUAL_PAUSE_MAX: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct SpinGuard(Mutex<State>);

#[derive(Default)]
struct State {
    began: Option<Instant>,
    uses: u32,
    streaks: u32,
    /// The polls that still have to be pending.
    owed: u32,
    /// At most one for each task that waits in virtual time.
    sleepers: Vec<Sleeper>,
}

struct Sleeper {
    waker: Waker,
    until: Instant,
    _timer: Box<dyn Send>,
}

impl SpinGuard {
    /// Counts a use. Returns true if it has to be pending.
    pub(super) fn is_spent(&self, scheduler: &dyn Scheduler) -> bool {
        let now = scheduler.now();
        let mut state = lock(&self.0);
        if state.owed > 0 {
            return true;
        }
        // Virtual time passes only while all tasks wait.
        if scheduler.has_virtual_time() && state.began.replace(now) != Some(now) {
            state.uses = 0;
        }
        state.uses += 1;
        let is_slow = now.since(*state.began.get_or_insert(now)) >= STREAK_TIME;
        if state.uses > STREAK_MAX || is_slow && state.uses > STREAK_MIN {
            state.end_streak();
        }
        state.owed > 0
    }

    pub(super) fn end_streak(&self) {
        lock(&self.0).end_streak();
    }

    /// Counts a pending poll, and has its task woken again.
    pub(super) fn yield_task(&self, scheduler: &dyn Scheduler, waker: &Waker) {
        let mut state = lock(&self.0);
        state.owed = state.owed.saturating_sub(1);
        let pause = (VIRTUAL_PAUSE * state.streaks).min(VIRTUAL_PAUSE_MAX);
        drop(state);
        if !scheduler.has_virtual_time() {
            return waker.wake_by_ref();
        }
        let now = scheduler.now();
        let until = now + pause;
        let sleeper =
            Sleeper { waker: waker.clone(), until, _timer: scheduler.wake_at(until, waker) };
        let mut state = lock(&self.0);
        // Timers are rounded up, so one that is just due may not have fired.
        let is_over =
            |it: &mut Sleeper| it.waker.will_wake(waker) || it.until + VIRTUAL_PAUSE_MAX < now;
        let over: Vec<_> = state.sleepers.extract_if(.., is_over).collect();
        state.sleepers.push(sleeper);
        // A waker may own a task, so it is dropped without the lock.
        drop(state);
        drop(over);
    }
}

impl State {
    fn end_streak(&mut self) {
        self.began = None;
        self.uses = 0;
        self.streaks = self.streaks.wrapping_add(1);
        self.owed = PENDING_POLLS_MAX - self.streaks % (PENDING_POLLS_MAX / 2);
    }
}
