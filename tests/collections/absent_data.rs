//! Empty nodes that start while all nodes with the data are down or cut off (GRP-164 to GRP-170).

use std::time::Duration;

use mosaik::{
    SecretKey,
    collections::{CollectionConfig, Map},
    driver::Network,
    groups::Blocked,
    tickets::Zone,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    Pass,
    simulated_nodes::{Nodes as _, modelled},
};

/// Longer than failure detection, and than an ordinary bootstrap.
const A_WHILE: Duration = Duration::from_secs(20);
/// Longer than an ordinary bootstrap.
const SOON: Duration = Duration::from_secs(10);

type Stock = Map<u32, u32>;

/// A plain node, like `mosaik node`, and a server that has written to `stock`.
struct Fleet {
    cluster: Cluster,
    seed: HostId,
    server: HostId,
    stock: Stock,
    is_zoned: bool,
}

impl Fleet {
    fn new(is_zoned: bool) -> Self {
        let mut cluster = modelled(1);
        let seed = cluster.add_node(Role::Server, |builder| builder);
        cluster.start(seed);
        let server = cluster.add_node(Role::Server, |builder| builder);
        let stock = open(&cluster.start(server), "stock", is_zoned);
        cluster.wait(stock.insert(1, 1)).expect("committed");
        cluster.pass(SOON);
        Self { cluster, seed, server, stock, is_zoned }
    }

    fn add(&mut self, role: Role, name: &str) -> (HostId, Stock) {
        let host = self.cluster.add_node(role, |builder| builder);
        (host, self.start(host, name))
    }

    fn add_existing(&mut self, role: Role, name: &str) -> (HostId, Stock) {
        let host = self.cluster.add_node(role, |builder| builder.with_existing_network());
        (host, self.start(host, name))
    }

    fn start(&mut self, host: HostId, name: &str) -> Stock {
        open(&self.cluster.start(host), name, self.is_zoned)
    }

    fn crash(&mut self, host: HostId) {
        self.cluster.crash(host);
        self.cluster.pass(A_WHILE);
    }

    #[track_caller]
    fn assert_writes_soon(&mut self, map: &Stock) {
        let result = self.cluster.within(SOON, map.insert(2, 2));
        assert!(matches!(result, Some(Ok(_))), "{:?}", blocked(map));
    }

    #[track_caller]
    fn assert_a_worker_awaits_the_server(&mut self) {
        let (_, worker) = self.add(Role::Client, "stock");
        self.cluster.pass(A_WHILE);
        let status = blocked(&worker);
        assert!(matches!(status, Some(Blocked::AwaitingStores { .. })), "{status:?}");
        self.stock = self.start(self.server, "stock");
        self.cluster.wait_until(|| worker.try_get(&1) == Ok(Some(1)));
    }
}

fn open(network: &Network, name: &str, is_zoned: bool) -> Stock {
    if is_zoned { open_in(network, name, "zone.shop") } else { Map::new(network, name) }
}

fn open_in(network: &Network, name: &str, zone: &'static str) -> Stock {
    Pass::new(zone).grant([network]);
    let config = CollectionConfig::default().in_zone(&Zone::new(zone, Pass::new(zone)));
    Map::new_with_config(network, name, config)
}

fn blocked(map: &Stock) -> Option<Blocked> {
    map.admin().status().blocked.clone()
}

#[test]
fn grp_168_a_worker_awaits_a_server_that_has_crashed_or_stopped() {
    for (is_zoned, crashes) in [(false, true), (false, false), (true, true)] {
        let mut fleet = Fleet::new(is_zoned);
        if crashes {
            fleet.crash(fleet.server);
        } else {
            fleet.cluster.stop(fleet.server);
        }
        fleet.assert_a_worker_awaits_the_server();
    }
}

#[test]
fn grp_168_a_worker_in_a_zone_waits_before_the_crash_is_detected() {
    let mut fleet = Fleet::new(true);
    fleet.cluster.crash(fleet.server);
    fleet.assert_a_worker_awaits_the_server();
}

#[test]
fn grp_167_a_holder_that_returns_empty_does_not_speak_for_the_others() {
    let mut fleet = Fleet::new(false);
    let [old, new] = [(); 2].map(|()| {
        fleet
            .cluster
            .add_node(Role::Server, |builder| builder.with_secret_key(SecretKey::from([7; 32])))
    });
    let copy = fleet.start(old, "stock");
    fleet.cluster.wait_until(|| copy.try_get(&1) == Ok(Some(1)));
    fleet.crash(fleet.server);
    fleet.crash(old);
    let empty = fleet.start(new, "stock");
    fleet.cluster.pass(SOON);
    assert!(matches!(blocked(&empty), Some(Blocked::AwaitingStores { .. })));
}

