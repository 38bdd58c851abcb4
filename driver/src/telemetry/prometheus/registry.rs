//! A registry for the metrics of individual streams, functions and groups.
//!
//! The standard registry never removes a series. A node may open thousands of short-lived streams,
//! so this one removes a series when its last handle is dropped.

use std::{
    fmt::Write as _,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use metrics::{Counter, Gauge, Histogram, Key};
use metrics_exporter_prometheus::formatting::{sanitize_label_key, sanitize_metric_name};
use mosaik_proto::internal::sorted::SortedMap;

use super::{counter_name, histogram::Samples};
use crate::{sync::watch::lock, telemetry::metrics::help};

#[derive(Debug)]
enum Metric {
    Counter(Arc<AtomicU64>),
    Gauge(Arc<AtomicU64>),
    Histogram(Arc<Samples>),
}

impl Metric {
    /// Returns true if a handle to this metric still exists outside the registry.
    fn is_held(&self) -> bool {
        match self {
            Self::Counter(value) | Self::Gauge(value) => Arc::strong_count(value) > 1,
            Self::Histogram(samples) => Arc::strong_count(samples) > 1,
        }
    }

    const fn kind(&self) -> &'static str {
        match self {
            Self::Counter(_) => "counter",
            Self::Gauge(_) => "gauge",
            Self::Histogram(_) => "histogram",
        }
    }
}

/// The metrics of all open streams, functions and groups.
#[derive(Debug, Default)]
pub(super) struct TopicRegistry(Mutex<SortedMap<Key, Metric>>);

impl TopicRegistry {
    /// Returns true if `key` is a mosaik metric with a `stream`, `function`, `group`, `collection`,
    /// `queue` or `peer` label.
    pub(super) fn owns(key: &Key) -> bool {
        key.name().starts_with("mosaik.")
            && key.labels().any(|label| {
                matches!(
                    label.key(),
                    "stream" | "group" | "function" | "collection" | "queue" | "peer"
                )
            })
    }

    pub(super) fn counter(&self, key: &Key) -> Counter {
        match lock(&self.0).entry(key.clone()).or_insert_with(|| Metric::Counter(Arc::default())) {
            Metric::Counter(value) => Arc::clone(value).into(),
            Metric::Gauge(_) | Metric::Histogram(_) => Counter::noop(),
        }
    }

    pub(super) fn gauge(&self, key: &Key) -> Gauge {
        match lock(&self.0).entry(key.clone()).or_insert_with(|| Metric::Gauge(Arc::default())) {
            Metric::Gauge(value) => Arc::clone(value).into(),
            Metric::Counter(_) | Metric::Histogram(_) => Gauge::noop(),
        }
    }

    pub(super) fn histogram(&self, key: &Key) -> Histogram {
        let empty = || Metric::Histogram(Arc::new(Samples::new(key.name())));
        match lock(&self.0).entry(key.clone()).or_insert_with(empty) {
            Metric::Histogram(samples) => Arc::clone(samples).into(),
            Metric::Counter(_) | Metric::Gauge(_) => Histogram::noop(),
        }
    }

    /// Removes the metrics whose handles have all been dropped.
    pub(super) fn sweep(&self) {
        lock(&self.0).retain(|_, metric| metric.is_held());
    }

    /// Appends all present metrics in Prometheus' text format.
    pub(super) fn render(&self, page: &mut String) {
        self.sweep();
        let mut last = String::new();
        for (key, metric) in &*lock(&self.0) {
            let name = match metric {
                Metric::Counter(_) => sanitize_metric_name(&counter_name(key.name())),
                Metric::Gauge(_) | Metric::Histogram(_) => sanitize_metric_name(key.name()),
            };
            if name != last {
                // Writing to a `String` does not fail, here and below.
                if let Some(help) = help::of(key.name()) {
                    let _ = writeln!(page, "# HELP {name} {help}");
                }
                let _ = writeln!(page, "# TYPE {name} {}", metric.kind());
                last.clone_from(&name);
            }
            let labels: Vec<_> = key
                .labels()
                .map(|label| {
                    let value = escape(label.value());
                    format!("{}=\"{value}\"", sanitize_label_key(label.key()))
                })
                .collect();
            let labels = labels.join(",");
            let _ = match metric {
                Metric::Counter(value) => {
                    writeln!(page, "{name}{{{labels}}} {}", value.load(Ordering::Relaxed))
                }
                Metric::Gauge(value) => {
                    let value = f64::from_bits(value.load(Ordering::Relaxed));
                    writeln!(page, "{name}{{{labels}}} {value}")
                }
                Metric::Histogram(samples) => samples.render(page, &name, &labels),
            };
        }
    }
}

/// Escapes a label value. The exporter crate takes backslashes for escapes that are already there,
/// which changes the names that applications choose.
fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &'static str, stream: &str) -> Key {
        Key::from_parts(name, &[("stream", stream.to_owned()), ("network", "n".to_owned())])
    }

    #[test]
    fn series_of_every_kind_of_topic_are_removable() {
        for label in ["stream", "function", "group", "collection", "queue"] {
            assert!(TopicRegistry::owns(&Key::from_parts("mosaik.a", &[(label, "x")])), "{label}");
        }
    }

    #[test]
    fn a_series_is_removed_with_its_last_handle() {
        let topics = TopicRegistry::default();
        let counted = topics.counter(&key("mosaik.a", "x\"y"));
        let again = topics.counter(&key("mosaik.a", "x\"y"));
        let other = topics.counter(&key("mosaik.a", "z"));
        let (gauge, times) =
            (topics.gauge(&key("mosaik.b", "z")), topics.histogram(&key("mosaik.c", "z")));
        counted.increment(2);
        again.increment(3);
        gauge.increment(1.5);
        (1..=100).for_each(|n| times.record(f64::from(n)));
        let render = || {
            let mut page = String::new();
            topics.render(&mut page);
            page
        };
        let page = render();
        assert!(
            page.contains(
                "# TYPE mosaik_a_total counter\nmosaik_a_total{stream=\"x\\\"y\",network=\"n\"} 5\n"
            ),
            "{page}"
        );
        assert!(page.contains("mosaik_b{stream=\"z\",network=\"n\"} 1.5\n"), "{page}");
        assert!(page.contains("# TYPE mosaik_c histogram\nmosaik_c_bucket{"), "{page}");
        assert!(page.ends_with("mosaik_c_count{stream=\"z\",network=\"n\"} 100\n"), "{page}");
        assert_eq!(page.matches("# TYPE mosaik_a_total ").count(), 1);
        drop((counted, other, gauge, times));
        assert_eq!(render().lines().count(), 2, "one handle keeps the series alive");
        drop(again);
        assert_eq!(render(), "");
        assert!(
            TopicRegistry::owns(&key("mosaik.a", "x")) && !TopicRegistry::owns(&key("theirs", "x"))
        );
    }
}
