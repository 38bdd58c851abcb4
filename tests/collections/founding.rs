//! Servers whose only settings are a directory and seeds found their network once (DISC-56, DISC-82).

use std::{cell::RefCell, rc::Rc, time::Duration};

use mosaik::{
    collections::{Error, Map},
    driver::book::Books,
    groups::{Awaited, Blocked, Rejection},
};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{Paths, World},
};
use mosaik_testkit::alone::in_own_process;

use crate::common::{log, simulated_nodes::Nodes as _};

/// Longer than every timeout of a group.
const LONG: Duration = Duration::from_secs(150);
/// Longer than failure detection, and than an ordinary bootstrap.
const SOON: Duration = Duration::from_secs(20);

type Stock = Map<u32, u32>;

struct Seeds {
    cluster: Cluster,
    hosts: Vec<HostId>,
    addresses: Rc<RefCell<Vec<String>>>,
}

impl Seeds {
    /// Adds the hosts, and starts none. With `knows_list`, each has all of them as its seeds.
    fn new(count: usize, knows_list: bool) -> Self {
        // Only QUIC can ask who listens at an address.
        let mut world = World::new(1);
        world.speak_quic(Paths::default());
        let cluster = Cluster::with_world(world);
        let mut seeds = Self { cluster, hosts: vec![], addresses: Rc::default() };
        for _ in 0..count {
            let host = if knows_list {
                seeds.add(Role::Server)
            } else {
                seeds.cluster.add_node(Role::Server, |it| it.with_books(Books::isolated()))
            };
            seeds.hosts.push(host);
            let address = seeds.cluster.world().host(host).addr().to_string();
            seeds.addresses.borrow_mut().push(address);
        }
        seeds
    }

    /// Starts all seeds, which write to the map "stock".
    fn founded(count: usize) -> (Self, Vec<Stock>) {
        let mut seeds = Self::new(count, true);
        let maps: Vec<_> = (0..count).map(|at| seeds.open(at, "stock")).collect();
        seeds.assert_writes(&maps[0]);
        seeds.cluster.wait(maps[0].admin().redundant());
        seeds.cluster.pass(Duration::from_secs(2));
        (seeds, maps)
    }

    /// Adds a host that finds its peers only through the seeds.
    fn add(&mut self, role: Role) -> HostId {
        let addresses = Rc::clone(&self.addresses);
        self.cluster.add_node(role, move |builder| {
            builder.with_books(Books::isolated()).with_bootstrap(addresses.borrow().clone())
        })
    }

    fn open(&mut self, at: usize, name: &str) -> Stock {
        Map::new(&self.cluster.start(self.hosts[at]), name)
    }

    fn wipe(&mut self, at: usize) {
        self.cluster.crash(self.hosts[at]);
        self.cluster.world().volume(self.hosts[at]).wipe();
    }

    #[track_caller]
    fn assert_writes(&mut self, map: &Stock) {
        let is_online = self.cluster.within(SOON, map.when().online()).is_some();
        assert!(is_online, "{:?}", map.admin().status().blocked);
        self.cluster.wait(map.insert(1, 1)).expect("committed");
    }

    #[track_caller]
    fn assert_awaits(&mut self, map: &Stock, expected: Awaited) {
        self.cluster.assert_pending(LONG, map.when().online());
        let result = self.cluster.wait(map.insert(2, 2));
        let is_named =
            matches!(result, Err(Error::Refused(_, Rejection::Awaiting(it))) if it == expected);
        assert!(is_named, "{result:?}");
    }
}

#[test]
fn disc_56_the_first_group_waits_for_every_seed_and_names_the_missing_one() {
    let mut seeds = Seeds::new(3, true);
    let maps = [0, 1].map(|at| seeds.open(at, "stock"));
    seeds.assert_awaits(&maps[0], Awaited::Seeds);
    let status = maps[1].admin().status();
    let Some(Blocked::AwaitingSeeds(missing)) = &status.blocked else { panic!("{status:?}") };
    assert_eq!((missing.reached, missing.needed), (2, 3));
    assert_eq!(missing.missing, seeds.addresses.borrow()[2..]);
    seeds.cluster.start(seeds.hosts[2]);
    seeds.assert_writes(&maps[0]);
}

#[test]
fn ins_13_seeds_that_start_minutes_apart_log_no_warning() {
    if !in_own_process(module_path!(), "ins_13_seeds_that_start_minutes_apart_log_no_warning") {
        return;
    }
    log::record_info();
    let mut seeds = Seeds::new(3, true);
    let maps = [0, 1, 2].map(|at| {
        let map = seeds.open(at, "stock");
        seeds.cluster.pass(Duration::from_mins(2));
        map
    });
    seeds.assert_writes(&maps[0]);
    seeds.cluster.pass(Duration::from_mins(2));
    assert!(log::lines("the seed does not respond") > 0 && log::lines("waiting for seeds") > 0);
    // These simulated nodes have no secret.
    assert_eq!(log::lines("WARN"), log::lines("this network is open"), "{}", log::warnings());
}

