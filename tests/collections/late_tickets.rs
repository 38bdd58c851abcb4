//! Collections on nodes whose tickets arrive late.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Map},
    driver::Network,
    groups::{Blocked, SyncError},
    tickets::Zone,
};
use mosaik_sim::{Cluster, Role};

use crate::common::{
    Pass,
    simulated_nodes::{Nodes, modelled},
};

/// Longer than any wait before a bootstrap.
const DELAY: Duration = Duration::from_secs(10);

fn pass() -> Pass {
    Pass::new("zone.late")
}

fn open(network: &Network, founders: usize) -> Map<u32, u32> {
    let config = CollectionConfig::default().in_zone(&Zone::new("research", pass()));
    let config = if founders > 1 { config.with_founders(founders) } else { config };
    Map::new_with_config(network, "results", config)
}

#[test]
fn grp_56_a_node_outside_the_zone_starts_no_second_cluster() {
    for founders in [1, 2] {
        let mut nodes = modelled(1);
        let members = nodes.connected::<2>();
        pass().grant(&members);
        let maps = members.each_ref().map(|member| open(member, founders));
        nodes.wait_until(|| maps.iter().all(Map::is_online));
        nodes.wait(maps[0].insert(1, 1)).expect("committed");

        let host = nodes.add_node(Role::Server, |builder| builder);
        let late = nodes.start(host);
        let map = open(&late, founders);
        nodes.pass(DELAY);
        assert_eq!(nodes.wait(map.sync()), Err(SyncError::Unavailable(Blocked::OutsideZone)));
        assert!(late.readiness().is_err());
        let mut write = Box::pin(map.insert(2, 2));
        nodes.assert_pending(DELAY, &mut write);

        pass().grant([&late]);
        nodes.wait(write).expect("committed");
        nodes.wait(maps[0].sync()).expect("a quorum");
        assert_eq!((map.get(&1), maps[0].get(&2)), (Some(1), Some(2)));
    }
}

#[test]
fn grp_56_nodes_that_all_start_without_tickets_form_one_cluster() {
    let mut nodes = modelled(2);
    let members = nodes.connected::<3>();
    let maps = members.each_ref().map(|member| open(member, 1));
    let writes: Vec<_> = (0..).zip(&maps).map(|(key, map)| map.insert(key, key)).collect();
    for member in &members {
        nodes.pass(DELAY / 2);
        pass().grant([member]);
    }
    for write in writes {
        nodes.wait(write).expect("committed");
    }
    nodes.wait_until(|| maps.iter().all(|map| map.len() == 3));
}

#[test]
fn grp_56_a_lone_node_needs_no_ticket_until_it_meets_a_peer() {
    let mut nodes = modelled(3);
    let lone = nodes.start_node(|builder| builder).network;
    let map = open(&lone, 1);
    nodes.wait(map.when().online());
    nodes.wait(map.sync()).expect("it leads");

    let peer = nodes.start_node(|builder| builder).network;
    nodes.wait(peer.discovery().sync_with(lone.local().addr())).expect("connected");
    nodes.wait_until(|| map.admin().status().blocked == Some(Blocked::OutsideZone));
    pass().grant([&lone]);
    nodes.wait(map.insert(1, 1)).expect("committed");
}

#[test]
fn grp_56_a_partition_that_holds_back_the_ticket_causes_no_empty_read() {
    let mut nodes = modelled(4);
    let members = nodes.connected::<2>();
    pass().grant(&members);
    let maps = members.each_ref().map(|member| open(member, 2));
    nodes.wait_until(|| maps.iter().all(Map::is_online));
    nodes.wait(maps[0].insert(1, 1)).expect("committed");
    let late = nodes.start_node(|builder| builder);
    let map = open(&late.network, 2);
    nodes.pass(DELAY);

    let heal = nodes.isolate(late.host);
    pass().grant([&late.network]);
    nodes.pass(DELAY);
    assert_eq!(nodes.wait(map.sync()), Err(SyncError::Unavailable(Blocked::Founders)));
    nodes.world().inject(heal);
    nodes.wait_until(|| map.try_get(&1) == Ok(Some(1)));
}

#[test]
fn grp_91_an_empty_member_waits_for_the_ticket_of_the_node_with_the_data() {
    let mut nodes = modelled(5);
    let host = nodes.add_node(Role::Server, |builder| builder);
    let stored = open(&nodes.start(host), 1);
    nodes.wait(stored.insert(1, 1)).expect("a lone node needs no ticket");
    nodes.stop(host);

    let restarted = nodes.start(host);
    let _stored = open(&restarted, 1);
    let member = nodes.start_node(|builder| builder).network;
    pass().grant([&member]);
    let map = open(&member, 1);
    // This is longer than the wait for a closed store.
    nodes.assert_pending(8 * DELAY, map.when().online());
    assert!(matches!(map.admin().status().blocked, Some(Blocked::AwaitingStores { .. })));

    pass().grant([&restarted]);
    nodes.wait(map.when().online());
    assert_eq!(map.get(&1), Some(1));
}

