//! A timer that works on any async runtime, because a thread of its own wakes the tasks.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{
        LazyLock, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    thread::{self, Thread},
    time::{Duration, Instant},
};

static THREAD: LazyLock<Thread> = LazyLock::new(|| {
    let builder = thread::Builder::new().name("testkit-timer".into());
    builder.spawn(wake_sleepers).expect("the thread starts").thread().clone()
});

/// A future that resolves at a deadline.
pub(crate) struct Sleep(Key);

impl Sleep {
    pub(crate) fn new(duration: Duration) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Self(Key { deadline: Instant::now() + duration, id })
    }

    pub(crate) fn is_elapsed(&self) -> bool {
        self.0.deadline <= Instant::now()
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.is_elapsed() {
            return Poll::Ready(());
        }
        let mut sleepers = sleepers();
        let replaced = sleepers.insert(self.0, cx.waker().clone());
        let is_earliest = sleepers.keys().next() == Some(&self.0);
        drop(sleepers);
        if is_earliest && replaced.is_none() {
            THREAD.unpark();
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        // The waker outlives the lock: dropping it may drop a task that holds another `Sleep`.
        let _waker = sleepers().remove(&self.0);
    }
}

fn wake_sleepers() {
    loop {
        let mut sleepers = sleepers();
        let Some(earliest) = sleepers.first_entry() else {
            drop(sleepers);
            thread::park();
            continue;
        };
        let left = earliest.key().deadline.saturating_duration_since(Instant::now());
        let due = left.is_zero().then(|| earliest.remove());
        drop(sleepers);
        match due {
            Some(waker) => waker.wake(),
            None => thread::park_timeout(left),
        }
    }
}

fn sleepers() -> MutexGuard<'static, BTreeMap<Key, Waker>> {
    static SLEEPERS: Mutex<BTreeMap<Key, Waker>> = Mutex::new(BTreeMap::new());
    SLEEPERS.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    deadline: Instant,
    id: u64,
}
