//! Finds the memory limit that is closest to being reached (MEM-01).

use mosaik_host::internal::{fs, simulation};
use mosaik_proto::internal::admission::Usage;

use super::{
    cgroup::{Cgroup, field},
    limit::{Limit, Source},
};

/// The sources of a node's memory limits. The default has none.
#[derive(Debug, Default)]
pub struct Probe {
    /// The limit that the program has set for its process.
    setting: Option<u64>,
    /// False in a simulation, which must not see the real host.
    is_real: bool,
    cgroup: Option<Cgroup>,
}

impl Probe {
    /// Finds the limits, and logs the one that applies. A `setting` of `u64::MAX` turns off all limits.
    pub fn new(setting: Option<u64>, has_virtual_time: bool) -> Self {
        if setting == Some(u64::MAX) {
            tracing::info!("the memory limit is turned off");
            return Self::default();
        }
        let is_simulated = has_virtual_time || simulation::current().is_some();
        let is_real = !is_simulated && cfg!(target_os = "linux");
        let cgroup = is_real.then(|| Cgroup::find(&read)).flatten();
        let probe = Self { setting, is_real, cgroup };
        if let Some(Limit { usage, source }) = probe.closest() {
            let mebibytes = usage.limit >> 20;
            tracing::info!(
                bytes = usage.limit,
                "the memory limit is {mebibytes} MiB, from {source}"
            );
        } else if !is_simulated {
            tracing::info!("no memory limit is set, and no visible cgroup has one");
        }
        probe
    }

    pub(super) fn read(&self) -> Option<Usage> {
        self.closest().map(|limit| limit.usage)
    }

    fn closest(&self) -> Option<Limit> {
        let usage = |limit| Usage { limit, used: self.is_real.then(resident).flatten() };
        let own = self.setting.map(|limit| Limit { usage: usage(limit), source: Source::Setting });
        let cgroups = self.cgroup.iter().flat_map(|cgroup| cgroup.limits(&read));
        let free =
            |Limit { usage, .. }: &Limit| usage.limit.saturating_sub(usage.used.unwrap_or(0));
        cgroups.chain(own).min_by_key(free)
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
