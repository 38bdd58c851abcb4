//! Measures and returns memory on macOS and Windows, which have no `/proc` (MEM-01).
//!
//! Both systems enlarge their swap files on demand, and macOS keeps few pages free. A machine with little
//! free memory can therefore be healthy, so the use of the machine is mainly that of this process.

#[cfg(target_os = "macos")]
mod macos;
#[cfg(windows)]
mod windows;

use mosaik_proto::internal::admission::Usage;

use super::limit::{Limit, Source};

/// The calls of this system, if it is one of the two.
#[cfg(target_os = "macos")]
pub(super) const NATIVE: Option<Native> = Some(Native { read: macos::read, trim: macos::trim });
#[cfg(windows)]
pub(super) const NATIVE: Option<Native> = Some(Native { read: windows::read, trim: windows::trim });
#[cfg(not(any(target_os = "macos", windows)))]
pub(super) const NATIVE: Option<Native> = None;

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
}
