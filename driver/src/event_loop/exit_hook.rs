//! Runs work for a bounded time when the process returns from `main` or calls `exit`.
#![allow(clippy::disallowed_methods, reason = "only real nodes run this")]

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use crate::sync::watch::lock;

/// The longest delay of an exit. The work may need a lock that the exiting thread holds.
const TIMEOUT: Duration = Duration::from_millis(500);

static HOOKS: Mutex<Vec<Arc<Hook>>> = Mutex::new(Vec::new());
/// The id of the process whose hooks those are, or 0 until the handler is installed.
static OWNER: AtomicU32 = AtomicU32::new(0);

/// Work for the exit of the process, which is cancelled on drop.
pub(super) struct ExitHook(Arc<Hook>);

struct Hook {
    is_needed: Arc<AtomicBool>,
    work: Box<dyn Fn() + Send + Sync>,
}

impl ExitHook {
    /// Registers `work`, which runs only if `is_needed` is set at the exit.
    pub(super) fn new(is_needed: Arc<AtomicBool>, work: impl Fn() + Send + Sync + 'static) -> Self {
        let hook = Arc::new(Hook { is_needed, work: Box::new(work) });
        let me = std::process::id();
        let mut hooks = lock(&HOOKS);
        match OWNER.swap(me, Ordering::SeqCst) {
            0 => install(),
            // A forked child has inherited these. Dropping one could end a copy of its parent's loop.
            owner if owner != me => hooks.drain(..).for_each(std::mem::forget),
            _ => {}
        }
        hooks.push(Arc::clone(&hook));
        Self(hook)
    }
}

impl Drop for ExitHook {
    fn drop(&mut self) {
        lock(&HOOKS).retain(|hook| !Arc::ptr_eq(hook, &self.0));
    }
}

#[allow(unsafe_code, reason = "the standard library has no wrapper for this function")]
fn install() {
    // SAFETY: this is the declaration in C's `stdlib.h`. The function is thread-safe, and accepts
    // any function that does not unwind.
    unsafe extern "C" {
        safe fn atexit(handler: extern "C" fn()) -> std::ffi::c_int;
    }
    atexit(on_exit);
}

extern "C" fn on_exit() {
    // A forked child inherits the handler, and must not speak for a parent that still runs.
    if OWNER.load(Ordering::SeqCst) == std::process::id() {
        _ = std::panic::catch_unwind(run_hooks);
    }
}

fn run_hooks() {
    let hooks = lock(&HOOKS).clone();
    let needed = hooks.into_iter().filter(|hook| hook.is_needed.load(Ordering::SeqCst));
    // The work gets new threads, because this one's thread-local values are already destroyed.
    let threads: Vec<_> = needed
        .filter_map(|hook| thread::Builder::new().spawn(move || (hook.work)()).ok())
        .collect();
    let started = Instant::now();
    while !threads.iter().all(JoinHandle::is_finished) && started.elapsed() < TIMEOUT {
        thread::sleep(Duration::from_millis(1));
    }
}