#[test]
fn grp_91_the_wait_for_a_ticket_ends() {
    let mut nodes = modelled(5);
    let host = nodes.add_node(Role::Server, |builder| builder);
    let outsider = open(&nodes.start(host), 1);
    nodes.wait(outsider.insert(1, 1)).expect("a lone node needs no ticket");
    let member = nodes.start_node(|builder| builder).network;
    pass().grant([&member]);
    let map = open(&member, 1);
    nodes.assert_pending(55 * DELAY, map.when().online());
    assert!(nodes.within(10 * DELAY, map.when().online()).is_some());
}

fn member_pass() -> Pass {
    Pass::new("member.late")
}

/// Opens a collection that requires a ticket of its own.
fn open_limited(network: &Network, is_in_zone: bool) -> Map<u32, u32> {
    let config = CollectionConfig::default().require_ticket(member_pass());
    let config = if is_in_zone { config.in_zone(&Zone::new("research", pass())) } else { config };
    Map::new_with_config(network, "results", config)
}

/// Starts a node that stores the collection of `open_limited`, but has not opened it.
fn start_holder(nodes: &mut Cluster, is_in_zone: bool) -> Network {
    let host = nodes.add_node(Role::Server, |builder| builder);
    let stored = open_limited(&nodes.start(host), is_in_zone);
    nodes.wait(stored.insert(1, 1)).expect("a lone node needs no ticket");
    nodes.stop(host);
    nodes.start(host)
}

#[test]
fn grp_91_an_empty_member_waits_for_a_closed_store_whose_node_lacks_a_ticket() {
    for is_in_zone in [false, true] {
        let mut nodes = modelled(7);
        let holder = start_holder(&mut nodes, is_in_zone);
        let member = nodes.start_node(|builder| builder).network;
        pass().grant([&holder, &member]);
        member_pass().grant([&member]);
        let map = open_limited(&member, is_in_zone);
        nodes.assert_pending(3 * DELAY, map.when().online());
        assert!(matches!(map.admin().status().blocked, Some(Blocked::AwaitingStores { .. })));

        member_pass().grant([&holder]);
        let _stored = open_limited(&holder, is_in_zone);
        nodes.wait(map.when().online());
        assert_eq!(map.get(&1), Some(1));
    }
}

#[test]
fn grp_91_peers_without_tickets_share_one_timeout() {
    let mut nodes = modelled(8);
    let [first, second] = [(); 2].map(|()| {
        let host = nodes.add_node(Role::Server, |builder| builder);
        let stored = open_limited(&nodes.start(host), false);
        nodes.wait(stored.insert(1, 1)).expect("a lone node needs no ticket");
        nodes.stop(host);
        host
    });
    let _first = nodes.start(first);
    let member = nodes.start_node(|builder| builder).network;
    member_pass().grant([&member]);
    let map = open_limited(&member, false);
    nodes.assert_pending(4 * DELAY, map.when().online());
    let _second = nodes.start(second);
    nodes.pass(DELAY);
    let blocked = map.admin().status().blocked.clone();
    assert!(matches!(blocked, Some(Blocked::AwaitingStores { peers, .. }) if peers.len() == 2));
    assert!(nodes.within(2 * DELAY, map.when().online()).is_some());
}

#[test]
fn grp_91_a_peer_without_a_ticket_holds_back_no_deletion() {
    let mut nodes = modelled(10);
    let _holder = start_holder(&mut nodes, false);
    let member = nodes.start_node(|builder| builder).network;
    member_pass().grant([&member]);
    let map = open_limited(&member, false);
    nodes.assert_pending(5 * DELAY, map.when().online());
    nodes.wait(map.when().online());
    nodes.wait(map.insert(2, 2)).expect("committed");
    nodes.wait(map.delete()).expect("deleted");
}

#[test]
fn grp_91_the_wait_begins_again_when_the_ticket_arrives() {
    let mut nodes = modelled(11);
    let holder = start_holder(&mut nodes, false);
    let member = nodes.start_node(|builder| builder).network;
    member_pass().grant([&member]);
    let map = open_limited(&member, false);
    nodes.assert_pending(5 * DELAY, map.when().online());
    member_pass().grant([&holder]);
    nodes.assert_pending(5 * DELAY, map.when().online());
    let _stored = open_limited(&holder, false);
    nodes.wait(map.when().online());
    assert_eq!(map.get(&1), Some(1));
}

#[test]
fn grp_91_a_closed_store_in_another_zone_delays_no_member() {
    let mut nodes = modelled(9);
    let _outsider = start_holder(&mut nodes, true);
    let member = nodes.start_node(|builder| builder).network;
    pass().grant([&member]);
    member_pass().grant([&member]);
    let map = open_limited(&member, true);
    assert!(nodes.within(2 * DELAY, map.when().online()).is_some());
}

#[test]
fn grp_91_an_outsider_without_data_delays_no_member() {
    let mut nodes = modelled(6);
    let [member, outsider] = nodes.connected();
    pass().grant([&member]);
    let _outside = open(&outsider, 1);
    let map = open(&member, 1);
    nodes.within(DELAY, map.insert(1, 1)).expect("in time").expect("committed");
}
