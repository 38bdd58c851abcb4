//! Indexes the reports of one network by topic, and gives nodes and topics their display names.
//!
//! A topic is a stream, function, group or collection.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use mosaik::{
    Digest, GroupKey, PeerId,
    inspect::{self, Membership, Role, Topic},
    proto::limits,
};
use serde::Serialize;

use crate::{
    format,
    monitor::{NetworkReports, NodeRecord, State, Trend},
};

/// The time after its start in which a node is not expected to have joined its groups.
pub(super) const STARTUP_MS: u64 = 10_000;
/// How long a voter may stay away after a clean stop before that is a problem.
const RESTART_TIME: Duration = Duration::from_secs(60);

/// The nodes and topics of one network, with their display names.
pub(super) struct NetworkIndex<'a> {
    pub(super) survey: &'a NetworkReports,
    pub(super) network: String,
    pub(super) nodes: BTreeMap<PeerId, NamedNode<'a>>,
    /// The names of the voters that this client has never seen, as other members have saved them.
    absent: BTreeMap<PeerId, String>,
    pub(super) topics: BTreeMap<Key<'a>, Participants<'a>>,
    /// Known names, indexed by the id that each one hashes to.
    labels: BTreeMap<Digest, &'a str>,
    /// Known names, indexed by the public fingerprint of the group key derived from each one.
    secrets: BTreeMap<[u8; 11], &'a str>,
    /// The names of tags. Each is indexed by its hash, so no node can misname another's tag.
    tags: BTreeMap<Digest, &'a str>,
}

/// A node with a display name that is unique in its network.
pub(super) struct NamedNode<'a> {
    pub(super) peer: PeerId,
    pub(super) name: String,
    pub(super) state: State,
    pub(super) seen: &'a NodeRecord,
}

/// The kind of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Stream,
    Group,
    Collection,
    Function,
}

/// Identifies the same topic across the reports of different nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key<'a> {
    pub(super) kind: Kind,
    identity: Identity<'a>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Identity<'a> {
    /// The item type of a stream without an explicit id, whose id can differ between programs.
    Type(&'a str),
    Id(Digest),
}

/// All nodes that take part in one topic.
pub(super) struct Participants<'a> {
    pub(super) id: Digest,
    pub(super) reported: Vec<Participant<'a>>,
    /// Nodes that advertise the topic in their peer record but do not provide reports.
    pub(super) unreported: Vec<PeerId>,
}

/// One node's role and statistics in a topic.
pub(super) struct Participant<'a> {
    pub(super) peer: PeerId,
    /// False if the node has stopped responding and this is from its last report.
    pub(super) live: bool,
    pub(super) topic: &'a Topic,
    pub(super) trend: &'a Trend,
}

impl<'a> NetworkIndex<'a> {
    pub(super) fn of(survey: &'a NetworkReports) -> Self {
        let reports = survey.nodes.values().filter_map(|node| node.report.as_deref());
        let mut texts = survey.labels.iter().map(String::as_str).collect::<BTreeSet<_>>();
        // A network is often named after the program, which is also the default node name.
        let first = reports.clone().next().map(|report| report.name.as_str());
        texts.extend(first.filter(|name| Digest::hash(name.as_bytes()) == survey.network));
        texts.extend(reports.clone().flat_map(|report| &report.labels).map(String::as_str));
        let tags: BTreeSet<_> = reports.flat_map(|it| &it.tags).map(String::as_str).collect();
        let (nodes, absent) = named(survey);
        let mut index = Self {
            survey,
            network: String::new(),
            nodes,
            absent,
            topics: BTreeMap::new(),
            labels: texts.iter().map(|text| (Digest::hash(text.as_bytes()), *text)).collect(),
            secrets: texts
                .iter()
                .map(|text| (GroupKey::from_secret(*text).trace(), *text))
                .collect(),
            tags: tags.into_iter().map(|text| (Digest::hash(text.as_bytes()), text)).collect(),
        };
        index.network = index.label_or_id(&survey.network);
        index.add_reported();
        index.add_unreported();
        index
    }

