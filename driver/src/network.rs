//! A running node.

pub(crate) mod admission;
pub(crate) mod builder;
pub(crate) mod config;
pub(crate) mod error;
mod retire;
mod why;

use std::{
    fmt,
    future::Future,
    panic::{self, AssertUnwindSafe},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_proto::{NetworkId, PeerId, discovery::EndpointAddr, limits, reach::Reachability};

use self::admission::Admission;
use crate::{
    discovery::handle::Discovery,
    functions::{self, Functions},
    groups::{self, Groups},
    inspect::{
        Inspection, Report, Request,
        reporter::{Reporter, Served},
    },
    reach::cell::ReachCell,
    shared::{Life, Shared},
    streams::{self, Streams},
    sync::cell::Watched,
};

/// A running node on any runtime. Driver crates start it as their
/// [`NetworkOn`](builder::NetworkOn). Clones are the same node.
///
/// Dropping the last clone ends the node: accepted items are delivered, a signed farewell is sent and
/// the links are cut, in the background. [`shutdown`](Self::shutdown) does the same at once, even if
/// there are other clones, and can be awaited: a program that ends right behind it has to do that.
/// Producers, consumers and other handles may outlive the node; they resolve as closed.
#[derive(Clone)]
pub struct Network {
    shared: Arc<Shared>,
    /// Dropped with the last clone.
    _owned: Arc<Owned>,
    local: LocalNode,
    discovery: Discovery,
    streams: Streams,
    functions: Functions,
    groups: Groups,
    admission: Admission,
    reach: Arc<ReachCell>,
    reporter: Arc<Reporter>,
}

impl Network {
    pub(crate) fn new(
        shared: Arc<Shared>,
        reach: Arc<ReachCell>,
        inspection: Option<Inspection>,
        streams: Arc<streams::registry::Registry>,
        functions: Arc<functions::registry::Registry>,
        groups: Arc<groups::registry::Registry>,
    ) -> Self {
        let reporter = Arc::new(Reporter {
            inspection: inspection.unwrap_or_else(Inspection::from_env),
            shared: Arc::clone(&shared),
            reach: Arc::clone(&reach),
            streams: Streams { registry: streams },
            functions: Functions { registry: functions },
            groups: Groups { registry: groups },
        });
        Self {
            local: LocalNode { shared: Arc::clone(&shared) },
            discovery: Discovery { shared: Arc::clone(&shared) },
            streams: reporter.streams.clone(),
            functions: reporter.functions.clone(),
            groups: reporter.groups.clone(),
            admission: Admission { shared: Arc::clone(&shared) },
            reach,
            _owned: Arc::new(Owned { shared: Arc::clone(&shared), _reports: reporter.serve() }),
            reporter,
            shared,
        }
    }

    /// The network that the node is in.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        &self.shared.network
    }

    /// The node itself.
    #[must_use]
    pub const fn local(&self) -> &LocalNode {
        &self.local
    }

    /// The catalog of peers, and our own entry.
    #[must_use]
    pub const fn discovery(&self) -> &Discovery {
        &self.discovery
    }

    /// Producers and consumers.
    #[must_use]
    pub const fn streams(&self) -> &Streams {
        &self.streams
    }

    /// Functions that nodes serve and call.
    #[must_use]
    pub const fn functions(&self) -> &Functions {
        &self.functions
    }

    /// Groups of nodes that agree on one order of commands.
    #[must_use]
    pub const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The rules for peers that want a link with this node.
    #[must_use]
    pub const fn admission(&self) -> &Admission {
        &self.admission
    }

    /// The node's belief about how others reach it, and the way of each of its links. As text it gives the reason.
    #[must_use]
    pub fn reachability(&self) -> Reachability {
        self.reach.status.read(Reachability::clone)
    }

    /// Resolves when the node can be reached by others. This is at once, because its sockets are
    /// bound when it exists; only a node that waits for its data directory takes longer.
    pub async fn online(&self) {
        self.shared.begun().await;
    }

    /// The report that `mosaik top` would get of this node, whoever may inspect it. `None` once the node has ended.
    /// Cancel safe.
    pub async fn inspect(&self) -> Option<Report> {
        self.reporter.report(Request::FULL).await
    }

    /// Ends the node. Resolves when calls in flight have finished, accepted items were delivered, peers
    /// have been told and nothing of the node runs any more: a program may end right behind it. Later calls wait for the same
    /// end. Cancel safe: the end goes on.
    ///
    /// New calls go to other handlers. Calls in flight, in both directions, and consumers that do not
    /// take their items are waited for [`limits::DELIVERY`] long. Functions that still run are then
    /// stopped; the log and the producers' events tell which consumer missed what.
    /// [`shutdown_within`](Self::shutdown_within) sets another time.
    pub fn shutdown(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.shutdown_within(limits::DELIVERY)
    }

    /// Ends the node as [`shutdown`](Self::shutdown) does, with this much time for calls and deliveries; with
    /// zero none are waited for. The farewells behind them take up to a second or two more. A later
    /// call can make the time shorter, not longer.
    pub fn shutdown_within(
        &self,
        deliveries: Duration,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.shared.shut_down(deliveries);
        self.closed()
    }

    /// Resolves when the node has ended, for any reason. Cancel safe.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        stopped(Arc::clone(&self.shared))
    }
}

/// The life of a node, which all clones of a [`Network`] own together.
struct Owned {
    shared: Arc<Shared>,
    _reports: Option<Served>,
}

impl Drop for Owned {
    fn drop(&mut self) {
        self.shared.shut_down(limits::DELIVERY);
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network")
            .field("network", &self.shared.network)
            .field("local", &self.shared.me)
            .finish_non_exhaustive()
    }
}

/// The node itself: its identity and its addresses.
#[derive(Clone)]
pub struct LocalNode {
    shared: Arc<Shared>,
}

impl LocalNode {
    /// The id of this node.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.shared.me
    }

    /// The network that the node is in.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        &self.shared.network
    }

    /// The addresses at which the node can be reached.
    #[must_use]
    pub fn addr(&self) -> EndpointAddr {
        self.shared.me().address().clone()
    }

    /// Resolves as [`Network::online`] does.
    pub async fn online(&self) {
        self.shared.begun().await;
    }

    /// Runs work that may block, such as a question to a slow device, where the node's runtime wants it, and
    /// resolves to its result. The work goes on if nobody waits for it. A panic of it reaches who waits.
    pub fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        let background = self.shared.background.clone();
        async move {
            let result = background.ask(|| panic::catch_unwind(AssertUnwindSafe(work))).await;
            result.unwrap_or_else(|panic| panic::resume_unwind(panic))
        }
    }

    /// Resolves to true after this much time by the node's clock, or to false as soon as the node has ended.
    pub fn sleep(&self, time: Duration) -> impl Future<Output = bool> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        async move {
            let rung = Arc::new(Watched::new(false));
            let (bell, ended) = (Arc::clone(&rung), stopped(Arc::clone(&shared)));
            let at = shared.background.now() + time;
            shared.background.call_at(at, ended, move || bell.change(|rung| *rung = true));
            let ring = pin!(rung.until(|rung| rung.then_some(())));
            matches!(select(ring, pin!(stopped(shared))).await, Either::Left(_))
        }
    }
}

/// Resolves when a node has ended.
async fn stopped(shared: Arc<Shared>) {
    shared.life.until(|life| (*life == Life::Stopped).then_some(())).await;
}

impl fmt::Display for LocalNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LocalNode({})", self.shared.me)
    }
}

impl fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LocalNode({:?} in {})", self.shared.me, self.shared.network)
    }
}
