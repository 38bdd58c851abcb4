//! Keeps the rate and lag of each topic, collection, queue and node for the last minutes.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Display,
    time::Duration,
};

use mosaik::{PeerId, inspect::Role};
use serde::Serialize;

use crate::overview::{Kind, Overview, TopicSummary};

/// How long a sample is kept. There is at most one for each second.
const WINDOW_SECONDS: u64 = 300;
/// The maximum number of topics and nodes that have samples. Topics are added first.
const MAX_SERIES: usize = 4_096;

/// The recent samples, by network and key.
#[derive(Default)]
pub(super) struct History {
    series: BTreeMap<(String, String), VecDeque<Sample>>,
    /// The second of the latest samples, counted from the start.
    latest: Option<u64>,
}

impl History {
    /// Takes a sample of everything that has a rate, unless this second has one.
    pub(super) fn record(&mut self, overview: &Overview, elapsed: Duration) {
        let second = elapsed.as_secs();
        if self.latest == Some(second) {
            return;
        }
        self.advance(second);
        let mut nodes = BTreeMap::<(&str, PeerId), Sample>::new();
        let empty = Sample { second, rate: 0.0, lag: 0 };
        for topic in Kind::ALL.into_iter().flat_map(|kind| overview.topics(kind)) {
            if let Some(rate) =
                topic.rate.filter(|_| !topic.is_internal() || topic.trouble.is_some())
            {
                self.push(&topic.network, key(topic), Sample { second, rate, lag: topic.lag });
            }
            // Callers count no calls, so a node that only calls has no rate to plot.
            for part in topic.live().filter(|part| part.role != Role::Caller) {
                let node = nodes.entry((&topic.network, part.id)).or_insert(empty);
                node.add(part.rate.unwrap_or(0.0), part.backlog);
            }
            // Only the sender knows how far a receiver is behind.
            for partner in topic.live().flat_map(|part| &part.partners) {
                if let Some(node) = nodes.get_mut(&(&*topic.network, partner.id)) {
                    node.add(0.0, partner.lag);
                }
            }
        }
        for content in &overview.contents {
            // In place of a lag, a queue has its backlog, and any other collection its entries.
            let size = content.jobs.as_ref().map(|jobs| jobs.backlog).or(content.entries);
            if let Some((rate, lag)) = content.rate.zip(size) {
                self.push(
                    &content.network,
                    short_key("content", content.id),
                    Sample { second, rate, lag },
                );
            }
        }
        for ((network, id), sample) in nodes {
            self.push(network, short_key("node", id), sample);
        }
    }

    /// Returns the total rate and the largest lag of some topics or nodes, for each second.
    pub(super) fn plot<'a>(&self, network: &str, keys: impl Iterator<Item = &'a str>) -> Plot {
        let mut seconds = BTreeMap::<u64, Sample>::new();
        let keys = keys.collect::<BTreeSet<_>>().into_iter();
        let series = keys.filter_map(|key| self.series.get(&(network.into(), key.into())));
        for sample in series.flatten() {
            let total = seconds.entry(sample.second);
            total.and_modify(|total| total.add(sample.rate, sample.lag)).or_insert(*sample);
        }
        let samples = seconds.into_values().collect();
        Plot { now: self.latest.unwrap_or(0), window: WINDOW_SECONDS, samples }
    }

    fn advance(&mut self, second: u64) {
        self.latest = Some(second);
        self.series.retain(|_, samples| {
            samples.retain(|sample| sample.second + WINDOW_SECONDS > second);
            !samples.is_empty()
        });
    }

    fn push(&mut self, network: &str, key: String, sample: Sample) {
        let key = (network.to_owned(), key);
        if self.series.len() < MAX_SERIES || self.series.contains_key(&key) {
            self.series.entry(key).or_default().push_back(sample);
        }
    }
}

/// Returns the key by which the page names a topic within its network.
pub(super) fn key(topic: &TopicSummary) -> String {
    let kind = match topic.kind {
        Kind::Stream => "stream",
        Kind::Group => "group",
        Kind::Collection => "collection",
        Kind::Function => "function",
    };
    short_key(kind, topic.id)
}

/// A prefix of the id lets one request name all the nodes of a large role.
fn short_key(kind: &str, id: impl Display) -> String {
    format!("{kind}.{:.16}", id.to_string())
}

/// The samples of a plot. `now` and `window` are in seconds.
#[derive(Serialize)]
pub(super) struct Plot {
    now: u64,
    window: u64,
    samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
struct Sample {
    second: u64,
    rate: f64,
    lag: u64,
}

impl Sample {
    fn add(&mut self, rate: f64, lag: u64) {
        self.rate += rate;
        self.lag = self.lag.max(lag);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_adds_rates_and_keeps_the_largest_lag() {
        let mut history = History::default();
        history.push("shop", "a".into(), Sample { second: 0, rate: 1.0, lag: 7 });
        history.push("shop", "b".into(), Sample { second: 0, rate: 2.0, lag: 3 });
        history.push("other", "a".into(), Sample { second: 0, rate: 9.0, lag: 9 });
        let plot = history.plot("shop", ["a", "b", "b", "unknown"].into_iter());
        assert_eq!(plot.samples, [Sample { second: 0, rate: 3.0, lag: 7 }]);
    }

    #[test]
    fn cli_09_samples_and_series_are_limited() {
        let mut history = History::default();
        for second in 0..2 * WINDOW_SECONDS {
            history.advance(second);
            history.push("shop", "a".into(), Sample { second, rate: 1.0, lag: 0 });
        }
        assert_eq!(history.plot("shop", "a".split(',')).samples.len() as u64, WINDOW_SECONDS);
        let sample = Sample { second: 2 * WINDOW_SECONDS, rate: 1.0, lag: 0 };
        for number in 0..2 * MAX_SERIES {
            history.push("shop", number.to_string(), sample);
        }
        assert_eq!(history.series.len(), MAX_SERIES);
        history.advance(3 * WINDOW_SECONDS);
        assert!(history.series.is_empty());
    }
}
