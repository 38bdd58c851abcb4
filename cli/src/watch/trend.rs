//! Trends: what several reports of one topic show, and one does not.

use std::collections::VecDeque;

use mosaik::inspect::Topic;

/// Milliseconds over which rates are averaged.
const WINDOW_MS: u64 = 2_900;
/// Milliseconds for which a condition must last before it is a trouble: starts and elections are none.
pub(crate) const LASTING_MS: u64 = 1_900;
/// Milliseconds for which a failure counts as recent.
const RECENT_MS: u64 = 30_000;

/// The recent past of one topic at one node. All times are by that node's monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trend {
    samples: VecDeque<Sample>,
    /// Since when the count has not moved.
    idle: Option<u64>,
    /// Since when there is a backlog of which nothing is taken.
    stuck: Option<u64>,
    /// Since when no peer is connected.
    alone: Option<u64>,
    /// Since when the member is blocked.
    blocked: Option<u64>,
    /// When the count of failures last rose.
    failed: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: u64,
    count: u64,
    bytes: u64,
    failed: u64,
}

impl Trend {
    /// Takes in the topic as it was reported at `at`.
    pub(super) fn add(&mut self, at: u64, topic: &Topic) {
        let Topic { count, bytes, failed, .. } = *topic;
        // The node or the topic began anew.
        if self.samples.back().is_some_and(|last| last.at > at || last.count > count) {
            *self = Self::default();
        }
        let last = self.samples.back().copied();
        let since = |before: Option<u64>, holds: bool| holds.then(|| before.unwrap_or(at));
        let moved = last.is_some_and(|last| last.count < count);
        let blocked = topic.membership.as_ref().is_some_and(|member| member.blocked.is_some());
        self.idle = since(self.idle.filter(|_| !moved), true);
        self.stuck = since(self.stuck.filter(|_| !moved), topic.backlog > 0);
        self.alone = since(self.alone, topic.partners.is_empty());
        self.blocked = since(self.blocked, blocked);
        if failed > last.map_or(0, |last| last.failed) {
            self.failed = Some(at);
        }
        if last.is_none_or(|last| last.at < at) {
            self.samples.push_back(Sample { at, count, bytes, failed });
        }
        while self.samples.get(1).is_some_and(|second| at - second.at >= WINDOW_MS) {
            self.samples.pop_front();
        }
    }

    /// The count and the bytes per second, once there are two reports.
    pub(crate) fn rates(&self) -> Option<(f64, f64)> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        let rate = |more: u64| more as f64 * 1e3 / (last.at - first.at) as f64;
        let bytes = last.bytes.saturating_sub(first.bytes);
        (first.at < last.at).then(|| (rate(last.count - first.count), rate(bytes)))
    }

    /// Milliseconds for which nothing of a backlog was taken, if that lasts.
    pub(crate) fn stuck_ms(&self) -> Option<u64> {
        self.age(self.stuck).filter(|age| *age >= LASTING_MS)
    }

    /// Milliseconds for which the count has not moved, if that lasts.
    pub(crate) fn idle_ms(&self) -> Option<u64> {
        self.age(self.idle).filter(|age| *age >= LASTING_MS)
    }

    /// True once the topic is no news any more.
    pub(crate) fn is_settled(&self) -> bool {
        self.age(self.samples.front().map(|first| first.at)) >= Some(LASTING_MS)
    }

    pub(crate) fn stays_alone(&self) -> bool {
        self.age(self.alone) >= Some(LASTING_MS)
    }

    pub(crate) fn stays_blocked(&self) -> bool {
        self.age(self.blocked) >= Some(LASTING_MS)
    }

    pub(crate) fn failed_recently(&self) -> bool {
        self.age(self.failed).is_some_and(|age| age < RECENT_MS)
    }

    fn age(&self, since: Option<u64>) -> Option<u64> {
        Some(self.samples.back()?.at - since?)
    }
}

#[cfg(test)]
mod tests {
    use mosaik::inspect::Role;

    use super::*;

    #[test]
    fn rates_follow_the_last_seconds_and_begin_anew_with_the_node() {
        let (mut trend, mut topic) =
            (Trend::default(), Topic::new(Role::Consumer, "t".into(), "u8"));
        topic.backlog = 5;
        for second in 0..10 {
            topic.count += if second < 5 { 1_000 } else { 10 };
            trend.add(second * 1_000, &topic);
        }
        assert_eq!(
            (trend.rates(), trend.stuck_ms()),
            (Some((10.0, 0.0)), None),
            "slow is not stuck"
        );
        trend.add(12_000, &topic);
        assert_eq!((trend.rates(), trend.stuck_ms()), (Some((0.0, 0.0)), Some(3_000)));
        trend.add(100, &topic);
        assert_eq!((trend.rates(), trend.stuck_ms()), (None, None));
    }
}
