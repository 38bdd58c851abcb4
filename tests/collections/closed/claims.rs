//! Which closed stores a new group waits for, and how an operator withdraws one (GRP-166, GRP-167).

use std::time::Duration;

use mosaik::{
    collections::Map,
    groups::{Blocked, GroupKey},
};
use mosaik_sim::{HostId, Role};

use super::hosts::{Command, Numbers, SETTLE, Site};
use crate::common::simulated_nodes::Nodes as _;

/// Longer than every timeout of a group.
const LONG: Duration = Duration::from_secs(150);
const SOON: Duration = Duration::from_secs(15);

#[track_caller]
fn assert_waits(site: &mut Site, map: &Numbers) {
    site.cluster.assert_pending(LONG, map.when().online());
    let blocked = map.admin().status().blocked.clone();
    assert!(matches!(blocked, Some(Blocked::AwaitingStores { timeout: None, .. })), "{blocked:?}");
}

#[track_caller]
fn assert_starts_empty(site: &mut Site, map: &Numbers) {
    let is_online = site.cluster.within(SOON, map.when().online()).is_some();
    assert!(is_online, "{:?}", map.admin().status().blocked);
    assert_eq!(map.get(&1), None);
}

/// Starts a host without founders, and opens the map there.
fn add(site: &mut Site, role: Role) -> (HostId, Numbers) {
    let host = site.cluster.add_node(role, |builder| builder);
    (host, Map::new(&site.cluster.start(host), "stock"))
}

#[test]
fn grp_167_each_host_withdraws_only_its_own_claim_whether_it_runs_or_not() {
    let mut site = Site::new(1);
    let maps = site.filled("stock");
    site.close(maps);
    site.cluster.stop(HostId(0));
    site.cluster.pass(SETTLE);
    let (_, new) = add(&mut site, Role::Client);
    assert_waits(&mut site, &new);
    for host in [1, 2] {
        site.expect(host, Command::Forget("stock"), 0, &[]);
    }
    assert_waits(&mut site, &new);
    site.expect(0, Command::Forget("stock"), 0, &[]);
    site.cluster.start(HostId(0));
    assert_starts_empty(&mut site, &new);
}

#[test]
fn grp_166_a_readers_copy_delays_no_group_whether_it_is_open_closed_or_away() {
    for (reopens, stays) in [(true, true), (false, true), (false, false)] {
        let mut site = Site::new(1);
        let (writer, stock) = add(&mut site, Role::Client);
        site.cluster.wait(stock.insert(1, 100)).expect("committed");
        let copy = Numbers::reader(&site.node(0), "stock");
        site.cluster.wait_until(|| copy.try_get(&1) == Ok(Some(100)));
        site.cluster.pass(SETTLE);
        site.cluster.stop(writer);
        site.restart(0);
        let _copy = reopens.then(|| Numbers::reader(&site.node(0), "stock"));
        site.cluster.pass(SETTLE);
        if !stays {
            site.cluster.crash(HostId(0));
        }
        let (_, new) = add(&mut site, Role::Server);
        assert_starts_empty(&mut site, &new);
    }
}

#[test]
fn grp_166_the_log_of_a_finished_singleton_delays_no_later_run() {
    let mut site = Site::new(1);
    let key = GroupKey::from_secret("import");
    let server = site.cluster.add_node(Role::Server, |builder| builder);
    let run = |network: mosaik::driver::Network| async move {
        network.groups().singleton(key, async |token| token).await
    };
    let network = site.cluster.start(server);
    let first = site.cluster.wait(run(network)).expect("it has run");
    site.cluster.pass(SETTLE);
    site.cluster.stop(server);
    site.cluster.start(server);
    site.cluster.pass(SETTLE);
    let worker = site.cluster.add_node(Role::Client, |builder| builder);
    let network = site.cluster.start(worker);
    assert!(site.cluster.within(SOON, run(network)).flatten() > Some(first));
}