    /// Returns the name of a node, or a prefix of its id if the node is unknown.
    pub(super) fn name(&self, peer: &PeerId) -> String {
        let name = self.nodes.get(peer).map(|node| &node.name).or_else(|| self.absent.get(peer));
        name.map_or_else(|| format::short(peer), String::clone)
    }

    /// Returns the name and the full id, because the API calls that remove voters take no prefixes.
    pub(super) fn name_and_id(&self, peer: &PeerId) -> String {
        match self.name(peer) {
            name if name == format::short(peer) => peer.to_string(),
            name => format!("{name} ({peer})"),
        }
    }

    /// Returns true if a node has started or returned so recently that it may still be loading and connecting.
    pub(super) fn is_starting(&self, peer: &PeerId) -> bool {
        self.nodes.get(peer).is_some_and(|node| {
            let is_young = node.seen.report.as_ref().is_some_and(|it| it.uptime_ms < STARTUP_MS);
            let startup = Duration::from_millis(STARTUP_MS);
            let is_back = node.seen.returned.is_some_and(|at| self.survey.now < at + startup);
            node.state == State::New || node.state == State::Up && (is_young || is_back)
        })
    }

    /// Returns true if a node is in the middle of an orderly restart, as far as anyone can tell.
    pub(super) fn is_restarting(&self, peer: &PeerId) -> bool {
        let has_just_left = match self.nodes.get(peer) {
            Some(node) => {
                matches!(node.state, State::Stopping | State::Left)
                    && node.seen.gone.is_none_or(|gone| self.survey.now < gone + RESTART_TIME)
            }
            None => self.survey.departed.get(peer).is_some_and(|age| *age < RESTART_TIME),
        };
        has_just_left || self.is_starting(peer)
    }

    /// Returns true if a peer has announced its shutdown, whether or not this client saw it run.
    pub(super) fn has_left(&self, peer: &PeerId) -> bool {
        self.state(peer)
            .map_or_else(|| self.survey.departed.contains_key(peer), |it| it == State::Left)
    }

    pub(super) fn is_voter(&self, peer: &PeerId) -> bool {
        self.survey.voters().any(|voter| voter == peer)
    }

    pub(super) fn state(&self, peer: &PeerId) -> Option<State> {
        self.nodes.get(peer).map(|node| node.state)
    }

    pub(super) fn is_present(&self, peer: &PeerId) -> bool {
        self.state(peer).is_some_and(State::is_present)
    }

