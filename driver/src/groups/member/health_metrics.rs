//! The metrics for alerts on one group, which carry its name.

use std::sync::{Arc, Mutex};

use metrics::{Counter, Gauge, SharedString, counter, gauge};
use mosaik_proto::{Short, groups::Blocked};
use mosaik_storage::internal::{Exported, SizeGauges, Space};

use super::view::{Published, View};
use crate::{
    groups::config::GroupConfig,
    sync::watch::lock,
    telemetry::{
        id_names::NAME_BYTES,
        metrics::{Labels, NodeMetrics, RareFlag},
    },
};

/// The reason of a member that is not blocked.
const NOT_BLOCKED: &str = "none";

/// The gauges that mirror a member's view.
#[derive(Debug)]
pub(crate) struct HealthGauges {
    online: Gauge,
    has_leader: Gauge,
    is_leader: Gauge,
    voters: Gauge,
    usable_voters: Gauge,
    lost_voters: Gauge,
    lag: Gauge,
    behind_for_memory: RareFlag,
    blocked: Mutex<BlockedGauge>,
    _sizes: Exported,
}

/// A member has one series, for its current reason, because a node may have thousands of groups.
#[derive(Debug)]
struct BlockedGauge {
    labels: Labels,
    reason: &'static str,
    series: Gauge,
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
            lost_voters: gauge!("mosaik.groups.lost_voters", &labels),
            behind_for_memory: RareFlag::new("mosaik.groups.behind_for_memory", &labels),
            lag: gauge!("mosaik.groups.lag", &labels),
            blocked: Mutex::new(BlockedGauge::new(labels.clone(), "loading")),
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
        let update = |view: &View| {
            self.set(&view.current(false));
            view.closed
        };
        loop {
            let changed = published.changed();
            if published.view.read(update) {
                return;
            }
            changed.await;
        }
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
        self.lost_voters.set(view.lost_voters.count() as f64);
        self.behind_for_memory.set(view.status.blocked == Some(Blocked::MemoryFull));
        self.lag.set(view.health.lag as f64);
        lock(&self.blocked).set(reason(view));
    }
}

impl BlockedGauge {
    fn new(labels: Labels, reason: &'static str) -> Self {
        let mut all = labels.to_vec();
        all.push(("reason", reason.into()));
        Self { labels, reason, series: gauge!("mosaik.groups.blocked", &all) }
    }

    fn set(&mut self, reason: &'static str) {
        if reason != self.reason {
            *self = Self::new(self.labels.clone(), reason);
        }
        self.series.set(u8::from(reason != NOT_BLOCKED));
    }
}

impl Drop for BlockedGauge {
    fn drop(&mut self) {
        // An application's recorder may keep a series that has no handle.
        self.series.set(0);
    }
}

/// Returns the label for the reason why a member is blocked. `docs/reference/metrics.md` lists them.
fn reason(view: &View) -> &'static str {
    let Some(blocked) = view.blocked() else {
        return if view.is_online() { NOT_BLOCKED } else { "catching_up" };
    };
    match blocked {
        Blocked::Loading => "loading",
        Blocked::CatchingUp => "catching_up",
        Blocked::Lagging => "lagging",
        Blocked::Leaving | Blocked::Deleted => "leaving",
        Blocked::Alone | Blocked::NoLeader => "no_leader",
        Blocked::NoQuorum { .. }
        | Blocked::NeedsRecovery { .. }
        | Blocked::DeletedElsewhere { .. } => "no_quorum",
        Blocked::Founders
        | Blocked::UnstatedFounders
        | Blocked::NameTaken
        | Blocked::AwaitingNetwork
        | Blocked::HistoryAway { .. }
        | Blocked::AwaitingSeeds(_)
        | Blocked::AwaitingDht { .. }
        | Blocked::AwaitingMembers(_)
        | Blocked::AwaitingStores { .. }
        | Blocked::Copied { .. } => "waiting",
        Blocked::Refused { .. } | Blocked::OutsideZone => "refused",
        Blocked::Conflict(_) => "split_brain",
        Blocked::Stopped(_) => "read_only",
        Blocked::OtherCluster { .. } => "diverged",
        Blocked::StoreFailed(_) | Blocked::InUse(_) => "store_failed",
        Blocked::StoreStalled => "store_stalled",
        Blocked::MemoryFull => "memory",
        Blocked::LoopStalled => "loop_stalled",
        Blocked::Fenced(_) | Blocked::Snapshot(_) => "state_machine",
        _ => "other",
    }
}

/// Registers the counter of a group's slow disk syncs.
pub(super) fn slow_syncs(node: &NodeMetrics, settings: &GroupConfig) -> Counter {
    counter!("mosaik.groups.disk.slow_syncs", &labels(node, settings))
}

/// Returns the labels of a group. One without a name, or with a very long one, is named by its type and id.
pub(super) fn labels(node: &NodeMetrics, settings: &GroupConfig) -> Labels {
    let id = SharedString::from(Short(&settings.id).to_string());
    let name = settings.name.clone().filter(|name| (1..=NAME_BYTES).contains(&name.len()));
    let typed =
        || settings.type_name().map_or_else(|| id.clone(), |it| format!("{it}#{id}").into());
    let name = name.map_or_else(typed, SharedString::from);
    [("group", id), ("name", name), ("network", node.network.clone())]
}
