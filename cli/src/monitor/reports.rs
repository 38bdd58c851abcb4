//! The data that a monitoring client has collected about one network.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use mosaik::{
    Digest, NetworkId, PeerId,
    discovery::{Catalog, PeerEntry},
    inspect::{self, Cause, Report, Role, Topic},
    proto::time::Instant,
};
use serde::Serialize;

use super::trend::{MIN_PROBLEM_MS, Trend};
use crate::format;

/// The maximum display width of a node's name.
const NAME_COLUMNS: usize = 128;

/// A node's streams, functions and groups, indexed by role, id and instance.
type Topics = BTreeMap<(Role, Digest, u64), (Topic, Trend)>;

/// Identifies one process of a node: its start, and its key for local inspection.
pub(super) type Run = (i64, Option<Digest>);

/// The latest reports and liveness of all nodes in one network. Clones share the reports.
#[derive(Clone, Debug)]
pub(crate) struct NetworkReports {
    pub(crate) network: NetworkId,
    /// Names from the command line, used to display the ids that are derived from them.
    pub(crate) labels: Vec<String>,
    pub(crate) guest: PeerId,
    /// The monitoring client's own report, which lists the nodes that refuse it.
    pub(crate) own: Arc<Report>,
    pub(crate) now: Instant,
    pub(crate) nodes: BTreeMap<PeerId, NodeRecord>,
    /// How long ago the peers shut down that reports miss, and that this client does not list.
    pub(crate) departed: BTreeMap<PeerId, Duration>,
    /// The keys of local inspection that the runtime directory had when it was last read.
    pub(super) keys: Arc<BTreeMap<PeerId, Digest>>,
}

/// The latest report and the liveness of one node.
#[derive(Clone, Debug)]
pub(crate) struct NodeRecord {
    pub(crate) entry: PeerEntry,
    pub(crate) name: String,
    /// The node's latest report, without its list of streams, functions and groups.
    pub(crate) report: Option<Arc<Report>>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) rtt: Option<Duration>,
    /// How far the node's wall clock is ahead of this client's.
    pub(crate) clock_ms: Option<i64>,
    /// Why the node refuses to report to this client, although it has inspection enabled.
    pub(crate) refusal: Option<(Cause, String)>,
    /// The times of the node's first and latest response.
    pub(crate) heard: Option<(Instant, Instant)>,
    /// The key that proves to the node that this client can read its runtime directory (INS-10).
    pub(super) key: Option<Digest>,
    /// The deadline of the oldest unanswered request.
    pub(super) due: Option<Instant>,
    /// When the node left the catalog.
    pub(crate) gone: Option<Instant>,
    /// True if it has announced that, so that it has not crashed.
    pub(super) has_left: bool,
    /// True if it has refused a report because it is shutting down.
    pub(super) is_stopping: bool,
    /// When it last restarted, or returned to the catalog.
    pub(crate) returned: Option<Instant>,
    /// True while its report is from before that.
    pub(super) is_outdated: bool,
}

/// The state of a node, ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    /// The node is not responding.
    Silent,
    /// The node stopped responding and was removed from the catalog.
    Lost,
    /// The node refuses this client.
    Refuses,
    /// The node responds with reports.
    Up,
    /// The node responds but has inspection disabled.
    #[serde(rename = "private")]
    NoReport,
    /// The node has not been polled since it started.
    New,
    /// The node is shutting down, and finishes its work.
    Stopping,
    /// The node has left the network.
    Left,
}

impl NetworkReports {
    pub(super) fn new(network: NetworkId, label: Option<String>, guest: PeerId) -> Self {
        let (own, nodes, departed, keys) = Default::default();
        let labels = Vec::from_iter(label);
        Self { network, labels, guest, own, now: Instant::ZERO, nodes, departed, keys }
    }

