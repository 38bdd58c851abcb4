//! Metrics of one eventual collection on a node.

use std::sync::Arc;

use metrics::{Counter, Gauge, counter, gauge};
use mosaik_proto::{
    Short,
    eventual::{Content, Status},
    ids::GroupId,
};
use mosaik_storage::internal::{Exported, SizeGauges, Space};

use crate::telemetry::{
    id_names::NAME_BYTES,
    metrics::{Labels, NodeMetrics, RareFlag},
};

/// The metrics of one collection.
pub(super) struct Metrics {
    /// Each counter, with the total that it has reached.
    counters: [(Counter, u64); 6],
    gauges: [Gauge; 7],
    behind_for_memory: RareFlag,
    _disk: Exported,
}

impl Metrics {
    pub(super) fn new(
        node: &NodeMetrics,
        id: &GroupId,
        name: Option<&str>,
        space: &Arc<Space>,
    ) -> Self {
        let id = Short(id).to_string();
        let name = name.filter(|name| (1..=NAME_BYTES).contains(&name.len())).unwrap_or(&id);
        let labels: Labels = [
            ("collection", id.clone().into()),
            ("name", name.to_owned().into()),
            ("network", node.network.clone()),
        ];
        let labels = || labels.clone();
        let counters = [
            counter!("mosaik.eventual.writes", &labels()),
            counter!("mosaik.eventual.merges", &labels()),
            counter!("mosaik.eventual.bytes.sent", &labels()),
            counter!("mosaik.eventual.bytes.received", &labels()),
            counter!("mosaik.eventual.catch_ups", &labels()),
            counter!("mosaik.eventual.refusals", &labels()),
        ];
        let gauges = [
            gauge!("mosaik.eventual.keys", &labels()),
            gauge!("mosaik.eventual.conflicts.keys", &labels()),
            gauge!("mosaik.eventual.conflicts.max_values", &labels()),
            gauge!("mosaik.eventual.content.bytes", &labels()),
            gauge!("mosaik.eventual.replica_ids", &labels()),
            gauge!("mosaik.eventual.neighbors", &labels()),
            gauge!("mosaik.eventual.unsynced.bytes", &labels()),
        ];
        let behind_for_memory = RareFlag::new("mosaik.eventual.behind_for_memory", &labels());
        let disk = gauge!("mosaik.eventual.disk.bytes", &labels());
        let disk_room = gauge!("mosaik.eventual.disk.room.bytes", &labels());
        let disk = space.export(SizeGauges { live: Gauge::noop(), disk, disk_room });
        let counters = counters.map(|counter| (counter, 0));
        Self { counters, gauges, behind_for_memory, _disk: disk }
    }

    pub(super) fn update(&mut self, content: &Content, status: &Status, is_behind: bool) {
        let now = status.counters;
        let totals = [
            now.writes,
            now.merges,
            now.bytes_sent,
            now.bytes_received,
            now.catch_ups,
            now.refusals,
        ];
        for ((counter, before), total) in self.counters.iter_mut().zip(totals) {
            counter.increment(total - std::mem::replace(before, total));
        }
        let values = [
            content.len() as u64,
            content.conflicted_keys() as u64,
            content.largest_conflict() as u64,
            content.bytes(),
            content.seen().len() as u64,
            status.neighbours.len() as u64,
            status.unsynced_bytes,
        ];
        self.gauges.iter().zip(values).for_each(|(gauge, value)| gauge.set(value as f64));
        self.behind_for_memory.set(is_behind);
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        self.gauges.iter().for_each(|gauge| gauge.set(0.0));
    }
}
