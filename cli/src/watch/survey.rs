//! Surveys: all that a guest has learnt of one network.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mosaik::{
    Digest, NetworkId, PeerId,
    discovery::{Catalog, PeerEntry},
    inspect::{self, Cause, Report, Role, Topic},
    proto::time::Instant,
};
use serde::Serialize;

use super::trend::{LASTING_MS, Trend};
use crate::words;

/// How long a node that left is still listed.
const LEFT_LISTED: Duration = Duration::from_secs(5);
/// How long a node that was lost is still listed.
const LOST_LISTED: Duration = Duration::from_secs(30);
/// Columns of a node's name that are kept.
const NAME_COLUMNS: usize = 64;

/// The topics of a node by role, id and instance.
type Topics = BTreeMap<(Role, Digest, u64), (Topic, Trend)>;

/// One network as its guest knows it. Clones share the reports.
#[derive(Clone, Debug)]
pub(crate) struct Survey {
    pub(crate) network: NetworkId,
    /// Texts that the user gave, from which ids may be made.
    pub(crate) labels: Vec<String>,
    pub(crate) guest: PeerId,
    /// The guest's own report, which says who refuses it.
    pub(crate) own: Arc<Report>,
    pub(crate) now: Instant,
    pub(crate) nodes: BTreeMap<PeerId, Sighting>,
}

/// One node as the guest knows it.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub(crate) entry: PeerEntry,
    pub(crate) name: String,
    /// The latest report, without its topics.
    pub(crate) report: Option<Arc<Report>>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) rtt: Option<Duration>,
    /// How far the node's wall clock is ahead of the guest's.
    pub(crate) clock_ms: Option<i64>,
    /// Why the node gives this guest no report, though it gives them to some.
    pub(crate) refusal: Option<String>,
    /// The first and the latest answer.
    pub(crate) heard: Option<(Instant, Instant)>,
    /// When the oldest open question should have been answered.
    pub(super) due: Option<Instant>,
    /// When the node left the catalog.
    pub(super) gone: Option<Instant>,
}

/// The state of a node, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    /// The node does not answer.
    Silent,
    /// The node did not answer, and was given up.
    Lost,
    /// The node refuses this guest.
    Refuses,
    /// The node reports.
    Up,
    /// The node answers, and allows no inspection.
    Private,
    /// The node was not asked yet.
    New,
    /// The node has left the network.
    Left,
}

impl Survey {
    pub(super) fn new(network: NetworkId, label: Option<String>, guest: PeerId) -> Self {
        let (own, nodes) = Default::default();
        Self { network, labels: Vec::from_iter(label), guest, own, now: Instant::ZERO, nodes }
    }

    /// Takes in who is there.
    pub(super) fn update(&mut self, catalog: &Catalog, now: Instant) {
        self.nodes.values_mut().for_each(|node| node.gone = node.gone.or(Some(now)));
        for entry in catalog.peers() {
            let node = self.nodes.entry(entry.id()).or_insert_with(|| Sighting::new(entry));
            (node.entry, node.gone) = (entry.clone(), None);
        }
        self.nodes.retain(|_, node| {
            let listed = if node.is_overdue(now) { LOST_LISTED } else { LEFT_LISTED };
            node.gone.is_none_or(|gone| now < gone + listed)
        });
    }

    /// The state of one of the nodes.
    pub(crate) fn state(&self, peer: &PeerId, node: &Sighting) -> State {
        let mut obstacles = self.own.obstacles.iter().filter(|it| it.peer == *peer);
        let shut_out = obstacles.any(|it| it.by_peer && it.cause != Cause::Unreachable);
        match (node.gone, node.is_overdue(self.now) && !shut_out) {
            (Some(_), true) => State::Lost,
            (Some(_), false) => State::Left,
            (None, true) => State::Silent,
            _ if shut_out || node.refusal.is_some() => State::Refuses,
            _ if node.report.is_some() => State::Up,
            _ if !node.gives_reports() => State::Private,
            _ => State::New,
        }
    }

    /// True once every node was watched for long enough to tell rates and lasting troubles, or will tell nothing.
    pub(super) fn is_settled(&self) -> bool {
        self.nodes.iter().all(|(peer, node)| match self.state(peer, node) {
            State::New => false,
            State::Up => node.is_known(),
            State::Private => node.due.is_none(),
            _ => true,
        })
    }

    /// True if no node was met, not even one that refused the guest.
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.own.obstacles.is_empty()
    }
}

impl Sighting {
    fn new(entry: &PeerEntry) -> Self {
        let (name, report, topics, rtt, clock_ms, refusal, heard, due, gone) = Default::default();
        Self {
            entry: entry.clone(),
            name,
            report,
            topics,
            rtt,
            clock_ms,
            refusal,
            heard,
            due,
            gone,
        }
    }

    /// True if the node gives reports to anybody at all.
    pub(super) fn gives_reports(&self) -> bool {
        self.entry.serves(&inspect::FUNCTION)
    }

    /// True once the node has answered for long enough to tell what lasts.
    pub(crate) fn is_known(&self) -> bool {
        let long = Duration::from_millis(LASTING_MS + 400);
        self.heard.is_some_and(|(first, last)| last.since(first) >= long)
    }

    fn is_overdue(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due < self.gone.unwrap_or(now))
    }

    /// Notes a sign of life.
    pub(super) fn answered(&mut self, now: Instant, rtt: Option<Duration>) {
        self.heard = Some((self.heard.map_or(now, |(first, _)| first), now));
        (self.due, self.rtt) = (None, rtt);
    }

    /// Takes in a report, which lists topics if it is `full`.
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
        self.name = words::cut(&report.name, NAME_COLUMNS).replace(' ', "_");
        (self.report, self.refusal) = (Some(Arc::new(report)), None);
    }

    /// Forgets what the node reported, because it does not any more.
    pub(super) fn close(&mut self, refusal: Option<String>) {
        (self.report, self.topics, self.refusal) = (None, Arc::default(), refusal);
    }
}

/// Makes every text of a report safe to print.
fn clean(report: &mut Report) {
    let mut texts = vec![&mut report.name, &mut report.version, &mut report.reachability];
    texts.extend(&mut report.labels);
    texts.extend(report.obstacles.iter_mut().map(|obstacle| &mut obstacle.text));
    for topic in &mut report.topics {
        texts.push(&mut topic.type_name);
        texts.extend(&mut topic.name);
        texts.extend(topic.obstacles.iter_mut().map(|obstacle| &mut obstacle.text));
        if let Some(member) = &mut topic.membership {
            texts.extend(&mut member.lineage);
            texts.extend(member.blocked.iter_mut().map(|(_, text)| text));
        }
    }
    texts.into_iter().for_each(|text| *text = words::clean(text));
}

impl State {
    /// True unless the node is known or feared to be away.
    pub(crate) const fn is_present(self) -> bool {
        !matches!(self, Self::Silent | Self::Lost | Self::Left)
    }

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Silent => "silent",
            Self::Lost => "lost",
            Self::Refuses => "refuses",
            Self::Up => "up",
            Self::Private => "private",
            Self::New => "new",
            Self::Left => "left",
        }
    }
}
