//! A histogram with fixed buckets, which Prometheus can add up across processes.

use std::{
    fmt::{self, Write as _},
    sync::Mutex,
};

use metrics::HistogramFn;

use crate::sync::watch::lock;

/// The upper bounds of the buckets for durations.
const SECONDS: &[f64] = &[
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    10.0,
];
/// The upper bounds of the buckets for counts.
const COUNTS: &[f64] = &[1.0, 4.0, 16.0, 64.0, 256.0, 1_024.0];

/// The samples of one histogram series.
#[derive(Debug)]
pub(super) struct Samples {
    bounds: &'static [f64],
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The number of samples in each bucket, excluding those in lower buckets.
    buckets: [u64; SECONDS.len()],
    count: u64,
    sum: f64,
}

impl Samples {
    /// Creates an empty series with the buckets that suit the unit in the metric's name.
    pub(super) fn new(metric: &str) -> Self {
        let bounds = if metric.ends_with("seconds") { SECONDS } else { COUNTS };
        Self { bounds, state: Mutex::default() }
    }

    /// Writes the cumulative buckets, the sum and the count.
    pub(super) fn render(&self, page: &mut String, name: &str, labels: &str) -> fmt::Result {
        let State { buckets, count, sum } = *lock(&self.state);
        let mut total = 0;
        for (bound, samples) in self.bounds.iter().zip(buckets) {
            total += samples;
            writeln!(page, "{name}_bucket{{{labels},le=\"{bound}\"}} {total}")?;
        }
        writeln!(page, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}")?;
        writeln!(page, "{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}")
    }
}

impl HistogramFn for Samples {
    fn record(&self, value: f64) {
        let mut state = lock(&self.state);
        state.count += 1;
        state.sum += value;
        if let Some(bucket) = self.bounds.iter().position(|bound| value <= *bound) {
            state.buckets[bucket] += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let samples = Samples::new("a.seconds");
        [0.001, 0.002, 20.0].into_iter().for_each(|value| samples.record(value));
        let mut page = String::new();
        samples.render(&mut page, "a", "l").unwrap();
        for line in ["_count{l} 3", "\"0.001\"} 1", "\"10\"} 2", "le=\"+Inf\"} 3"] {
            assert!(page.contains(&format!("{line}\n")), "{line} in {page}");
        }
    }
}
