//! Reports the closed stores that a graceful stop cannot hand over (NODE-06).

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt as _,
    future::{BoxFuture, Either, MaybeDone, maybe_done, select},
};
use mosaik_proto::time::Instant;

use super::{
    audit::{Audit, Eventual},
    registry::Registry,
};
use crate::runtime::DynRuntime;

/// The time that the check gets even if the shutdown has none left.
const TIME_MIN: Duration = Duration::from_millis(500);

/// A check of the closed stores, which reads them while the node shuts down.
pub(super) struct ShutdownAudit(MaybeDone<BoxFuture<'static, ()>>);

impl ShutdownAudit {
    pub(super) fn begin(registry: Arc<Registry>, eventual: Arc<dyn Eventual>) -> Self {
        let check = async move {
            for store in Audit::begin(&registry, &*eventual).await.of_closed_stores() {
                tracing::error!(
                    "a closed store was not handed over; keep this node's data directory, and start \
                     the node again before you remove its host: {store}"
                );
            }
        };
        let mut check = maybe_done(check.boxed());
        // The first poll notes which groups are open, and starts the reads on another thread.
        (&mut check).now_or_never();
        Self(check)
    }

    /// Logs the result, or that there is none by the deadline.
    pub(super) async fn finish(self, runtime: &DynRuntime, by: Instant) {
        let timeout = runtime.sleep_until(by.max(runtime.mono() + TIME_MIN));
        if let Either::Right(_) = select(self.0, timeout).await {
            tracing::error!(
                "the shutdown ended before the closed stores were checked; keep this node's data \
                 directory, or start the node again and run `mosaik retire DIR`"
            );
        }
    }
}
