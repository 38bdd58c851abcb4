//! Samples the consumer groups of producers for their metrics.

use std::{sync::Arc, time::Duration};

use mosaik_proto::{
    ids::ProducerId,
    internal::sorted::{SortedMap, SortedSet},
    node::NodeCore,
    time::Instant,
};

use super::producer::shared_state::ProducerState;
use crate::telemetry::{job_queues::QueueMetrics, metrics::NodeMetrics};

/// The time between two samples. Jobs age without any event, so this needs a timer.
const INTERVAL: Duration = Duration::from_secs(1);

/// The metrics of the producers that have consumer groups. Without any, it sets no timer.
#[derive(Debug, Default)]
pub(super) struct QueueSampler {
    sampled: SortedMap<ProducerId, QueueMetrics>,
    /// The producers whose subscriptions have changed, which may have added a consumer group.
    changed: SortedSet<ProducerId>,
    pub(super) next: Option<Instant>,
}

impl QueueSampler {
    pub(super) fn on_change(&mut self, producer: ProducerId) {
        self.changed.insert(producer);
    }

    /// Returns true if [`sample`](Self::sample) has work to do.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        !self.changed.is_empty() || self.next.is_some_and(|at| at <= now)
    }

    /// Samples the producers that have changed, and all others once per [`INTERVAL`].
    pub(super) fn sample(
        &mut self,
        node: &NodeCore,
        producers: &SortedMap<ProducerId, Arc<ProducerState>>,
        metrics: &NodeMetrics,
        now: Instant,
    ) {
        if self.next.take_if(|at| *at <= now).is_some() {
            self.changed.extend(self.sampled.keys());
        }
        for id in std::mem::take(&mut self.changed) {
            let known = self.sampled.remove(&id);
            let Some(state) = producers.get(&id) else { continue };
            let queues = node.job_queues(now, id, state.unoffered());
            if !queues.is_empty() {
                let stream = &state.subscriptions.stream;
                let mut series =
                    known.unwrap_or_else(|| QueueMetrics::new(metrics.network.clone(), stream));
                series.record(queues);
                self.sampled.insert(id, series);
                self.next.get_or_insert(now + INTERVAL);
            }
        }
    }
}
