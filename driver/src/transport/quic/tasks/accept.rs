//! Accepts incoming connections for the task-based transport: limits concurrent handshakes and
//! queues authenticated links.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

use event_listener::Event;
use mosaik_proto::wire::CloseCode;
use quinn::{Endpoint, Incoming, Runtime, ServerConfig};

use super::{link::QuicLink, timer::timeout};
use crate::transport::{
    Link as _,
    quic::{
        config::PerPath,
        handshake_limit::{HandshakePermit, Handshakes, Refusal},
    },
};

/// The queue of authenticated incoming links that the node has not accepted yet. Each link holds a
/// permit from its first packet until it is admitted or closed, which bounds the queue
/// ([`Handshakes`]).
#[derive(Debug)]
pub(super) struct AcceptQueue {
    runtime: Arc<dyn Runtime>,
    configs: PerPath<Arc<ServerConfig>>,
    closing: Arc<OnceLock<CloseCode>>,
    links: Mutex<VecDeque<QuicLink>>,
    handshakes: Arc<Handshakes>,
    open: AtomicUsize,
    changed: Event,
}

impl AcceptQueue {
    /// Creates the queue and spawns tasks that accept from these endpoints until they close.
    pub(super) fn open(
        runtime: Arc<dyn Runtime>,
        configs: PerPath<Arc<ServerConfig>>,
        closing: Arc<OnceLock<CloseCode>>,
        handshakes: Arc<Handshakes>,
        endpoints: &[Endpoint],
    ) -> Arc<Self> {
        let incoming = Arc::new(Self {
            runtime,
            configs,
            closing,
            links: Mutex::default(),
            handshakes,
            open: AtomicUsize::new(endpoints.len()),
            changed: Event::new(),
        });
        for endpoint in endpoints {
            let task = incoming.clone().listen(endpoint.clone());
            incoming.runtime.spawn(Box::pin(task));
        }
        incoming
    }

    /// Returns the permits for incoming handshakes.
    pub(super) fn handshakes(&self) -> &Handshakes {
        &self.handshakes
    }

    /// Waits for the next incoming link. Returns `None` once the transport is closed.
    pub(super) async fn next(&self) -> Option<QuicLink> {
        loop {
            let changed = self.changed.listen();
            if let Some(link) = self.links().pop_front() {
                return Some(link);
            }
            if self.open.load(Ordering::Acquire) == 0 || self.closing.get().is_some() {
                return None;
            }
            changed.await;
        }
    }

    /// Drops all queued links and wakes the waiting tasks. `closing` must already be set.
    pub(super) fn close(&self) {
        self.links().clear();
        self.changed.notify(usize::MAX);
    }

    async fn listen(self: Arc<Self>, endpoint: Endpoint) {
        while let Some(incoming) = endpoint.accept().await {
            let Some((incoming, permit)) = self.admit(incoming) else { continue };
            self.runtime.spawn(Box::pin(self.clone().handshake(incoming, permit)));
        }
        self.open.fetch_sub(1, Ordering::AcqRel);
        self.changed.notify(usize::MAX);
    }

    /// Takes a permit for a handshake, or refuses it at the total or per-source limit. Under load
    /// the sender must first validate its address with a QUIC Retry, so that spoofed packets cannot
    /// use up the permits.
    fn admit(&self, incoming: Incoming) -> Option<(Incoming, HandshakePermit)> {
        let validated = incoming.remote_address_validated();
        match self.handshakes.take(incoming.remote_address().ip(), validated) {
            Ok(permit) => Some((incoming, permit)),
            Err(Refusal::Busy) => {
                self.handshakes.report_refused(CloseCode::BUSY);
                incoming.refuse();
                None
            }
            Err(Refusal::Unvalidated) => {
                // `retry` fails if the address is already validated. Dropping the error then
                // refuses the connection.
                drop(incoming.retry());
                None
            }
        }
    }

    async fn handshake(self: Arc<Self>, incoming: Incoming, permit: HandshakePermit) {
        let config = self.configs.of(incoming.remote_address().ip()).clone();
        let Ok(connecting) = incoming.accept_with(config) else { return };
        let wait = self.handshakes.limits().handshake_timeout;
        let connection = match timeout(&self.runtime, wait, connecting).await {
            Some(Ok(connection)) => connection,
            Some(Err(_)) => return self.handshakes.report_refused(CloseCode::UNKNOWN_PEER),
            None => return self.handshakes.report_refused(CloseCode::TIMEOUT),
        };
        let Some(link) = QuicLink::new(connection, self.closing.clone(), Some(permit)) else {
            return self.handshakes.report_refused(CloseCode::UNKNOWN_PEER);
        };
        tracing::trace!(peer = ?link.peer(), "accepted");
        self.links().push_back(link);
        if self.closing.get().is_some() {
            self.close();
        }
        self.changed.notify_additional(1);
    }

    fn links(&self) -> MutexGuard<'_, VecDeque<QuicLink>> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