    /// Returns true if a peer has ended before this client started: it has never responded, and the
    /// reports show that no running node is connected to it.
    pub(super) fn has_exited(&self, peer: &PeerId) -> bool {
        let running =
            self.nodes.values().filter(|it| it.seen.heard.is_some() && it.state.is_present());
        let is_apart = |node: &NamedNode<'_>| {
            let links = node.seen.report.as_ref().map(|report| &report.links);
            links.is_some_and(|it| {
                it.len() < limits::FINDINGS && it.iter().all(|it| it.peer != *peer)
            })
        };
        self.nodes.get(peer).is_none_or(|node| node.seen.heard.is_none())
            && running.clone().next().is_some()
            && running.clone().all(is_apart)
    }

    /// Returns the name that `id` was derived from, or a prefix of the id if that is unknown.
    pub(super) fn label_or_id(&self, id: &Digest) -> String {
        self.labels.get(id).map_or_else(|| format!("#{}", format::short(id)), |it| (*it).to_owned())
    }

    /// Returns the value of `--network` that selects this network: its id if the name is unknown, or
    /// would need quotes in a shell.
    pub(super) fn network_argument(&self) -> String {
        let is_plain = |c: char| c.is_alphanumeric() || "-_.:/".contains(c);
        match self.labels.get(&self.survey.network) {
            Some(name) if name.chars().all(is_plain) && !name.starts_with('-') => (*name).into(),
            _ => self.survey.network.to_string(),
        }
    }

    /// Returns the tags of a node, each by its name if that is known.
    pub(super) fn tag_names(&self, peer: &PeerId) -> Vec<String> {
        let tags = self.nodes.get(peer).into_iter().flat_map(|node| node.seen.entry.tags());
        let name = |tag| self.tags.get(tag).map(|name| format::clean(name));
        tags.map(|tag| name(tag).unwrap_or_else(|| self.label_or_id(tag))).collect()
    }

    /// Returns the known name that has this fingerprint.
    pub(super) fn name_of_key(&self, key: &[u8; 11]) -> Option<String> {
        self.secrets.get(key).map(|name| (*name).to_owned())
    }

    /// Returns a topic's declared name or label. Without one, returns its type, plus a short id if
    /// the type does not identify it.
    pub(super) fn title(&self, participants: &Participants<'_>) -> String {
        let Some(Participant { topic, .. }) = participants.typical() else {
            return self.label_or_id(&participants.id);
        };
        let secret = topic.membership.as_ref().and_then(|member| self.secrets.get(&member.key));
        let declared =
            participants.reported.iter().find_map(|participant| participant.topic.name.as_deref());
        match declared.or_else(|| secret.or_else(|| self.labels.get(&topic.id)).copied()) {
            Some(label) => label.to_owned(),
            None if topic.typed => topic.type_name.clone(),
            None => format!("{}#{}", topic.type_name, format::short(topic.id)),
        }
    }

    fn add_reported(&mut self) {
        let (left, others): (Vec<_>, _) =
            self.nodes.values().partition(|it| it.state == State::Left);
        for node in others.into_iter().chain(left) {
            for (topic, trend) in node.seen.topics.values() {
                let Some(kind) = Kind::of(topic.role) else { continue };
                let identity = if topic.typed {
                    Identity::Type(&topic.type_name)
                } else {
                    Identity::Id(topic.id)
                };
                let key = Key { kind, identity };
                // What a node has on its disk outlasts it, and is shown unless another reports it.
                let is_stored =
                    |it: &Membership| it.unsynced.is_some() && it.voters.contains(&node.peer);
                let is_reported = |it: &Participants<'_>| it.live().next().is_some();
                if node.state == State::Left
                    && (!topic.membership.as_ref().is_some_and(is_stored)
                        || self.topics.get(&key).is_some_and(is_reported))
                {
                    continue;
                }
                let participants =
                    self.topics.entry(key).or_insert_with(|| Participants::new(topic.id));
                participants.reported.push(Participant {
                    peer: node.peer,
                    live: node.state.is_reported(),
                    topic,
                    trend,
                });
            }
        }
    }

    /// Adds the topics that nodes without reports advertise in their peer records.
    fn add_unreported(&mut self) {
        let typed = self.topics.iter().filter_map(|(key, participants)| match key.identity {
            Identity::Type(name) => Some((name, participants.id)),
            Identity::Id(_) => None,
        });
        let typed: Vec<_> = typed.collect();
        for node in
            self.nodes.values().filter(|it| matches!(it.state, State::NoReport | State::Refuses))
        {
            let entry = &node.seen.entry;
            let marks: BTreeMap<_, _> = entry.stream_types().collect();
            let streams = entry.streams().iter().map(|id| {
                let has_name = |name| marks.get(id).is_some_and(|mark| mark.is_named(name));
                let known = typed.iter().find(|(name, known)| known == id || has_name(name));
                (
                    Kind::Stream,
                    known.map_or(Identity::Id(*id), |(name, _)| Identity::Type(name)),
                    id,
                )
            });
            let functions = entry.functions().iter().filter(|id| **id != inspect::FUNCTION);
            let functions = functions.map(|id| (Kind::Function, Identity::Id(*id), id));
            for (kind, identity, id) in streams.chain(functions) {
                let participants = self
                    .topics
                    .entry(Key { kind, identity })
                    .or_insert_with(|| Participants::new(*id));
                participants.unreported.push(node.peer);
            }
            // A peer record lists each group under two ids, so only groups that a report mentions
            // count.
            for (id, kind) in
                entry.groups().iter().flat_map(|id| [(id, Kind::Group), (id, Kind::Collection)])
            {
                let key = Key { kind, identity: Identity::Id(*id) };
                self.topics
                    .entry(key)
                    .and_modify(|participants| participants.unreported.push(node.peer));
            }
        }
    }
}

