//! Shuts a node down when its last [`Network`](super::Network) is dropped.

use std::sync::{Arc, atomic::Ordering};

use mosaik_proto::limits;

use super::inspect::reporter::{Reporter, Served};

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
    /// A consumer that ends warns by itself, because the program may drop it or exit before that.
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
            shared.until_stopped().await;
            if count_handles() > 0 {
                shared.warn_if_dropped();
            }
        });
    }
}

impl Drop for ShutdownGuard {
    fn drop(&mut self) {
        // A shutdown that has begun keeps the time that the program has given it.
        if !self.node.shared.has_departed() {
            self.node.shared.was_dropped.store(true, Ordering::Relaxed);
            self.warn_of_open_handles();
            self.node.shared.shut_down(limits::DELIVERY);
        }
    }
}
