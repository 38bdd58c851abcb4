//! Shuts a node down when its last [`Network`](super::Network) is dropped.

use std::sync::Arc;

use mosaik_proto::limits;

use super::inspect::reporter::{Reporter, Served};
use crate::shared::Lifecycle;

/// A guard that all clones of a `Network` share.
pub(super) struct ShutdownGuard {
    node: Arc<Reporter>,
    _reports: Option<Served>,
}

impl ShutdownGuard {
    pub(super) fn new(node: &Arc<Reporter>) -> Self {
        Self { node: Arc::clone(node), _reports: node.serve() }
    }

    /// Warns if handles outlive the node, because their conditions would never resolve. They are
    /// counted when it has stopped, since a program may drop them just after the `Network`.
    fn warn_of_open_handles(&self) {
        let node = Arc::clone(&self.node);
        // A node that has stopped no longer lists these.
        let groups = node.groups.registry.members();
        let replicas = node.eventual.handle_probes();
        let count_handles = move || {
            node.streams.registry.handles()
                + node.functions.registry.handles()
                + groups.iter().filter(|member| member.has_handles()).count()
                + replicas.iter().filter(|is_open| is_open()).count()
        };
        if count_handles() == 0 {
            return;
        }
        let shared = Arc::clone(&self.node.shared);
        self.node.shared.background.spawn(async move {
            shared.lifecycle.until(|now| (*now == Lifecycle::Stopped).then_some(())).await;
            let handles = count_handles();
            if handles > 0 {
                tracing::warn!(
                    handles,
                    "the node has shut down because its last `Network` was dropped, so its open \
                     streams, functions and collections no longer work; keep a `Network` for as long \
                     as they are used, or call `shutdown`"
                );
            }
        });
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        // A shutdown that has begun keeps the time that the program has given it.
        if self.node.shared.lifecycle.read(|now| *now == Lifecycle::Running) {
            self.warn_of_open_handles();
            self.node.shared.shut_down(limits::DELIVERY);
        }
    }
}
