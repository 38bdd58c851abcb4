//! Scenes: a survey sorted by topics, with a name for everything.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use mosaik::{
    Digest, GroupKey, PeerId,
    inspect::{self, Role, Topic},
};
use serde::Serialize;

use crate::{
    watch::{Sighting, State, Survey, Trend},
    words,
};

/// One network, ready to be described.
pub(super) struct Scene<'a> {
    pub(super) survey: &'a Survey,
    pub(super) network: String,
    pub(super) nodes: BTreeMap<PeerId, Named<'a>>,
    pub(super) topics: BTreeMap<Key<'a>, Ends<'a>>,
    /// Texts by the ids that are made of them.
    labels: BTreeMap<Digest, &'a str>,
    /// Texts by the traces of the group keys that are made of them.
    secrets: BTreeMap<[u8; 11], &'a str>,
}

/// A node under a name that no other of its network has.
pub(super) struct Named<'a> {
    pub(super) peer: PeerId,
    pub(super) name: String,
    pub(super) state: State,
    pub(super) seen: &'a Sighting,
}

/// The kinds of things that nodes have together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Stream,
    Group,
    Collection,
    Function,
}

/// The key that makes topics of different nodes the same.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key<'a> {
    pub(super) kind: Kind,
    identity: Identity<'a>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Identity<'a> {
    /// A stream that its type names has another id in each program.
    Type(&'a str),
    Id(Digest),
}

/// All nodes that have one topic.
pub(super) struct Ends<'a> {
    pub(super) id: Digest,
    pub(super) reported: Vec<End<'a>>,
    /// Nodes that list the topic in their entries, and give no reports.
    pub(super) unreported: Vec<PeerId>,
}

/// One node's part in a topic.
pub(super) struct End<'a> {
    pub(super) peer: PeerId,
    /// False if this is the last word of a node that does not answer any more.
    pub(super) live: bool,
    pub(super) topic: &'a Topic,
    pub(super) trend: &'a Trend,
}

impl<'a> Scene<'a> {
    pub(super) fn of(survey: &'a Survey) -> Self {
        let reports = survey.nodes.values().filter_map(|node| node.report.as_deref());
        let mut texts = survey.labels.iter().map(String::as_str).collect::<BTreeSet<_>>();
        // Networks are often named after their program, as nodes are.
        let first = reports.clone().next().map(|report| report.name.as_str());
        texts.extend(first.filter(|name| Digest::hash(name.as_bytes()) == survey.network));
        texts.extend(reports.flat_map(|report| &report.labels).map(String::as_str));
        let mut scene = Self {
            survey,
            network: String::new(),
            nodes: named(survey),
            topics: BTreeMap::new(),
            labels: texts.iter().map(|text| (Digest::hash(text.as_bytes()), *text)).collect(),
            secrets: texts
                .iter()
                .map(|text| (GroupKey::from_secret(*text).trace(), *text))
                .collect(),
        };
        scene.network = scene.label_or_id(&survey.network);
        scene.add_reported();
        scene.add_unreported();
        scene
    }

    /// The name of a node, or the beginning of its id.
    pub(super) fn name(&self, peer: &PeerId) -> String {
        self.nodes.get(peer).map_or_else(|| words::short(peer), |node| node.name.clone())
    }

    pub(super) fn state(&self, peer: &PeerId) -> Option<State> {
        self.nodes.get(peer).map(|node| node.state)
    }

    pub(super) fn is_present(&self, peer: &PeerId) -> bool {
        self.state(peer).is_some_and(State::is_present)
    }

    /// The text that an id was made of, or else its beginning.
    pub(super) fn label_or_id(&self, id: &Digest) -> String {
        self.labels.get(id).map_or_else(|| format!("#{}", words::short(id)), |it| (*it).to_owned())
    }

