//! A histogram that is exported both as recent quantiles and as cumulative buckets.
//!
//! Quantiles describe one process. Buckets can be summed across processes, which is what
//! Prometheus's `histogram_quantile` needs.

use std::{
    collections::VecDeque,
    fmt::{self, Write as _},
    sync::Mutex,
    time::{Duration, Instant},
};

use metrics::HistogramFn;

use crate::sync::watch::lock;

/// The maximum number of recent samples that quantiles are computed from.
const MAX_SAMPLES: usize = 1_024;
/// The maximum age of the samples that quantiles are computed from.
const WINDOW: Duration = Duration::from_secs(60);
const QUANTILES: [f64; 7] = [0.0, 0.5, 0.9, 0.95, 0.99, 0.999, 1.0];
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
    recent: VecDeque<(Instant, f64)>,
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

    /// Writes the quantiles, the sum and the count. Quantiles are `NaN` without recent samples.
    pub(super) fn summary(
        &self,
        page: &mut String,
        name: &str,
        labels: &str,
        now: Instant,
    ) -> fmt::Result {
        let state = lock(&self.state);
        let recent = state.recent.iter().filter(|(at, _)| now.duration_since(*at) < WINDOW);
        let mut values: Vec<_> = recent.map(|(_, value)| *value).collect();
        let (sum, count) = (state.sum, state.count);
        drop(state);
        values.sort_by(f64::total_cmp);
        for quantile in QUANTILES {
            let rank = (values.len().saturating_sub(1) as f64 * quantile).round() as usize;
            let value = values.get(rank).unwrap_or(&f64::NAN);
            writeln!(page, "{name}{{{labels},quantile=\"{quantile}\"}} {value}")?;
        }
        writeln!(page, "{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}")
    }

    /// Writes the cumulative buckets.
    pub(super) fn buckets(&self, page: &mut String, name: &str, labels: &str) -> fmt::Result {
        let State { buckets, count, .. } = *lock(&self.state);
        let mut total = 0;
        for (bound, samples) in self.bounds.iter().zip(buckets) {
            total += samples;
            writeln!(page, "{name}_bucket{{{labels},le=\"{bound}\"}} {total}")?;
        }
        writeln!(page, "{name}_bucket{{{labels},le=\"+Inf\"}} {count}")
    }
}

impl HistogramFn for Samples {
    fn record(&self, value: f64) {
        let (now, mut state) = (Instant::now(), lock(&self.state));
        state.count += 1;
        state.sum += value;
        if let Some(bucket) = self.bounds.iter().position(|bound| value <= *bound) {
            state.buckets[bucket] += 1;
        }
        if state.recent.len() == MAX_SAMPLES {
            state.recent.pop_front();
        }
        state.recent.push_back((now, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_expire_while_buckets_and_totals_stay() {
        let (samples, start) = (Samples::new("a.seconds"), Instant::now());
        [0.001, 0.002, 20.0].into_iter().for_each(|value| samples.record(value));
        let render = |now| {
            let mut page = String::new();
            samples.summary(&mut page, "a", "l", now).unwrap();
            samples.buckets(&mut page, "a", "l").unwrap();
            page
        };
        assert!(render(start).contains("\"0.99\"} 20\n"));
        let idle = render(Instant::now() + WINDOW);
        for line in ["\"0.99\"} NaN", "_count{l} 3", "\"0.001\"} 1", "\"10\"} 2", "le=\"+Inf\"} 3"]
        {
            assert!(idle.contains(&format!("{line}\n")), "{line} in {idle}");
        }
    }
}
