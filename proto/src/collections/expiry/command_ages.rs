//! Lower bounds for the age of commands (COL-03).

use alloc::vec::Vec;
use core::time::Duration;

use crate::{groups::Index, limits, time::Instant};

/// Merging samples makes a command look younger by at most its age divided by this, plus [`SLACK_MS`].
pub(super) const PRECISION: u32 = 16;
const SLACK_MS: i64 = 50;

/// Samples of commit times: all commands up to a sample's index were committed no later than its
/// time.
///
/// Both indexes and times are ascending. Times are milliseconds of this member's clock, and are
/// negative if they precede its start. All rounding makes commands appear younger.
#[derive(Clone, Debug, Default)]
pub(super) struct Ages(Vec<(Index, i64)>);

impl Ages {
    /// The time from which the lease of an applied command counts.
    pub(super) fn start_of(&mut self, index: Index, now: Instant) -> i64 {
        if let Some(start) = self.get(index) {
            return start;
        }
        let start = millis_up(now);
        self.0.pop_if(|(_, last)| *last == start);
        self.0.push((index, start));
        if self.0.len() > limits::TTL_SAMPLES {
            self.compact(now, Duration::ZERO);
        }
        start
    }

    /// Merges a checkpoint. Returns true if any command is older than this member knew.
    pub(super) fn merge(&mut self, checkpoint: &[(Index, u64)], now: Instant) -> bool {
        let older: Vec<_> = starts(checkpoint, now)
            .filter(|(index, start)| self.get(*index).is_none_or(|known| *start < known))
            .collect();
        if older.is_empty() {
            return false;
        }
        self.0.extend(older);
        // From the newest down, a sample only adds knowledge if it is earlier than all before it.
        self.0.sort_unstable_by_key(|(index, start)| (core::cmp::Reverse(*index), *start));
        self.0.dedup_by(|sample, kept| sample.1 >= kept.1);
        self.0.reverse();
        self.compact(now, Duration::ZERO);
        true
    }

    /// Returns the samples as ages in milliseconds. Ages beyond `horizon_ms` may be merged, and so
    /// may ages that differ by less than `resolution`.
    pub(super) fn checkpoint(
        &mut self,
        now: Instant,
        horizon_ms: u64,
        resolution: Duration,
    ) -> Vec<(Index, u64)> {
        let age = |start: i64| u64::try_from(now.as_millis() as i64 - start).unwrap_or(0);
        let beyond = self.0.partition_point(|(_, start)| age(*start) >= horizon_ms);
        self.0.drain(..beyond.saturating_sub(1));
        self.compact(now, resolution);
        self.0.iter().map(|(index, start)| (*index, age(*start))).collect()
    }

    pub(super) fn get(&self, index: Index) -> Option<i64> {
        self.0.get(self.0.partition_point(|(sample, _)| *sample < index)).map(|(_, start)| *start)
    }

    /// Drops each sample whose neighbours are close. Comparing the neighbours, not the sample itself,
    /// keeps the error bounded however often this is repeated.
    fn compact(&mut self, now: Instant, resolution: Duration) {
        let mut kept: Vec<(Index, i64)> = Vec::new();
        for sample in self.0.drain(..) {
            let by_age = (millis_up(now) - sample.1) / i64::from(PRECISION);
            let tolerance = by_age.max(resolution.as_millis() as i64) + SLACK_MS;
            if matches!(kept[..], [.., before, _] if sample.1 - before.1 <= tolerance) {
                kept.pop();
            }
            kept.push(sample);
        }
        // Only ages of centuries need more samples.
        kept.drain(..kept.len().saturating_sub(limits::TTL_SAMPLES / 8 * 7));
        self.0 = kept;
    }
}

/// Converts the ages of a checkpoint to this member's times.
pub(super) fn starts(
    checkpoint: &[(Index, u64)],
    now: Instant,
) -> impl Iterator<Item = (Index, i64)> {
    let start =
        move |age: u64| millis_up(now) - i64::try_from(age).unwrap_or(i64::MAX).min(1 << 60);
    checkpoint.iter().take(limits::TTL_SAMPLES).map(move |(index, age)| (*index, start(*age)))
}

fn millis_up(now: Instant) -> i64 {
    now.as_nanos().div_ceil(1_000_000) as i64
}
