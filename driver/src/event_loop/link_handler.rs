//! The event loop's handler for connections and channels: produces their events and executes the
//! core's actions.

use std::{collections::BTreeSet, net::SocketAddr, pin::pin, sync::Arc};

use bytes::Bytes;
use futures_util::future::{Either, select};
use mosaik_proto::{
    PeerId,
    discovery::{Probe, SearchEvent},
    ids::{ChannelId, LinkId},
    internal::{Transports, address::Address},
    links::{Counter, LinkLimits},
    node::Event,
    wire::{CloseCode, Head, Protocol},
};

use super::task_links::TaskLinks;
use crate::{
    runtime::DynRuntime,
    shared::Shared,
    transport::{
        Endpoint, Flow,
        links::registry::Registry,
        quic::{PolledDriver, Sockets},
    },
};

/// The event loop's state for all connections (links) and channels that the protocol core knows of.
pub(crate) struct LinkHandler {
    runtime: DynRuntime,
    transport: Arc<Endpoint>,
    shared: Arc<Shared>,
    /// Passes the links that have tasks to the event loop.
    registry: Arc<Registry>,
    backend: Backend,
    /// The last value of the gauge of connected peers.
    neighbors: usize,
}

/// What performs the I/O of connections.
enum Backend {
    /// The event loop polls the transport's sockets.
    Direct(Box<PolledDriver>),
    /// Each connection and channel has a task.
    Tasks(Box<TaskLinks>),
}

impl LinkHandler {
    pub(crate) fn new(
        runtime: &DynRuntime,
        transport: &Arc<Endpoint>,
        sockets: Option<Sockets>,
        shared: &Arc<Shared>,
    ) -> Self {
        let registry = Arc::new(Registry::new(Arc::clone(&shared.inbox)));
        Self {
            runtime: runtime.clone(),
            transport: Arc::clone(transport),
            shared: Arc::clone(shared),
            neighbors: 0,
            backend: match sockets {
                Some(sockets) => Backend::Direct(Box::new(PolledDriver::new(sockets, shared))),
                None => Backend::Tasks(Box::new(TaskLinks::new(shared, &registry))),
            },
            registry,
        }
    }

    /// Spawns the task that accepts incoming connections, unless the loop polls the transport
    /// directly.
    pub(crate) fn accept(&self) {
        if let Endpoint::Tasks(transport) = &*self.transport {
            transport.accept(Arc::clone(&self.registry));
        }
    }

    /// Returns the backend if the event loop polls the transport itself.
    pub(crate) fn direct(&mut self) -> Option<&mut PolledDriver> {
        if let Backend::Direct(direct) = &mut self.backend { Some(direct) } else { None }
    }

    /// Returns the backend if tasks run the transport.
    pub(crate) fn tasks(&mut self) -> Option<&mut TaskLinks> {
        if let Backend::Tasks(tasks) = &mut self.backend { Some(tasks) } else { None }
    }

    // --- actions ---------------------------------------------------------------------------

    /// Starts a dial in the background, which results in a connection or `DialFailed`. `known`
    /// looks up more addresses in the address books.
    pub(crate) fn dial(
        &self,
        peer: PeerId,
        mut addrs: Vec<Address>,
        urgent: bool,
        transports: Transports,
        known: impl FnOnce(bool) -> BTreeSet<SocketAddr> + Send + 'static,
    ) {
        self.shared.metrics.links.dials.increment(1);
        // Use a weak reference, so that a slow lookup does not keep a stopped node's port bound.
        let (transport, shared) = (Arc::downgrade(&self.transport), Arc::clone(&self.shared));
        let registry = Arc::clone(&self.registry);
        self.runtime.spawn(async move {
            let no_udp = addrs.iter().all(|addr| addr.is_tcp());
            let known = shared.background.run_and_wait(move || known(no_udp)).await;
            for addr in known.into_iter().map(Address::Udp) {
                if !addrs.contains(&addr) {
                    addrs.push(addr);
                }
            }
            let Some(transport) = transport.upgrade() else { return };
            if let Err(reason) = transport.dial(&registry, peer, addrs, urgent, transports).await {
                shared.dial_failed(Event::DialFailed { peer, reason });
            }
        });
    }

