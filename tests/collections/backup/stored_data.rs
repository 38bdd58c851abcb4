//! Data on a disk wins over hosts that start empty (GRP-90 to GRP-93).

use mosaik::{
    Network, backup,
    collections::{CollectionConfig, Map},
    groups::Blocked,
    tickets::Zone,
};
use mosaik_proto::discovery::StoredGroup;
use mosaik_testkit::{eventually, soon};

use super::test_hosts::{Deployment, Host};
use crate::common::{Pass, discover_all, no_auto_bootstrap};

/// Starts a node that finds no peers by itself, and opens nothing.
async fn node(site: &Deployment, name: &str) -> Network {
    let builder = Network::builder(site.id).with_discovery(no_auto_bootstrap());
    builder.with_data_dir(site.path(name)).build().await.expect("a node")
}

fn open(node: &Network) -> Host {
    Host { map: Map::new(node, "config"), node: node.clone() }
}

async fn blocked(host: &Host, is: impl Fn(&Blocked) -> bool) {
    eventually(|| host.map.admin().status().blocked.as_ref().is_some_and(&is)).await;
}

/// Two empty hosts open the map first. They must wait for `a`, and then have its data.
async fn grow(site: &Deployment, a: &Network) {
    let (b, c) = (node(site, "b").await, node(site, "c").await);
    discover_all([a, &b, &c]).await;
    let (b, c) = (open(&b), open(&c));
    for host in [&b, &c] {
        blocked(host, |it| matches!(it, Blocked::AwaitingStores { .. })).await;
    }
    let _a = open(a);
    b.insert(2..3).await;
    assert_eq!(c.sync().await, [0, 1, 2]);
}

#[tokio::test]
async fn grp_90_one_host_grows_to_three_although_it_opens_the_map_last() {
    let site = Deployment::with_backup().await;
    grow(&site, &node(&site, "old").await).await;
}

#[tokio::test]
async fn grp_90_a_restored_host_is_awaited() {
    let site = Deployment::with_backup().await;
    site.restore("a");
    grow(&site, &node(&site, "a").await).await;
}

#[tokio::test]
async fn grp_90_a_map_that_was_closed_is_awaited() {
    let site = Deployment::new();
    let a = node(&site, "a").await;
    let host = open(&a);
    host.insert(0..2).await;
    let id = *host.map.group_id();
    drop(host);
    eventually(|| !a.discovery().me().is_in(&id)).await;
    grow(&site, &a).await;
}

#[tokio::test]
async fn grp_90_a_restored_map_in_a_zone_is_awaited_without_being_named() {
    let (site, pass) = (Deployment::new(), Pass::new("stored.zone"));
    let open = |node: &Network| {
        pass.grant([node]);
        let config = CollectionConfig::default().in_zone(&Zone::new("research", pass));
        Host { map: Map::new_with_config(node, "config", config), node: node.clone() }
    };
    let old = open(&node(&site, "old").await);
    old.insert(0..2).await;
    old.stop().await;
    backup::save(site.path("old"), site.path("file"), |_| {}).expect("a backup");
    site.restore("a");

    let (a, b) = (node(&site, "a").await, node(&site, "b").await);
    pass.grant([&a]);
    let record = a.discovery().me().into_unsigned();
    assert_eq!(record.edited(|it| it.set_stored_groups([StoredGroup::InZone])), record);
    discover_all([&a, &b]).await;
    let b = open(&b);
    blocked(&b, |it| matches!(it, Blocked::AwaitingStores { .. })).await;
    let _a = open(&a);
    assert_eq!(b.sync().await, [0, 1]);
}

/// Bootstraps or continues a cluster of these hosts, and writes `key`.
async fn pair(site: &Deployment, names: [&str; 2], key: u32) -> [Host; 2] {
    let nodes = [node(site, names[0]).await, node(site, names[1]).await];
    discover_all(&nodes).await;
    let hosts = nodes.each_ref().map(open);
    hosts[0].insert(key..key + 1).await;
    eventually(|| hosts.iter().all(|it| it.map.admin().status().voters.len() == 2)).await;
    hosts
}

#[tokio::test]
async fn grp_92_a_restored_or_recovered_host_outranks_a_later_cluster() {
    for recovered in [false, true] {
        let site = Deployment::with_backup().await;
        if recovered {
            backup::force_new_cluster(site.path("old"), None, |_| {}).expect("recovered");
        } else {
            site.restore("a");
        }
        let [b, c] = pair(&site, ["b", "c"], 7).await;
        let a = open(&node(&site, if recovered { "old" } else { "a" }).await);
        discover_all([&a.node, &b.node, &c.node]).await;
        blocked(&b, |it| matches!(it, Blocked::Stopped(_))).await;
        a.insert(2..3).await;
        assert_eq!(a.sync().await, [0, 1, 2]);
    }
}

#[tokio::test]
async fn grp_92_a_larger_trial_restore_does_not_stop_the_original() {
    let site = Deployment::with_backup().await;
    site.restore("trial");
    let [trial, second] = pair(&site, ["trial", "second"], 7).await;
    let original = open(&node(&site, "old").await);
    discover_all([&original.node, &trial.node, &second.node]).await;
    blocked(&trial, |it| matches!(it, Blocked::Stopped(_))).await;
    original.insert(2..3).await;
}

#[tokio::test]
async fn grp_93_a_copied_directory_waits_for_all_voters() {
    let site = Deployment::new();
    for host in site.cluster(["a", "b", "c"], 0..2).await {
        host.stop().await;
    }
    site.copy("b", "copy");
    let (copy, c) = (site.start("copy").await, site.start("c").await);
    blocked(&copy, |it| matches!(it, Blocked::Copied { .. })).await;
    let _a = site.start("a").await;
    soon(c.map.when().online()).await;
    assert_eq!(copy.sync().await, [0, 1]);
}
