//! Simulated servers with one map, which a Prometheus scrapes.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
};

use mosaik::collections::{Map, Store};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{Host, NetworkBuilder},
};
use mosaik_testkit::alerts::{INTERVAL, Replay, Scrape, scrapes_in};

use super::recorder::{NodeRecorder, up};
use crate::{
    collections::closed::listed_groups,
    common::simulated_nodes::{Nodes, modelled},
};

pub(super) type Stock = Map<u32, Vec<u8>>;

thread_local! {
    /// The host on which a scenario opens something, from outside of its program.
    static OPENING: Cell<Option<usize>> = const { Cell::new(None) };
}

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) replay: Replay,
    recorder: NodeRecorder,
    /// The hosts that Prometheus scrapes.
    targets: BTreeSet<usize>,
    maps: Arc<Mutex<BTreeMap<usize, Stock>>>,
    configure: fn(NetworkBuilder) -> NetworkBuilder,
}

impl Site {
    /// Runs a scenario on a healthy cluster of these servers, and checks its alerts.
    pub(super) fn run(
        servers: usize,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
        scenario: impl FnOnce(&mut Self),
    ) {
        let recorder =
            NodeRecorder::new(|| OPENING.get().unwrap_or_else(|| Host::current().id().0));
        let _installed = metrics::set_default_local_recorder(&recorder);
        let mut site = Self {
            cluster: modelled(1),
            replay: Replay::default(),
            recorder: recorder.clone(),
            targets: BTreeSet::new(),
            maps: Arc::default(),
            configure,
        };
        for _ in 0..servers {
            let host = site.add();
            site.start(host);
        }
        site.write(0, 0);
        site.cluster.pass(INTERVAL);
        assert_eq!(site.map(0).admin().status().voters.len(), servers);
        site.scrape();
        site.replay.hold(15);
        scenario(&mut site);
        site.replay.check();
    }

    /// Adds a host, which is not started yet.
    pub(super) fn add(&mut self) -> usize {
        let maps = Arc::clone(&self.maps);
        let configure = self.configure;
        let host = self.cluster.add_host(Role::Server, move |host, builder| {
            let maps = Arc::clone(&maps);
            async move {
                let network = configure(builder).build().await?;
                let map = Stock::new(&network, "stock");
                maps.lock().expect("not poisoned").insert(host.id().0, map);
                host.stopping().await;
                network.shutdown().await;
                anyhow::Ok(())
            }
        });
        host.0
    }

    pub(super) fn start(&mut self, host: usize) {
        self.recorder.forget(host);
        self.targets.insert(host);
        self.cluster.start(HostId(host));
    }

    /// Stops a host gracefully, and removes its target, as Kubernetes does with a pod.
    pub(super) fn stop(&mut self, host: usize) {
        self.cluster.stop(HostId(host));
        self.targets.remove(&host);
    }

    /// Cuts the power of a host, and removes its target.
    pub(super) fn lose(&mut self, host: usize) {
        self.crash(host);
        self.targets.remove(&host);
    }

    /// Cuts the power of a host, which stays a target.
    pub(super) fn crash(&mut self, host: usize) {
        self.cluster.crash(HostId(host));
    }

    pub(super) fn map(&self, host: usize) -> Stock {
        self.maps.lock().expect("not poisoned")[&host].clone()
    }

    /// Opens the store `shop` on a host.
    pub(super) fn store(&mut self, host: usize) -> Store {
        OPENING.set(Some(host));
        let store = <Store>::new(&self.cluster.network(HostId(host)).expect("it runs"), "shop");
        OPENING.set(None);
        self.cluster.wait(store.when().online());
        store
    }

    pub(super) fn write(&mut self, host: usize, key: u32) {
        let map = self.map(host);
        self.cluster.wait(map.when().online());
        self.cluster.wait(map.insert(key, Vec::new())).expect("committed");
    }

    /// Lets time pass, and scrapes the targets.
    pub(super) fn pass(&mut self, minutes: u64) {
        self.pass_with(minutes, |_| ());
    }

    /// Like [`pass`](Self::pass), with an action before each scrape.
    pub(super) fn pass_with(&mut self, minutes: u64, mut action: impl FnMut(&mut Self)) {
        for _ in 0..scrapes_in(minutes) {
            let next = self.cluster.now() + INTERVAL;
            action(self);
            let now = self.cluster.now();
            self.cluster.pass(next.max(now).since(now));
            self.scrape();
        }
    }

    /// Lets the nodes settle, and requires that exactly these alerts fire a quarter of an hour later.
    pub(super) fn expect_lasting(&mut self, alerts: &[&'static str]) {
        self.pass(2);
        self.replay.hold(13);
        self.replay.expect(alerts);
    }

    /// Requires that `mosaik groups`, which the alerts recommend, shows the problem on a host.
    #[track_caller]
    pub(super) fn assert_shows(&mut self, host: usize, text: &str) {
        let group = listed_groups(&mut self.cluster, HostId(host)).remove(0);
        let problem = group.blocked.as_ref().or(group.warning.as_ref());
        assert!(problem.is_some_and(|problem| problem.contains(text)), "{group:?}");
    }

    /// Returns the reasons for which a host reports that it is blocked.
    pub(super) fn blocked(&self, host: usize) -> Vec<String> {
        let mut scrape = self.recorder.scrape(host);
        scrape.retain(|(name, _), value| name == "mosaik_groups_blocked" && *value > 0.0);
        let reason = |labels: &str| labels.rsplit('"').nth(1).expect("a label").to_owned();
        scrape.keys().map(|(_, labels)| reason(labels)).collect()
    }

    fn scrape(&mut self) {
        let mut scrape = Scrape::new();
        for &host in &self.targets {
            if self.cluster.world().is_running(HostId(host)) {
                scrape.extend(self.recorder.scrape(host));
            } else {
                scrape.insert(up(host), 0.0);
            }
        }
        self.replay.push(scrape);
    }
}
