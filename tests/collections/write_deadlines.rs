//! Writes with a deadline (GRP-177).

use std::time::Duration;

use futures::FutureExt as _;
use mosaik::{
    collections::{Error, Map, Queue, Store, with_deadline},
    driver::Network,
    groups::{CommandError, GroupKey},
};
use mosaik_sim::{Cluster, HostId, Role};

const SECOND: Duration = Duration::from_secs(1);

/// Three voters of a store with one map.
pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) hosts: [HostId; 3],
    pub(super) nodes: [Network; 3],
    pub(super) stores: [Store; 3],
    pub(super) maps: [Map<u8, String>; 3],
}

impl Site {
    pub(super) fn new(seed: u64) -> Self {
        let mut cluster = Cluster::empty(seed);
        let hosts = [(); 3].map(|()| cluster.add_node(Role::Server, |it| it.with_founders(2)));
        let nodes = hosts.map(|host| cluster.start(host));
        let stores = nodes.each_ref().map(|node| <Store>::new(node, "shop"));
        let maps = stores.each_ref().map(|store| store.map("addresses"));
        for map in &maps {
            cluster.wait(map.insert(1, "first".to_owned())).expect("a quorum");
        }
        cluster.wait(maps[0].admin().redundant());
        Self { cluster, hosts, nodes, stores, maps }
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        self.cluster.run_for(time).expect("no violation");
    }

    /// Waits for a write that has a deadline of one second, and checks that it ends then.
    #[track_caller]
    fn expire<F: Future>(&mut self, write: F) -> F::Output {
        let began = self.cluster.now();
        let result = self.cluster.wait(write);
        let took = self.cluster.now().since(began);
        assert!(took.abs_diff(SECOND) < SECOND / 10, "it ended after {took:?}");
        result
    }

    /// Writes a newer value through another node, heals, and returns the value that remains.
    pub(super) fn overwrite_and_heal(
        &mut self,
        cut_off: usize,
        heal: mosaik_sim::Fault,
    ) -> Option<String> {
        let other = self.maps[(cut_off + 1) % 3].clone();
        self.cluster.wait(other.insert(1, "newer".into())).expect("a quorum");
        self.cluster.world().inject(heal);
        self.run_for(12 * SECOND);
        self.cluster.wait(self.maps[cut_off].sync()).expect("a quorum");
        self.maps[cut_off].get(&1)
    }
}

#[test]
fn grp_177_an_expired_write_replaces_no_newer_value() {
    for (cut_off, offline_for) in (0..3).flat_map(|at| [(at, Duration::ZERO), (at, 8 * SECOND)]) {
        let mut site = Site::new(cut_off as u64);
        let heal = site.cluster.isolate(site.hosts[cut_off]);
        site.run_for(offline_for);
        let map = site.maps[cut_off].clone();
        match site.expire(with_deadline(SECOND, || map.insert(1, "expired".into()))) {
            Err(Error::Unknown(_)) if offline_for.is_zero() => {}
            Err(Error::Offline((1, value))) if !offline_for.is_zero() => {
                assert_eq!(value, "expired")
            }
            other => panic!("{other:?} after {offline_for:?} without a connection"),
        }
        assert_eq!(site.overwrite_and_heal(cut_off, heal).as_deref(), Some("newer"));
    }
}

#[test]
fn grp_177_a_write_in_time_succeeds_also_if_its_future_is_dropped() {
    let mut site = Site::new(1);
    for (at, timeout) in [SECOND, 60 * SECOND, Duration::MAX].into_iter().enumerate() {
        let map = site.maps[at].clone();
        drop(with_deadline(timeout, || map.insert(2, format!("dropped {at}"))));
        site.cluster.wait(with_deadline(timeout, || map.insert(3, "awaited".into()))).unwrap();
        assert_eq!(map.get(&2), Some(format!("dropped {at}")));
    }
    let map = site.maps[0].clone();
    let late = site.cluster.wait(with_deadline(Duration::ZERO, || map.insert(4, "late".into())));
    assert!(matches!(late, Err(Error::Offline(_))), "{late:?}");
    site.cluster.wait(map.insert(5, "the deadline has not leaked".into())).unwrap();
    assert_eq!(map.get(&4), None);
}

#[test]
fn grp_177_the_expiry_of_a_dropped_write_is_reported_by_the_next() {
    let mut site = Site::new(2);
    let heal = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let map = site.maps[1].clone();
    for _ in 0..2 {
        drop(with_deadline(SECOND, || map.insert(1, "expired".into())));
        site.run_for(2 * SECOND);
    }
    assert_eq!(site.overwrite_and_heal(1, heal).as_deref(), Some("newer"));
    let next = site.cluster.wait(map.insert(2, "next".into()));
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");
}

#[test]
fn grp_177_the_deadline_covers_every_step_and_the_earliest_applies() {
    let mut site = Site::new(3);
    let heal = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let map = site.maps[1].clone();
    let retried = with_deadline(SECOND, || async {
        map.insert(1, "expired".into()).await.unwrap_err();
        with_deadline(20 * SECOND, || map.insert(1, "retried".into())).await
    });
    assert!(matches!(site.expire(retried), Err(Error::Offline(_))));
    assert_eq!(site.overwrite_and_heal(1, heal).as_deref(), Some("newer"));
}

#[test]
fn grp_177_each_of_many_commands_expires() {
    let mut site = Site::new(4);
    let groups =
        site.nodes.each_ref().map(|it| it.groups().with_key(GroupKey::from_secret("g")).join());
    for group in &groups {
        site.cluster.wait(group.execute(())).unwrap();
    }
    let heal = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let expired = site.expire(with_deadline(SECOND, || groups[1].execute_many([(); 2_000])));
    assert!(matches!(expired, Err(CommandError::Offline(_))), "{expired:?}");
    let before = site.cluster.wait(groups[0].execute(())).unwrap();
    site.cluster.world().inject(heal);
    assert_eq!(site.cluster.wait(groups[1].execute(())).unwrap().0, before.0 + 1);
}

#[test]
fn grp_177_the_first_use_of_a_queue_keeps_the_deadline() {
    let mut site = Site::new(5);
    _ = site.cluster.isolate(site.hosts[1]);
    site.run_for(8 * SECOND);
    let queue = Queue::<u8>::new(&site.nodes[1], "unused");
    let scheduled = site.expire(with_deadline(SECOND, || queue.schedule("daily", 1, SECOND)));
    assert!(scheduled.is_err());
    assert!(site.expire(with_deadline(SECOND, || queue.pause())).is_err());
    let store = site.stores[1].clone();
    let opened = with_deadline(SECOND, || store.queue::<u8>("new").map(|it| it.map(drop)));
    assert!(site.expire(opened).is_err());
}
