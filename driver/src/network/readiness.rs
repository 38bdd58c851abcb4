//! `network.readiness()`: whether a node can serve requests, which `/ready` reports.

use std::net::SocketAddr;

use mosaik_proto::{Short, groups::Blocked};

use super::Network;
#[cfg(feature = "prometheus")]
use crate::telemetry::prometheus::probes;
use crate::{
    groups::{member::view::View, registry::Registry},
    shared::{Lifecycle, Shared},
    sync::loop_monitor::STALL,
};

/// The reasons why a node cannot serve requests. `Display` prints one per line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", reasons.join("\n"))]
#[non_exhaustive]
pub struct NotReady {
    /// One reason for the whole node, or one for each group concerned, starting with its name.
    pub reasons: Vec<String>,
}

impl Network {
    /// Checks that the node runs, and that every Raft group, collection and store that it has open is
    /// online. It uses local knowledge and does not wait. This is what `/ready` reports; call it to
    /// serve a readiness probe from your own HTTP server.
    ///
    /// A group that a deployment adds to a running service does not count while it waits for its
    /// founders, because the other hosts open it only after this one is ready.
    ///
    /// # Errors
    /// [`NotReady`] while the node waits for its data directory, from the start of its shutdown, while its
    /// event loop has not run for 3 s, and while a group is offline.
    /// A group with writes in the data directory counts as offline until the
    /// program opens it, for up to [`OPEN_GRACE`](mosaik_proto::limits::OPEN_GRACE) after the start.
    ///
    /// # Examples
    /// ```
    /// fn probe(network: &mosaik::Network) -> (u16, String) {
    ///     match network.readiness() {
    ///         Ok(()) => (200, "ready".into()),
    ///         Err(why) => (503, why.to_string()),
    ///     }
    /// }
    /// ```
    pub fn readiness(&self) -> Result<(), NotReady> {
        check(&self.groups.registry)
    }

    /// Makes [`readiness`](Self::readiness) fail as in a shutdown, while the node keeps running for
    /// the program's last requests.
    #[doc(hidden)]
    pub fn begin_draining(&self) {
        self.groups.registry.shared.is_draining.change(|is_draining| *is_draining = true);
    }

    /// Makes `/ready` at this address answer for the node, until it has stopped.
    pub(crate) fn serve_readiness(&self, addr: Option<SocketAddr>) {
        #[cfg(feature = "prometheus")]
        if let Some(addr) = addr {
            let registry = std::sync::Arc::downgrade(&self.groups.registry);
            probes::add(addr, registry);
        }
        let _ = (self, addr);
    }
}

#[cfg(feature = "prometheus")]
impl probes::Probed for Registry {
    fn has_stopped(&self) -> bool {
        self.shared.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Stopped)
    }

    fn health(&self) -> Result<(), String> {
        check_loop(&self.shared)
    }

    fn readiness(&self) -> Result<(), String> {
        check(self).map_err(|why| why.to_string())
    }

    fn refresh_gauges(&self) {
        for member in self.members() {
            if let Some(gauges) = member.gauges.get().and_then(std::sync::Weak::upgrade) {
                gauges.refresh(&member.published);
            }
        }
    }
}

fn check_loop(shared: &Shared) -> Result<(), String> {
    if shared.monitor.is_stalled() {
        return Err(format!("the node is stalled: its event loop has not run for {STALL:?}"));
    }
    Ok(())
}

fn check(registry: &Registry) -> Result<(), NotReady> {
    let shared = &registry.shared;
    let of_node = match shared.lifecycle.read(|lifecycle| *lifecycle) {
        Lifecycle::Running if !shared.is_draining.read(|is_draining| *is_draining) => {
            shared.lock_conflict().or_else(|| check_loop(shared).err())
        }
        Lifecycle::Running | Lifecycle::Stopping => Some("the node is shutting down".into()),
        Lifecycle::Stopped => Some("the node has shut down".into()),
    };
    let reasons = of_node.map_or_else(|| offline_groups(registry), |reason| vec![reason]);
    if reasons.is_empty() { Ok(()) } else { Err(NotReady { reasons }) }
}

fn offline_groups(registry: &Registry) -> Vec<String> {
    // Read first, so that a group that is opened meanwhile is in one of the two lists.
    let unopened = registry.unopened().into_iter().map(|id| {
        format!("group {}: it is stored here, and the program has not opened it yet", Short(&id))
    });
    let members = registry.members();
    let is_serving = members.iter().any(|member| member.published.view.read(is_in_service));
    let offline = members.iter().filter_map(|member| {
        let view = member.published.current(View::clone);
        let why = view.blocked().unwrap_or(Blocked::CatchingUp);
        // Closing one collection must not take the node out of service.
        if view.is_online() || view.closed || why == Blocked::Leaving {
            return None;
        }
        // GRP-126: at the first start of a service, the founders are starting too.
        let is_added = view.founders_wait.is_some_and(|wait| {
            is_serving || wait.follows_deletion || is_new_since_restart(&view, &registry.shared)
        });
        (!is_added).then(|| format!("group {}: {why}", member.settings.title()))
    });
    unopened.chain(offline).collect()
}

/// Returns true if a group shows that the service is past its first start.
fn is_in_service(view: &View) -> bool {
    view.is_online() && !(view.status.committed.is_zero() && view.status.bonds.is_empty())
}

/// Returns true if this node has run before without the group, and is not alone.
fn is_new_since_restart(view: &View, shared: &Shared) -> bool {
    let Some(dir) = shared.data_dir.as_ref().filter(|dir| dir.was_used) else { return false };
    let times = view.status.lineage.zip(dir.incarnation);
    let is_new = times.is_some_and(|(lineage, started_ms)| lineage.created().0 >= started_ms);
    is_new && shared.catalog().signed_peers_count() > 0
}