    /// Returns the voters of all reported groups.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &PeerId> {
        let topics = self.nodes.values().flat_map(|node| node.topics.values());
        topics.flat_map(|(topic, _)| &topic.membership).flat_map(|member| &member.voters)
    }

    /// Returns the peers that are not listed, but are voters or cannot be reached by a node.
    pub(super) fn missed(&self) -> BTreeSet<PeerId> {
        let obstacles = self.nodes.values().flat_map(|it| &it.report).flat_map(|it| &it.obstacles);
        let failed = obstacles.filter(|it| matches!(it.cause, Cause::Unreachable | Cause::Busy));
        let unreached = failed.map(|it| &it.peer);
        self.voters().chain(unreached).filter(|it| !self.nodes.contains_key(it)).copied().collect()
    }

    /// Updates the set of nodes from the discovery catalog. `left` have announced their shutdown.
    pub(super) fn update(&mut self, catalog: &Catalog, left: &[PeerId], now: Instant) {
        for (peer, node) in self.nodes.iter_mut().filter(|(peer, _)| catalog.get(peer).is_none()) {
            node.gone.get_or_insert(now);
            node.has_left |= left.contains(peer);
        }
        for entry in catalog.peers() {
            let node = self.nodes.entry(entry.id()).or_insert_with(|| NodeRecord::new(entry));
            // Only a running node signs a new record, so the requests that it has missed are void.
            if node.gone.take().is_some() || node.entry.started_at() != entry.started_at() {
                (node.returned, node.is_outdated) = (Some(now), true);
                (node.due, node.refusal) = (None, None);
                (node.has_left, node.is_stopping) = (false, false);
            }
            node.entry = entry.clone();
            node.key = self.keys.get(&entry.id()).copied();
        }
    }

    /// Derives the state of a node from its responses and its presence in the catalog.
    pub(crate) fn state(&self, peer: &PeerId, node: &NodeRecord) -> State {
        let mut obstacles = self.own.obstacles.iter().filter(|it| it.peer == *peer);
        let shut_out = obstacles.any(|it| it.by_peer && it.cause != Cause::Unreachable);
        match node.gone {
            Some(_) if node.has_left || shut_out => State::Left,
            Some(_) => State::Lost,
            None if node.due.is_some_and(|due| due < self.now) && !shut_out => State::Silent,
            None if node.is_stopping => State::Stopping,
            None if shut_out || node.refusal.is_some() => State::Refuses,
            None if node.is_outdated => State::New,
            None if node.report.is_some() => State::Up,
            None if !node.gives_reports() => State::NoReport,
            None => State::New,
        }
    }

    /// Returns true once every node has either reported for long enough to be diagnosed, or will
    /// not report.
    pub(super) fn is_settled(&self) -> bool {
        self.nodes.iter().all(|(peer, node)| match self.state(peer, node) {
            State::New => false,
            State::Up => node.is_known(),
            State::NoReport => node.due.is_none(),
            _ => true,
        })
    }

    /// Returns true if no node was found, not even one that refused this client.
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.own.obstacles.is_empty()
    }
}

impl NodeRecord {
    fn new(entry: &PeerEntry) -> Self {
        let (report, topics, rtt, clock_ms, refusal, heard, due, gone) = Default::default();
        Self {
            entry: entry.clone(),
            name: entry.name().map(|name| display_name(&name)).unwrap_or_default(),
            report,
            topics,
            rtt,
            clock_ms,
            refusal,
            heard,
            key: None,
            due,
            gone,
            has_left: false,
            is_stopping: false,
            returned: None,
            is_outdated: false,
        }
    }

    pub(super) fn run(&self) -> Run {
        (self.entry.started_at().timestamp_millis(), self.key)
    }

    /// Returns true if the node has inspection enabled for this client, or advertises it.
    pub(super) fn gives_reports(&self) -> bool {
        self.key.is_some() || self.entry.serves(&inspect::FUNCTION)
    }

