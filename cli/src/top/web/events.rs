//! Derives events, such as a join or a change of leader, from successive overviews.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use mosaik::{Digest, PeerId, inspect::Cause};
use serde::Serialize;

use crate::{
    format,
    monitor::State,
    overview::{Overview, Problem},
};

/// The number of events that are kept.
const MAX_EVENTS: usize = 200;
/// Nodes that appear this soon after the start were probably running before.
const DISCOVERY: Duration = Duration::from_secs(5);
/// How long the event of a join waits for the first report, which has the node's name.
const NAMING: Duration = Duration::from_secs(2);
/// A longer gap between two overviews means that this process was stopped.
const PAUSE: Duration = Duration::from_secs(5);
/// The time after a pause in which all nodes look silent, because their answers were not read.
const RECOVERY: Duration = Duration::from_secs(3);

/// The recent events, and what the last overview showed.
#[derive(Default)]
pub(super) struct Events {
    recent: VecDeque<Event>,
    count: u64,
    observed: Option<Duration>,
    resumes: Duration,
    /// When each node was first listed.
    listed: BTreeMap<PeerId, Duration>,
    nodes: BTreeMap<PeerId, (String, State)>,
    /// The leader of each group, by network and id.
    leaders: BTreeMap<(String, Digest), Option<String>>,
    /// The problems that have not ended, by their topic or nodes, and their cause.
    problems: BTreeMap<String, BTreeMap<Cause, Problem>>,
}

