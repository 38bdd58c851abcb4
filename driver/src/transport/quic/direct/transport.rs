//! The sockets of the default transport as a [`Transport`], for code that starts nodes through that
//! trait, such as the conformance suite. The runtime adapters do not use it.

use std::{
    collections::BTreeSet,
    fmt, io,
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock},
};

use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    internal::address::Address,
    links::{DialError, LinkLimits},
    wire::CloseCode,
};
use quinn::Runtime;

use super::{local_endpoint::LocalEndpoint, sockets::Sockets, system::System};
use crate::{
    sync::watch::lock,
    transport::{
        Flow, Refused, Transport,
        quic::{QuicLink, QuicTransport, config::Settings},
    },
};

/// QUIC sockets that belong to their first user. A node that is started with them polls them in its
/// event loop. For any other caller, they become a [`QuicTransport`].
pub struct PolledTransport {
    runtime: Arc<dyn Runtime>,
    key: SecretKey,
    local: Arc<LocalEndpoint>,
    unused: Mutex<Option<Sockets>>,
    tasks: OnceLock<Option<QuicTransport>>,
}

impl PolledTransport {
    /// Binds sockets like [`QuicTransport::bind`]. Connections are accepted from their first use.
    ///
    /// # Errors
    /// Fails if one of `addrs` cannot be bound or, if `addrs` is empty, if neither family can.
    pub fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let system = System::Real(Arc::clone(&runtime));
        let sockets = Sockets::bind(system, key, addrs, &Settings::default())?;
        Ok(Self {
            runtime,
            key: key.clone(),
            local: Arc::clone(&sockets.local),
            unused: Mutex::new(Some(sockets)),
            tasks: OnceLock::new(),
        })
    }

    /// Starts quinn's tasks on the sockets, unless those were closed or given to an event loop.
    fn start_tasks(&self) -> Option<&QuicTransport> {
        let start = || {
            let sockets = lock(&self.unused).take()?.sockets;
            let handshakes = Arc::clone(&self.local.handshakes);
            QuicTransport::over(Arc::clone(&self.runtime), &self.key, sockets, handshakes)
                .inspect_err(|error| tracing::warn!(%error, "failed to start the QUIC transport"))
                .ok()
        };
        self.tasks.get_or_init(start).as_ref()
    }

    fn running_tasks(&self) -> Option<&QuicTransport> {
        self.tasks.get()?.as_ref()
    }
}

impl Transport for PolledTransport {
    type Link = QuicLink;

    async fn dial(&self, peer: PeerId, addrs: Vec<SocketAddr>) -> Result<QuicLink, DialError> {
        self.start_tasks().ok_or(DialError::Transport)?.dial(peer, addrs).await
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        match self.start_tasks() {
            Some(tasks) => tasks.identify(addr).await,
            None => self.local.identify(Address::Udp(addr), Flow::Usual).await,
        }
    }

    async fn identify_over_tcp(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        match self.start_tasks() {
            Some(tasks) => tasks.identify_over_tcp(addr).await,
            None => self.local.identify(Address::Tcp(addr), Flow::Usual).await,
        }
    }

    async fn accept(&self) -> Option<QuicLink> {
        self.start_tasks()?.accept().await
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        match self.running_tasks() {
            Some(tasks) => tasks.local_addrs(),
            None => self.local.local_addrs(),
        }
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.local.set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.local.on_refused(callback);
    }

    fn close(&self, code: CloseCode) {
        drop(lock(&self.unused).take());
        if let Some(tasks) = self.running_tasks() {
            tasks.close(code);
        }
    }

    async fn drained(&self) {
        if let Some(tasks) = self.running_tasks() {
            tasks.drained().await;
        }
    }

    fn polled(&self) -> Option<Sockets> {
        lock(&self.unused).take()
    }
}

impl fmt::Debug for PolledTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PolledTransport").field("local", &self.local).finish_non_exhaustive()
    }
}
