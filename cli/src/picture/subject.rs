//! Subjects: a stream, function, group or collection across all its nodes.

use std::{collections::BTreeSet, fmt::Write as _};

use mosaik::{
    Digest, GroupKey, PeerId,
    inspect::{Cause, Membership, Role},
    proto::limits,
};
use serde::Serialize;

use super::{
    scene::{End, Ends, Kind, Scene},
    trouble::{self, Trouble},
};
use crate::words;

/// A stream, function, group or collection.
#[derive(Debug, Serialize)]
pub(crate) struct Subject {
    pub(crate) kind: Kind,
    pub(crate) network: String,
    pub(crate) name: String,
    pub(crate) id: Digest,
    #[serde(rename = "type")]
    pub(crate) type_name: Option<String>,
    /// The state in a few words.
    pub(crate) state: String,
    /// The worst of its troubles.
    pub(crate) trouble: Option<Cause>,
    /// Producers, handlers or members that are there.
    pub(crate) providers: usize,
    /// Consumers or callers that are there.
    pub(crate) users: usize,
    /// Items produced, calls served or commands applied per second.
    pub(crate) rate: Option<f64>,
    pub(crate) bytes_per_second: Option<f64>,
    /// Items or commands that the slowest node is behind, or calls under way.
    pub(crate) lag: u64,
    /// Items that consumers missed, or calls that failed at handlers.
    pub(crate) failed: u64,
    #[serde(flatten)]
    pub(crate) group: Option<Consensus>,
    pub(crate) parts: Vec<Part>,
    /// Nodes that have it, and give no reports.
    pub(crate) unreported: Vec<String>,
}

/// The state of a group, as its most advanced member knows it.
#[derive(Debug, Serialize)]
pub(crate) struct Consensus {
    pub(crate) leader: Option<String>,
    pub(crate) term: u64,
    pub(crate) applied: u64,
    pub(crate) voters: usize,
    /// Voters that are not there.
    pub(crate) missing: Vec<PeerId>,
    #[serde(skip)]
    key: [u8; 11],
}

/// One node's part in a subject; the counts are those of [`mosaik::inspect::Topic`].
#[derive(Debug, Serialize)]
pub(crate) struct Part {
    pub(crate) node: String,
    pub(crate) id: PeerId,
    pub(crate) role: Role,
    /// False if the node does not answer, and this is its last word.
    pub(crate) live: bool,
    pub(crate) rate: Option<f64>,
    pub(crate) count: u64,
    pub(crate) backlog: u64,
    pub(crate) failed: u64,
    pub(crate) partners: Vec<Partner>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<Membership>,
}

/// A [`mosaik::inspect::Partner`] with its name.
#[derive(Debug, Serialize)]
pub(crate) struct Partner {
    pub(crate) node: String,
    pub(crate) id: PeerId,
    pub(crate) lag: u64,
    pub(crate) wait_ms: f64,
    pub(crate) holds: bool,
}

impl Subject {
    pub(super) fn of(scene: &Scene<'_>, kind: Kind, ends: &Ends<'_>) -> Self {
        let group = Consensus::of(scene, ends);
        let rates = ends.live().filter(|end| !end.is_user()).filter_map(|end| end.trend.rates());
        // All members apply the same commands, while each producer and handler has its own.
        let rates = match group {
            Some(_) => rates.max_by(|a, b| a.0.total_cmp(&b.0)),
            None => rates.reduce(|a, b| (a.0 + b.0, a.1 + b.1)),
        };
        let mut users: BTreeSet<_> =
            ends.live().filter(|end| end.is_user()).map(|end| end.peer).collect();
        for end in ends.live().filter(|end| end.topic.role == Role::Producer) {
            users.extend(end.topic.partners.iter().map(|partner| partner.peer));
        }
        let mut parts: Vec<_> = ends.reported.iter().map(|end| Part::of(scene, end)).collect();
        parts.sort_unstable_by(|a, b| (a.role, &a.node).cmp(&(b.role, &b.node)));
        Self {
            kind,
            network: scene.network.clone(),
            name: scene.title(ends),
            id: ends.id,
            type_name: ends.typical().map(|end| end.topic.type_name.clone()),
            state: String::new(),
            trouble: None,
            providers: ends.providers().count(),
            users: users.iter().filter(|peer| scene.is_present(peer)).count(),
            rate: rates.map(|rates| rates.0),
            bytes_per_second: rates.map(|rates| rates.1).filter(|_| kind == Kind::Stream),
            lag: lag(kind, &parts),
            failed: ends.live().map(|end| end.topic.failed).fold(0, u64::saturating_add),
            group,
            parts,
            unreported: ends.unreported.iter().map(|peer| scene.name(peer)).collect(),
        }
    }