/// Gives each node, and each absent voter that has a name, one that no other has.
fn named(survey: &NetworkReports) -> (BTreeMap<PeerId, NamedNode<'_>>, BTreeMap<PeerId, String>) {
    let reports = survey.nodes.values().filter_map(|node| node.report.as_deref());
    let saved = reports.flat_map(|report| &report.absent).map(|(peer, name)| (*peer, name));
    let own = survey.nodes.iter().map(|(peer, node)| (*peer, &node.name));
    let declared: BTreeMap<_, _> = saved.chain(own).filter(|(_, name)| !name.is_empty()).collect();
    let mut uses = HashMap::<&str, usize>::with_capacity(declared.len());
    declared.values().for_each(|name| *uses.entry(name).or_default() += 1);
    let unique = declared.into_iter().map(|(peer, name)| match uses[name.as_str()] {
        1 => (peer, name.clone()),
        _ => (peer, format!("{name}#{}", format::short(peer))),
    });
    let mut names: BTreeMap<_, _> = unique.collect();
    let nodes = survey.nodes.iter().map(|(peer, seen)| {
        let name = names.remove(peer).unwrap_or_else(|| format::short(peer));
        (*peer, NamedNode { peer: *peer, name, state: survey.state(peer, seen), seen })
    });
    (nodes.collect(), names)
}

impl<'a> Participants<'a> {
    const fn new(id: Digest) -> Self {
        Self { id, reported: Vec::new(), unreported: Vec::new() }
    }

    /// Returns the participant whose type is displayed for the topic, preferring a provider.
    pub(super) fn typical(&self) -> Option<&Participant<'a>> {
        self.reported
            .iter()
            .find(|participant| !participant.is_user())
            .or_else(|| self.reported.first())
    }

    /// Returns the participants whose reports are current.
    pub(super) fn live(&self) -> impl Iterator<Item = &Participant<'a>> + Clone {
        self.reported.iter().filter(|participant| participant.live)
    }

    /// Returns the participant with the most recent replica, preferring one that is running.
    pub(super) fn most_recent(&self) -> Option<&Participant<'a>> {
        self.reported.iter().max_by_key(|it| (it.live, it.topic.count))
    }

    /// The nodes that produce the stream, serve the function, or are in the group.
    pub(super) fn providers(&self) -> impl Iterator<Item = PeerId> {
        let reported = self
            .live()
            .filter(|participant| !participant.is_user())
            .map(|participant| participant.peer);
        reported.chain(self.unreported.iter().copied())
    }
}

impl Participant<'_> {
    /// True for a consumer or a caller.
    pub(super) const fn is_user(&self) -> bool {
        matches!(self.topic.role, Role::Consumer | Role::Caller)
    }
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Stream, Self::Group, Self::Collection, Self::Function];

    const fn of(role: Role) -> Option<Self> {
        Some(match role {
            Role::Producer | Role::Consumer => Self::Stream,
            Role::Handler | Role::Caller => Self::Function,
            Role::Member => Self::Group,
            Role::Replica | Role::Eventual => Self::Collection,
            _ => return None,
        })
    }

    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Group => "group",
            Self::Collection => "collection",
            Self::Function => "function",
        }
    }
}
