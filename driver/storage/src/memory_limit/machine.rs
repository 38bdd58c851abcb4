//! Reads the total memory of a Linux machine, and how much of it all processes and the kernel hold.

use mosaik_proto::internal::admission::Usage;

use super::{
    cgroup::{Read, field},
    limit::{Limit, Source},
};

/// The lines of `/proc/meminfo` for memory that cannot be reclaimed. No page is in two of them.
const UNRECLAIMABLE: [&str; 7] = [
    "Active(anon):",
    "Inactive(anon):",
    "Unevictable:",
    "SUnreclaim:",
    "KernelStack:",
    "PageTables:",
    "Hugetlb:",
];

/// Returns the machine's memory and its use, or `None` if `/proc` cannot be read.
pub(super) fn limit(read: Read<'_>) -> Option<Limit> {
    let info = read("/proc/meminfo")?;
    let total = field(&info, "MemTotal:").filter(|total| *total > 0)?;
    let kibibytes = |name: &str| field(&info, name).unwrap_or(0);
    let reserve = read("/proc/sys/vm/min_free_kbytes").and_then(|it| it.trim().parse::<u64>().ok());
    let listed = UNRECLAIMABLE.into_iter().map(kibibytes).sum::<u64>() + reserve.unwrap_or(0);
    // Either figure alone can refuse writes that fit. The kernel's estimate takes the cache of ZFS for
    // used, and an LXC container sees its own total beside some of its host's lines.
    let held = listed.min(total.saturating_sub(kibibytes("MemAvailable:")));
    // The kernel swaps before it kills.
    let used = held.saturating_sub(kibibytes("SwapFree:"));
    let usage = Usage { limit: total * 1_024, used: Some(used * 1_024) };
    Some(Limit { usage, source: Source::Machine })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_01_a_machine_counts_neither_its_caches_nor_what_it_can_swap() {
        let cases = [
            ("MemAvailable: 500 kB", 400),
            ("MemAvailable: 10 kB", 400),
            ("MemAvailable: 900 kB", 100),
            ("MemAvailable: 500 kB\nSwapFree: 150 kB", 250),
            ("MemAvailable: 500 kB\nSwapFree: 5000 kB", 0),
            ("Hugetlb: 200 kB", 600),
        ];
        for (more, used) in cases {
            let read = |path: &str| match path {
                "/proc/meminfo" => Some(format!(
                    "MemTotal: 1000 kB\nActive: 700 kB\nActive(anon): 100 kB\n\
                     Inactive(anon): 250 kB\nActive(file): 300 kB\nSUnreclaim: 30 kB\n{more}\n"
                )),
                "/proc/sys/vm/min_free_kbytes" => Some("20\n".to_owned()),
                _ => None,
            };
            let usage = limit(&read).expect("a limit").usage;
            assert_eq!(usage, Usage { limit: 1_024_000, used: Some(used * 1_024) }, "{more}");
        }
    }
}
