//! Describes this process in a store's lock file, for the error messages of other processes.

use std::env;

use mosaik_os::internal::{fs, process, simulation};

/// Returns a line with this process's id and, if it is known, the host name.
pub(super) fn me() -> String {
    let process = process::id();
    match host() {
        Some(host) => format!("process {process} on {host}\n"),
        None => format!("process {process}\n"),
    }
}

fn host() -> Option<String> {
    if let Some(system) = simulation::current() {
        return Some(system.host_name());
    }
    let said = fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let said = said.or_else(|| fs::read_to_string("/etc/hostname").ok());
    let said = said.or_else(|| env::var("HOSTNAME").or_else(|_| env::var("COMPUTERNAME")).ok());
    said.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty())
}
