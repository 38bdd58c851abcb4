//! Durable nodes that can be killed and restarted, each with its own thread and log.

use std::{
    fs::{self, File},
    path::PathBuf,
    thread::{self, JoinHandle},
};

use mosaik::{collections::Map, groups::Status, *};
use mosaik_testkit::{TempDir, eventually, eventually_async, soon};
use tokio::{runtime, sync::oneshot};

use crate::common::{discover_all, no_auto_bootstrap};

/// A network id and the data directories of its hosts.
pub(crate) struct Cluster {
    pub(crate) id: NetworkId,
    dirs: TempDir,
}

/// A node that has the map "config" open. Dropping it kills the node.
pub(crate) struct Host {
    /// Declared first, so that the node is killed before its handles can leave gracefully.
    _runtime: Runtime,
    pub(crate) map: Map<u32, u32>,
    pub(crate) node: Network,
    pub(crate) dir: PathBuf,
}

struct Runtime(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Cluster {
    /// Creates a network, and [bootstraps](Self::bootstrap) these hosts in it.
    pub(crate) async fn with_hosts<const N: usize>(names: [&str; N]) -> (Self, [Host; N]) {
        let cluster = Self { id: NetworkId::random(), dirs: TempDir::new() };
        let hosts = cluster.bootstrap(names).await;
        (cluster, hosts)
    }

    /// Bootstraps a map that holds `0 => 0`, and waits until all hosts vote.
    pub(crate) async fn bootstrap<const N: usize>(&self, names: [&str; N]) -> [Host; N] {
        let mut hosts = Vec::new();
        for name in names {
            let config = CollectionConfig::default().with_founders(N);
            hosts.push(self.start_with(name, &hosts.iter().collect::<Vec<_>>(), config).await);
        }
        hosts[0].put(0).await;
        voters_are(&hosts.iter().collect::<Vec<_>>()).await;
        hosts.try_into().ok().expect("one host per name")
    }

    /// Starts or restarts a host that knows `peers`.
    pub(crate) async fn start(&self, name: &str, peers: &[&Host]) -> Host {
        self.start_with(name, peers, CollectionConfig::default()).await
    }

    pub(crate) async fn start_with(
        &self,
        name: &str,
        peers: &[&Host],
        config: CollectionConfig,
    ) -> Host {
        let dir = self.dirs.path().join(name);
        let log = File::create(dir.with_extension("log")).expect("a log file");
        let builder =
            Network::builder(self.id).with_discovery(no_auto_bootstrap()).with_data_dir(&dir);
        let ((built, node), (kill, killed)) = (oneshot::channel(), oneshot::channel());
        let thread = thread::spawn(move || {
            let log = tracing_subscriber::fmt().with_ansi(false).with_writer(log).finish();
            let _log = tracing::subscriber::set_default(log);
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(async {
                built.send(builder.build().await.expect("a node")).expect("the test waits");
                let _ = killed.await;
            });
        });
        let node = soon(node).await.expect("a node");
        discover_all(peers.iter().map(|peer| &peer.node).chain([&node])).await;
        let map = Map::new_with_config(&node, "config", config);
        Host { _runtime: Runtime(Some((kill, thread))), map, node, dir }
    }
}

impl Host {
    pub(crate) fn id(&self) -> PeerId {
        self.node.local().id()
    }

    pub(crate) async fn put(&self, key: u32) {
        soon(self.map.when().online()).await;
        soon(self.map.insert(key, key)).await.expect("committed");
    }

    /// Returns the map's keys after a linearizable read.
    pub(crate) async fn keys(&self) -> Vec<u32> {
        eventually_async(async || self.map.sync().await.is_ok()).await;
        self.map.keys().collect()
    }

    #[track_caller]
    pub(crate) fn until(&self, test: impl Fn(&Status) -> bool) -> impl Future {
        eventually(move || test(&self.map.admin().status()))
    }

    /// True if one line of the log contains all these words.
    pub(crate) fn logged(&self, words: &[&str]) -> bool {
        self.log().lines().any(|line| words.iter().all(|word| line.contains(word)))
    }

    pub(crate) async fn stop(self) {
        soon(self.node.shutdown()).await;
    }

    pub(crate) fn kill(self) -> PeerId {
        self.id()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.with_extension("log")).unwrap_or_default()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("---- {:?}: {:?}\n{}", self.dir, self.map.admin().status(), self.log());
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        if let Some((kill, thread)) = self.0.take() {
            drop(kill);
            let _ = thread.join();
        }
    }
}

/// Waits until exactly these hosts are the committed voters.
pub(crate) async fn voters_are(hosts: &[&Host]) {
    let listed = |status: &Status| {
        let votes = |id| status.voters.iter().any(|it| it.linked && it.replica.peer == id);
        status.voters.len() == hosts.len() && hosts.iter().all(|host| votes(host.id()))
    };
    for host in hosts {
        host.until(listed).await;
    }
    // One write commits the joint configuration, the next the final one.
    for _ in 0..2 {
        hosts[0].put(0).await;
    }
    for host in hosts {
        host.keys().await;
    }
}
