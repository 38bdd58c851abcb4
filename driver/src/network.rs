//! The handle of a running node, [`Network`].

pub(crate) mod access;
pub(crate) mod addresses;
pub(crate) mod admission;
mod backup;
pub(crate) mod builder;
pub(crate) mod config;
pub(crate) mod confinement;
mod diagnose;
pub(crate) mod environment;
pub(crate) mod error;
mod failure_domain;
pub(crate) mod host_secrets;
pub mod inspect;
pub(crate) mod launch;
pub(crate) mod network_on;
pub(crate) mod readiness;
pub(crate) mod remote_workers;
mod retire;
pub(crate) mod secrets;
mod shutdown_guard;

use std::{
    fmt,
    future::{Future, pending, poll_fn},
    panic::{self, AssertUnwindSafe},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_proto::{NetworkId, PeerId, discovery::EndpointAddr, limits, reach::Reachability};
use mosaik_storage::internal::{Background, Memory, Work};

use self::{
    admission::Admission,
    inspect::{Inspection, Report, Request, reporter::Reporter},
    shutdown_guard::ShutdownGuard,
};
use crate::{
    discovery::handle::Discovery,
    eventual,
    functions::{self, Functions},
    groups::{self, Groups},
    shared::{Lifecycle, Shared},
    streams::Streams,
    sync::watch::Watched,
    transport::nat_traversal::state::ReachState,
};

/// A running node, independent of the async runtime. Driver crates start one as a
/// [`NetworkOn`](network_on::NetworkOn). Clones refer to the same node.
///
/// Dropping the last clone shuts the node down in the background: it delivers accepted items, sends
/// a signed leave message and closes its connections. [`shutdown`](Self::shutdown) does the same
/// even if other clones exist, and can be awaited. A program must await it before it exits, or the
/// last items may be lost. Producers, consumers and other handles may outlive the node; they then
/// report that they are closed. They do not keep it running: a warning is logged if some are still
/// open when the last clone has been dropped.
///
/// # Exiting without a shutdown
/// Dropping never blocks. If the process exits or the runtime is dropped before the node has stopped,
/// its voters without a data directory tell their connected peers that they are gone, so that those
/// groups can continue. That waits up to 100 ms for the peers, and hands over no data. It needs the
/// default transport, and does not happen on an [`embed::Driver`](crate::embed::Driver) or when a
/// signal kills the process. On Linux, a member on the same host detects those cases.
///
/// # Sharing threads with the node
/// A handle that has stayed ready for 1 ms while the node's event loop has not run makes its task
/// yield, before the operation takes effect. So `poll!`, `poll_once` and a `select!` with a default
/// branch can find a handle pending that has room or items. The `try_` methods and `now_or_never`
/// never yield.
///
/// On a stopped node most futures resolve at once. A task that keeps awaiting them yields too, but
/// stays busy, so end its loop when a result says that the node has stopped.
///
/// A handle that was used in quick succession reads the clock only for every 64th item. If items
/// that cost nothing are followed by items that take 10 ms or more, add a yield or move the work to
/// another thread.
///
/// # Examples
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let network = mosaik::Network::new("my-app").await?;
/// println!("this node is {}", network.local().id());
/// network.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Network {
    shared: Arc<Shared>,
    /// Shuts the node down when the last clone is dropped.
    _shutdown_guard: Arc<ShutdownGuard>,
    local: LocalNode,
    discovery: Discovery,
    admission: Admission,
    reporter: Arc<Reporter>,
}

impl Network {
    pub(crate) fn new(
        shared: Arc<Shared>,
        reach: Arc<ReachState>,
        inspection: Inspection,
        streams: Streams,
        functions: Arc<functions::registry::Registry>,
        groups: Arc<groups::registry::Registry>,
    ) -> Self {
        groups.functions.get_or_init(|| Arc::downgrade(&functions));
        let reporter = Arc::new(Reporter {
            inspection,
            shared: Arc::clone(&shared),
            reach,
            streams,
            functions: Functions { registry: functions },
            eventual: Arc::new(eventual::Registry::new(&groups)),
            groups: Groups { registry: groups },
        });
        Self {
            local: LocalNode { shared: Arc::clone(&shared) },
            discovery: Discovery { shared: Arc::clone(&shared) },
            admission: Admission { shared: Arc::clone(&shared) },
            _shutdown_guard: Arc::new(ShutdownGuard::new(&reporter)),
            reporter,
            shared,
        }
    }

