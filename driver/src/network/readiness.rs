//! `network.readiness()`: whether a node can serve requests, which `/ready` reports.

use mosaik_proto::{
    Short,
    internal::readiness::{
        FoundersWait, Group, GroupReason, GroupState, Groups, Node, NodeReason, Phase,
    },
    time::UnixMillis,
};

use super::Network;
#[cfg(feature = "prometheus")]
use crate::telemetry::prometheus::probes;
use crate::{
    groups::{
        member::view::{Published, View},
        registry::Registry,
    },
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
        check(&self.groups().registry)
    }

    /// Makes `/ready` at this address answer for the node, until it has stopped.
    #[cfg(feature = "prometheus")]
    pub(crate) fn serve_readiness(&self, addr: Option<std::net::SocketAddr>) {
        if let Some(addr) = addr {
            probes::add(addr, std::sync::Arc::downgrade(&self.groups().registry));
        }
    }
}

/// The draining of a [`Network`] before its shutdown.
pub trait NetworkDraining {
    /// Makes [`readiness`](Network::readiness) fail as in a shutdown, while the node keeps running for
    /// the program's last requests.
    fn begin_draining(&self);
}

impl NetworkDraining for Network {
    fn begin_draining(&self) {
        self.groups().registry.shared.is_draining.change(|is_draining| *is_draining = true);
    }
}

#[cfg(feature = "prometheus")]
impl probes::Probed for Registry {
    fn has_stopped(&self) -> bool {
        self.shared.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Stopped)
    }

    fn health(&self) -> Result<(), String> {
        let is_stalled = self.shared.monitor.is_stalled();
        if is_stalled { Err(describe(NodeReason::Stalled)) } else { Ok(()) }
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

fn check(registry: &Registry) -> Result<(), NotReady> {
    let reasons = match read_node(&registry.shared).reason() {
        Some(reason) => vec![describe(reason)],
        None => check_groups(registry),
    };
    if reasons.is_empty() { Ok(()) } else { Err(NotReady { reasons }) }
}

fn read_node(shared: &Shared) -> Node {
    let is_draining = shared.is_draining.read(|is_draining| *is_draining);
    let phase = match shared.lifecycle.read(|lifecycle| *lifecycle) {
        Lifecycle::Running if !is_draining => Phase::Running,
        Lifecycle::Running | Lifecycle::Stopping => Phase::Stopping,
        Lifecycle::Stopped => Phase::Stopped,
    };
    Node { phase, lock_conflict: shared.lock_conflict(), is_stalled: shared.monitor.is_stalled() }
}

fn describe(reason: NodeReason) -> String {
    match reason {
        NodeReason::LockConflict(why) => why,
        NodeReason::Stalled => {
            format!("the node is stalled: its event loop has not run for {STALL:?}")
        }
        NodeReason::Stopping => "the node is shutting down".into(),
        NodeReason::Stopped => "the node has shut down".into(),
    }
}

fn check_groups(registry: &Registry) -> Vec<String> {
    let shared = &registry.shared;
    // Read first, so that a group that is opened meanwhile is in one of the two lists.
    let unopened = registry.unopened();
    let mut members = registry.members();
    // The program does not depend on a replica for which it has no handle.
    members.retain(|member| !member.is_released());
    let used_dir = shared.data_dir.as_ref().filter(|dir| dir.was_used);
    let groups = Groups {
        open: members.iter().map(|member| read_group(&member.published)).collect(),
        unopened,
        age: registry.age(),
        restarted: used_dir.and_then(|dir| dir.incarnation).map(UnixMillis),
        has_peers: shared.catalog.snapshot().signed_peers().next().is_some(),
    };
    let describe = |reason| match reason {
        GroupReason::Unopened(id) => {
            format!(
                "group {}: it is stored here, and the program has not opened it yet",
                Short(&id)
            )
        }
        GroupReason::Offline(at, why) => format!("group {}: {why}", members[at].settings.title()),
    };
    groups.reasons().into_iter().map(describe).collect()
}

fn read_group(published: &Published) -> Group {
    let state = published.current(read_state);
    // COL-54: a program may read once its node is ready.
    published.confirm_loaded();
    published.view.read(|view| Group {
        state,
        was_online: view.is_online(),
        has_commands: !view.status.committed.is_zero(),
        has_bonds: !view.status.bonds.is_empty(),
    })
}

fn read_state(view: &View) -> GroupState {
    if view.is_online() {
        return GroupState::Online;
    }
    if view.closed {
        return GroupState::Closed;
    }
    let founders_wait = view.founders_wait.map(|wait| FoundersWait {
        follows_deletion: wait.follows_deletion,
        created: view.status.lineage.map(|lineage| lineage.created()),
    });
    GroupState::Offline { blocked: view.blocked(), founders_wait }
}
