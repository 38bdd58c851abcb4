//! The metrics for alerts on one group, which carry its name.

use std::sync::Arc;

use metrics::{Counter, Gauge, SharedString, counter, gauge};
use mosaik_proto::Short;

use super::view::{Published, View};
use crate::{
    groups::config::GroupConfig,
    storage::{Exported, SizeGauges, Space},
    telemetry::{id_names::NAME_BYTES, metrics::NodeMetrics},
};

/// The gauges that mirror a member's view.
#[derive(Debug)]
pub(crate) struct HealthGauges {
    online: Gauge,
    has_leader: Gauge,
    is_leader: Gauge,
    voters: Gauge,
    usable_voters: Gauge,
    lag: Gauge,
    _sizes: Exported,
}

impl HealthGauges {
    pub(crate) fn new(node: &NodeMetrics, settings: &GroupConfig, space: &Arc<Space>) -> Self {
        let labels = labels(node, settings);
        Self {
            online: gauge!("mosaik.groups.online", &labels),
            has_leader: gauge!("mosaik.groups.has_leader", &labels),
            is_leader: gauge!("mosaik.groups.is_leader", &labels),
            voters: gauge!("mosaik.groups.voters", &labels),
            usable_voters: gauge!("mosaik.groups.usable_voters", &labels),
            lag: gauge!("mosaik.groups.lag", &labels),
            _sizes: space.export(SizeGauges {
                live: gauge!("mosaik.groups.content.bytes", &labels),
                disk: gauge!("mosaik.groups.disk.bytes", &labels),
                disk_room: gauge!("mosaik.groups.disk.room.bytes", &labels),
            }),
        }
    }

    /// Updates the gauges until the group is closed. Dropping them then removes their series, even if
    /// the program keeps a handle.
    pub(crate) async fn follow(self: Arc<Self>, published: Arc<Published>) {
        let update = |view: &mut View| {
            self.set(&view.current(false));
            view.closed.then_some(())
        };
        published.view.until(update).await;
    }

    /// Updates the gauges now. During a stall the task that follows the view does not run.
    #[cfg(feature = "prometheus")]
    pub(crate) fn refresh(&self, published: &Published) {
        published.current(|view| self.set(view));
    }

    fn set(&self, view: &View) {
        self.online.set(u8::from(view.is_online()));
        self.has_leader.set(u8::from(view.status.leader.is_some()));
        self.is_leader.set(u8::from(view.leads()));
        self.voters.set(view.status.voters.len() as f64);
        self.usable_voters.set(view.health.usable_voters as f64);
        self.lag.set(view.health.lag as f64);
    }
}

/// Registers the counter of a group's slow disk syncs.
pub(super) fn slow_syncs(node: &NodeMetrics, settings: &GroupConfig) -> Counter {
    counter!("mosaik.groups.disk.slow_syncs", &labels(node, settings))
}

/// Returns the labels of a group. One without a name, or with a very long one, is named by its id.
pub(super) fn labels(
    node: &NodeMetrics,
    settings: &GroupConfig,
) -> [(&'static str, SharedString); 3] {
    let id = SharedString::from(Short(&settings.id).to_string());
    let name = settings.name.clone().filter(|name| (1..=NAME_BYTES).contains(&name.len()));
    let name = name.map_or_else(|| id.clone(), SharedString::from);
    [("group", id), ("name", name), ("network", node.network.clone())]
}