impl Events {
    /// Records how `overview` differs from the last one. `elapsed` is the time since the start.
    pub(super) fn observe(&mut self, overview: &Overview, elapsed: Duration, time_ms: u64) {
        let gap = self.observed.replace(elapsed).map(|last| elapsed.saturating_sub(last));
        let mut changes = Vec::new();
        if let Some(gap) = gap.filter(|gap| *gap > PAUSE) {
            self.resumes = elapsed + RECOVERY;
            let gap = format::millis(gap.as_secs_f64() * 1e3);
            changes.push((Tone::Neutral, format!("mosaik top was paused for {gap}")));
        }
        if elapsed >= self.resumes {
            changes.extend(self.compare_nodes(overview, elapsed));
            changes.extend(self.compare_leaders(overview));
            changes.extend(self.compare_problems(overview));
        }
        for (tone, text) in changes {
            self.count += 1;
            self.recent.push_front(Event { number: self.count, time_ms, tone, text });
        }
        self.recent.truncate(MAX_EVENTS);
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &Event> {
        self.recent.iter()
    }

    /// Nodes with the same change share an event, so that a large network does not flood the list.
    fn compare_nodes(&mut self, overview: &Overview, elapsed: Duration) -> Vec<(Tone, String)> {
        let since = |id| self.listed.get(&id).copied().unwrap_or(elapsed);
        self.listed = overview.nodes.iter().map(|node| (node.id, since(node.id))).collect();
        let known = overview.nodes.iter().filter(|node| {
            node.version.is_some()
                || self.nodes.contains_key(&node.id)
                || node.state != State::New && elapsed >= self.listed[&node.id] + NAMING
        });
        let nodes: BTreeMap<_, _> = known.map(|it| (it.id, (it.name.clone(), it.state))).collect();
        let mut names = BTreeMap::<_, Vec<&str>>::new();
        for (id, (name, state)) in &nodes {
            let before = self.nodes.get(id).map(|(_, state)| *state);
            if let Some(change) = node_change(before, *state, elapsed < DISCOVERY) {
                names.entry(change).or_default().push(name);
            }
        }
        let changes = names.into_iter().map(|((tone, verb), mut names)| {
            names.sort_unstable();
            (tone, format!("{} {verb}", format::list(names)))
        });
        let changes = changes.collect();
        self.nodes = nodes;
        changes
    }

    fn compare_leaders(&mut self, overview: &Overview) -> Vec<(Tone, String)> {
        let before = std::mem::take(&mut self.leaders);
        let is_leaving = |name: &String| {
            let mut named = overview.nodes.iter().filter(|node| node.name == *name);
            named.any(|node| matches!(node.state, State::Stopping | State::Left))
        };
        let mut changes = Vec::new();
        for topic in overview.groups.iter().chain(&overview.collections) {
            let Some(group) = &topic.group else { continue };
            let key = (topic.network.clone(), topic.id);
            let name = &topic.name;
            match (before.get(&key), &group.leader) {
                (Some(old), Some(new)) if old.as_ref() != Some(new) => {
                    changes.push((Tone::Good, format!("{new} became the leader of {name}")));
                }
                (Some(Some(old)), None) if !is_leaving(old) => {
                    changes.push((Tone::Bad, format!("{name} lost its leader, {old}")));
                }
                _ => {}
            }
            self.leaders.insert(key, group.leader.clone());
        }
        changes
    }

    fn compare_problems(&mut self, overview: &Overview) -> Vec<(Tone, String)> {
        let before = std::mem::take(&mut self.problems);
        // A silent node has an event of its own.
        for problem in overview.troubles.iter().filter(|it| it.cause != Cause::Silent) {
            let nodes = problem.subject.is_none().then_some(&problem.nodes);
            let place =
                format!("{:?}", (&problem.network, problem.subject, &problem.content, nodes));
            self.problems.entry(place).or_default().insert(problem.cause, problem.clone());
        }
        let mut begun = Vec::new();
        for (place, problems) in &self.problems {
            let is_new =
                |it: &&Problem| before.get(place).is_none_or(|old| !old.contains_key(&it.cause));
            begun.extend(problems.values().filter(is_new).map(|it| (Tone::Bad, it.headline())));
        }
        let mut changes = Vec::new();
        // A problem that has turned into another, as a missing voter into a lost quorum, has not ended.
        for (place, mut problems) in before {
            if self.problems.contains_key(&place) {
                continue;
            }
            problems.retain(|_, problem| {
                let has_ended = overview.has_ended(problem);
                if has_ended == Some(true) {
                    changes.push((Tone::Good, format!("ended: {}", problem.headline())));
                }
                has_ended == Some(false)
            });
            self.problems.extend((!problems.is_empty()).then_some((place, problems)));
        }
        changes.extend(begun);
        changes
    }
}

/// Returns the tone and the words of a change in a node's state, if it deserves an event.
fn node_change(
    before: Option<State>,
    now: State,
    is_starting: bool,
) -> Option<(Tone, &'static str)> {
    Some(match (before, now) {
        _ if before == Some(now) => return None,
        (_, State::Silent) => (Tone::Bad, "stopped responding"),
        (_, State::Lost) => (Tone::Bad, "timed out"),
        (_, State::Left) => (Tone::Neutral, "left"),
        (_, State::Refuses) => (Tone::Neutral, "refused to report"),
        (None, _) if is_starting => (Tone::Neutral, "appeared"),
        (None, _) => (Tone::Good, "joined"),
        (Some(State::Silent | State::Lost | State::Left), _) => (Tone::Good, "came back"),
        (Some(_), State::New) => (Tone::Neutral, "restarted"),
        _ => return None,
    })
}

#[derive(Serialize)]
pub(super) struct Event {
    number: u64,
    time_ms: u64,
    tone: Tone,
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Tone {
    Bad,
    Neutral,
    Good,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// In the demo, two of three voters crash one after the other, and then return.
    #[cfg(feature = "sim")]
    #[test]
    fn cli_12_a_problem_has_ended_only_when_its_topic_has_no_other() {
        let (mut events, mut demo) = (Events::default(), crate::monitor::Demo::new(7));
        for second in 0..40 {
            let overview = Overview::of(&demo.advance(Duration::from_secs(1)).unwrap());
            events.observe(&overview, Duration::from_secs(second), 0);
        }
        let texts = Vec::from_iter(events.newest_first().map(|event| event.text.as_str()));
        let position = |start| texts.iter().position(|it| it.starts_with(start)).expect(start);
        let is_end =
            |it: &&&str| it.starts_with("ended: no quorum") || it.starts_with("ended: voter");
        let ends = Vec::from_iter(texts.iter().filter(is_end));
        assert_eq!(ends.len(), 1, "{texts:#?}");
        assert!(position(ends[0]) < position("no quorum"), "{texts:#?}");
    }

    #[test]
    fn cli_09_only_the_newest_events_are_kept() {
        let mut events = Events::default();
        for minute in 0..=2 * MAX_EVENTS as u64 {
            events.observe(&Overview::default(), Duration::from_secs(60 * minute), minute);
        }
        assert_eq!(events.newest_first().count(), MAX_EVENTS);
        let newest = events.newest_first().next().unwrap();
        assert_eq!(newest.time_ms, 2 * MAX_EVENTS as u64);
        assert!(newest.text.starts_with("mosaik top was paused for "), "{}", newest.text);
    }
}
