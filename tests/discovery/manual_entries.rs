//! Tests that `feed` and `insert` return immediately and follow the discovery core's rules.

use std::time::Duration;

use mosaik::proto::{crypto::SecretKey, discovery::LocalEntry, time::UnixMillis};
use mosaik_sim::Cluster;

use crate::{
    common::{discover_all, event, no_auto_bootstrap, simulated_nodes::Nodes},
    discovery::departure::{departed, purging_pair},
};

#[test]
fn feed_applies_the_configured_clock_drift_limit() {
    let mut sim = Cluster::empty(1);
    let strict = sim.node(no_auto_bootstrap().with_max_time_drift(Duration::from_secs(5)));
    let wall = UnixMillis(sim.wall().0 + 20_000);
    let ahead =
        LocalEntry::new(*strict.network_id(), SecretKey::from([1; 32]), wall).signed().clone();
    let taken = strict.discovery().feed(ahead.clone());
    sim.pass(Duration::from_secs(2));
    let shown = strict.discovery().catalog().get(&ahead.id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}

#[test]
fn feed_does_not_revive_departed_peers() {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.isolated();
    let mut events = a.discovery().events();
    sim.wait(discover_all([&a, &b]));
    let last = b.discovery().me();
    sim.wait(b.shutdown());
    sim.wait(event(&mut events, departed));
    let taken = a.discovery().feed(last.clone());
    sim.pass(Duration::from_secs(2));
    let shown = a.discovery().catalog().get(&last.id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}

#[test]
fn a_purged_version_is_not_admitted_again_by_feed() {
    let mut sim = Cluster::empty(1);
    let [a, b] = purging_pair(&mut sim);
    let mut events = a.discovery().events();
    sim.wait(discover_all([&a, &b]));
    sim.wait(event(&mut events, departed));
    let taken = a.discovery().feed(b.discovery().me());
    let shown = a.discovery().catalog().get(&b.local().id()).is_some();
    assert_eq!((taken, shown), (false, false), "(taken, shown)");
}
