//! Servers that share a `Store`, and what incidents do to their disks.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Log, Queue, Store},
};
use mosaik_sim::{Cluster, HostId, Role};

const DATA_DIR: &str = "/data";
const BACKUP: &str = "/backup/shop";

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The addresses that nodes use as seeds when they start.
    seeds: Rc<RefCell<Vec<String>>>,
    stores: BTreeMap<HostId, Store>,
}

impl Site {
    /// Starts `N` hosts, and waits until all vote.
    pub(super) fn new<const N: usize>(seed: u64) -> (Self, [HostId; N]) {
        let cluster = Cluster::empty(seed);
        let mut site = Self { cluster, seeds: Rc::default(), stores: BTreeMap::new() };
        let hosts = [(); N].map(|()| site.add_host());
        site.start(&hosts);
        site.cluster.wait(site.store(hosts[0]).counter("starts").add(1)).expect("committed");
        site.await_voters(&hosts);
        (site, hosts)
    }

    /// Adds a host that is not running.
    pub(super) fn add_host(&mut self) -> HostId {
        let seeds = Rc::clone(&self.seeds);
        let host = self.cluster.add_node(Role::Server, move |builder| {
            builder.with_bootstrap(seeds.borrow().clone()).with_log_bytes(16_384, 2_048)
        });
        self.seeds.borrow_mut().push(self.cluster.world().host(host).addr().to_string());
        host
    }

    pub(super) fn start(&mut self, hosts: &[HostId]) {
        for host in hosts {
            let network = self.cluster.start(*host);
            self.stores.insert(*host, Store::new(&network, "shop"));
        }
    }

    /// Cuts the power of hosts. Their disks lose writes that were not synced.
    pub(super) fn kill(&mut self, hosts: &[HostId]) {
        for host in hosts {
            self.cluster.crash(*host);
            self.stores.remove(host);
        }
    }

    /// Flips one bit in every kibibyte of the files of a stopped host.
    pub(super) fn corrupt(&mut self, host: HostId) {
        let volume = self.cluster.world().volume(host);
        for path in volume.files() {
            let mut bytes = volume.read(&path).expect("a file");
            for byte in bytes.iter_mut().skip(500).step_by(1_024) {
                *byte ^= 4;
            }
            volume.write(&path, bytes).expect("written");
        }
    }

    /// Restores the data of a stopped host on a new one, which becomes the only seed.
    pub(super) fn restore(&mut self, source: HostId) -> HostId {
        self.seeds.borrow_mut().clear();
        let target = self.add_host();
        let world = self.cluster.world();
        let save = async { backup::save(DATA_DIR, BACKUP, |_| {}) };
        world.run_on(source, save).expect("no violation").expect("saved");
        let file = world.volume(source).read(BACKUP).expect("a backup");
        world.volume(target).write(BACKUP, file).expect("copied");
        let restore =
            async { backup::restore(BACKUP, DATA_DIR, &RestoreOptions::default(), |_| {}) };
        world.run_on(target, restore).expect("no violation").expect("restored");
        target
    }

    pub(super) fn disk_bytes(&mut self, host: HostId) -> u64 {
        self.cluster.world().volume(host).used()
    }

    pub(super) fn store(&self, host: HostId) -> Store {
        self.stores[&host].clone()
    }

    /// Opens the queue on a host whose replica is up to date.
    pub(super) fn queue(&mut self, host: HostId) -> Queue<String> {
        let store = self.synced(host);
        self.cluster.wait(store.queue("queue")).expect("opened")
    }

    /// Opens the log on a host whose replica is up to date.
    pub(super) fn log(&mut self, host: HostId) -> Log<String> {
        let store = self.synced(host);
        self.cluster.wait(store.log("log")).expect("opened")
    }

    /// Returns the hosts with the leader first.
    pub(super) fn leader_first(&self, mut hosts: [HostId; 3]) -> [HostId; 3] {
        let leader = self.store(hosts[0]).admin().status().leader.expect("a leader");
        hosts.sort_by_key(|host| {
            self.cluster.network(*host).expect("it runs").local().id() != leader
        });
        hosts
    }

    /// Waits until exactly these hosts vote.
    pub(super) fn await_voters(&mut self, hosts: &[HostId]) {
        for host in hosts {
            let admin = self.store(*host).admin();
            self.cluster
                .wait_until(|| admin.status().online && admin.status().voters.len() == hosts.len());
            if hosts.len() >= 3 {
                // A status lists the voters before their configuration is committed.
                self.cluster.wait(admin.redundant());
            }
        }
    }

    fn synced(&mut self, host: HostId) -> Store {
        let store = self.store(host);
        self.cluster.wait(store.when().online());
        self.cluster.wait(store.sync()).expect("online");
        store
    }
}
