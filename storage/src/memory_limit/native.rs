//! Measures and returns memory on macOS and Windows, which have no `/proc` (MEM-01).
//!
//! Both systems enlarge their swap files on demand, and macOS keeps few pages free. A machine with little
//! free memory can therefore be healthy, so the use of the machine is mainly that of this process.

#[cfg(target_os = "macos")]
mod macos;
#[cfg(windows)]
mod windows;

use std::{
    sync::{LazyLock, Mutex, MutexGuard},
    time::Duration,
};

use mosaik_host::internal::{process, watch::lock};
use mosaik_proto::internal::admission::Usage;

use super::limit::{Limit, Source};
use crate::blocking::Background;

/// The calls of this system, if it is one of the two.
#[cfg(target_os = "macos")]
pub(super) const NATIVE: Option<Native> = Some(Native { read: macos::read, trim: macos::trim });
#[cfg(windows)]
pub(super) const NATIVE: Option<Native> = Some(Native { read: windows::read, trim: windows::trim });
#[cfg(not(any(target_os = "macos", windows)))]
pub(super) const NATIVE: Option<Native> = None;

/// The pause after a trim: at least, and as a multiple of its duration, because it locks the heap.
const PAUSE_LEAST: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 19;

/// The monotonic time from which the process may trim again. Locked during a trim.
static NEXT_TRIM: Mutex<Duration> = Mutex::new(Duration::ZERO);
static MAY_TRIM: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("MOSAIK_MALLOC_TRIM").map_or(true, |it| !it.trim().eq_ignore_ascii_case("off"))
});

/// The calls of a system.
#[derive(Clone, Copy, Debug)]
pub(super) struct Native {
    pub(super) read: fn() -> Option<Reading>,
    /// Makes the system's allocator return freed memory.
    pub(super) trim: fn(),
}

/// What a system reports, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    /// The private memory of this process, including what is compressed or swapped out.
    pub(super) process: u64,
    /// The machine's physical memory.
    pub(super) total: u64,
    pub(super) commit: Option<Commit>,
}

/// The memory that Windows can promise. An allocation fails if it exceeds that, and no page file can grow.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    /// The physical memory and the page files at their present size, or a lower limit of the process.
    pub(super) limit: u64,
    /// What this process can still allocate within that limit.
    pub(super) free: u64,
    /// The physical memory that is free, or holds only caches.
    pub(super) free_physical: u64,
}

impl Native {
    /// Returns freed memory now. Blocks.
    pub(super) fn trim_now(self) {
        if *MAY_TRIM {
            (self.trim)();
        }
    }

    /// Returns freed memory in the background if the room for growth is short, so that such memory is
    /// not taken for data. With more room, it is enough that these allocators return most of it unasked.
    pub(super) fn trim_if_short(self, growth: u64, limit: u64, background: &Background) {
        let is_due =
            |mut next: MutexGuard<'_, _>| take_turn(&mut next, process::monotonic(), growth, limit);
        if *MAY_TRIM && NEXT_TRIM.try_lock().is_ok_and(is_due) {
            background.run(move || {
                let (mut next, started) = (lock(&NEXT_TRIM), process::monotonic());
                (self.trim)();
                let now = process::monotonic();
                *next = now + PAUSE_LEAST.max(now.saturating_sub(started) * PAUSE_FACTOR);
            });
        }
    }
}

/// Returns true if a trim is due, and then postpones the `next`.
fn take_turn(next: &mut Duration, now: Duration, growth: u64, limit: u64) -> bool {
    let is_due = growth < limit / 4 && now >= *next;
    if is_due {
        *next = now + PAUSE_LEAST;
    }
    is_due
}

impl Reading {
    /// Returns the machine's memory and its use.
    pub(super) fn machine(self) -> Option<Limit> {
        let free = self.commit.map_or(u64::MAX, |commit| {
            // A page file may grow, so the commit limit alone does not show that the machine is full.
            let has_page_file = commit.limit > self.total;
            if has_page_file { commit.free.max(commit.free_physical) } else { commit.free }
        });
        let used = self.process.max(self.total.saturating_sub(free));
        let usage = Usage { limit: self.total, used: Some(used) };
        (self.total > 0).then_some(Limit { usage, source: Source::Machine })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the use of a machine of 1,000 bytes.
    fn used(process: u64, commit: Option<Commit>) -> Option<u64> {
        let usage = Reading { process, total: 1_000, commit }.machine()?.usage;
        assert_eq!(usage.limit, 1_000);
        usage.used
    }

    #[test]
    fn mem_01_on_macos_only_the_process_counts() {
        assert_eq!(used(100, None), Some(100));
        assert_eq!(used(1_500, None), Some(1_500));
        assert!(Reading { process: 100, total: 0, commit: None }.machine().is_none());
    }

    #[test]
    fn mem_01_on_windows_other_processes_count_once_no_page_file_helps() {
        let cases = [
            ("idle", 3_000, 2_500, 700, 100),
            ("paging", 3_000, 950, 0, 100),
            ("the page file has yet to grow", 1_200, 0, 400, 600),
            ("both are exhausted", 3_000, 10, 20, 980),
            ("no page file", 1_000, 10, 400, 990),
            ("a limit of the process", 300, 200, 800, 800),
        ];
        for (case, limit, free, free_physical, expected) in cases {
            assert_eq!(
                used(100, Some(Commit { limit, free, free_physical })),
                Some(expected),
                "{case}"
            );
        }
    }

    #[test]
    fn freed_memory_is_returned_only_near_the_limit_and_with_pauses() {
        let mut next = Duration::ZERO;
        let mut is_due =
            |millis, growth| take_turn(&mut next, Duration::from_millis(millis), growth, 1_000);
        assert!(!is_due(0, 250));
        assert!(is_due(0, 249));
        assert!(!is_due(999, 0));
        assert!(is_due(1_000, 0));
    }
}
