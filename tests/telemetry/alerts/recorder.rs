//! A recorder that keeps the metrics of several nodes in one process apart.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use mosaik_testkit::alerts::Scrape;

use super::metrics_of_rules;

/// Records the metrics that the rules read. As in the exporter, a series ends with its last handle.
#[derive(Clone)]
pub(super) struct NodeRecorder {
    /// Returns the number of the node that registers a metric.
    current_node: fn() -> usize,
    series: Arc<Mutex<BTreeMap<(usize, Key), Series>>>,
}

struct Series {
    /// The name that the exporter gives it.
    name: String,
    bits: Weak<AtomicU64>,
    decode: fn(u64) -> f64,
}

impl NodeRecorder {
    pub(super) fn new(current_node: fn() -> usize) -> Self {
        Self { current_node, series: Arc::default() }
    }

    /// Returns what a scrape of a running node finds.
    pub(super) fn scrape(&self, node: usize) -> Scrape {
        let mut scrape = Scrape::from([(up(node), 1.0)]);
        for ((owner, key), series) in &*self.series.lock().expect("not poisoned") {
            let Some(bits) = series.bits.upgrade().filter(|_| *owner == node) else { continue };
            let mut labels = up(node).1;
            labels.extend(key.labels().map(|it| format!(",{}={:?}", it.key(), it.value())));
            scrape.insert((series.name.clone(), labels), (series.decode)(bits.load(Relaxed)));
        }
        scrape
    }

    /// Removes the series of a node whose process has ended.
    pub(super) fn forget(&self, node: usize) {
        self.series.lock().expect("not poisoned").retain(|(owner, _), _| *owner != node);
    }

    fn register(&self, key: &Key, suffix: &str, decode: fn(u64) -> f64) -> Arc<AtomicU64> {
        let name = key.name().replace('.', "_") + suffix;
        if !metrics_of_rules().any(|metric| metric == name) {
            return Arc::default();
        }
        let id = ((self.current_node)(), key.clone());
        let mut all = self.series.lock().expect("not poisoned");
        let bits = all.get(&id).and_then(|series| series.bits.upgrade()).unwrap_or_default();
        all.insert(id, Series { name, bits: Arc::downgrade(&bits), decode });
        bits
    }
}

impl Recorder for NodeRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.register(key, "_total", |count| count as f64))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.register(key, "", f64::from_bits))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// Returns the series in which Prometheus records whether a node has answered.
pub(super) fn up(node: usize) -> (String, String) {
    ("up".into(), format!("instance=\"{node}\""))
}