    /// Returns the id of the network that this node belongs to.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        &self.shared.network
    }

    /// Returns this node's identity and addresses.
    #[must_use]
    pub const fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Returns the discovery API: the catalog of known peers, and this node's own entry.
    #[must_use]
    pub const fn discovery(&self) -> &Discovery {
        &self.discovery
    }

    /// Returns the streams (pub/sub) API, which creates producers and consumers.
    #[must_use]
    pub fn streams(&self) -> &Streams {
        &self.reporter.streams
    }

    /// Returns the functions (RPC) API, which creates handlers and callers.
    #[must_use]
    pub fn functions(&self) -> &Functions {
        &self.reporter.functions
    }

    /// Returns the groups API, which joins Raft clusters that replicate a state machine.
    #[must_use]
    pub fn groups(&self) -> &Groups {
        &self.reporter.groups
    }

    /// Returns the admission rules, which decide which peers may connect to this node.
    #[must_use]
    pub const fn admission(&self) -> &Admission {
        &self.admission
    }

    /// Returns whether this node is publicly reachable, as far as it knows, and the path that each
    /// of its connections takes. The `Display` output includes the reason.
    #[must_use]
    pub fn reachability(&self) -> Reachability {
        self.reporter.reach.status.read(Reachability::clone)
    }

    /// Resolves when peers can connect to this node. Cancel safe.
    ///
    /// This is normally immediate, because the sockets are bound when the node is built. It takes
    /// longer only while the node waits for another process to release its data directory.
    pub async fn online(&self) {
        self.local.online().await;
    }

    /// Returns the report that `mosaik top` would show for this node, even if remote inspection is
    /// disabled. Returns `None` once the node has shut down. Cancel safe.
    pub async fn inspect(&self) -> Option<Report> {
        self.reporter.report(Request::FULL).await
    }

    /// Returns true if a peer has announced its shutdown, and has not returned.
    #[doc(hidden)]
    pub async fn has_left(&self, peer: PeerId) -> bool {
        let asked = self.shared.query(move |node, _| node.catalog().tombstone(&peer).is_some());
        asked.await == Some(true)
    }

    /// Shuts the node down gracefully.
    ///
    /// Resolves when calls in flight have finished, accepted items have been delivered, peers have
    /// been notified and all of the node's tasks have stopped. The program can then exit. Calling
    /// this again waits for the same shutdown.
    ///
    /// New calls go to other handlers. Incoming and outgoing calls in flight and slow consumers get
    /// [`limits::DELIVERY`] to finish; [`shutdown_within`](Self::shutdown_within) sets a different
    /// timeout. After that, running functions are cancelled, and the log and the producers' events
    /// report which consumers have not acknowledged which items.
    ///
    /// This node's consumers leave their producers. Those that are being read get that time, less a
    /// second, to finish the items that they have, and half of it for any one item. Open producers,
    /// callers, groups and collections work until then. A consumer that is never read, or whose task
    /// awaits this future instead of reading, is given up within a second. A warning counts the items
    /// that are left, which stay readable.
    ///
    /// The workers of durable queues get no more jobs, and running jobs get the same time to finish.
    /// Those that do not are told to stop, and are returned to their queues within one more second.
    ///
    /// After all that work, the guards of locks report their loss, and waiting `lock()` calls fail. A lock
    /// whose guard is dropped within one more second is freed at once, and any other after its timeout.
    ///
    /// Eventual collections use the rest of that time, and at least two seconds, to pass on the writes
    /// that no other member has. A warning counts those that are left.
    ///
    /// Groups use the same time to hand their data and votes to successors that respond. If it is too
    /// short, they log an error and raise [`Notice::HandoverFailed`](groups::Notice::HandoverFailed).
    ///
    /// The node's port is free once this resolves, unless the program still holds the transport.
    ///
    /// # Cancel safety
    /// The shutdown starts when this method is called, and continues if the future is dropped.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
    /// let producer = network.streams().produce::<u64>();
    /// producer.send(42).await?;
    /// network.shutdown().await; // Delivers the item before the program exits.
    /// # Ok(())
    /// # }
    /// ```
    pub fn shutdown(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.shutdown_within(limits::DELIVERY)
    }

    /// Like [`shutdown`](Self::shutdown), but waits at most `deliveries` for calls in flight,
    /// running jobs, unread and undelivered items, and the successors of its group members. Zero
    /// does not wait for them. Allow enough time for a new member to download the groups' data.
    ///
    /// Notifying peers afterwards takes up to two more seconds. A later call can shorten the
    /// timeout, but cannot extend it. Dropping the `Network` does not change it.
    pub fn shutdown_within(
        &self,
        deliveries: Duration,
    ) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        self.shared.shut_down(deliveries);
        self.closed()
    }

    /// Resolves when the node has stopped, for any reason. Does not start a shutdown. Cancel safe.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let shared = Arc::clone(&self.shared);
        let streams = Arc::downgrade(&self.streams().registry);
        // As a trait object, it is compiled here instead of in each application.
        let closed: groups::GroupFuture<()> = Box::pin(async move {
            match shared.lifecycle.read(|lifecycle| *lifecycle) {
                Lifecycle::Running => {}
                Lifecycle::Stopping => {
                    let task = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
                    if let Some(streams) = streams.upgrade() {
                        streams.on_shutdown_awaited(&task);
                    }
                }
                Lifecycle::Stopped => shared.budget.proceed().await,
            }
            shared.until_stopped().await;
        });
        async move {
            closed.await;
        }
    }

    /// Returns the registry of eventual collections.
    #[doc(hidden)]
    #[must_use]
    pub fn eventual(&self) -> &Arc<eventual::Registry> {
        &self.reporter.eventual
    }

    /// Returns the account of the node's memory.
    #[doc(hidden)]
    #[must_use]
    pub fn memory(&self) -> &Arc<Memory> {
        &self.shared.memory
    }

    /// Resolves if the data directory stays locked for so long that the program should exit
    /// (STORE-97).
    #[doc(hidden)]
    pub async fn lock_timed_out(&self) -> error::Error {
        let Some(data_dir) = &self.shared.data_dir else { return pending().await };
        error::Error::from_data_dir(data_dir.lock_timed_out().await)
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

/// The identity and addresses of the local node.
#[derive(Clone, derive_more::Debug, derive_more::Display)]
#[debug("LocalNode({:?} in {})", self.shared.me, self.shared.network)]
#[display("LocalNode({})", self.shared.me)]
pub struct LocalNode {
    shared: Arc<Shared>,
}

impl LocalNode {
    /// Returns this node's peer id.
    #[must_use]
    pub fn id(&self) -> PeerId {
        self.shared.me
    }

    /// Returns the id of the network that this node belongs to.
    #[must_use]
    pub fn network_id(&self) -> &NetworkId {
        &self.shared.network
    }

    /// Returns this node's id and the addresses at which peers can reach it.
    #[must_use]
    pub fn addr(&self) -> EndpointAddr {
        self.shared.me().address().clone()
    }

    /// Resolves when peers can connect to this node; see [`Network::online`].
    pub async fn online(&self) {
        self.shared.budget.proceed().await;
        self.shared.started().await;
    }

    /// Runs blocking work, such as a request to a slow device, on the runtime's blocking pool, and
    /// resolves to its result.
    ///
    /// Once started, the work continues even if the future is dropped. If the work panics, the
    /// panic is resumed in the task that awaits the future.
    ///
    /// This uses a thread even with [`Threads::None`](crate::embed::Threads::None).
    pub fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        self.run_with(Background::offload, work)
    }

    fn run_with<T: Send + 'static>(
        &self,
        start: fn(&Background, Work),
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        let background = self.shared.background.clone();
        async move {
            let slot = Arc::new(Watched::new(None));
            let answer = Arc::clone(&slot);
            let run = move || {
                let result = panic::catch_unwind(AssertUnwindSafe(work));
                answer.change(|answer| *answer = Some(result));
            };
            start(&background, Box::new(run));
            let result = slot.until(Option::take).await;
            result.unwrap_or_else(|panic| panic::resume_unwind(panic))
        }
    }

    /// Sleeps for `time` on the node's clock. Resolves to `true` when the time has passed, or to
    /// `false` as soon as the node stops. So a periodic task is `while local.sleep(time).await { .. }`.
    ///
    /// The time starts at the first poll. Dropping the future cancels its timer.
    pub fn sleep(&self, time: Duration) -> impl Future<Output = bool> + Send + 'static {
        let shared = Arc::clone(&self.shared);
        async move {
            if shared.has_stopped() {
                shared.budget.proceed().await;
                // The work between two sleeps may be slow, so a task yields for each.
                shared.budget.exhaust();
                return false;
            }
            let expired = shared.background.sleep(time);
            matches!(select(pin!(shared.until_stopped()), expired).await, Either::Right(_))
        }
    }

    /// Like [`blocking`](LocalNode::blocking), for the node's own work, which starts no thread where the
    /// program forbids that.
    #[doc(hidden)]
    pub fn node_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        self.run_with(Background::run, work)
    }

    /// Reads the node's clock that keeps running while the host is suspended.
    #[doc(hidden)]
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.shared.clock.uptime()
    }
}
