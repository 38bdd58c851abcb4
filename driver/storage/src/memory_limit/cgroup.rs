//! Reads the memory limits of this process's Linux cgroup and of its ancestors.
//!
//! A cgroup's own figure for its use includes the page cache and the kernel's caches, which fill any
//! limit and are given up on demand. Only anonymous, shared and locked memory is counted here.

use mosaik_proto::internal::admission::Usage;

use super::limit::{Limit, Source};

/// Version 1 writes a number near the maximum for a limit that is not set.
const UNLIMITED: u64 = 1 << 60;

/// Returns the content of a file.
pub(super) type Read<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The hierarchy that has the memory controller.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cgroup {
    version: Version,
    /// Where the hierarchy is mounted, and the path of the cgroup that appears there.
    mount: String,
    root: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Version {
    One,
    Two,
}

impl Cgroup {
    pub(super) fn find(read: Read<'_>) -> Option<Self> {
        let mounts = read("/proc/self/mountinfo")?;
        let found = mounts.lines().rev().filter_map(Self::mounted_at);
        // The host's hierarchy, mounted into a cgroup namespace, does not show the path to this process.
        let usable = found.filter(|cgroup| !cgroup.root.starts_with("/.."));
        // A host with both versions has the controller in the first, and a later mount hides an earlier.
        usable.min_by_key(|cgroup| cgroup.version)
    }

    fn mounted_at(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let version = match file_system.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup", _, options] if has_memory(options) => Version::One,
            ["cgroup2", ..] => Version::Two,
            _ => return None,
        };
        let unescape = |path: &str| path.replace("\\040", " ").replace("\\134", "\\");
        let mut paths = mount.split(' ').skip(3).map(unescape);
        Some(Self { version, root: paths.next()?, mount: paths.next()? })
    }

    /// Returns each limit with its use. They are read afresh, because a running process can be moved or
    /// resized.
    pub(super) fn limits(&self, read: Read<'_>) -> Vec<Limit> {
        let dirs = self.directories(read);
        let mut limits = match self.version {
            Version::One => limits_v1(&dirs, read),
            Version::Two => dirs.iter().filter_map(|dir| limit_v2(dir, read)).collect(),
        };
        if !limits.is_empty() {
            // The kernel swaps before it kills.
            let swap = self.free_swap(&dirs, read);
            for Limit { usage, .. } in &mut limits {
                usage.used = usage.used.map(|used| used.saturating_sub(swap));
            }
        }
        limits
    }

    /// Returns the directories of this process's cgroup and of the ancestors that it can see.
    fn directories(&self, read: Read<'_>) -> Vec<String> {
        let cgroups = read("/proc/self/cgroup").unwrap_or_default();
        let path = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let is_ours = match self.version {
                Version::One => has_memory(controllers),
                Version::Two => controllers.is_empty(),
            };
            is_ours.then_some(path)
        });
        let below = path.and_then(|path| path.strip_prefix(self.root.trim_end_matches('/')));
        let Some(below) = below.filter(|path| !path.starts_with("/..")) else { return Vec::new() };
        let own = Some(below.trim_end_matches('/'));
        let paths = std::iter::successors(own, |path| Some(path.rsplit_once('/')?.0));
        paths.map(|path| format!("{}{path}", self.mount)).collect()
    }

    fn free_swap(&self, dirs: &[String], read: Read<'_>) -> u64 {
        let host = read("/proc/meminfo").and_then(|text| field(&text, "SwapFree:")).unwrap_or(0);
        // Version 2 follows the host's setting, and at zero kills at a limit without swapping.
        let never_swaps = || read("/proc/sys/vm/swappiness").is_some_and(|it| it.trim() == "0");
        if host == 0 || (self.version == Version::Two && never_swaps()) {
            return 0;
        }
        let allowed = dirs.iter().filter_map(|dir| {
            let number = |name| number(dir, name, read);
            match self.version {
                Version::One if dirs.first() == Some(dir) && number("swappiness") == Some(0) => {
                    Some(0)
                }
                Version::One => {
                    let swap = |name| number(name).filter(|bytes| *bytes < UNLIMITED);
                    let allowed =
                        swap("memsw.limit_in_bytes")?.checked_sub(swap("limit_in_bytes")?);
                    let used = field(&read(&format!("{dir}/memory.stat"))?, "total_swap")?;
                    Some(allowed?.saturating_sub(used))
                }
                Version::Two => {
                    let allowed = ["swap.high", "swap.max"].into_iter().filter_map(number).min()?;
                    Some(allowed.saturating_sub(number("swap.current")?))
                }
            }
        });
        allowed.fold(host * 1_024, u64::min)
    }
}

fn limits_v1(dirs: &[String], read: Read<'_>) -> Vec<Limit> {
    // Each cgroup has the lowest limit of its ancestors too, also of those that cannot be seen.
    let limit = |dir: &String| {
        let stat = read(&format!("{dir}/memory.stat"))?;
        let limit = field(&stat, "hierarchical_memory_limit").filter(|it| *it < UNLIMITED)?;
        let usage = Usage { limit, used: unreclaimable(&stat, "total_") };
        Some(Limit { usage, source: Source::CgroupV1(dir.clone()) })
    };
    dirs.iter().map_while(limit).collect()
}

/// Above `memory.high` the kernel throttles a process until it no longer responds, and never kills it.
fn limit_v2(dir: &str, read: Read<'_>) -> Option<Limit> {
    let named = |name| Some((number(dir, name, read)?, name));
    let (limit, name) = ["high", "max"].into_iter().filter_map(named).min()?;
    let used = unreclaimable(&read(&format!("{dir}/memory.stat"))?, "");
    let source = Source::CgroupV2(format!("{dir}/memory.{name}"));
    Some(Limit { usage: Usage { limit, used }, source })
}

