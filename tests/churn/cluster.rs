//! Simulated nodes whose handles a row uses from outside, in virtual time.

use std::{
    path::PathBuf,
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Poll, Waker},
    time::Duration,
};

use mosaik::{
    GroupId, SecretKey,
    discovery::ConfigBuilder,
    driver::{
        conformance::Stores,
        storage::{LogStore, Wal},
    },
};
use mosaik_sim::{
    Fault, HostId,
    level2::{Network, NetworkBuilder, World},
};
use mosaik_testkit::TempDir;

/// The virtual time after which a wait fails.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Cluster {
    pub(super) world: World,
    /// The stores of durable nodes. They are real files, because a simulated disk is on the heap.
    pub(super) dir: TempDir,
}

/// A host on which one short-lived node after another runs, each with a new key.
pub(super) struct Clients {
    host: HostId,
    started: mpsc::Receiver<Network>,
}

#[derive(Debug)]
struct Directory(PathBuf);

impl Stores for Directory {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::new(self.0.join(group.to_string())))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (2_048, 512)
    }
}

impl Cluster {
    pub(super) fn new() -> Self {
        let mut world = World::new(1);
        world.stop_observing();
        Self { world, dir: TempDir::new() }
    }

    /// Starts a node without a data directory.
    pub(super) fn node(&mut self) -> Network {
        let host = self.host(|builder| builder);
        self.start(&host)
    }

    /// Starts a node whose groups are durable and take a snapshot every few commands.
    pub(super) fn durable_node(&mut self) -> Network {
        let dir = self.dir.join(self.world.hosts().count().to_string());
        let host = self.host(move |builder| builder.with_stores(Arc::new(Directory(dir.clone()))));
        self.start(&host)
    }

    pub(super) fn clients(&mut self) -> Clients {
        let count = std::cell::Cell::new(0_u64);
        self.host(move |builder| {
            let mut key = [7; 32];
            key[..8].copy_from_slice(&count.replace(count.get() + 1).to_le_bytes());
            builder.with_secret_key(SecretKey::from(key))
        })
    }

    /// Starts the next node of a host.
    pub(super) fn start(&mut self, clients: &Clients) -> Network {
        self.world.inject(Fault::Start(clients.host));
        self.until(|| clients.started.try_recv().ok())
    }

    /// Kills the process of a host.
    pub(super) fn kill(&mut self, clients: &Clients) {
        self.world.inject(Fault::Crash(clients.host));
    }

    #[track_caller]
    pub(super) fn wait<F: IntoFuture>(&mut self, future: F) -> F::Output {
        let (mut future, mut cx) = (pin!(future.into_future()), Context::from_waker(Waker::noop()));
        self.until(|| match future.as_mut().poll(&mut cx) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        })
    }

    #[track_caller]
    pub(super) fn until<T>(&mut self, mut ready: impl FnMut() -> Option<T>) -> T {
        let start = self.world.now();
        loop {
            if let Some(output) = ready() {
                return output;
            }
            let waited = self.world.now().since(start);
            assert!(waited < TIMEOUT, "still waiting after {waited:?}");
            self.sleep(Duration::from_millis(1) + waited / 4);
        }
    }

    pub(super) fn sleep(&mut self, time: Duration) {
        self.world.run_for(time).expect("no violation");
    }

    fn host(&mut self, configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static) -> Clients {
        let (sender, started) = mpsc::sync_channel(1);
        let host = self.world.spawn_node("node", move |host| {
            let discovery = ConfigBuilder::default().with_events_backlog(2);
            let builder = configure(host.network("churn").with_discovery(discovery));
            let sender = sender.clone();
            async move {
                sender.send(builder.build().await.expect("a node")).expect("it is awaited");
                std::future::pending::<()>().await;
            }
        });
        Clients { host, started }
    }
}
