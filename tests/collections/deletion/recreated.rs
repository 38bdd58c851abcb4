//! The offsets of a log that is created again after its deletion.

use std::time::Duration;

use mosaik::collections::{Log, LogError};
use mosaik_sim::{Cluster, Fault, HostId};

use super::hosts::{Hosts, add_server, three_servers};
use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

/// Opens the log on these hosts, of which the first bootstraps it, and appends to it.
fn create(hosts: &mut Cluster, on: &[HostId]) -> (Vec<Log<u32>>, u64) {
    let mut logs = Vec::new();
    for host in on {
        logs.push(Log::new(&hosts.node_at(host.0), "events"));
        hosts.pass(2 * SECOND);
    }
    let offset = hosts.wait(logs[0].append(7)).expect("committed");
    (logs, offset)
}

/// Creates and deletes the log on the first three hosts, and returns its last offset.
fn create_and_delete(hosts: &mut Cluster) -> u64 {
    let (logs, offset) = create(hosts, &[0, 1, 2].map(HostId));
    hosts.wait(logs[0].delete()).expect("deleted");
    hosts.pass(SECOND);
    offset
}

#[track_caller]
fn assert_continues_after(hosts: &mut Cluster, on: &[HostId], cursor: u64) {
    let (logs, offset) = create(hosts, on);
    assert!(offset > cursor, "{offset} follows {cursor}");
    let mut entries = logs[0].read_after(Some(cursor));
    assert_eq!(hosts.wait(entries.next()), Some(Err(LogError::Reset)));
}

#[test]
fn grp_131_a_new_host_whose_clock_is_behind_repeats_no_offset() {
    let mut hosts = three_servers(1);
    create_and_delete(&mut hosts);
    // The offsets of the second generation are derived from the clock.
    let cursor = create_and_delete(&mut hosts);
    let new = add_server(&mut hosts);
    hosts.world().inject(Fault::Jump(new, -3_600_000));
    assert_continues_after(&mut hosts, &[new, HostId(0)], cursor);
}

#[test]
fn grp_131_no_offset_repeats_after_all_hosts_were_replaced_and_restarted() {
    let mut hosts = three_servers(2);
    let cursor = create_and_delete(&mut hosts);
    let heir = add_server(&mut hosts);
    hosts.pass(2 * SECOND);
    for at in 0..3 {
        hosts.stop(HostId(at));
    }
    hosts.crash(heir);
    hosts.start(heir);
    let new = [(); 2].map(|()| add_server(&mut hosts));
    hosts.pass(2 * SECOND);
    hosts.stop(heir);
    assert_continues_after(&mut hosts, &new, cursor);
}
