//! Tracks whether the current thread runs a driver, so that waiting on it does not hang silently.

use std::{
    cell::{Cell, RefCell},
    mem::DropGuard,
    sync::{Arc, Weak},
};

thread_local! {
    static IS_IN_RUN: Cell<bool> = const { Cell::new(false) };
    static OWNER: RefCell<Weak<()>> = const { RefCell::new(Weak::new()) };
}

/// Marks a thread as the one that last ran a driver, until this is dropped on any thread.
pub(super) struct Owner {
    _alive: Arc<()>,
}

impl Owner {
    pub(super) fn current() -> Self {
        let alive = Arc::new(());
        // This fails only while the thread exits.
        let _ = OWNER.try_with(|owner| owner.replace(Arc::downgrade(&alive)));
        Self { _alive: alive }
    }
}

/// Returns true if a driver that still exists was last run, or was created, on this thread.
pub(super) fn owns_driver() -> bool {
    OWNER.try_with(|owner| owner.borrow().strong_count() > 0).unwrap_or(false)
}

/// Marks this thread as being inside `Driver::run`, until the result is dropped.
pub(super) fn enter_run() -> impl Sized {
    DropGuard::new(IS_IN_RUN.replace(true), |was_in_run| IS_IN_RUN.set(was_in_run))
}

pub(super) fn is_in_run() -> bool {
    IS_IN_RUN.get()
}
