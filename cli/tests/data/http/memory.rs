//! One request does not take a member past its memory limit (MEM-31).

use std::fs;

use super::client::Server;
use crate::host::Host;

const LIMIT_KIB: u64 = 48 << 10;

/// Returns the peak of a process's memory, without the mapped files that it has now.
fn peak_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a running process");
    let size = |field: &str| -> u64 {
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("a field");
        line.trim_end_matches("kB").trim().parse().expect("a number")
    };
    size("VmHWM:") - size("RssFile:")
}

/// Sends ever smaller batches, until one is not refused for good. Each goes to a new member, because
/// the memory that a refused one has left with the allocator can make a member too full for a while.
fn largest_batch_fits(kind: &str, operation: &str, start: &str, element: fn(usize) -> String) {
    let mut count = 200_000;
    loop {
        let host = Host::new();
        let options = format!("--memory-limit {LIMIT_KIB}KiB --http 0 --token-file http.token");
        let server = Server::of(&host, host.spawn(&format!("serve data {options}")));
        server.post("_names/create", format!(r#"{{"name":"data","kind":"{kind}"}}"#)).ok();
        let elements = Vec::from_iter((0..count).map(element)).join(",");
        let response =
            server.post(&format!("data/{operation}"), format!("{{{start}:[{elements}]}}"));
        let peak = peak_kib(server.running.pid());
        assert!(count > 10_000 && peak <= LIMIT_KIB, "{count} of a {kind} took {peak} KiB");
        if response.status != 413 {
            response.ok();
            return;
        }
        count = count * 4 / 5;
    }
}

#[test]
fn mem_31_the_largest_batch_that_a_member_accepts_stays_within_its_limit() {
    let zero = |_| "0".into();
    let entry = |key| format!(r#"{{"key":"{key}","value":0}}"#);
    largest_batch_fits("log", "append", r#""values""#, zero);
    largest_batch_fits("queue", "push", r#""delay_ms":600000,"values""#, zero);
    largest_batch_fits("map", "put", r#""entries""#, entry);
    largest_batch_fits("map", "put", r#""ttl_ms":600000,"entries""#, entry);
}