/// The lists of the kernel leave out the pages that an allocator has freed lazily.
fn unreclaimable(stat: &str, prefix: &str) -> Option<u64> {
    let lists = ["active_anon", "inactive_anon", "unevictable"];
    lists.iter().map(|list| field(stat, &format!("{prefix}{list}"))).sum()
}

fn has_memory(list: &str) -> bool {
    list.split(',').any(|name| name == "memory")
}

/// Reads a file of the memory controller that has one number.
fn number(dir: &str, name: &str, read: Read<'_>) -> Option<u64> {
    read(&format!("{dir}/memory.{name}"))?.trim().parse().ok()
}

/// Returns the number in the line that begins with the word `name`.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == name).then(|| words.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    /// Returns each limit and its use on a host with these files.
    fn limits(files: &[(&str, &str)]) -> Vec<(u64, u64)> {
        let read = |path: &str| Some(files.iter().find(|file| file.0 == path)?.1.to_owned());
        let limits = Cgroup::find(&read).map(|cgroup| cgroup.limits(&read)).unwrap_or_default();
        limits
            .iter()
            .map(|Limit { usage, .. }| (usage.limit, usage.used.expect("it is listed")))
            .collect()
    }

    #[test]
    fn mem_01_version_2_has_the_limits_of_ancestors_without_the_page_cache() {
        let stat = |anon| {
            format!(
                "anon 999\ninactive_anon {anon}\nactive_anon 2\nactive_file 500\nunevictable 1\n"
            )
        };
        let files = [
            ("/proc/self/mountinfo", V2),
            ("/proc/self/cgroup", "0::/a/b/c\n"),
            ("/cg/a/b/c/memory.max", "900\n"),
            ("/cg/a/b/c/memory.stat", &stat(10)),
            ("/cg/a/b/memory.max", "max\n"),
            ("/cg/a/memory.max", "1000\n"),
            ("/cg/a/memory.stat", &stat(400)),
        ];
        assert_eq!(limits(&files), [(900, 13), (1_000, 403)]);
    }

    #[test]
    fn mem_01_version_2_has_the_lower_of_high_and_max() {
        let cases =
            [("300", "max", 300), ("300", "400", 300), ("500", "400", 400), ("max", "400", 400)];
        for (high, max, limit) in cases {
            let files = [
                ("/proc/self/mountinfo", V2),
                ("/proc/self/cgroup", "0::/a/b\n"),
                ("/cg/a/memory.high", high),
                ("/cg/a/memory.max", max),
                ("/cg/a/memory.stat", "inactive_anon 7\nactive_anon 0\nunevictable 0\n"),
            ];
            assert_eq!(limits(&files), [(limit, 7)]);
        }
    }

    #[test]
    fn mem_01_a_container_counts_the_swap_that_it_may_use() {
        let cases =
            [("0", "60", 3_000), ("1500", "60", 2_000), ("max", "1", 952), ("max", "0\n", 3_000)];
        for (allowed, swappiness, used) in cases {
            let files = [
                ("/proc/self/mountinfo", V2),
                ("/proc/self/cgroup", "0::/\n"),
                ("/proc/meminfo", "SwapTotal:  8 kB\nSwapFree:   2 kB\n"),
                ("/proc/sys/vm/swappiness", swappiness),
                ("/cg/memory.max", "4000\n"),
                ("/cg/memory.stat", "inactive_anon 3000\nactive_anon 0\nunevictable 0\n"),
                ("/cg/memory.swap.max", allowed),
                ("/cg/memory.swap.current", "500\n"),
            ];
            assert_eq!(limits(&files), [(4_000, used)]);
        }
    }

    #[test]
    fn mem_01_version_1_is_found_beside_version_2_and_below_a_mounted_cgroup() {
        let mounts = format!("40 36 0:36 /docker/x /m rw - cgroup cgroup rw,memory\n{V2}\n");
        for (limit, expected) in [(700, vec![(700, 30)]), (u64::MAX / 2 - 4_095, Vec::new())] {
            let stat = format!(
                "active_anon 1\nhierarchical_memory_limit {limit}\ntotal_cache 600\n\
                 total_inactive_anon 10\ntotal_active_anon 20\ntotal_unevictable 0\n"
            );
            let files = [
                ("/proc/self/mountinfo", &*mounts),
                ("/proc/self/cgroup", "5:cpu,cpuacct:/y\n4:memory:/docker/x\n0::/\n"),
                ("/m/memory.stat", &stat),
            ];
            assert_eq!(limits(&files), expected);
        }
    }

    #[test]
    fn mem_01_a_container_that_also_mounts_the_hierarchy_of_its_host_has_its_limit() {
        let mounts = format!("{V2}\n31 25 0:26 /../.. /host/cg ro - cgroup2 cgroup2 rw\n");
        let files = [
            ("/proc/self/mountinfo", &*mounts),
            ("/proc/self/cgroup", "0::/\n"),
            ("/cg/memory.max", "4000\n"),
            ("/cg/memory.stat", "inactive_anon 3000\nactive_anon 0\nunevictable 0\n"),
        ];
        assert_eq!(limits(&files), [(4_000, 3_000)]);
    }

    #[test]
    fn a_host_without_cgroups_has_no_limit() {
        assert_eq!(limits(&[]), []);
        assert_eq!(limits(&[("/proc/self/mountinfo", V2), ("/cg/memory.max", "5")]), []);
    }
}