/// The holder cannot tell a write that never reached its disk from one that its disk has lost.
#[test]
fn grp_167_a_holder_that_returns_without_its_first_write_waits_for_an_operator() {
    const SYNC: Duration = Duration::from_secs(2);
    for is_acknowledged in [false, true] {
        let mut fleet = Fleet::new(false);
        let (host, orders) = fleet.add(Role::Server, "orders");
        fleet.cluster.wait(orders.when().online());
        fleet.cluster.pass(SOON);
        let older_copy = fleet.cluster.world().volume(host).snapshot();
        fleet.cluster.world().throttle_disk(host, SYNC);
        // The command itself is in the second sync.
        let patience = if is_acknowledged { SOON } else { SYNC * 3 / 2 };
        let result = fleet.cluster.within(patience, orders.insert(1, 1));
        assert_eq!(matches!(result, Some(Ok(_))), is_acknowledged);
        fleet.crash(host);
        fleet.cluster.world().throttle_disk(host, Duration::ZERO);
        if is_acknowledged {
            fleet.cluster.world().volume(host).restore(&older_copy);
        }

        let orders = fleet.start(host, "orders");
        fleet.cluster.pass(10 * A_WHILE);
        let status = blocked(&orders);
        assert!(
            matches!(status, Some(Blocked::AwaitingStores { timeout: None, .. })),
            "{status:?}"
        );
        fleet.cluster.wait(orders.admin().recover([])).expect("it waits");
        fleet.assert_writes_soon(&orders);
    }
}

#[test]
fn grp_166_a_store_is_remembered_although_its_last_run_never_opened_it() {
    for is_zoned in [false, true] {
        let mut fleet = Fleet::new(is_zoned);
        fleet.cluster.crash(fleet.server);
        fleet.cluster.start(fleet.server);
        fleet.cluster.pass(SOON);
        fleet.crash(fleet.server);
        fleet.assert_a_worker_awaits_the_server();
    }
}

#[test]
fn grp_169_the_knowledge_survives_a_blackout_and_the_replacement_of_the_seed() {
    let mut fleet = Fleet::new(false);
    fleet.cluster.crash(fleet.seed);
    fleet.crash(fleet.server);
    fleet.cluster.start(fleet.seed);
    let successor = fleet.cluster.add_node(Role::Client, |builder| builder);
    fleet.cluster.start(successor);
    fleet.cluster.pass(SOON);
    fleet.crash(fleet.seed);
    fleet.assert_a_worker_awaits_the_server();
}

#[test]
fn grp_168_the_wait_in_a_zone_expires_and_the_returning_disk_beats_more_disks() {
    let mut fleet = Fleet::new(true);
    fleet.crash(fleet.server);
    let others = [(); 3].map(|()| fleet.add(Role::Server, "stock").1);
    fleet.cluster.pass(3 * A_WHILE);
    fleet.assert_writes_soon(&others[0]);
    fleet.cluster.wait_until(|| others[0].admin().status().voters.len() == 3);
    let stock = fleet.start(fleet.server, "stock");
    fleet.cluster.wait_until(|| matches!(blocked(&others[0]), Some(Blocked::Stopped(_))));
    fleet.assert_writes_soon(&stock);
}

#[test]
fn grp_168_a_named_store_is_awaited_for_days_and_beats_more_disks_after_a_recovery() {
    let mut fleet = Fleet::new(false);
    fleet.crash(fleet.server);
    fleet.cluster.pass(Duration::from_secs(25 * 3_600));
    let others = [(); 3].map(|()| fleet.add(Role::Server, "stock").1);
    fleet.cluster.pass(10 * A_WHILE);
    assert!(matches!(blocked(&others[0]), Some(Blocked::AwaitingStores { timeout: None, .. })));
    fleet.cluster.wait(others[0].admin().recover([])).expect("it waits");
    fleet.assert_writes_soon(&others[0]);
    fleet.cluster.wait_until(|| others[0].admin().status().voters.len() == 3);
    let stock = fleet.start(fleet.server, "stock");
    fleet.cluster.wait_until(|| matches!(blocked(&others[0]), Some(Blocked::Stopped(_))));
    fleet.assert_writes_soon(&stock);
}

#[test]
fn grp_168_other_groups_and_zones_do_not_wait_and_an_operator_ends_the_wait() {
    for is_zoned in [false, true] {
        let mut fleet = Fleet::new(is_zoned);
        fleet.crash(fleet.server);
        let (host, stock) = fleet.add(Role::Client, "stock");
        let network = fleet.cluster.start(host);
        fleet.assert_writes_soon(&open(&network, "other", false));
        fleet.assert_writes_soon(&open_in(&network, "other", "zone.lab"));
        fleet.cluster.wait(stock.admin().recover([])).expect("it waits");
        fleet.assert_writes_soon(&stock);
    }
}

