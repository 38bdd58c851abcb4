//! The manual's steps from a plain type to `Cbor`.

pub(super) mod recipe;

use std::time::Duration;

use futures::future::try_join_all;
use mosaik::{Cbor, collections::Map};
use mosaik_sim::{Cluster, HostId, Role};

use self::recipe::{Item, Maps, migrate};
use crate::common::simulated_nodes::{Nodes, modelled};

const ENTRIES: u32 = 30;

mod v2 {
    #[derive(Clone, serde::Serialize, serde::Deserialize)]
    pub(super) struct Item {
        pub(super) cents: u64,
        pub(super) count: u32,
        #[serde(default)]
        pub(super) origin: Option<String>,
    }
}

/// Returns three stopped hosts that have the plain map.
fn hosts_with_plain_items(nodes: &mut Cluster) -> [HostId; 3] {
    let hosts = [(); 3].map(|()| nodes.add_node(Role::Server, |builder| builder.with_founders(2)));
    let maps = hosts.map(|host| Map::<String, Item>::new(&nodes.start(host), "stock"));
    nodes.wait_until(|| maps.iter().all(Map::is_online));
    let entries = (0..ENTRIES).map(|count| (count.to_string(), Item { cents: 60, count }));
    nodes.wait(maps[0].extend(entries)).expect("committed");
    nodes.wait(maps[0].admin().redundant());
    for host in hosts {
        nodes.stop(host);
    }
    hosts
}

fn migrate_all(nodes: &mut Cluster, hosts: [HostId; 3]) -> Vec<Maps> {
    let networks = hosts.map(|host| nodes.start(host));
    let runs = (0..).zip(&networks).map(|(position, network)| migrate(network, position == 0));
    nodes.wait(try_join_all(runs)).expect("migrated")
}

#[test]
fn the_guide_has_the_program_that_is_tested() {
    let (_, program) = include_str!("migration/recipe.rs").split_once("\n\n").expect("a header");
    let guide = include_str!("../../docs/guides/changing-types.md");
    assert!(guide.contains(&program.replace("pub(crate) ", "")));
}

#[test]
fn a_migrated_map_gains_a_field_in_a_rolling_deployment() {
    let mut nodes = modelled(1);
    let hosts = hosts_with_plain_items(&mut nodes);
    let maps = migrate_all(&mut nodes, hosts);
    assert!(maps.iter().all(|(_, new)| new.len() == ENTRIES as usize));
    for host in hosts {
        nodes.stop(host);
    }
    let maps = hosts.map(|host| Map::<String, Cbor<Item>>::new(&nodes.start(host), "stock-v2"));

    let mut upgraded = Vec::new();
    for (host, previous) in hosts.into_iter().zip(&maps) {
        nodes.wait(previous.admin().redundant());
        nodes.stop(host);
        let network = nodes.start(host);
        let map = Map::<String, Cbor<v2::Item>>::new(&network, "stock-v2");
        nodes.wait_until(|| network.readiness().is_ok());
        let item = map.get("7").expect("migrated");
        assert_eq!((item.cents, item.count, &item.origin), (60, 7, &None));
        upgraded.push(map);
    }
}

#[test]
fn it_is_repeated_after_a_crash_and_undoes_no_later_write() {
    interrupt_and_repeat(Cluster::crash);
}

#[test]
fn it_is_repeated_after_a_stop() {
    interrupt_and_repeat(Cluster::stop);
}

fn interrupt_and_repeat(interrupt: fn(&mut Cluster, HostId)) {
    let mut nodes = modelled(2);
    let hosts = hosts_with_plain_items(&mut nodes);
    let networks = hosts.map(|host| nodes.start(host));
    let runs = (0..).zip(&networks).map(|(position, network)| migrate(network, position == 0));
    let mut runs = Box::pin(try_join_all(runs));
    nodes.assert_pending(Duration::from_millis(1), &mut runs);
    let copied = Map::<String, Cbor<Item>>::new(&networks[0], "stock-v2");
    while copied.try_len().unwrap_or(0) < 5 {
        nodes.assert_pending(Duration::from_millis(5), &mut runs);
    }
    for host in hosts {
        interrupt(&mut nodes, host);
    }

    let maps = migrate_all(&mut nodes, hosts);
    let (_, stock) = &maps[2];
    assert_eq!(stock.len(), ENTRIES as usize);
    nodes.wait(stock.remove(&"1".into())).expect("committed");
    nodes.wait(stock.insert("2".into(), Cbor(Item { cents: 1, count: 0 }))).expect("committed");

    interrupt(&mut nodes, hosts[0]);
    let restarted = nodes.start(hosts[0]);
    let (_, stock) = nodes.wait(migrate(&restarted, true)).expect("nothing to do");
    assert!(!stock.contains_key("1"));
    assert_eq!(stock.get("2").map(|item| item.cents), Some(1));
}
