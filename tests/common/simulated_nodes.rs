//! Simulated nodes whose handles a test uses from outside, in virtual time.
//!
//! Use them where a test depends on time: an expiry, a timeout, a stable leader, or a period in which
//! nothing may happen. Nodes run only during the calls of [`Nodes`].

use std::{
    array,
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use futures::{FutureExt as _, future::RemoteHandle};
use mosaik::{
    SecretKey,
    collections::{CollectionConfig, Map},
    discovery::{ConfigBuilder, EndpointAddr},
    proto::time::{Instant, UnixMillis},
    tickets::Expiration,
};
use mosaik_sim::{
    HostId,
    level2::{Host, Network, NetworkBuilder, Paths, World},
};
use tokio::sync::Notify;

use super::{discover_all, no_auto_bootstrap};

/// The virtual time after which a wait fails.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Nodes(pub(crate) World);

/// A running node and its host.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) network: Network,
}

impl Nodes {
    pub(crate) fn new(seed: u64) -> Self {
        Self(World::new(seed))
    }

    /// Creates a world whose nodes use the same QUIC transport as real ones.
    pub(crate) fn over_quic() -> Self {
        let mut nodes = Self::new(1);
        nodes.0.speak_quic(Paths::default());
        nodes
    }

    pub(crate) fn start(
        &mut self,
        configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> Node {
        let ((started, networks), name) = (mpsc::channel(), format!("n{}", self.0.hosts().count()));
        let host = self.0.spawn_node(&name, move |host| {
            let (builder, started) = (configure(host.network("simulated")), started.clone());
            async move {
                let network = builder.build().await.expect("a node");
                started.send(network).expect("a node is started once");
                // The process continues after a shutdown, until the node's last tasks have ended.
                std::future::pending::<()>().await;
            }
        });
        self.0.run_for(Duration::from_millis(10)).expect("no violation");
        Node { host, network: networks.try_recv().expect("started") }
    }

    /// Starts a node with this discovery configuration.
    pub(crate) fn node(&mut self, config: ConfigBuilder) -> Network {
        self.start(move |builder| builder.with_discovery(config.clone())).network
    }

    /// Starts a node on a new host, with the key of the [numbered node](super::numbered_node).
    pub(crate) fn numbered(&mut self, number: u8) -> Network {
        let key = SecretKey::from([number; 32]);
        self.start(move |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_secret_key(key.clone())
        })
        .network
    }

    /// Starts a node that belongs to another network than all others.
    pub(crate) fn foreign_node(&mut self, config: ConfigBuilder) -> Network {
        self.start(move |_| Host::current().network("foreign").with_discovery(config.clone()))
            .network
    }

    /// Starts `N` unconnected nodes that find no peers on their own.
    pub(crate) fn isolated<const N: usize>(&mut self) -> [Network; N] {
        array::from_fn(|_| self.node(no_auto_bootstrap()))
    }

    /// Starts `N` nodes with default settings, without connecting them.
    pub(crate) fn unconnected<const N: usize>(&mut self) -> [Network; N] {
        array::from_fn(|_| self.start(|builder| builder).network)
    }

    /// Starts `N` connected nodes with default settings.
    pub(crate) fn connected<const N: usize>(&mut self) -> [Network; N] {
        let all = self.unconnected();
        self.wait(discover_all(&all));
        all
    }

    /// Starts three nodes that are the voters of the map "config".
    pub(crate) fn voters(
        &mut self,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
    ) -> [(Node, Map<u32, u32>); 3] {
        let voters = [(); 3].map(|()| {
            let node = self.start(configure);
            let config = CollectionConfig::default().with_founders(3);
            let map = Map::new_with_config(&node.network, "config", config);
            (node, map)
        });
        self.wait(voters[0].1.when().online());
        self.wait(voters[0].1.insert(0, 0)).expect("committed");
        voters.iter().for_each(|(_, map)| self.wait(map.admin().redundant()));
        voters
    }

    pub(crate) fn now(&self) -> Instant {
        self.0.now()
    }

    /// Reads the wall clock of the first host.
    pub(crate) fn wall(&self) -> UnixMillis {
        self.0.host(HostId(0)).now().wall
    }

    /// Returns the expiration of a ticket that is valid for this long.
    pub(crate) fn expiry_in(&self, lifetime: Duration) -> Expiration {
        Expiration::at(UnixMillis(self.wall().0 + lifetime.as_millis() as u64))
    }

    /// Runs a task on the first host, until it ends or its handle is dropped.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> RemoteHandle<T> {
        let (task, handle) = task.remote_handle();
        self.0.host(HostId(0)).spawn(task);
        handle
    }

    #[track_caller]
    pub(crate) fn run_for(&mut self, time: Duration) {
        self.0.run_for(time).expect("no violation");
    }

    #[track_caller]
    pub(crate) fn wait<T>(&mut self, future: impl Future<Output = T>) -> T {
        self.within(LIMIT, future).expect("the future resolves")
    }

    /// Asserts that a future does not resolve within this time.
    #[track_caller]
    pub(crate) fn assert_pending(&mut self, time: Duration, future: impl Future) {
        assert!(self.within(time, future).is_none(), "the future resolved within {time:?}");
    }

    /// Returns the output of a future, or `None` if it is still pending after this time.
    #[track_caller]
    pub(crate) fn within<T>(
        &mut self,
        time: Duration,
        future: impl Future<Output = T>,
    ) -> Option<T> {
        let deadline = self.now() + time;
        let wakeup = Arc::new(Wakeup::default());
        let waker = Waker::from(Arc::clone(&wakeup));
        // The future is polled outside the world, so that it can borrow from the test.
        let mut future = pin!(future);
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Some(output);
            }
            let wakeup = Arc::clone(&wakeup);
            if self.0.block_on(deadline, async move { wakeup.0.notified().await }).is_err() {
                // The world repeats a checker's failure, but not a timeout.
                self.0.run_until(deadline).expect("no violation");
                return None;
            }
        }
    }

    #[track_caller]
    pub(crate) fn until(&mut self, mut holds: impl FnMut() -> bool) {
        let check = |_: &World| holds().then_some(()).ok_or_else(|| "still false".to_owned());
        self.0.run_until_holds(self.0.now() + LIMIT, check).expect("the condition holds");
    }
}

impl Node {
    pub(crate) fn addr(&self) -> EndpointAddr {
        self.network.local().addr()
    }
}

#[derive(Default)]
struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