#[test]
fn grp_167_a_member_that_has_missed_the_deletion_is_not_awaited() {
    for is_zoned in [false, true] {
        let mut fleet = Fleet::new(is_zoned);
        let others = [(); 2].map(|()| fleet.add(Role::Server, "stock"));
        fleet.cluster.pass(SOON);
        // It is still in the catalogs when the others withdraw their tags.
        fleet.cluster.isolate(others[0].0);
        fleet.cluster.wait(fleet.stock.clone().delete()).expect("a quorum");
        fleet.crash(others[0].0);
        let (_, next) = fleet.add(Role::Client, "stock");
        fleet.assert_writes_soon(&next);
    }
}

#[test]
fn grp_167_the_generation_after_a_deletion_is_awaited() {
    let mut fleet = Fleet::new(false);
    fleet.cluster.wait(fleet.stock.clone().delete()).expect("deleted");
    let next = fleet.start(fleet.server, "stock");
    fleet.cluster.wait(next.insert(1, 1)).expect("committed");
    fleet.cluster.pass(SOON);
    fleet.crash(fleet.server);
    fleet.assert_a_worker_awaits_the_server();
}

#[test]
fn grp_170_more_voters_in_memory_lose_to_an_older_disk() {
    let mut fleet = Fleet::new(false);
    fleet.cluster.crash(fleet.seed);
    fleet.crash(fleet.server);
    let workers = [(); 3].map(|()| fleet.add(Role::Client, "stock").1);
    fleet.assert_writes_soon(&workers[0]);
    fleet.cluster.wait_until(|| workers[0].admin().status().voters.len() == 3);
    let stock = fleet.start(fleet.server, "stock");
    fleet.cluster.wait_until(|| matches!(blocked(&workers[0]), Some(Blocked::Stopped(_))));
    fleet.assert_writes_soon(&stock);
}

#[test]
fn grp_165_groups_are_created_only_while_a_node_with_data_is_present() {
    let mut fleet = Fleet::new(false);
    // Having seen the server is not enough.
    let early = fleet.cluster.add_node(Role::Client, |builder| builder.with_existing_network());
    fleet.cluster.start(early);
    fleet.cluster.pass(SOON);
    fleet.crash(fleet.server);
    let stock = fleet.start(early, "stock");
    let (host, other) = fleet.add_existing(Role::Server, "other");
    fleet.cluster.pass(4 * A_WHILE);
    assert!(matches!(blocked(&stock), Some(Blocked::AwaitingStores { .. })));
    assert_eq!(blocked(&other), Some(Blocked::AwaitingNetwork));

    fleet.stock = fleet.start(fleet.server, "stock");
    fleet.cluster.wait_until(|| stock.try_get(&1) == Ok(Some(1)));
    fleet.assert_writes_soon(&other);

    // GRP-164: the node's own disk counts, also while its stores are closed.
    for host in [fleet.server, early, host] {
        fleet.crash(host);
    }
    let third = fleet.start(host, "third");
    fleet.assert_writes_soon(&third);
}

#[test]
fn grp_165_a_readers_copy_of_the_group_does_not_let_it_start_again() {
    let mut fleet = Fleet::new(false);
    let (writer, cache) = fleet.add(Role::Client, "cache");
    fleet.assert_writes_soon(&cache);
    let host = fleet.cluster.add_node(Role::Client, |builder| builder);
    let reader = Stock::reader(&fleet.cluster.start(host), "cache");
    fleet.cluster.wait_until(|| reader.try_get(&2) == Ok(Some(2)));
    fleet.crash(writer);
    let (_, cache) = fleet.add_existing(Role::Client, "cache");
    fleet.cluster.pass(A_WHILE);
    assert_eq!(blocked(&cache), Some(Blocked::AwaitingNetwork));
}

#[test]
fn grp_165_one_recovery_starts_a_network_that_has_lost_its_data() {
    let mut fleet = Fleet::new(false);
    fleet.crash(fleet.server);
    let maps = ["stock", "stock", "other"].map(|name| fleet.add_existing(Role::Client, name).1);
    fleet.cluster.pass(SOON);
    fleet.cluster.wait(maps[1].admin().recover([])).expect("it waits");
    for map in &maps {
        fleet.assert_writes_soon(map);
    }
}

#[test]
fn grp_165_data_that_was_taken_for_lost_wins_when_it_returns() {
    let mut fleet = Fleet::new(false);
    fleet.crash(fleet.server);
    let others = [(); 3].map(|()| fleet.add_existing(Role::Server, "stock").1);
    fleet.cluster.pass(SOON);
    fleet.cluster.wait(others[0].admin().recover([])).expect("it waits");
    fleet.assert_writes_soon(&others[0]);
    fleet.cluster.wait_until(|| others[0].admin().status().voters.len() == 3);
    let stock = fleet.start(fleet.server, "stock");
    fleet.cluster.wait_until(|| matches!(blocked(&others[0]), Some(Blocked::Stopped(_))));
    fleet.assert_writes_soon(&stock);
}
