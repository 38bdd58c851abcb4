//! Metrics of single streams, functions and groups, which exist as long as something counts in them.
//!
//! A registry keeps every metric that it was ever asked for. A node may have thousands of
//! short-lived streams, so their metrics are kept here, and go with the last handle that could
//! count.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Write as _,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use metrics::{Counter, Gauge, Histogram, HistogramFn, Key};
use metrics_exporter_prometheus::formatting::{
    sanitize_label_key, sanitize_label_value, sanitize_metric_name,
};

use crate::{metrics::help, sync::cell::lock};

/// Latest samples of a histogram, from which quantiles are computed.
const SAMPLES: usize = 1_024;
/// Quantiles that the exporter shows of every histogram.
const QUANTILES: [f64; 7] = [0.0, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0];

#[derive(Debug)]
enum Metric {
    Counter(Arc<AtomicU64>),
    Gauge(Arc<AtomicU64>),
    Histogram(Arc<Samples>),
}

impl Metric {
    /// True while a handle may count in this metric.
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
            Self::Histogram(_) => "summary",
        }
    }
}

#[derive(Debug, Default)]
struct Samples(Mutex<Sampled>);

#[derive(Debug, Default)]
struct Sampled {
    latest: VecDeque<f64>,
    count: u64,
    sum: f64,
}

impl HistogramFn for Samples {
    fn record(&self, value: f64) {
        let mut sampled = lock(&self.0);
        sampled.count += 1;
        sampled.sum += value;
        if sampled.latest.len() == SAMPLES {
            sampled.latest.pop_front();
        }
        sampled.latest.push_back(value);
    }
}

/// The metrics of all present streams and groups.
#[derive(Debug, Default)]
pub(super) struct Topics(Mutex<BTreeMap<Key, Metric>>);

impl Topics {
    /// True for a metric of ours that is about one stream, function or group.
    pub(super) fn owns(key: &Key) -> bool {
        key.name().starts_with("mosaik.")
            && key.labels().any(|label| matches!(label.key(), "stream" | "group" | "function"))
    }

    pub(super) fn counter(&self, key: &Key) -> Counter {
        match lock(&self.0).entry(key.clone()).or_insert_with(|| Metric::Counter(Arc::default())) {
            Metric::Counter(value) => Counter::from_arc(Arc::clone(value)),
            Metric::Gauge(_) | Metric::Histogram(_) => Counter::noop(),
        }
    }

    pub(super) fn gauge(&self, key: &Key) -> Gauge {
        match lock(&self.0).entry(key.clone()).or_insert_with(|| Metric::Gauge(Arc::default())) {
            Metric::Gauge(value) => Gauge::from_arc(Arc::clone(value)),
            Metric::Counter(_) | Metric::Histogram(_) => Gauge::noop(),
        }
    }

    pub(super) fn histogram(&self, key: &Key) -> Histogram {
        match lock(&self.0).entry(key.clone()).or_insert_with(|| Metric::Histogram(Arc::default()))
        {
            Metric::Histogram(samples) => Histogram::from_arc(Arc::clone(samples)),
            Metric::Counter(_) | Metric::Gauge(_) => Histogram::noop(),
        }
    }

    /// Forgets metrics in which nothing can count any more.
    pub(super) fn sweep(&self) {
        lock(&self.0).retain(|_, metric| metric.is_held());
    }

    /// Appends all present metrics in Prometheus' text format.
    pub(super) fn render(&self, page: &mut String) {
        self.sweep();
        let mut last = String::new();
        for (key, metric) in &*lock(&self.0) {
            let name = sanitize_metric_name(key.name());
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
                    let value = sanitize_label_value(label.value());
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
                Metric::Histogram(samples) => {
                    render_summary(page, &name, &labels, &lock(&samples.0));
                    Ok(())
                }
            };
        }
    }
}

fn render_summary(page: &mut String, name: &str, labels: &str, sampled: &Sampled) {
    let mut latest: Vec<_> = sampled.latest.iter().copied().collect();
    latest.sort_by(f64::total_cmp);
    for quantile in QUANTILES {
        let last = latest.len().saturating_sub(1);
        let value = latest.get((last as f64 * quantile).round() as usize).copied().unwrap_or(0.0);
        let _ = writeln!(page, "{name}{{{labels},quantile=\"{quantile}\"}} {value}");
    }
    let _ = writeln!(page, "{name}_sum{{{labels}}} {}", sampled.sum);
    let _ = writeln!(page, "{name}_count{{{labels}}} {}", sampled.count);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &'static str, stream: &str) -> Key {
        Key::from_parts(name, &[("stream", stream.to_owned()), ("network", "n".to_owned())])
    }

    #[test]
    fn metrics_are_there_as_long_as_somebody_counts() {
        let topics = Topics::default();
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
            page.contains("# TYPE mosaik_a counter\nmosaik_a{stream=\"x\\\"y\",network=\"n\"} 5\n"),
            "{page}"
        );
        assert!(page.contains("mosaik_b{stream=\"z\",network=\"n\"} 1.5\n"), "{page}");
        assert!(
            page.contains("quantile=\"0.99\"} 99\n")
                && page.contains("_count{stream=\"z\",network=\"n\"} 100\n"),
            "{page}"
        );
        assert_eq!(page.matches("# TYPE mosaik_a ").count(), 1);
        drop((counted, other, gauge, times));
        assert_eq!(render().lines().count(), 2, "one still counts");
        drop(again);
        assert_eq!(render(), "");
        assert!(Topics::owns(&key("mosaik.a", "x")) && !Topics::owns(&key("theirs", "x")));
    }
}
