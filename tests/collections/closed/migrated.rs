//! The manual's steps from a plain type to `Cbor`, with restarts between all of them.

use futures::future::try_join_all;
use mosaik::{Cbor, collections::Map};
use mosaik_sim::HostId;

use super::hosts::{Command, Site};
use crate::collections::migration::recipe::{Item, migrate};

type Stock = Map<String, Cbor<Item>>;

fn restart_all(site: &mut Site) {
    for host in 0..3 {
        site.cluster.stop(HostId(host));
    }
    for host in 0..3 {
        site.cluster.start(HostId(host));
    }
}

/// Crashes a host that runs the final version, and checks that it serves again.
fn crash_and_serve(site: &mut Site, host: usize) -> Stock {
    site.cluster.crash(HostId(host));
    let node = site.cluster.start(HostId(host));
    let stock = Stock::new(&node, "stock-v2");
    site.cluster.wait_until(|| node.readiness().is_ok() && stock.is_online());
    assert_eq!(stock.get("tea").map(|item| item.count), Some(7));
    stock
}

#[test]
fn a_host_can_restart_after_each_step_of_a_migration() {
    let mut site = Site::new(1);
    let plain = [0, 1, 2].map(|host| Map::<String, Item>::new(&site.node(host), "stock"));
    site.cluster.wait(plain[0].when().online());
    let tea = Item { cents: 60, count: 7 };
    site.cluster.wait(plain[0].insert("tea".into(), tea)).expect("committed");
    site.cluster.wait(plain[0].admin().redundant());

    restart_all(&mut site);
    let nodes = [0, 1, 2].map(|host| site.node(host));
    let runs = (0..).zip(&nodes).map(|(host, node)| migrate(node, host == 0));
    let mut maps = site.cluster.wait(try_join_all(runs)).expect("migrated");
    for (host, maps) in maps.iter_mut().enumerate() {
        site.cluster.wait(maps.1.admin().redundant());
        site.cluster.crash(HostId(host));
        let node = site.cluster.start(HostId(host));
        *maps = site.cluster.wait(migrate(&node, host == 0)).expect("repeated");
    }

    restart_all(&mut site);
    let mut stocks = [0, 1, 2].map(|host| Stock::new(&site.node(host), "stock-v2"));
    for (host, stock) in stocks.iter_mut().enumerate() {
        *stock = crash_and_serve(&mut site, host);
        site.expect(host, Command::Forget("stock"), 0, &[".forgotten-"]);
        *stock = crash_and_serve(&mut site, host);
    }
    for host in 0..3 {
        let output = site.expect(host, Command::WaitRedundant, 0, &["is Redundant"]);
        assert!(!output.text.contains("Closed"), "{output:?}");
    }
}