#[test]
fn ins_13_a_lasting_wait_for_a_seed_is_one_warning() {
    if !in_own_process(module_path!(), "ins_13_a_lasting_wait_for_a_seed_is_one_warning") {
        return;
    }
    log::record(tracing::Level::WARN);
    let mut seeds = Seeds::new(2, true);
    let _map = seeds.open(0, "stock");
    seeds.cluster.pass(Duration::from_mins(12));
    for text in ["the seed does not respond", "waiting for seeds"] {
        assert_eq!(log::lines(text), 1, "{}", log::warnings());
    }
}

#[test]
fn disc_82_a_majority_of_the_seeds_starts_further_groups_also_after_a_blackout() {
    let (mut seeds, _) = Seeds::founded(3);
    for host in seeds.hosts.clone() {
        seeds.cluster.crash(host);
    }
    let alone = seeds.open(0, "orders");
    seeds.assert_awaits(&alone, Awaited::Seeds);
    seeds.cluster.start(seeds.hosts[1]);
    seeds.assert_writes(&alone);
    let worker = seeds.add(Role::Client);
    let jobs = Map::new(&seeds.cluster.start(worker), "jobs");
    seeds.assert_writes(&jobs);
}

#[test]
fn disc_82_wiped_seeds_start_nothing_although_they_are_a_majority() {
    for count in [3, 5] {
        let (mut seeds, founded) = Seeds::founded(count);
        let heal = seeds.cluster.isolate(seeds.hosts[0]);
        (1..count).for_each(|at| seeds.wipe(at));
        let maps: Vec<_> = (1..count).map(|at| seeds.open(at, "stock")).collect();
        seeds.assert_awaits(&maps[0], Awaited::Seeds);
        seeds.cluster.world().inject(heal);
        // Most voters have lost their disks, so only an operator may continue.
        seeds.cluster.assert_pending(LONG, maps[0].when().online());
        assert_eq!(founded[0].get(&1), Some(1));
    }
}

#[test]
fn disc_82_a_wiped_seed_counts_once_it_has_synced_with_most_of_the_others() {
    let (mut seeds, _) = Seeds::founded(3);
    seeds.cluster.crash(seeds.hosts[0]);
    seeds.wipe(1);
    let orders = seeds.open(1, "orders");
    seeds.assert_awaits(&orders, Awaited::Seeds);
    seeds.cluster.start(seeds.hosts[0]);
    seeds.assert_writes(&orders);

    seeds.cluster.crash(seeds.hosts[2]);
    let jobs = seeds.open(1, "jobs");
    seeds.assert_writes(&jobs);
}

#[test]
fn disc_82_seeds_without_the_list_learn_of_the_founding_from_a_member() {
    let mut seeds = Seeds::new(3, false);
    let server = seeds.add(Role::Server);
    for at in [0, 1] {
        seeds.cluster.start(seeds.hosts[at]);
    }
    let stock = Map::new(&seeds.cluster.start(server), "stock");
    seeds.assert_awaits(&stock, Awaited::Seeds);
    seeds.cluster.start(seeds.hosts[2]);
    seeds.assert_writes(&stock);

    seeds.cluster.crash(seeds.hosts[2]);
    let orders = Map::new(&seeds.cluster.start(server), "orders");
    seeds.assert_writes(&orders);
}

#[test]
fn grp_91_restarted_seeds_await_the_only_holder_without_a_timeout() {
    let (mut seeds, _) = Seeds::founded(3);
    let accounts = seeds.open(0, "accounts");
    seeds.assert_writes(&accounts);
    seeds.cluster.pass(Duration::from_secs(1));
    let holder = seeds.cluster.start(seeds.hosts[0]).local().id().to_string();
    let heal = seeds.cluster.isolate(seeds.hosts[0]);
    for at in [1, 2] {
        seeds.cluster.crash(seeds.hosts[at]);
    }
    let late = [1, 2].map(|at| seeds.open(at, "accounts"));
    seeds.assert_awaits(&late[0], Awaited::Stores);
    let why = late[0].admin().status().blocked.as_ref().expect("it waits").to_string();
    assert!(why.contains(&holder[..10]) && why.contains("mosaik recover"), "{why}");
    seeds.cluster.world().inject(heal);
    seeds.cluster.wait_until(|| late.iter().all(|map| map.try_get(&1) == Ok(Some(1))));
}

#[test]
fn grp_181_a_recovery_ends_the_wait_on_all_nodes_and_across_restarts() {
    let (mut seeds, _) = Seeds::founded(3);
    let server = seeds.add(Role::Server);
    let accounts = Map::new(&seeds.cluster.start(server), "accounts");
    seeds.assert_writes(&accounts);
    seeds.cluster.pass(Duration::from_secs(1));
    seeds.cluster.crash(server);

    // The worker has no disk, so nothing lists the group once it is gone.
    let worker = seeds.add(Role::Client);
    let accounts = Map::new(&seeds.cluster.start(worker), "accounts");
    seeds.assert_awaits(&accounts, Awaited::Stores);
    seeds.cluster.wait(accounts.admin().recover([])).expect("it waits");
    seeds.assert_writes(&accounts);
    seeds.cluster.stop(worker);
    for host in seeds.hosts.clone() {
        seeds.cluster.crash(host);
    }
    let maps = [0, 1, 2].map(|at| seeds.open(at, "accounts"));
    seeds.assert_writes(&maps[2]);
}
