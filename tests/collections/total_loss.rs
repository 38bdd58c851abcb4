//! With autopilot, a group that has lost all its copies starts again without repeating an index (GRP-146).

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    collections::{Change, Lock, Log, LogError, Map, Store},
    driver::Network,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::{Nodes as _, modelled};

/// Starts a node that keeps its groups in memory.
fn start() -> (Cluster, HostId, Network) {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Client, |builder| builder.with_autopilot());
    let network = cluster.start(host);
    (cluster, host, network)
}

fn restart(cluster: &mut Cluster, host: HostId) -> Network {
    cluster.crash(host);
    cluster.pass(Duration::from_secs(1));
    cluster.start(host)
}

fn check_log(open: fn(&mut Cluster, &Network) -> Log<u32>) {
    let (mut cluster, host, mut network) = start();
    let mut cursor = None;
    for count in [5, 8, 11] {
        let log = open(&mut cluster, &network);
        cluster.wait(log.when().online());
        let offsets = cluster.wait(log.extend(0..count)).expect("committed");
        assert!(Some(offsets.start) > cursor && offsets.end < 1 << 53, "{offsets:?}");
        let mut entries = log.read_after(cursor);
        if cursor.is_some() {
            assert_eq!(cluster.wait(entries.next()), Some(Err(LogError::Reset)));
        }
        assert_eq!(cluster.wait(entries.next()), Some(Ok((offsets.start, 0))));
        cursor = Some(offsets.end - 1);
        network = restart(&mut cluster, host);
    }
}

#[test]
fn grp_146_a_log_resets_the_cursor_of_its_lost_predecessor() {
    check_log(|_, network| Log::new(network, "events"));
    check_log(|cluster, network| {
        cluster.wait(<Store>::new(network, "shop").log("events")).expect("opened")
    });
    check_log(|cluster, network| {
        let store = <Store>::new(network, "shop");
        cluster.wait(store.when().online());
        cluster.wait(store.counter("starts").add(1)).expect("committed");
        cluster.wait(store.log("events")).expect("opened")
    });
}

#[test]
fn grp_146_with_autopilot_versions_and_tokens_rise_and_watches_are_reset() {
    let (mut cluster, host, mut network) = start();
    let (mut version, mut token) = (None, 0);
    for _ in 0..2 {
        let (map, lock) = (Map::<u8, u8>::new(&network, "map"), Lock::new(&network, "lock"));
        cluster.wait(map.when().online());
        let (mut from_empty, updated) = (map.changes(), map.when().updated());
        let first = cluster.wait(map.insert(1, 1)).expect("committed");
        assert_eq!(cluster.wait(updated), first);
        let change = cluster.wait(from_empty.next());
        assert!(matches!(change, Some(Change::Inserted { key: 1, .. })), "{change:?}");
        cluster.wait(map.insert(2, 2)).expect("committed");
        if let Some(lost) = version.replace(first) {
            assert!(first > lost);
            let change = cluster.wait(map.changes_since(lost).next());
            assert!(matches!(change, Some(Change::Reset { .. })), "{change:?}");
        }
        cluster.wait(lock.when().online());
        let next = cluster.wait(lock.lock()).expect("locked").token();
        assert!(next > token && next < 1 << 53, "{next} follows {token}");
        token = next;
        network = restart(&mut cluster, host);
    }
}
