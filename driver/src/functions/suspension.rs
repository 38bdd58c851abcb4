//! Sends the callers of a retiring node to other handlers.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use mosaik_proto::{ids::FunctionId, limits};

use super::{registry::Registry, stats::Stats};

/// The time between two checks for running calls.
const POLL: Duration = Duration::from_millis(10);

/// While this exists, the node's handlers refuse new calls, which callers then retry elsewhere.
pub(crate) struct Suspension {
    registry: Arc<Registry>,
    handlers: Vec<(FunctionId, Arc<Stats>)>,
}

impl Suspension {
    /// Suspends all handlers of the application, and waits up to [`limits::DELIVERY`] for their
    /// running calls. `sleep` returns false if the node has stopped.
    pub(crate) async fn begin<F: Future<Output = bool>>(
        registry: Arc<Registry>,
        sleep: impl Fn(Duration) -> F,
    ) -> Self {
        let this = Self { handlers: registry.handlers(), registry };
        for (_, stats) in &this.handlers {
            stats.suspensions.fetch_add(1, Ordering::Relaxed);
        }
        let clock = &this.registry.shared.clock;
        let deadline = clock.mono() + limits::DELIVERY;
        while this.handlers.iter().any(|(_, it)| it.inflight() > 0) && clock.mono() < deadline {
            if !sleep(POLL).await {
                break;
            }
        }
        this
    }

    /// Makes the suspension permanent, and stops advertising the functions. Running calls continue,
    /// since one of them may be the request to retire.
    pub(crate) fn keep(mut self) {
        for (function, stats) in std::mem::take(&mut self.handlers) {
            if self.registry.served(&function).is_some_and(|it| Arc::ptr_eq(&it.stats, &stats)) {
                self.registry.unlist(&function);
            }
        }
    }
}

impl Drop for Suspension {
    fn drop(&mut self) {
        for (_, stats) in &self.handlers {
            stats.suspensions.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
