//! The test fixture that starts nodes, partitions them and shifts their clocks.

use std::{
    fmt,
    future::Future,
    panic::Location,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_proto::{
    Digest, NetworkId, PeerId, crypto::SecretKey, internal::sorted::SortedMap, time::UnixMillis,
};

use super::{
    Harness, Tap,
    clock::{BenchRuntime, Handles, sleep, within},
    partitions::{BenchTransport, Partitions},
};
use crate::{
    Config, Network, bootstrap::address_book::Books, discovery::ConfigBuilder, runtime::Runtime,
    start, sync::watch::lock,
};

/// Optional settings for a node of a scenario.
#[derive(Debug, Default)]
pub struct NodeOptions {
    /// The node's discovery configuration. By default, automatic bootstrap is disabled.
    pub discovery: Option<ConfigBuilder>,
    /// The network to join instead of the scenario's network.
    pub network: Option<NetworkId>,
    /// A tap that sees the node's events and actions.
    pub tap: Option<Arc<dyn Tap>>,
}

/// The test fixture of a scenario: starts and controls nodes on one runtime and transport.
pub struct Bench<H: Harness> {
    harness: H,
    runtime: H::Runtime,
    network: NetworkId,
    books: Books,
    partitions: Partitions,
    nodes: Mutex<SortedMap<PeerId, Arc<Handles>>>,
}

impl<H: Harness> Bench<H> {
    /// The timeout for every wait. It is generous enough for a heavily loaded host.
    pub const LIMIT: Duration = Duration::from_secs(60);

    pub(super) fn new(harness: H) -> Self {
        let runtime = harness.runtime();
        Self {
            harness,
            runtime,
            network: Digest::hash(b"conformance"),
            books: Books::isolated(),
            partitions: Partitions::default(),
            nodes: Mutex::default(),
        }
    }

    /// Starts a node whose key is derived from `name`.
    ///
    /// # Panics
    /// Panics if the node fails to start.
    pub fn node(&self, name: &str) -> Network {
        self.node_with(name, NodeOptions::default())
    }

    /// Starts a node with the given options.
    ///
    /// # Panics
    /// Panics if the node fails to start.
    pub fn node_with(&self, name: &str, options: NodeOptions) -> Network {
        let mut config = Config::new(options.network.unwrap_or(self.network));
        config.identity.key = Self::key(name);
        config.set_addrs([([127, 0, 0, 1], 0).into()].into());
        // The transcripts must not depend on when the runtime directory is read.
        config.access.is_open = true;
        config.discovery =
            options.discovery.unwrap_or_else(|| ConfigBuilder::default().no_auto_bootstrap());
        config.peer_sources.books = Some(self.books.clone());
        config.tap = options.tap;
        let me = config.key().public();
        let handles = Arc::<Handles>::default();
        lock(&self.nodes).insert(me, Arc::clone(&handles));
        let runtime = self.harness.runtime();
        let transport = self.harness.transport(&runtime, &config);
        let transport = BenchTransport::new(transport, me, self.partitions.clone());
        let runtime = BenchRuntime::new(runtime, handles, *Self::digest(name).as_bytes());
        start(runtime, transport, config).expect("a node starts")
    }

    /// The id of the node with this name.
    #[must_use]
    pub fn id(name: &str) -> PeerId {
        Self::key(name).public()
    }

    fn key(name: &str) -> SecretKey {
        SecretKey::from(*Self::digest(name).as_bytes())
    }

    fn digest(name: &str) -> Digest {
        Digest::hash(name.as_bytes())
    }

    /// Partitions two nodes: closes their connections and fails dials until [`mend`](Self::mend).
    pub fn cut(&self, a: &Network, b: &Network) {
        self.partitions.cut(a.local().id(), b.local().id());
    }

    /// Lets two nodes reach each other again.
    pub fn mend(&self, a: &Network, b: &Network) {
        self.partitions.heal(a.local().id(), b.local().id());
    }

    /// Counts the open connection endpoints between two nodes. Each connection has two.
    pub fn ends(&self, a: &Network, b: &Network) -> usize {
        self.partitions.ends(a.local().id(), b.local().id())
    }

    /// Makes the wall clock of a node jump.
    ///
    /// # Panics
    /// If the bench did not start the node.
    pub fn jump(&self, node: &Network, by_ms: i64) {
        self.handles(node.local().id()).jump(by_ms);
    }

    /// Returns the runtime's wall-clock time, without any node's offset.
    #[must_use]
    pub fn wall(&self) -> UnixMillis {
        self.runtime.now().wall
    }

    /// Counts a node's unfinished tasks. This also works after the node has shut down.
    ///
    /// # Panics
    /// Panics if the bench did not start the node.
    #[must_use]
    pub fn tasks(&self, node: PeerId) -> usize {
        self.handles(node).tasks()
    }

    fn handles(&self, node: PeerId) -> Arc<Handles> {
        lock(&self.nodes).get(&node).cloned().expect("the node belongs to this fixture")
    }

    /// Resolves after this time by the runtime's clock.
    pub fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send + use<H> {
        sleep(&self.runtime, time)
    }

    /// Spawns a background task on the scenario's runtime.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Awaits a future with a timeout.
    ///
    /// # Panics
    /// Panics if the future does not resolve within [`LIMIT`](Self::LIMIT).
    #[track_caller]
    pub fn soon<T>(&self, what: impl Future<Output = T>) -> impl Future<Output = T> {
        let at = Location::caller();
        let limit = self.sleep(Self::LIMIT);
        async move {
            match within(limit, what).await {
                Some(value) => value,
                None => panic!("timed out after {:?} at {at}", Self::LIMIT),
            }
        }
    }

    /// Polls `look` until it returns true. Use this for conditions that have no notification.
    ///
    /// # Panics
    /// Panics if the condition does not hold within [`LIMIT`](Self::LIMIT).
    #[track_caller]
    pub fn until(&self, mut condition: impl FnMut() -> bool) -> impl Future<Output = ()> {
        self.soon(async move {
            while !condition() {
                self.sleep(Duration::from_millis(2)).await;
            }
        })
    }
}

impl<H: Harness> fmt::Debug for Bench<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bench").field("nodes", &lock(&self.nodes).len()).finish_non_exhaustive()
    }
}