    /// Sets the state, given the worst trouble.
    pub(super) fn mark(&mut self, trouble: Option<Cause>) {
        let holding = self.live().find_map(|part| {
            let holder = part.partners.iter().find(|partner| partner.holds)?;
            Some(format!("{} holds {}", holder.node, part.node))
        });
        let word = match (self.kind, &self.group) {
            _ if self.parts.is_empty() => "not reported",
            _ if self.live().next().is_none() => "no answer",
            (_, Some(group)) if group.leader.is_none() => "no leader",
            (_, Some(group)) if !group.missing.is_empty() => "voter missing",
            (Kind::Stream, _) if self.providers == 0 => "no producer",
            (Kind::Stream, _) if self.users == 0 => "no consumer",
            (Kind::Function, _) if self.providers == 0 => "no handler",
            _ if !self.live().any(Part::works) => "not connected",
            _ => "ok",
        };
        self.state = holding.unwrap_or_else(|| trouble.map_or(word, trouble::title).to_owned());
        self.trouble = trouble;
    }

    pub(super) fn order(&self) -> impl Ord {
        (self.trouble.is_none(), &self.network, &self.name)
    }

    /// The parts whose reports are current.
    pub(crate) fn live(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.live)
    }

    pub(crate) fn has(&self, trouble: &Trouble) -> bool {
        trouble.subject == Some(self.id) && trouble.network == self.network
    }

    /// True if the text is what its id or key was made of, its name as it is shown, its type, or begins its id.
    pub(crate) fn is_called(&self, text: &str) -> bool {
        let digits = text.trim_start_matches('#').to_lowercase();
        let type_name = text.rsplit("::").next().unwrap_or(text).replace(' ', "");
        self.id == Digest::from(text)
            || self.group.as_ref().is_some_and(|it| it.key == GroupKey::from_secret(text).trace())
            || self.name.eq_ignore_ascii_case(text)
            || self.type_name.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(&type_name))
            || digits.len() >= 6 && self.id.to_string().starts_with(&digits)
    }

    /// The subject in sentences: one for itself, and one for each node, or for that node alone.
    pub(crate) fn describe(&self, only: Option<PeerId>) -> Vec<String> {
        let Self { name, network, state, .. } = self;
        let mut lines =
            vec![format!("{} {name} in the network {network}: {state}", self.kind.word())];
        let parts = self.parts.iter().filter(|part| only.is_none_or(|only| only == part.id));
        lines.extend(parts.map(|part| format!("  {} {}", part.node, part.describe())));
        if !self.unreported.is_empty() {
            lines.push(format!("  offered without a report by {}", words::list(&self.unreported)));
        }
        lines
    }
}

fn lag(kind: Kind, parts: &[Part]) -> u64 {
    let live = || parts.iter().filter(|part| part.live);
    let backlogs = |role| live().filter(move |part| part.role == role).map(|part| part.backlog);
    match kind {
        Kind::Stream => {
            let unsent = live().flat_map(|part| &part.partners).map(|partner| partner.lag).max();
            unsent.unwrap_or(0).saturating_add(backlogs(Role::Consumer).max().unwrap_or(0))
        }
        Kind::Function => {
            let all = |role| backlogs(role).fold(0, u64::saturating_add);
            all(Role::Caller).max(all(Role::Handler))
        }
        // Members report at different moments, so only the leader can tell who is behind.
        Kind::Group | Kind::Collection => {
            let followers = live().flat_map(|part| &part.partners).map(|partner| partner.lag);
            followers.chain(live().map(|part| part.backlog)).max().unwrap_or(0)
        }
    }
}

impl Consensus {
    fn of(scene: &Scene<'_>, ends: &Ends<'_>) -> Option<Self> {
        let members =
            ends.reported.iter().filter_map(|end| Some((end, end.topic.membership.as_ref()?)));
        let (end, member) = members.max_by_key(|(end, it)| (end.live, it.term, end.topic.count))?;
        // A voter that the guest does not know may still be bonded with the members.
        let bonded = |peer: &PeerId| end.topic.partners.iter().any(|it| it.peer == *peer);
        // A running node may have closed the group. A truncated list of partners cannot show that.
        let joined = |peer: &PeerId| {
            bonded(peer)
                || end.topic.partners.len() >= limits::FINDINGS
                || ends.live().any(|end| end.peer == *peer)
        };
        let there = |peer: &PeerId| {
            scene.state(peer).map_or_else(|| bonded(peer), |it| it.is_present() && joined(peer))
        };
        Some(Self {
            leader: member.leader.filter(there).map(|leader| scene.name(&leader)),
            term: member.term,
            applied: end.topic.count,
            voters: member.voters.len(),
            missing: member.voters.iter().copied().filter(|voter| !there(voter)).collect(),
            key: member.key,
        })
    }
}

