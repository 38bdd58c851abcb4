//! Simulated hosts with disks, whose `Store` a test uses from outside.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    pin::pin,
    rc::Rc,
    sync::{Arc, mpsc},
    task::{Context, Poll, Waker},
    time::Duration,
};

use mosaik::{
    GroupId,
    collections::{Log, Queue, Store},
    discovery::ConfigBuilder,
    driver::{
        backup::restore_disk,
        conformance::Stores,
        storage::{LogStore, Wal, disk::Disk},
    },
};
use mosaik_sim::{
    Fault, HostId,
    level2::{Host, Network, SimDisk, World},
};

/// The virtual time after which a wait fails.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Site {
    pub(super) world: World,
    /// The hosts that nodes use as seeds when they start.
    seeds: Rc<RefCell<Vec<HostId>>>,
    started: BTreeMap<HostId, mpsc::Receiver<Network>>,
    running: BTreeMap<HostId, (Network, Store)>,
    group: String,
}

#[derive(Debug)]
struct Disks(Host);

impl Stores for Disks {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::on(Box::new(self.0.disk(&group.to_string()))))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (16_384, 2_048)
    }
}

impl Site {
    /// Starts `N` hosts, and waits until all vote.
    pub(super) fn new<const N: usize>(seed: u64) -> (Self, [HostId; N]) {
        let mut site = Self {
            world: World::new(seed),
            seeds: Rc::default(),
            started: BTreeMap::new(),
            running: BTreeMap::new(),
            group: String::new(),
        };
        let hosts = [(); N].map(|()| site.add_host());
        site.start(&hosts);
        site.wait(site.store(hosts[0]).counter("starts").add(1)).expect("committed");
        site.await_voters(&hosts);
        (site, hosts)
    }

    /// Adds a host that is not running.
    pub(super) fn add_host(&mut self) -> HostId {
        let (sender, started) = mpsc::channel();
        let seeds = Rc::clone(&self.seeds);
        let host = self.world.spawn_node("node", move |host| {
            let seeds = seeds.borrow().clone();
            let sender = sender.clone();
            async move {
                let seeds: Vec<_> = seeds.into_iter().map(|it| host.endpoint_of(it)).collect();
                let discovery = ConfigBuilder::default().with_bootstrap(seeds);
                let builder = host.network("incidents").with_discovery(discovery);
                let network = builder.with_stores(Arc::new(Disks(host))).build().await;
                sender.send(network.expect("a node")).expect("it is awaited");
                std::future::pending::<()>().await;
            }
        });
        self.world.inject(Fault::Crash(host));
        self.seeds.borrow_mut().push(host);
        self.started.insert(host, started);
        host
    }

    pub(super) fn start(&mut self, hosts: &[HostId]) {
        hosts.iter().for_each(|host| self.world.inject(Fault::Start(*host)));
        self.sleep(Duration::from_millis(10));
        for host in hosts {
            let network = self.started[host].try_recv().expect("the node has started");
            let store = <Store>::new(&network, "shop");
            self.group = store.group_id().to_string();
            self.running.insert(*host, (network, store));
        }
    }

    /// Cuts the power of hosts. Their disks lose writes that were not synced.
    pub(super) fn kill(&mut self, hosts: &[HostId]) {
        for host in hosts {
            self.world.inject(Fault::Crash(*host));
            self.running.remove(host);
        }
    }

    /// Partitions a host from all others, and returns the fault that heals the partition.
    pub(super) fn isolate(&mut self, host: HostId) -> Fault {
        let others = self.world.hosts().filter(|other| *other != host);
        let paths: Vec<_> = others.flat_map(|other| [(host, other), (other, host)]).collect();
        self.world.inject(Fault::Cut(paths.clone()));
        Fault::Mend(paths)
    }

    /// Flips one bit in every kibibyte of the files of a stopped host.
    pub(super) fn corrupt(&self, host: HostId) {
        let disk = self.disk(host);
        for name in disk.list().expect("a list") {
            let file = disk.open(&name).expect("a file");
            for at in (500..file.length().expect("a length")).step_by(1_024) {
                let mut byte = [0];
                file.read_at(&mut byte, at).expect("read");
                file.write_at(&[byte[0] ^ 4], at).expect("written");
            }
            file.sync().expect("synced");
        }
    }

    /// Restores the data of a stopped host on a new one, which becomes the only seed.
    pub(super) fn restore(&mut self, source: HostId) -> HostId {
        self.seeds.borrow_mut().clear();
        let target = self.add_host();
        let host = self.world.host(target);
        let mut store = Wal::on(Box::new(self.disk(target)));
        restore_disk(&self.disk(source), &mut store, host.peer_id(), host.now().wall)
            .expect("restored");
        target
    }

    pub(super) fn disk_bytes(&self, host: HostId) -> u64 {
        let disk = self.disk(host);
        let length = |name: &String| disk.open(name).and_then(|file| file.length());
        disk.list().expect("a list").iter().map(|name| length(name).expect("a length")).sum()
    }

    pub(super) fn store(&self, host: HostId) -> Store {
        self.running[&host].1.clone()
    }

    /// Opens the queue on a host whose replica is up to date.
    pub(super) fn queue(&mut self, host: HostId) -> Queue<String> {
        let store = self.synced(host);
        self.wait(store.queue("queue")).expect("opened")
    }

    /// Opens the log on a host whose replica is up to date.
    pub(super) fn log(&mut self, host: HostId) -> Log<String> {
        let store = self.synced(host);
        self.wait(store.log("log")).expect("opened")
    }

    /// Returns the hosts with the leader first.
    pub(super) fn leader_first(&self, mut hosts: [HostId; 3]) -> [HostId; 3] {
        let leader = self.store(hosts[0]).admin().status().leader.expect("a leader");
        hosts.sort_by_key(|host| self.world.host(*host).peer_id() != leader);
        hosts
    }

    /// Waits until exactly these hosts vote.
    pub(super) fn await_voters(&mut self, hosts: &[HostId]) {
        for host in hosts {
            let admin = self.store(*host).admin();
            self.until(|| admin.status().online && admin.status().voters.len() == hosts.len());
        }
    }

    #[track_caller]
    pub(super) fn wait<F: IntoFuture>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future.into_future());
        let mut output = None;
        self.until(|| {
            if let Poll::Ready(it) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                output = Some(it);
            }
            output.is_some()
        });
        output.expect("it is ready")
    }

    #[track_caller]
    pub(super) fn until(&mut self, mut holds: impl FnMut() -> bool) {
        let start = self.world.now();
        while !holds() {
            let waited = self.world.now().since(start);
            assert!(waited < TIMEOUT, "still waiting after {waited:?}");
            self.sleep(Duration::from_millis(1) + waited / 4);
        }
    }

    pub(super) fn sleep(&mut self, time: Duration) {
        self.world.run_for(time).expect("no violation");
    }

    fn synced(&mut self, host: HostId) -> Store {
        let store = self.store(host);
        self.wait(store.when().online());
        self.wait(store.sync()).expect("online");
        store
    }

    fn disk(&self, host: HostId) -> SimDisk {
        self.world.host(host).disk(&self.group)
    }
}