    /// Returns true once the node has responded for long enough to detect persistent problems.
    pub(crate) fn is_known(&self) -> bool {
        let long = Duration::from_millis(MIN_PROBLEM_MS + 400);
        self.heard.is_some_and(|(first, last)| last.since(first) >= long)
    }

    /// Records that the node responded.
    pub(super) fn answered(&mut self, now: Instant, rtt: Option<Duration>) {
        self.heard = Some((self.heard.map_or(now, |(first, _)| first), now));
        (self.due, self.rtt) = (None, rtt);
    }

    /// Stores a report. Only a `full` report lists topics.
    pub(super) fn take(&mut self, mut report: Report, full: bool) {
        clean(&mut report);
        let listed = std::mem::take(&mut report.topics);
        if full {
            let mut before = Arc::unwrap_or_clone(std::mem::take(&mut self.topics));
            let topics = listed.into_iter().map(|topic| {
                let key = (topic.role, topic.id, topic.instance);
                let mut trend = before.remove(&key).map(|(_, trend)| trend).unwrap_or_default();
                trend.add(report.uptime_ms, &topic);
                (key, (topic, trend))
            });
            self.topics = Arc::new(topics.collect());
        } else if let Some(before) = &self.report {
            report.omitted = before.omitted;
        }
        self.name = display_name(&report.name);
        (self.report, self.refusal) = (Some(Arc::new(report)), None);
        self.is_outdated &= !full;
    }

    /// Discards the node's report, because the node no longer provides reports to this client.
    pub(super) fn close(&mut self, refusal: Option<(Cause, String)>) {
        (self.report, self.topics, self.refusal) = (None, Arc::default(), refusal);
        self.is_outdated = false;
    }
}

/// Makes the name that a node declares one printable word.
fn display_name(name: &str) -> String {
    format::cut(&format::clean(name), NAME_COLUMNS).replace(' ', "_")
}

/// Replaces terminal control characters in every string of a report, except in the tags, which have
/// to be hashed first.
fn clean(report: &mut Report) {
    report.absent.iter_mut().for_each(|(_, name)| *name = display_name(name));
    let mut texts = vec![&mut report.name, &mut report.version, &mut report.reachability];
    texts.extend(&mut report.labels);
    texts.extend(&mut report.host);
    texts.extend(report.secrets.iter_mut().flatten());
    texts.extend(report.obstacles.iter_mut().map(|obstacle| &mut obstacle.text));
    for topic in &mut report.topics {
        texts.push(&mut topic.type_name);
        texts.extend(&mut topic.name);
        texts.extend(topic.problem.iter_mut().map(|(_, text)| text));
        texts.extend(topic.queues.iter_mut().map(|queue| &mut queue.name));
        for collection in &mut topic.collections {
            texts.push(&mut collection.type_name);
            texts.extend(&mut collection.name);
            texts.extend(&mut collection.mismatch);
        }
        texts.extend(topic.obstacles.iter_mut().map(|obstacle| &mut obstacle.text));
        if let Some(member) = &mut topic.membership {
            texts.extend(&mut member.lineage);
            texts.extend(&mut member.warning);
            texts.extend(member.blocked.iter_mut().map(|(_, text)| text));
        }
    }
    texts.into_iter().for_each(|text| *text = format::clean(text));
}

impl State {
    /// Returns true unless the node has left or stopped responding.
    pub(crate) const fn is_present(self) -> bool {
        !matches!(self, Self::Silent | Self::Lost | Self::Left)
    }

    /// Returns true if the node's last report still describes it.
    pub(crate) const fn is_reported(self) -> bool {
        matches!(self, Self::Up | Self::Stopping)
    }

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Lost => "lost",
            Self::Refuses => "refuses",
            Self::Up => "up",
            Self::NoReport => "no-report",
            Self::New => "new",
            Self::Stopping => "stopping",
            Self::Left => "left",
        }
    }
}
