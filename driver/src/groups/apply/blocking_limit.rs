//! Limits how many blocking threads state machines use in this process, so that stores always get
//! one.

use std::{
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Mutex,
};

use mosaik_proto::limits;
use mosaik_storage::internal::{Background, Work};

use crate::sync::watch::lock;

static LIMITER: Mutex<Limiter> = Mutex::new(Limiter { queue: VecDeque::new(), working: 0 });

struct Limiter {
    /// Work that waits for a permit. Each executor and each query is queued at most once.
    queue: VecDeque<Work>,
    working: usize,
}

/// Runs `work` on a blocking thread, as soon as fewer than [`limits::MACHINE_THREADS`] are in use.
pub(crate) fn run(background: &Background, work: impl FnOnce() + Send + 'static) {
    {
        let mut limiter = lock(&LIMITER);
        if limiter.working >= limits::MACHINE_THREADS {
            return limiter.queue.push_back(Box::new(work));
        }
        limiter.working += 1;
    }
    let mut permit = Permit { held: true };
    background.run(move || {
        let mut next: Option<Work> = Some(Box::new(work));
        while let Some(work) = next {
            // Application panics are caught and reported closer to their source.
            let _ = catch_unwind(AssertUnwindSafe(work));
            next = permit.next();
        }
    });
}

/// The right to use one of the [`limits::MACHINE_THREADS`] threads.
struct Permit {
    held: bool,
}

impl Permit {
    /// Takes the next queued work, or releases the permit if there is none.
    fn next(&mut self) -> Option<Work> {
        let mut limiter = lock(&LIMITER);
        let next = limiter.queue.pop_front();
        if next.is_none() {
            limiter.working -= 1;
            self.held = false;
        }
        next
    }
}

/// Releases the permit if the runtime drops the work without running it.
impl Drop for Permit {
    fn drop(&mut self) {
        if self.held {
            lock(&LIMITER).working -= 1;
        }
    }
}

/// Returns true if work is waiting for a permit.
pub(crate) fn is_busy() -> bool {
    !lock(&LIMITER).queue.is_empty()
}
