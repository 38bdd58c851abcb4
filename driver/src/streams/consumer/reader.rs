//! Records how the application reads a consumer, which decides how long a shutdown waits for it
//! (STR-61).

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::Waker,
    time::Duration,
};

use mosaik_proto::time::Instant;

use crate::sync::watch::lock;

/// The time for which a shutdown waits for a reader to come back for its unread items.
const RETURN_TIME: Duration = Duration::from_secs(1);
/// The time for a reader to start, and for the work that it has passed to other futures to end.
const SETTLE_TIME: Duration = Duration::from_millis(250);

/// The application's use of one consumer.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    has_asked: AtomicBool,
    /// True from taking an item until asking for one in vain.
    has_item: AtomicBool,
    /// The address of the reading task's waker, or zero if the reader is not a task.
    task: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Keeps the address of the task from being reused.
    waker: Option<Waker>,
    /// The items taken when the reading task began to await the shutdown.
    awaits_shutdown_at: Option<u64>,
    seen: Progress,
    changed_at: Instant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    taken: u64,
    has_item: bool,
    has_unread: bool,
}

impl Reader {
    /// Records that the application has asked for a batch. It takes no lock unless the task is new.
    pub(super) fn on_poll(&self, waker: Option<&Waker>, has_item: bool) {
        self.has_asked.store(true, Relaxed);
        self.has_item.store(has_item, Relaxed);
        if waker.is_some_and(|waker| waker.data().addr() != self.task.load(Relaxed)) {
            self.set_task(waker);
        }
    }

    pub(super) fn set_task(&self, waker: Option<&Waker>) {
        self.task.store(waker.map_or(0, |waker| waker.data().addr()), Relaxed);
        // A waker may own the consumer, so it is dropped after the lock.
        let _previous = std::mem::replace(&mut lock(&self.state).waker, waker.cloned());
    }

    /// Records that a task awaits the shutdown. If it is the reader, it has probably stopped reading.
    pub(super) fn on_shutdown_awaited(&self, waker: &Waker, taken: u64) {
        if waker.data().addr() == self.task.load(Relaxed) {
            lock(&self.state).awaits_shutdown_at = Some(taken);
        }
    }

    /// Samples the progress, so that reading an item needs no clock.
    pub(super) fn observe(&self, taken: u64, unread: u64, now: Instant) {
        let has_item = self.has_item.load(Relaxed);
        let progress = Progress { taken, has_item, has_unread: unread > 0 };
        let mut state = lock(&self.state);
        if std::mem::replace(&mut state.seen, progress) != progress {
            state.changed_at = now;
        }
    }

    /// Returns when a shutdown that allows `item_time` for each item stops waiting for this reader,
    /// unless it makes progress.
    pub(crate) fn deadline(&self, began: Instant, item_time: Duration) -> Instant {
        let State { seen, changed_at, awaits_shutdown_at, .. } = *lock(&self.state);
        let has_progressed = changed_at > began;
        let patience = if seen.has_unread && self.has_asked.load(Relaxed) {
            RETURN_TIME
        } else if seen.has_unread || seen.has_item || has_progressed {
            SETTLE_TIME
        } else {
            Duration::ZERO
        };
        let deadline = changed_at.max(began) + patience;
        let is_processing = seen.has_item
            && awaits_shutdown_at != Some(seen.taken)
            && (has_progressed || self.task.load(Relaxed) != 0);
        if is_processing { deadline.max(changed_at + item_time) } else { deadline }
    }
}
