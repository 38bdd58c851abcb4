//! The state of a caller that its handle and the event loop share.

use std::sync::Arc;

use mosaik_proto::{
    discovery::PeerEntry,
    ids::{CallerId, FunctionId},
    streams::Condition,
};

use super::{metrics::CallerMetrics, wait_conditions::Status};
use crate::{shared::Shared, sync::watch::Watched, telemetry::trace::Tracer};

/// The state of one caller, shared by its handle and the event loop.
#[derive(Debug)]
pub(crate) struct CallerState {
    pub(super) id: CallerId,
    online_when: Condition,
    pub(super) status: Arc<Watched<Status>>,
    pub(super) metrics: Arc<CallerMetrics>,
    /// The function id and type name for inspection reports; `None` in a zone.
    pub(super) reported: Option<(FunctionId, &'static str)>,
    pub(super) tracer: Tracer,
}

impl CallerState {
    pub(super) fn new(
        id: CallerId,
        function: FunctionId,
        online_when: Condition,
        type_path: Option<&'static str>,
        shared: &Shared,
    ) -> Self {
        let state = Self {
            id,
            online_when,
            status: Arc::default(),
            metrics: Arc::new(CallerMetrics::new(&shared.metrics, &function, type_path)),
            reported: type_path.map(|path| (function, path)),
            tracer: Tracer::new(shared.me, function),
        };
        // A condition may be met without any handler.
        state.set_handlers(Vec::new());
        state
    }

    /// Publishes the list of available handlers and updates the caller's online status.
    pub(super) fn set_handlers(&self, handlers: Vec<PeerEntry>) {
        let online = self.online_when.is_met(handlers.iter());
        self.status.change(|status| *status = Status { online, handlers });
    }
}
