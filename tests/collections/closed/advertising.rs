//! A node's record accounts for every store that it has closed.

use futures::future::join_all;
use mosaik::{
    collections::{CollectionConfig, Map},
    driver::Network,
    groups::Blocked,
    proto::limits,
    tickets::Zone,
};
use mosaik_sim::Role;

use super::hosts::{Command, Numbers, SETTLE, Site};
use crate::common::{
    Pass,
    simulated_nodes::{Nodes, modelled},
};

fn awaits_stores(map: &Numbers) -> bool {
    matches!(map.admin().status().blocked, Some(Blocked::AwaitingStores { .. }))
}

#[test]
fn grp_90_closed_maps_beyond_the_limit_of_the_list_are_awaited() {
    let mut cluster = modelled(1);
    let hosts = [(); 2].map(|()| cluster.add_node(Role::Server, |builder| builder));
    let a = cluster.start(hosts[0]);
    let open = |node: &Network, number: usize| Numbers::new(node, format!("map-{number}").as_str());
    for numbers in [0..limits::STORED_GROUPS, limits::STORED_GROUPS..limits::STORED_GROUPS + 1] {
        let maps: Vec<_> = numbers.map(|number| open(&a, number)).collect();
        cluster.wait(join_all(maps.iter().map(|map| map.when().online())));
        for result in cluster.wait(join_all(maps.iter().map(|map| map.insert(1, 100)))) {
            result.expect("committed");
        }
        drop(maps);
        cluster.pass(SETTLE);
    }
    let b = cluster.start(hosts[1]);
    cluster.pass(SETTLE);
    // The list has no room for the store with the highest id, nor had it for the last one closed.
    let maps: Vec<_> = (0..=limits::STORED_GROUPS).map(|number| open(&b, number)).collect();
    cluster.wait_until(|| maps.iter().all(awaits_stores));
}

#[test]
fn grp_90_a_closed_map_in_a_zone_is_awaited_and_counts_as_stored() {
    let mut site = Site::new(2);
    site.add();
    let pass = Pass::new("closed.zone");
    let open = |site: &Site, host| -> Numbers {
        let node = site.node(host);
        pass.grant([&node]);
        let config = CollectionConfig::default().in_zone(&Zone::new("research", pass));
        Map::new_with_config(&node, "november", config)
    };
    let november = [0, 1, 2].map(|host| open(&site, host));
    site.fill(&november);
    site.close(november);
    site.expect(0, Command::WaitRedundant, 0, &["\"november\" is Closed"]);
    site.expect(0, Command::Retire, 1, &["november#"]);
    let new = open(&site, 3);
    site.cluster.wait_until(|| awaits_stores(&new));
    let _reopened = [0, 1, 2].map(|host| open(&site, host));
    site.assert_filled(&new);
}
