//! Runs a type's `Deserialize` on made-up input, on which even a correct type may panic.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind},
};

thread_local! {
    static IS_PROBING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `deserialize`, and ignores its result and its panic.
pub(super) fn probe(deserialize: &mut dyn FnMut() -> bool) {
    let was_probing = IS_PROBING.replace(true);
    let _ = catch_unwind(AssertUnwindSafe(deserialize));
    IS_PROBING.set(was_probing);
}

/// Tells the simulator that a panic on this thread is no bug of the application.
#[doc(hidden)]
#[must_use]
pub fn is_probing_type() -> bool {
    IS_PROBING.get()
}
