//! Futures that wait for handlers.

use std::{future::Future, sync::Arc};

use event_listener::EventListener;
use mosaik_proto::{discovery::PeerEntry, streams::Condition};

pub use crate::streams::ChannelConditions as HandlerConditions;
use crate::{
    shared::SearchTrigger,
    sync::{cell::Watched, met::Peers},
};

/// The handlers that a caller can call now.
#[derive(Debug, Default)]
pub(crate) struct Status {
    pub(crate) online: bool,
    pub(crate) handlers: Vec<PeerEntry>,
}

impl Peers for Watched<Status> {
    fn listen(&self) -> EventListener {
        self.listen()
    }

    fn entries(&self) -> Vec<PeerEntry> {
        self.read(|status| status.handlers.clone())
    }
}

/// Makes futures that resolve when a caller reaches a state. They hold no borrow of the caller and do not keep it
/// alive.
#[derive(Clone, Debug)]
pub struct When {
    status: Arc<Watched<Status>>,
    search: SearchTrigger,
}

impl When {
    pub(crate) const fn new(status: Arc<Watched<Status>>, search: SearchTrigger) -> Self {
        Self { status, search }
    }

    /// Resolves when the caller's [`online_when`](super::caller::Builder::online_when) is met; by default when there is
    /// a handler. Cancel safe.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, search } = self.clone();
        async move {
            if !status.read(|status| status.online) {
                search.start();
            }
            status.until(|status| status.online.then_some(())).await;
        }
    }

    /// Resolves when it is not met. Cancel safe.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let status = Arc::clone(&self.status);
        async move { status.until(|status| (!status.online).then_some(())).await }
    }

    /// True if it is met now.
    #[must_use]
    pub fn is_online(&self) -> bool {
        self.status.read(|status| status.online)
    }

    /// A condition over the handlers: at least one, unless refined.
    #[must_use]
    pub fn available(&self) -> HandlerConditions {
        HandlerConditions::new(
            Condition::at_least(1),
            Some(Arc::clone(&self.status) as _),
            self.search.clone(),
        )
    }

    /// The opposite of [`available`](Self::available).
    #[must_use]
    pub fn unavailable(&self) -> HandlerConditions {
        self.available().unmet()
    }
}
