//! Finds the memory limit that is closest to being reached (MEM-01).

use mosaik_os::internal::{fs, simulation};
use mosaik_proto::internal::admission::Usage;

use super::{
    cgroup::{Cgroup, Read, field},
    limit::{Limit, Source},
    machine,
    native::{NATIVE, Native, Reading},
};

/// The sources of a node's memory limits. The default has none.
#[derive(Debug, Default)]
pub struct Probe {
    /// The limit that the program has set for its process.
    setting: Option<u64>,
    /// True on Linux, except in a simulation, which must not see the real host.
    has_proc: bool,
    cgroup: Option<Cgroup>,
    /// What macOS and Windows have instead, except in a simulation.
    native: Option<Native>,
}

impl Probe {
    /// Finds the limits, and logs the one that applies. A `setting` of `u64::MAX` turns off all limits.
    pub fn new(setting: Option<u64>, has_virtual_time: bool) -> Self {
        if setting == Some(u64::MAX) {
            tracing::info!("the memory limit is turned off");
            return Self::default();
        }
        let is_simulated = has_virtual_time || simulation::current().is_some();
        let has_proc = !is_simulated && cfg!(target_os = "linux");
        let cgroup = has_proc.then(|| Cgroup::find(&read)).flatten();
        let probe = Self { setting, has_proc, cgroup, native: NATIVE.filter(|_| !is_simulated) };
        if let Some(Limit { usage, source }) = probe.closest(&read) {
            let mebibytes = usage.limit >> 20;
            tracing::info!(
                bytes = usage.limit,
                "the memory limit is {mebibytes} MiB, from {source}"
            );
        } else if !is_simulated {
            tracing::info!("no memory limit is set, and the machine's memory is unknown");
        }
        probe
    }

    pub(super) fn read(&self) -> Option<Usage> {
        self.closest(&read).map(|limit| limit.usage)
    }

    fn closest(&self, read: Read<'_>) -> Option<Limit> {
        let reading = self.native.and_then(|native| (native.read)());
        let used = || if self.has_proc { resident() } else { reading.map(|it| it.process) };
        let usage = |limit| Usage { limit, used: used() };
        let own = self.setting.map(|limit| Limit { usage: usage(limit), source: Source::Setting });
        let cgroups = self.cgroup.iter().flat_map(|cgroup| cgroup.limits(read));
        let limits = Vec::from_iter(cgroups.chain(own));
        // A lower limit means that the operator has divided the machine among its processes.
        let is_lowest =
            |machine: &Limit| limits.iter().all(|it| it.usage.limit > machine.usage.limit);
        let machine =
            if self.has_proc { machine::limit(read) } else { reading.and_then(Reading::machine) };
        let machine = machine.filter(is_lowest);
        let free =
            |Limit { usage, .. }: &Limit| usage.limit.saturating_sub(usage.used.unwrap_or(0));
        limits.into_iter().chain(machine).min_by_key(free)
    }
}

/// Returns the resident memory of this process, without the files that it has mapped.
fn resident() -> Option<u64> {
    let status = read("/proc/self/status")?;
    Some((field(&status, "RssAnon:")? + field(&status, "RssShmem:")?) * 1_024)
}

/// The names of programs and mount points need not be UTF-8.
fn read(path: &str) -> Option<String> {
    fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: u64 = 1 << 30;

    /// Returns the limit on a machine of 1 GiB, in a cgroup with this `memory.max`.
    fn limit(setting: Option<u64>, max: &str) -> Option<u64> {
        let files = [
            ("/proc/meminfo", "MemTotal: 1048576 kB\n"),
            ("/proc/self/mountinfo", "30 25 0:26 / /cg rw - cgroup2 cgroup2 rw"),
            ("/proc/self/cgroup", "0::/\n"),
            ("/cg/memory.max", max),
            ("/cg/memory.stat", "inactive_anon 0\nactive_anon 0\nunevictable 0\n"),
        ];
        let read = |path: &str| Some(files.iter().find(|file| file.0 == path)?.1.to_owned());
        let probe = Probe { setting, has_proc: true, cgroup: Cgroup::find(&read), native: None };
        probe.closest(&read).map(|limit| limit.usage.limit)
    }

    #[test]
    fn mem_01_the_machine_is_the_limit_unless_another_is_lower() {
        assert_eq!(limit(None, "max"), Some(MACHINE));
        assert_eq!(limit(Some(1 << 50), "2000000000"), Some(MACHINE));
        assert_eq!(limit(None, "4000"), Some(4_000));
        assert_eq!(limit(Some(4_000), "max"), Some(4_000));
    }

    #[test]
    fn mem_01_without_proc_the_system_calls_give_the_use_and_the_machine() {
        let usage = |setting: Option<u64>, read: fn() -> Option<Reading>| {
            let native = Some(Native { read, trim: || () });
            Probe { setting, native, ..Probe::default() }.read().map(|it| (it.limit, it.used))
        };
        let works = || Some(Reading { process: 700, total: MACHINE, commit: None });
        assert_eq!(usage(None, works), Some((MACHINE, Some(700))));
        assert_eq!(usage(Some(1 << 50), works), Some((MACHINE, Some(700))));
        assert_eq!(usage(Some(4_000), works), Some((4_000, Some(700))));
        assert_eq!(usage(Some(4_000), || None), Some((4_000, None)));
        assert_eq!(usage(None, || None), None);
    }

    #[test]
    fn mem_01_the_machine_is_no_limit_in_a_simulation_or_if_limits_are_off() {
        assert_eq!(Probe::new(None, true).read(), None);
        assert_eq!(Probe::new(Some(u64::MAX), false).read(), None);
    }
}
