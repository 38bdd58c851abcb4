//! Returns freed memory to the system while a node lacks room, so that it is not taken for data (MEM-37).
//!
//! Such a node refuses writes or applies none, so no turnover of data would cause a trim.

use std::{
    sync::{LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use mosaik_os::internal::{allocator, process, watch::lock};

use super::native::NATIVE;
use crate::blocking::Background;

/// The room for growth in which the largest write fits, also without storage.
const AMPLE_BYTES: u64 = 128 * 1024 * 1024;
/// The pause after a trim: at least, and as a multiple of its duration, because it locks the heap.
const PAUSE_LEAST: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 19;

/// The monotonic time from which the process may trim again. Locked during a trim.
static NEXT_TRIM: Mutex<Duration> = Mutex::new(Duration::ZERO);
static MAY_TRIM: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("MOSAIK_MALLOC_TRIM").map_or(true, |it| !it.trim().eq_ignore_ascii_case("off"))
});

/// Returns true if this room for growth calls for trims.
pub(super) fn is_short(growth: u64, limit: u64) -> bool {
    growth < AMPLE_BYTES.min(limit / 4)
}

/// Returns freed memory now. Blocks.
pub(super) fn now() {
    if *MAY_TRIM {
        NATIVE.map_or_else(allocator::trim_now, |native| (native.trim)());
    }
}

/// Returns freed memory in the background, unless the pause after the last trim lasts.
pub(super) fn if_due(background: &Background) {
    let is_due = |mut next: MutexGuard<'_, _>| take_turn(&mut next, process::monotonic());
    if *MAY_TRIM && NEXT_TRIM.try_lock().is_ok_and(is_due) {
        background.run(|| {
            let (mut next, started) = (lock(&NEXT_TRIM), process::monotonic());
            now();
            let ended = process::monotonic();
            *next = ended + PAUSE_LEAST.max(ended.saturating_sub(started) * PAUSE_FACTOR);
        });
    }
}

/// Returns true if a trim is due, and then postpones the `next`.
fn take_turn(next: &mut Duration, now: Duration) -> bool {
    let is_due = now >= *next;
    if is_due {
        *next = now + PAUSE_LEAST;
    }
    is_due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_37_freed_memory_is_returned_only_near_the_limit_and_with_pauses() {
        assert!(!is_short(250, 1_000) && is_short(249, 1_000));
        assert!(!is_short(AMPLE_BYTES, 1 << 40) && is_short(AMPLE_BYTES - 1, 1 << 40));
        let mut next = Duration::ZERO;
        let mut is_due = |millis| take_turn(&mut next, Duration::from_millis(millis));
        assert!(is_due(0));
        assert!(!is_due(999));
        assert!(is_due(1_000));
    }
}