impl Part {
    fn of(scene: &Scene<'_>, &End { peer, live, topic, trend }: &End<'_>) -> Self {
        // Nodes take longer than the guest to give up a dead peer, which matters only while it holds one.
        let partners = topic.partners.iter().filter_map(|partner| {
            let node = match scene.nodes.get(&partner.peer) {
                Some(node) => {
                    (node.state.is_present() || partner.holds).then(|| node.name.clone())?
                }
                None => words::short(partner.peer),
            };
            Some(Partner {
                node,
                id: partner.peer,
                lag: partner.lag,
                wait_ms: partner.wait_us as f64 / 1e3,
                holds: partner.holds,
            })
        });
        Self {
            node: scene.name(&peer),
            id: peer,
            role: topic.role,
            live,
            rate: trend.rates().filter(|_| live).map(|rates| rates.0),
            count: topic.count,
            backlog: topic.backlog,
            failed: topic.failed,
            partners: partners.collect(),
            member: topic.membership.clone(),
        }
    }

    /// True if items, calls or commands can pass here.
    pub(crate) fn works(&self) -> bool {
        let connected = self.role == Role::Handler || !self.partners.is_empty();
        self.live && self.member.as_ref().map_or(connected, |member| member.blocked.is_none())
    }

    /// The node's part, as the rest of a sentence.
    pub(crate) fn describe(&self) -> String {
        if !self.live {
            return "does not answer".into();
        }
        let rate = self.rate.map_or_else(|| "?".into(), words::amount);
        let voters = self.member.as_ref().map_or(&[][..], |member| &member.voters);
        let partners = words::list(self.partners.iter().map(|partner| match partner {
            Partner { node, wait_ms, .. } if self.role == Role::Caller && *wait_ms > 0.0 => {
                format!("{node} ({})", words::millis(*wait_ms))
            }
            Partner { node, lag, holds: true, .. } => format!("{node} ({lag} behind, holds it)"),
            Partner { node, id, lag, .. } if !voters.is_empty() && !voters.contains(id) => {
                let behind = if *lag > 0 { format!(", {lag} behind") } else { String::new() };
                format!("{node} (non-voter{behind})")
            }
            Partner { node, lag: 0, .. } => node.clone(),
            Partner { node, lag, .. } => format!("{node} ({lag} behind)"),
        }));
        let mut text = match (self.role, &self.member) {
            (Role::Producer, _) => format!("produces {rate} items/s for {partners}"),
            (Role::Consumer, _) => format!("takes {rate} items/s from {partners}"),
            (Role::Handler, _) => format!("serves {rate} calls/s"),
            (_, None) => format!("calls {partners}"),
            (_, Some(member)) => self.describe_member(member, &partners),
        };
        let failed = if self.role == Role::Consumer { "missed" } else { "failed" };
        for (count, what) in [(self.backlog, "waiting"), (self.failed, failed)] {
            if count > 0 {
                let _ = write!(text, "; {count} {what}");
            }
        }
        text
    }

    fn describe_member(&self, member: &Membership, partners: &str) -> String {
        let does = match member.leader {
            Some(leader) if leader == self.id => "leads",
            _ if member.voters.contains(&self.id) => "votes",
            _ => "copies the log",
        };
        let does = match member.lineage {
            Some(_) => {
                format!("{does}, has applied {}", words::count(self.count as usize, "command"))
            }
            None => "has no history yet".into(),
        };
        let store = match (member.unsynced, member.disk_bytes) {
            (None, _) => "log in memory".to_owned(),
            (Some(unsynced), size) => {
                let size = size.map_or_else(|| "log".into(), |size| words::bytes(size as f64));
                format!("{size} on disk, {unsynced} not synced")
            }
        };
        let blocked = member.blocked.as_ref().map(|(cause, why)| match cause {
            // The trouble has the count. A member's own count differs during a membership change.
            Cause::NoQuorum => "; blocked: no quorum".to_owned(),
            _ => format!("; blocked: {why}"),
        });
        format!("{does}; linked with {partners}; {store}{}", blocked.unwrap_or_default())
    }
}
