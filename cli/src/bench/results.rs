//! The results of `mosaik bench`. The field names are the keys of its JSON output.

use std::{fmt, time::Duration};

use mosaik_proto::internal::sorted::sort;
use serde::Serialize;

use crate::format;

/// The number of concurrent calls while call throughput is measured.
pub(super) const CALLERS: usize = 64;
/// The number of histogram buckets up to the 99th percentile. One more bucket holds the rest.
const BARS: u32 = 10;
/// The width of the longest histogram bar, in terminal columns.
const BAR_COLUMNS: usize = 50;

#[derive(Default, Serialize)]
pub(super) struct Results {
    pub(super) host: String,
    pub(super) round_trips: RoundTrips,
    pub(super) calls_per_second: f64,
    pub(super) streams: Vec<StreamRate>,
    pub(super) tcp_round_trips: Option<RoundTrips>,
    pub(super) tcp_bytes_per_second: Option<f64>,
}

#[derive(Serialize)]
pub(super) struct StreamRate {
    pub(super) size: u32,
    pub(super) items_per_second: f64,
    pub(super) bytes_per_second: f64,
}

#[derive(Default, Serialize)]
pub(super) struct RoundTrips {
    count: usize,
    min_ms: f64,
    median_ms: f64,
    p99_ms: f64,
    max_ms: f64,
    /// The upper bound in milliseconds and the sample count of each bucket.
    histogram: Vec<(f64, usize)>,
}

impl RoundTrips {
    pub(super) fn of(mut times: Vec<Duration>) -> Self {
        sort(&mut times);
        let ms: Vec<_> = times.iter().map(|time| time.as_nanos().max(1) as f64 / 1e6).collect();
        let Some(last) = ms.len().checked_sub(1) else { return Self::default() };
        let [min_ms, median_ms, p99_ms, max_ms] =
            [0, 50, 99, 100].map(|part| ms[last * part / 100]);
        // The bounds grow geometrically, which suits a distribution with a long tail.
        let bounds =
            (1..BARS).map(|bar| min_ms * (p99_ms / min_ms).powf(f64::from(bar) / f64::from(BARS)));
        let mut bounds: Vec<_> = bounds.chain([p99_ms, max_ms]).collect();
        bounds.dedup();
        let mut below = 0;
        let bars = bounds.into_iter().map(|bound| {
            let upto = ms.partition_point(|time| *time <= bound).max(below);
            (bound, upto - std::mem::replace(&mut below, upto))
        });
        Self { count: ms.len(), min_ms, median_ms, p99_ms, max_ms, histogram: bars.collect() }
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let row = |f: &mut fmt::Formatter<'_>, what: &str, cells: [String; 4]| {
            let [a, b, c, d] = cells;
            writeln!(f, "{}", format!("{what:<26}{a:>10}{b:>10}{c:>10}{d:>10}").trim_end())
        };
        row(f, "ROUND TRIP", ["MIN", "MEDIAN", "99%", "MAX"].map(Into::into))?;
        for (what, trips) in
            [("call", Some(&self.round_trips)), ("plain TCP", self.tcp_round_trips.as_ref())]
        {
            let Some(it) = trips else { continue };
            row(f, what, [it.min_ms, it.median_ms, it.p99_ms, it.max_ms].map(format::millis))?;
        }
        writeln!(f)?;
        row(f, "RATE", ["PER SECOND", "BYTES/S", "BITS/S", "OF TCP"].map(Into::into))?;
        let bulk = |items: String, bytes: f64| {
            let part = self.tcp_bytes_per_second.map(|tcp| format!("{:.0}%", 100.0 * bytes / tcp));
            [items, format::bytes(bytes), format::amount(8.0 * bytes), part.unwrap_or_default()]
        };
        let calls = [&format::amount(self.calls_per_second), "", "", ""].map(Into::into);
        row(f, &format!("calls, {CALLERS} at once"), calls)?;
        for StreamRate { size, items_per_second, bytes_per_second } in &self.streams {
            row(
                f,
                &format!("items of {size} bytes"),
                bulk(format::amount(*items_per_second), *bytes_per_second),
            )?;
        }
        if let Some(tcp) = self.tcp_bytes_per_second {
            row(f, "plain TCP, not encrypted", bulk(String::new(), tcp))?;
        }
        let RoundTrips { count, histogram, .. } = &self.round_trips;
        writeln!(f, "\nROUND TRIPS OF {count} CALLS TO {}", self.host)?;
        let most = histogram.iter().map(|(_, trips)| *trips).max().unwrap_or(1);
        for (bound, trips) in histogram {
            let bar = "█".repeat((trips * BAR_COLUMNS).div_ceil(most));
            writeln!(f, "≤ {bound:>8.3}ms {:>5.1}% {bar}", 100.0 * *trips as f64 / *count as f64)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_trip_is_in_one_bar() {
        let trips = RoundTrips::of((1..=201).rev().map(Duration::from_millis).collect());
        assert_eq!(
            [trips.min_ms, trips.median_ms, trips.p99_ms, trips.max_ms],
            [1.0, 101.0, 199.0, 201.0]
        );
        assert_eq!(trips.histogram.iter().map(|(_, trips)| trips).sum::<usize>(), 201);
        assert_eq!(RoundTrips::of(vec![Duration::from_millis(3); 5]).histogram, [(3.0, 5)]);
    }
}
