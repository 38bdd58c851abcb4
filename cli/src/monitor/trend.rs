//! Derives rates and persistent conditions from successive reports of a stream, function or group.

use std::collections::{BTreeMap, VecDeque};

use mosaik::inspect::{Collection, Topic};

use crate::format::SKIPPED_INDEX;

/// Milliseconds over which rates are averaged.
const WINDOW_MS: u64 = 2_900;
/// How long a condition must last to count as a problem. This hides startups and elections.
pub(crate) const MIN_PROBLEM_MS: u64 = 1_900;
/// Milliseconds for which a failure counts as recent.
const RECENT_MS: u64 = 30_000;

/// The recent history of one topic on one node. All times use that node's monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trend {
    samples: VecDeque<Sample>,
    /// The time since which the count has not changed.
    idle: Option<u64>,
    /// The time since which there has been a backlog and no progress.
    stuck: Option<u64>,
    /// The time since which no peer has been connected.
    alone: Option<u64>,
    /// The time since which the group member has been blocked.
    blocked: Option<u64>,
    /// The time at which the failure count last increased.
    failed: Option<u64>,
}

#[derive(Clone, Debug)]
struct Sample {
    at: u64,
    count: u64,
    bytes: u64,
    failed: u64,
    /// The writes of each collection of a store, by its key and type.
    writes: BTreeMap<([u8; 11], String), u64>,
    /// The waiting and the running jobs of each queue.
    jobs: BTreeMap<String, (u64, u64)>,
}

impl Trend {
    /// Adds a sample: the topic as it was reported at time `at`.
    pub(super) fn add(&mut self, at: u64, topic: &Topic) {
        let Topic { count, bytes, failed, .. } = *topic;
        // The node restarted, or the topic was reopened.
        if self.samples.back().is_some_and(|last| last.at > at || last.count > count) {
            *self = Self::default();
        }
        let last = self.samples.back().map(|last| Sample {
            writes: BTreeMap::new(),
            jobs: BTreeMap::new(),
            ..*last
        });
        let last = last.as_ref();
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
        // Skipped indexes are no commands.
        if last.is_some_and(|last| count - last.count >= SKIPPED_INDEX) {
            self.samples.clear();
        }
        if last.is_none_or(|last| last.at < at) {
            let writes = topic.collections.iter().map(|it| (identity(it), it.writes)).collect();
            let jobs =
                topic.queues.iter().map(|it| (it.name.clone(), (it.backlog, it.unacknowledged)));
            self.samples.push_back(Sample {
                at,
                count,
                bytes,
                failed,
                writes,
                jobs: jobs.collect(),
            });
        }
        while self.samples.get(1).is_some_and(|second| at - second.at >= WINDOW_MS) {
            self.samples.pop_front();
        }
    }

    /// Returns the count and the bytes per second, or `None` until there are two samples.
    pub(crate) fn rates(&self) -> Option<(f64, f64)> {
        let (first, last) = (self.samples.front()?, self.samples.back()?);
        let rate = |more: u64| more as f64 * 1e3 / (last.at - first.at) as f64;
        let bytes = last.bytes.saturating_sub(first.bytes);
        (first.at < last.at).then(|| (rate(last.count - first.count), rate(bytes)))
    }

    /// Returns the writes per second of a store's collection, or `None` until two samples have it.
    pub(crate) fn write_rate(&self, collection: &Collection) -> Option<f64> {
        let identity = identity(collection);
        let mut known =
            self.samples.iter().filter_map(|it| Some((it.at, it.writes.get(&identity)?)));
        let ((since, first), (at, last)) = (known.next()?, known.next_back()?);
        Some(last.saturating_sub(*first) as f64 * 1e3 / (at - since) as f64)
    }

    /// Returns true if a job of this queue has run, or its backlog has shrunk, within the samples. One
    /// sample is not enough, because it may fall between two jobs.
    pub(crate) fn is_worked_on(&self, queue: &str) -> bool {
        let jobs = self.samples.iter().filter_map(|it| it.jobs.get(queue));
        jobs.clone().any(|(_, running)| *running > 0)
            || jobs.clone().zip(jobs.skip(1)).any(|((before, _), (after, _))| after < before)
    }

    /// Returns how long a backlog has made no progress, if that is at least [`MIN_PROBLEM_MS`].
    pub(crate) fn stuck_ms(&self) -> Option<u64> {
        self.age(self.stuck).filter(|age| *age >= MIN_PROBLEM_MS)
    }

    /// Returns how long the count has not changed, if that is at least [`MIN_PROBLEM_MS`].
    pub(crate) fn idle_ms(&self) -> Option<u64> {
        self.age(self.idle).filter(|age| *age >= MIN_PROBLEM_MS)
    }

    /// Returns true once the topic has been observed for at least [`MIN_PROBLEM_MS`].
    pub(crate) fn is_settled(&self) -> bool {
        self.age(self.samples.front().map(|first| first.at)) >= Some(MIN_PROBLEM_MS)
    }

    pub(crate) fn stays_alone(&self) -> bool {
        self.age(self.alone) >= Some(MIN_PROBLEM_MS)
    }

    pub(crate) fn stays_blocked(&self) -> bool {
        self.age(self.blocked) >= Some(MIN_PROBLEM_MS)
    }

    pub(crate) fn failed_recently(&self) -> bool {
        self.age(self.failed).is_some_and(|age| age < RECENT_MS)
    }

    fn age(&self, since: Option<u64>) -> Option<u64> {
        Some(self.samples.back()?.at - since?)
    }
}

fn identity(collection: &Collection) -> ([u8; 11], String) {
    (collection.key, collection.type_name.clone())
}

#[cfg(test)]
mod tests {
    use mosaik::inspect::{JobQueue, Role};

    use super::*;

    #[test]
    fn rates_use_recent_samples_and_reset_on_restart() {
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
            "a slow consumer does not count as stuck"
        );
        trend.add(12_000, &topic);
        assert_eq!((trend.rates(), trend.stuck_ms()), (Some((0.0, 0.0)), Some(3_000)));
        trend.add(100, &topic);
        assert_eq!((trend.rates(), trend.stuck_ms()), (None, None));
        topic.count += SKIPPED_INDEX;
        trend.add(1_100, &topic);
        assert_eq!(trend.rates(), None);
    }

    #[test]
    fn a_queue_is_worked_on_between_its_jobs_too() {
        let (mut trend, mut topic) =
            (Trend::default(), Topic::new(Role::Replica, "t".into(), "u8"));
        topic.queues.push(JobQueue::default());
        let mut sample = |second: u64, backlog, running| {
            (topic.queues[0].backlog, topic.queues[0].unacknowledged) = (backlog, running);
            trend.add(second * 1_000, &topic);
            trend.is_worked_on("")
        };
        assert_eq!([sample(0, 5, 0), sample(1, 6, 0)], [false; 2]);
        assert_eq!([sample(2, 6, 1), sample(3, 6, 0)], [true; 2]);
        assert_eq!([sample(6, 6, 0), sample(7, 5, 0)], [false, true]);
    }
}
