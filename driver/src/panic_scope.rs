//! Catches panics that have a defined result, and lets the simulator's panic hook recognize them.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind},
};

thread_local! {
    static CURRENT: Cell<Option<PanicScope>> = const { Cell::new(None) };
}

/// The kind of application code that runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PanicScope {
    /// A type's `Deserialize` on made-up input, on which even a correct type may panic.
    TypeProbe,
    /// A predicate or ticket validator, whose panic refuses the peer.
    AccessCheck,
}

impl PanicScope {
    /// Returns the scope that this thread is in.
    #[must_use]
    pub fn current() -> Option<Self> {
        CURRENT.get()
    }

    /// Runs `work` in this scope, and returns its panic as an error.
    pub fn catch<R>(self, work: impl FnOnce() -> R) -> std::thread::Result<R> {
        let outer = CURRENT.replace(Some(self));
        let result = catch_unwind(AssertUnwindSafe(work));
        CURRENT.set(outer);
        result
    }
}
