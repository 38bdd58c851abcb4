//! Tests how groups bootstrap.

use std::time::Duration;

use mosaik_proto::groups::{Blocked, GroupConfig};
use mosaik_testkit::size;

use crate::{
    SECOND,
    cluster::{Cluster, config},
};

#[test]
fn three_that_know_each_other_form_at_once() {
    for seed in 0..size::count(50) {
        let mut cluster = Cluster::new(seed, 3, |_| config());
        let took = cluster.until("one leader", SECOND, Cluster::is_formed);
        assert!(took < Duration::from_millis(100), "{took:?}");
    }
}

#[test]
fn grp_10_one_alone_founds_when_it_has_waited() {
    let mut cluster = Cluster::new(1, 1, |_| config());
    assert_eq!(cluster.hosts[0].status().blocked, Some(Blocked::Alone));
    let took = cluster.until("a leader", 10 * SECOND, |cluster| cluster.leader().is_some());
    assert!((5 * SECOND..6 * SECOND).contains(&took), "{took:?}");
}

#[test]
fn durable_members_form_too() {
    for seed in 0..size::count(50) {
        let mut cluster = Cluster::new(seed, 3, |_| GroupConfig { durable: true, ..config() });
        cluster.until("one leader", SECOND, Cluster::is_formed);
    }
}

/// GRP-10: two hosts that know each other wait for their link before they bootstrap. Otherwise each
/// could create a cluster and commit commands before they connect.
#[test]
fn nobody_founds_while_others_are_about_to_be_linked() {
    for seed in 0..size::count(50) {
        let mut cluster = Cluster::apart(seed, 3, |_| GroupConfig { durable: true, ..config() });
        cluster.introduce(0, 1);
        cluster.join(&[0, 2]);
        cluster.join(&[1, 2]);
        cluster.run(SECOND / 5);
        assert!(!cluster.hosts.iter().any(crate::cluster::Host::leads), "seed {seed}");
        cluster.heal();
        cluster.until("one leader", SECOND / 2, Cluster::is_formed);
    }
}

#[test]
fn all_apart_become_one() {
    for seed in 0..size::count(50) {
        let mut cluster = Cluster::lonely(seed, 4);
        cluster.heal();
        cluster.until("one leader", SECOND, Cluster::is_formed);
    }
}
