//! Futures that wait until a caller's handlers are available or unavailable.

use std::{
    future::Future,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, Weak},
};

use event_listener::EventListener;
use mosaik_proto::discovery::PeerEntry;

pub use crate::streams::ChannelConditions as HandlerConditions;
use crate::{
    shared::Shared,
    sync::{budget::Budget, peer_condition::Peers, watch::Watched},
};

/// The handlers that are available to a caller, and whether the caller counts as online.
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
    budget: Arc<Budget>,
}

impl When {
    pub(crate) fn new(status: Arc<Watched<Status>>, shared: &Arc<Shared>) -> Self {
        Self {
            status,
            search: SearchTrigger(Arc::downgrade(shared)),
            budget: Arc::clone(&shared.budget),
        }
    }

    /// Resolves when the [available handlers](super::Caller::handlers) meet the caller's
    /// [`online_when`](super::caller::Builder::online_when); by default when there is one. Cancel safe.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, search, budget } = self.clone();
        async move {
            if !status.read(|status| status.online) {
                search.start();
            }
            budget
                .until(&status, |status, is_stalled| (status.online && !is_stalled).then_some(()))
                .await;
        }
    }

    /// Resolves when the available handlers do not meet the caller's `online_when`. Cancel safe.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let Self { status, budget, .. } = self.clone();
        async move {
            budget
                .until(&status, |status, is_stalled| (!status.online || is_stalled).then_some(()))
                .await
        }
    }

    /// Returns `true` if the available handlers meet the caller's `online_when`.
    #[must_use]
    pub fn is_online(&self) -> bool {
        let is_online = self.status.read(|status| status.online);
        if !is_online {
            self.search.start();
        }
        is_online && !self.budget.monitor().is_stalled()
    }

    /// Returns a future that resolves when at least one handler is
    /// [available](super::Caller::handlers). The condition can be refined.
    #[must_use]
    pub fn available(&self) -> HandlerConditions {
        self.search.start();
        HandlerConditions::any_of(Arc::clone(&self.status) as _, &self.budget)
    }

    /// Returns a future that resolves when no handler is [available](super::Caller::handlers).
    #[must_use]
    pub fn unavailable(&self) -> HandlerConditions {
        self.available().unmet()
    }
}

/// Starts the search for peers (DISC-51), without keeping the node's state alive.
#[derive(Clone, Debug)]
struct SearchTrigger(Weak<Shared>);

impl SearchTrigger {
    fn start(&self) {
        if let Some(shared) = self.0.upgrade() {
            shared.start_search();
        }
    }
}

// A trigger exposes no state, so public handles that hold one stay unwind safe.
impl UnwindSafe for SearchTrigger {}
impl RefUnwindSafe for SearchTrigger {}