    /// The name of a topic: its declared name or label, or else its type, with the id where the type does not tell it apart.
    pub(super) fn title(&self, ends: &Ends<'_>) -> String {
        let Some(End { topic, .. }) = ends.typical() else {
            return self.label_or_id(&ends.id);
        };
        let secret = topic.membership.as_ref().and_then(|member| self.secrets.get(&member.key));
        let declared = ends.reported.iter().find_map(|end| end.topic.name.as_deref());
        match declared.or_else(|| secret.or_else(|| self.labels.get(&topic.id)).copied()) {
            Some(label) => label.to_owned(),
            None if topic.typed => topic.type_name.clone(),
            None => format!("{}#{}", topic.type_name, words::short(topic.id)),
        }
    }

    fn add_reported(&mut self) {
        for node in self.nodes.values().filter(|node| node.state != State::Left) {
            for (topic, trend) in node.seen.topics.values() {
                let Some(kind) = Kind::of(topic.role) else { continue };
                let identity = if topic.typed {
                    Identity::Type(&topic.type_name)
                } else {
                    Identity::Id(topic.id)
                };
                let ends = self
                    .topics
                    .entry(Key { kind, identity })
                    .or_insert_with(|| Ends::new(topic.id));
                ends.reported.push(End {
                    peer: node.peer,
                    live: node.state == State::Up,
                    topic,
                    trend,
                });
            }
        }
    }

    /// Adds what entries say of nodes that give no reports.
    fn add_unreported(&mut self) {
        let typed = self.topics.iter().filter_map(|(key, ends)| match key.identity {
            Identity::Type(name) => Some((name, ends.id)),
            Identity::Id(_) => None,
        });
        let typed: Vec<_> = typed.collect();
        for node in
            self.nodes.values().filter(|it| matches!(it.state, State::Private | State::Refuses))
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
                let ends =
                    self.topics.entry(Key { kind, identity }).or_insert_with(|| Ends::new(*id));
                ends.unreported.push(node.peer);
            }
            // An entry lists each group under two ids, so only those count that somebody reports.
            for (id, kind) in
                entry.groups().iter().flat_map(|id| [(id, Kind::Group), (id, Kind::Collection)])
            {
                let key = Key { kind, identity: Identity::Id(*id) };
                self.topics.entry(key).and_modify(|ends| ends.unreported.push(node.peer));
            }
        }
    }
}

fn named(survey: &Survey) -> BTreeMap<PeerId, Named<'_>> {
    let mut uses = HashMap::<&str, usize>::with_capacity(survey.nodes.len());
    survey.nodes.values().for_each(|node| *uses.entry(&node.name).or_default() += 1);
    let nodes = survey.nodes.iter().map(|(peer, seen)| {
        let name = match seen.name.as_str() {
            "" => words::short(peer),
            name if uses[name] > 1 => format!("{name}#{}", words::short(peer)),
            name => name.to_owned(),
        };
        (*peer, Named { peer: *peer, name, state: survey.state(peer, seen), seen })
    });
    nodes.collect()
}

impl<'a> Ends<'a> {
    const fn new(id: Digest) -> Self {
        Self { id, reported: Vec::new(), unreported: Vec::new() }
    }

    /// The end whose type stands for all: a provider, if one reports.
    pub(super) fn typical(&self) -> Option<&End<'a>> {
        self.reported.iter().find(|end| !end.is_user()).or_else(|| self.reported.first())
    }

    /// The ends whose reports are current.
    pub(super) fn live(&self) -> impl Iterator<Item = &End<'a>> + Clone {
        self.reported.iter().filter(|end| end.live)
    }

    /// The nodes that produce the stream, serve the function, or are in the group.
    pub(super) fn providers(&self) -> impl Iterator<Item = PeerId> {
        let reported = self.live().filter(|end| !end.is_user()).map(|end| end.peer);
        reported.chain(self.unreported.iter().copied())
    }
}

impl End<'_> {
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
            Role::Replica => Self::Collection,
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
