//! A group that has lost all its copies starts again without repeating an index (GRP-146).

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    GroupKey,
    collections::{Change, Lock, Log, LogError, Map, Store},
    driver::Network,
};
use mosaik_sim::{Cluster, HostId, Role};
use mosaik_testkit::soon;

use crate::common::{
    counter,
    simulated_nodes::{Nodes as _, modelled},
};

/// Starts a node that keeps its groups in memory. The rule does not depend on autopilot.
fn start() -> (Cluster, HostId, Network) {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Client, |builder| builder.without_autopilot());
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
fn grp_146_versions_and_tokens_rise_and_watches_are_reset() {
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

#[test]
fn grp_146_an_own_state_machine_counts_from_the_time_on_a_node_that_may_meet_other_hosts() {
    let (mut cluster, _, network) = start();
    let group = counter::join(&network, GroupKey::random());
    assert!(cluster.wait(group.execute(1)).expect("committed").0 > 1 << 50);
}

#[tokio::test]
async fn grp_146_on_one_host_only_an_own_state_machine_counts_from_one() -> anyhow::Result<()> {
    for is_requested in [false, true] {
        let builder = mosaik::Network::builder(mosaik::NetworkId::random());
        let builder = if is_requested { builder.with_autopilot() } else { builder };
        let network = builder.build().await?;
        let first = soon(counter::join(&network, GroupKey::random()).execute(1)).await?;
        assert_eq!(first == 1, !is_requested, "{first}");
        let version = soon(Map::<u8, u8>::new(&network, "map").insert(1, 1)).await?;
        assert!(version.0.0 > 1 << 50);
        let version = soon(<Store>::new(&network, "store").map("map").insert(1_u8, 1_u8)).await?;
        assert!(version.0.0 > 1 << 50);
        let token = network.groups().singleton(GroupKey::random(), async |token| token);
        assert!(soon(token).await.is_some_and(|token| token > 1_u64 << 50));
    }
    Ok(())
}