    /// Asks which key listens at the address of a candidate, and reports the answer to the node.
    pub(crate) fn identify(&self, probe: Probe) {
        let transport = Arc::downgrade(&self.transport);
        let shared = Arc::clone(&self.shared);
        let addr =
            if probe.is_tcp() { Address::Tcp(probe.addr()) } else { Address::Udp(probe.addr()) };
        self.runtime.spawn(async move {
            let Some(transport) = transport.upgrade() else { return };
            // A silent address must not keep a stopped node's port bound.
            let answer = pin!(transport.identify(addr, Flow::Usual));
            if let Either::Right((answer, _)) = select(pin!(shared.until_stopping()), answer).await
            {
                tracing::debug!(%addr, ?answer, "probed the address of a candidate");
                shared.report_search(SearchEvent::Identified(probe, answer.ok()));
            }
        });
    }

    pub(crate) fn open_channel(&mut self, link: LinkId, channel: ChannelId, protocol: Protocol) {
        match &mut self.backend {
            Backend::Direct(direct) => direct.open_channel(link, channel, protocol),
            Backend::Tasks(tasks) => tasks.open_channel(link, channel, protocol),
        }
    }

    pub(crate) fn write(&mut self, channel: ChannelId, head: Head, body: Bytes) {
        match &mut self.backend {
            Backend::Direct(direct) => direct.write(channel, &head, body),
            Backend::Tasks(tasks) => tasks.write(channel, head, body),
        }
    }

    pub(crate) fn close_channel(&mut self, id: ChannelId, code: CloseCode) {
        match &mut self.backend {
            Backend::Direct(direct) => direct.close_channel(id, code),
            Backend::Tasks(tasks) => tasks.close_channel(id, code),
        }
    }

    pub(crate) fn close_link(&mut self, id: LinkId, code: CloseCode) {
        match &mut self.backend {
            Backend::Direct(direct) => direct.close_link(id, code),
            Backend::Tasks(tasks) => tasks.close_link(id, code),
        }
    }

    /// Tells the transport that the core admitted the link.
    pub(crate) fn admitted(&mut self, id: LinkId) {
        match &mut self.backend {
            Backend::Direct(direct) => direct.admitted(id),
            Backend::Tasks(tasks) => tasks.admitted(id),
        }
    }

    /// Updates the transport's limits on the resources that peers can use.
    pub(crate) fn set_limits(&self, limits: LinkLimits) {
        self.transport.set_limits(limits);
    }

    /// Updates the gauge of connected peers.
    pub(crate) fn set_neighbors(&mut self, neighbors: usize) {
        if std::mem::replace(&mut self.neighbors, neighbors) != neighbors {
            self.shared.metrics.links.neighbors.set(neighbors as f64);
        }
    }

    /// Increments a connection metric.
    pub(crate) fn count(&self, counter: Counter) {
        let metrics = &self.shared.metrics.links;
        match counter {
            Counter::Admitted => {}
            Counter::Refused(code) => {
                tracing::debug!(%code, "refused a connection");
                metrics.refused.of(&code).increment(1);
            }
            Counter::ChannelRefused => metrics.channels_refused.increment(1),
            Counter::Violation => metrics.violations.increment(1),
        }
    }

    // --- shutdown --------------------------------------------------------------------------

    /// Returns `true` if peers have acknowledged all data that was written to closed channels.
    pub(crate) fn has_settled(&self) -> bool {
        match &self.backend {
            Backend::Direct(direct) => direct.has_settled(),
            Backend::Tasks(tasks) => tasks.has_settled(),
        }
    }

    /// Closes the transport, and resolves when the peers have been notified.
    pub(crate) fn close(&mut self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let transport = Arc::clone(&self.transport);
        // The sockets go with the future. What stays behind has no links, and so ignores all actions.
        let idle = self
            .direct()
            .is_some()
            .then(|| Backend::Tasks(Box::new(TaskLinks::new(&self.shared, &self.registry))));
        let direct = idle.map(|idle| std::mem::replace(&mut self.backend, idle));
        let runtime = self.runtime.clone();
        async move {
            if let Some(Backend::Direct(direct)) = direct {
                direct.shutdown(runtime).await;
            }
            if let Endpoint::Tasks(transport) = &*transport {
                transport.shutdown().await;
            }
        }
    }
}
