//! One caller, as its handle and the loop share it.

use std::sync::Arc;

use mosaik_proto::{
    discovery::PeerEntry,
    ids::{CallerId, FunctionId},
    streams::Condition,
};

use super::{metrics::CallerMetrics, when::Status};
use crate::{sync::cell::Watched, trace::Tracer};

/// The state of one caller that handles and the loop share.
#[derive(Debug)]
pub(crate) struct CallerCell {
    id: CallerId,
    online_when: Condition,
    pub(super) status: Arc<Watched<Status>>,
    pub(super) metrics: Arc<CallerMetrics>,
    /// The function and its type in reports; `None` in a zone.
    pub(super) reported: Option<(FunctionId, &'static str)>,
    pub(super) tracer: Tracer,
}

impl CallerCell {
    pub(super) fn new(
        id: CallerId,
        online_when: Condition,
        metrics: CallerMetrics,
        reported: Option<(FunctionId, &'static str)>,
        tracer: Tracer,
    ) -> Self {
        let cell = Self {
            id,
            online_when,
            status: Arc::default(),
            metrics: Arc::new(metrics),
            reported,
            tracer,
        };
        // A condition may be met without any handler.
        cell.show(Vec::new());
        cell
    }

    pub(super) const fn id(&self) -> CallerId {
        self.id
    }

    /// Shows the handlers that can be called now.
    pub(super) fn show(&self, handlers: Vec<PeerEntry>) {
        let online = self.online_when.is_met(handlers.iter());
        self.status.change(|status| *status = Status { online, handlers });
    }
}
