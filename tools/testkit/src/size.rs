//! The size of a test, which the environment variable `TEST_SIZE` selects.

use std::{env, sync::LazyLock};

/// Returns `small`, or `full` if `TEST_SIZE` is `full`, as it is in `cargo xtask long`.
///
/// # Panics
/// If `TEST_SIZE` is set to anything but `small` or `full`.
pub fn pick<T>(small: T, full: T) -> T {
    static IS_FULL: LazyLock<bool> = LazyLock::new(|| {
        let size = env::var("TEST_SIZE").unwrap_or_default();
        match size.trim() {
            "" | "small" => false,
            "full" => true,
            _ => panic!("TEST_SIZE must be `small` or `full`, but is {size:?}"),
        }
    });
    if *IS_FULL { full } else { small }
}

/// Returns `full` at the full size, and otherwise a tenth of it, rounded up.
pub fn count(full: u64) -> u64 {
    pick(full.div_ceil(10), full)
}
