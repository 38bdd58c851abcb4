//! Summarizes a stream, function, group or collection across all of its nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use mosaik::{
    Digest, GroupKey, PeerId,
    inspect::{Cause, Collection, Membership, Role},
    proto::limits,
};
use mosaik_proto::internal::sorted::sort_by;
use serde::Serialize;

use super::{
    network_index::{Kind, NetworkIndex, Participant, Participants},
    node,
    problem::{self, Problem, Warning},
    stored,
};
use crate::{format, monitor::State};

/// The prefix of the functions of JSON access (`docs/spec/json.md#wire`).
const JSON_ACCESS: &str = "mosaik.json/";
/// The prefix of the stream of a topic that a client has created.
const CREATED_TOPIC: &str = "mosaik.json/topic/";

/// The network-wide summary of a stream, function, group or collection.
#[derive(Debug, Serialize)]
pub(crate) struct TopicSummary {
    pub(crate) kind: Kind,
    pub(crate) network: String,
    pub(crate) name: String,
    pub(crate) id: Digest,
    /// What users call it: its kind, or `store`, `topic` or `eventual collection`.
    pub(crate) form: &'static str,
    #[serde(rename = "type")]
    pub(crate) type_name: Option<String>,
    /// The text of the STATE column.
    #[serde(skip)]
    pub(crate) state: String,
    /// The same in the words that scripts match.
    #[serde(rename = "state")]
    json_state: String,
    /// The cause of the most severe problem, if there is one.
    pub(crate) trouble: Option<Cause>,
    /// The number of reachable producers, handlers or members.
    pub(crate) providers: usize,
    /// The number of reachable consumers or callers.
    pub(crate) users: usize,
    /// Items produced, calls served or commands applied per second.
    pub(crate) rate: Option<f64>,
    pub(crate) bytes_per_second: Option<f64>,
    /// How many items or commands the slowest node is behind, or the number of calls in flight.
    pub(crate) lag: u64,
    /// Items that consumers missed, or calls that failed at handlers.
    pub(crate) failed: u64,
    #[serde(flatten)]
    pub(crate) group: Option<Consensus>,
    pub(crate) parts: Vec<Part>,
    /// The names of nodes that advertise the topic but do not provide reports.
    pub(crate) unreported: Vec<String>,
    /// The collections of a store.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) collections: Vec<Collection>,
}

/// The Raft state of a group, as reported by its most up-to-date member.
#[derive(Debug, Serialize)]
pub(crate) struct Consensus {
    pub(crate) leader: Option<String>,
    pub(crate) term: u64,
    pub(crate) applied: u64,
    pub(crate) voters: usize,
    /// The voters that are unreachable or have closed the group.
    pub(crate) missing: Vec<PeerId>,
    /// The name of each voter.
    pub(crate) voter_names: BTreeMap<PeerId, String>,
}

/// One node's role and statistics in a topic. The counts are those of [`mosaik::inspect::Topic`].
#[derive(Debug, Serialize)]
pub(crate) struct Part {
    pub(crate) node: String,
    pub(crate) id: PeerId,
    pub(crate) role: Role,
    /// False if the node has stopped responding and this is from its last report.
    pub(crate) live: bool,
    /// The state of the node.
    pub(crate) state: State,
    pub(crate) rate: Option<f64>,
    pub(crate) count: u64,
    pub(crate) backlog: u64,
    pub(crate) failed: u64,
    pub(crate) partners: Vec<Partner>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<Membership>,
}

/// A peer that a node exchanges items, calls or commands with, and its display name.
#[derive(Debug, Serialize)]
pub(crate) struct Partner {
    pub(crate) node: String,
    pub(crate) id: PeerId,
    pub(crate) lag: u64,
    pub(crate) wait_ms: f64,
    pub(crate) holds: bool,
}

impl TopicSummary {
    pub(super) fn of(
        index: &NetworkIndex<'_>,
        kind: Kind,
        participants: &Participants<'_>,
    ) -> Self {
        let group = Consensus::of(index, participants);
        let rates = participants
            .live()
            .filter(|participant| !participant.is_user())
            .filter_map(|participant| participant.trend.rates());
        // All members apply the same commands, while each producer and handler has its own.
        let rates = match kind {
            Kind::Group | Kind::Collection => rates.max_by(|a, b| a.0.total_cmp(&b.0)),
            Kind::Stream | Kind::Function => rates.reduce(|a, b| (a.0 + b.0, a.1 + b.1)),
        };
        let mut users: BTreeSet<_> = participants
            .live()
            .filter(|participant| participant.is_user())
            .map(|participant| participant.peer)
            .collect();
        for participant in
            participants.live().filter(|participant| participant.topic.role == Role::Producer)
        {
            users.extend(participant.topic.partners.iter().map(|partner| partner.peer));
        }
        let mut parts: Vec<_> =
            participants.reported.iter().map(|participant| Part::of(index, participant)).collect();
        sort_by(&mut parts, |a, b| (a.role, &a.node).cmp(&(b.role, &b.node)));
        let (form, name) = form_and_name(kind, participants, index.title(participants));
        Self {
            kind,
            network: index.network.clone(),
            name,
            form,
            id: participants.id,
            type_name: participants
                .typical()
                .map(|participant| participant.topic.type_name.clone()),
            state: String::new(),
            json_state: String::new(),
            trouble: None,
            providers: participants.providers().count(),
            users: users.iter().filter(|peer| index.is_present(peer)).count(),
            rate: rates.map(|rates| rates.0),
            bytes_per_second: rates.map(|rates| rates.1).filter(|_| kind == Kind::Stream),
            lag: lag(kind, &parts),
            failed: participants
                .live()
                .map(|participant| participant.topic.failed)
                .fold(0, u64::saturating_add),
            group,
            parts,
            unreported: participants.unreported.iter().map(|peer| index.name(peer)).collect(),
            collections: collections(index, participants),
        }
    }

    /// Sets the `state` and `trouble` fields, given the topic's problems and warnings.
    pub(super) fn set_state(&mut self, found: &[Problem]) {
        let own = found.iter().filter(|it| it.content.is_none());
        let worst = own.min_by_key(|it| (it.warning.is_some(), it.cause));
        let holding = self.live().find_map(|part| {
            let holder = part.partners.iter().find(|partner| partner.holds)?;
            Some((holder.node.clone(), part.node.clone()))
        });
        let word = match (self.kind, &self.group) {
            _ if self.parts.is_empty() => "not reported",
            _ if self.parts.iter().all(|part| part.state == State::Left) => "stopped",
            _ if self.live().next().is_none() => "no answer",
            (_, Some(group)) if group.leader.is_none() => "no leader",
            (_, Some(group)) if !group.missing.is_empty() => "voter missing",
            _ if self.is_created_topic() && self.providers > 0 => "ok",
            (Kind::Stream, _) if self.providers == 0 => "no producer",
            (Kind::Stream, _) if self.users == 0 => "no consumer",
            (Kind::Function, _) if self.providers == 0 => "no handler",
            _ if !self.live().any(Part::works) => "not connected",
            _ => "ok",
        };
        let catch_ups = self.live().filter_map(|part| part.member.as_ref()?.catch_up);
        let percent =
            |(received, total): (u64, u64)| (100.0 * received as f64 / total as f64) as u64;
        let catching_up = catch_ups.map(percent).min();
        let word = catching_up.map_or_else(|| word.to_owned(), |it| format!("catching up, {it} %"));
        (self.state, self.json_state) = match (holding, worst) {
            (Some((consumer, producer)), _) => {
                (format!("backpressure: {consumer}"), format!("{consumer} holds {producer}"))
            }
            (None, Some(worst)) if worst.warning.is_some() => (worst.title.into(), word),
            (None, Some(worst)) => (worst.title.into(), problem::json_state(worst.cause).into()),
            (None, None) => (word.clone(), word),
        };
        self.trouble = worst.filter(|it| it.warning.is_none()).map(|it| it.cause);
    }

    /// Returns the warning if one end of a stream or function is missing.
    pub(super) fn missing_end(&self) -> Option<Warning> {
        let is_connected = self.live().any(|part| !part.partners.is_empty());
        let is_on_one_node = self.unreported.is_empty()
            && self.live().all(|part| self.live().all(|it| it.id == part.id));
        match (self.kind, self.providers, self.users) {
            _ if self.live().next().is_none() || self.is_internal() => None,
            (Kind::Stream, 0, _) => Some(Warning::NoProducer),
            // As in a broker, publishing does not depend on a subscriber.
            (Kind::Stream, _, 0) if !self.is_created_topic() => Some(Warning::NoConsumer),
            (Kind::Function, 0, _) => Some(Warning::NoHandler),
            (Kind::Stream | Kind::Function, 1, 1) if is_on_one_node && !is_connected => {
                Some(Warning::NeedsOwn)
            }
            _ => None,
        }
    }

    pub(super) fn order(&self) -> impl Ord {
        (self.trouble.is_none(), &self.network, &self.name)
    }

    /// Returns the participants whose reports are current.
    pub(crate) fn live(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| part.live)
    }

    /// Returns true for a topic that a client has created, which works without subscribers.
    pub(crate) fn is_created_topic(&self) -> bool {
        self.form == "topic"
    }

    /// Returns true for a group that has no data, as far as its members know. The first write adds
    /// the voters, so a member that has only not applied its log knows several.
    pub(super) fn is_unwritten(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.voters <= 1)
            && self.parts.iter().all(|part| part.count == 0)
    }

    /// Returns the missing voter that has this name or id.
    pub(crate) fn missing_voter(&self, text: &str) -> Option<PeerId> {
        let group = self.group.as_ref()?;
        let is_named = |peer: &PeerId| {
            group.voter_names.get(peer).is_some_and(|name| node::is_named(name, peer, text))
        };
        group.missing.iter().copied().find(is_named)
    }

    /// Returns its form and name. A function of JSON access goes by the name that it serves.
    pub(super) fn label(&self) -> String {
        match self.name.strip_prefix(JSON_ACCESS).filter(|_| self.is_internal()) {
            Some(rest) => format!("JSON access to {}", rest.rsplit('/').next().unwrap_or(rest)),
            None => format!("{} {}", self.form, self.name),
        }
    }

    /// Returns true for a function through which an `Api` serves a name.
    pub(crate) fn is_internal(&self) -> bool {
        self.kind == Kind::Function && self.name.starts_with(JSON_ACCESS)
    }

    /// Returns the name of the queue for whose jobs clients wait in this function.
    pub(super) fn awaited_queue(&self) -> Option<&str> {
        self.name.strip_prefix(JSON_ACCESS)?.strip_prefix("wait/")
    }

    /// Clears the failed calls. Handlers count cancelled ones, and that is how waits and watches end.
    pub(super) fn ignore_cancellations(&mut self) {
        self.failed = 0;
        for part in &mut self.parts {
            part.failed = 0;
        }
    }

    /// Returns true for an eventual collection, which has no leader and no voters.
    pub(crate) fn is_eventual(&self) -> bool {
        self.parts.iter().any(|part| part.role == Role::Eventual)
    }

    pub(crate) fn has(&self, trouble: &Problem) -> bool {
        trouble.subject == Some(self.id) && trouble.network == self.network
    }

    /// Returns true if `text` is the topic's name, group secret, display name, type or id prefix.
    pub(crate) fn matches_name(&self, text: &str) -> bool {
        let digits = text.trim_start_matches('#').to_lowercase();
        let key = GroupKey::from_secret(text).trace();
        self.id == Digest::from(text)
            || self.parts.iter().any(|part| part.member.as_ref().is_some_and(|it| it.key == key))
            || self.name.eq_ignore_ascii_case(text)
            || self.type_name.as_ref().is_some_and(|name| matches_type(name, text))
            || digits.len() >= 6 && self.id.to_string().starts_with(&digits)
    }

    /// Describes the topic in one line, followed by a line for each node, or for `only` that node.
    pub(crate) fn describe(&self, only: Option<PeerId>) -> Vec<String> {
        let Self { network, state, .. } = self;
        let mut lines = vec![format!("{} in the network {network}: {state}", self.label())];
        let parts = self.parts.iter().filter(|part| only.is_none_or(|only| only == part.id));
        lines.extend(parts.map(|part| format!("  {} {}", part.node, part.describe())));
        if !self.collections.is_empty() {
            let names = self.collections.iter().map(stored::name);
            lines.push(format!("  collections: {}", format::long_list(names)));
        }
        if !self.unreported.is_empty() {
            lines.push(format!(
                "  also offered by {} (no report available)",
                format::list(&self.unreported)
            ));
        }
        lines
    }
}

fn form_and_name(
    kind: Kind,
    participants: &Participants<'_>,
    title: String,
) -> (&'static str, String) {
    let typical = participants.typical().map(|it| (it.topic.role, it.topic.type_name.as_str()));
    match (title.strip_prefix(CREATED_TOPIC), typical) {
        (Some(name), _) if kind == Kind::Stream => ("topic", name.into()),
        (_, Some((Role::Replica, "Store"))) => ("store", title),
        (_, Some((Role::Eventual, _))) => ("eventual collection", title),
        _ => (kind.word(), title),
    }
}

/// Returns true if `text`, without its modules, is the type `name` or a type within it, as `Order`
/// is in `Map<u64,Order>`.
pub(super) fn matches_type(name: &str, text: &str) -> bool {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let paths = text.split_inclusive(|c| !is_word(c) && c != ':');
    let text: String = paths.filter_map(|path| path.rsplit("::").next()).collect();
    let text = text.replace(' ', "");
    let is_whole = |(at, _): (usize, &str)| {
        !name[..at].ends_with(is_word) && !name[at + text.len()..].starts_with(is_word)
    };
    name.eq_ignore_ascii_case(&text)
        || text.contains(is_word) && name.match_indices(&text).any(is_whole)
}

/// Merges the collections that the members of a store report, ordered by name.
fn collections(index: &NetworkIndex<'_>, participants: &Participants<'_>) -> Vec<Collection> {
    let mut all = BTreeMap::new();
    // A node that is down may still list a collection that was deleted since.
    let is_running = participants.live().next().is_some();
    let current = participants.reported.iter().filter(|it| it.live == is_running);
    for reported in current.flat_map(|it| &it.topic.collections) {
        let entry = all.entry((reported.key, &reported.type_name));
        let merged = entry.or_insert_with(|| reported.clone());
        if merged.name.is_none() {
            merged.name = reported.name.clone().or_else(|| index.name_of_key(&reported.key));
        }
    }
    let mut all: Vec<_> = all.into_values().filter(|it| !stored::is_internal(it)).collect();
    all.sort_by_cached_key(|it| (it.name.is_none(), it.name.clone()));
    all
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
        // Members report at different times, so only the leader can tell which follower lags.
        Kind::Group | Kind::Collection => {
            let followers = live().flat_map(|part| &part.partners).map(|partner| partner.lag);
            followers.chain(live().map(|part| part.backlog)).max().unwrap_or(0)
        }
    }
}

impl Consensus {
    fn of(index: &NetworkIndex<'_>, participants: &Participants<'_>) -> Option<Self> {
        let members = participants
            .reported
            .iter()
            .filter(|participant| participant.topic.role != Role::Eventual)
            .filter_map(|participant| Some((participant, participant.topic.membership.as_ref()?)));
        let (participant, member) = members
            .max_by_key(|(participant, it)| (participant.live, it.term, participant.topic.count))?;
        // A voter that this client has not discovered may still be connected to the members.
        let partners = if participant.live { &participant.topic.partners[..] } else { &[] };
        let bonded = |peer: &PeerId| partners.iter().any(|it| it.peer == *peer);
        // A running node may have closed the group. A truncated list of partners cannot show that.
        let joined = |peer: &PeerId| {
            bonded(peer)
                || partners.len() >= limits::FINDINGS
                || !participant.live && participants.unreported.contains(peer)
                || participants.live().any(|participant| participant.peer == *peer)
        };
        let there = |peer: &PeerId| {
            index.state(peer).map_or_else(|| bonded(peer), |it| it.is_present() && joined(peer))
        };
        Some(Self {
            leader: member.leader.filter(there).map(|leader| index.name(&leader)),
            term: member.term,
            applied: participant.topic.count,
            voters: member.voters.len(),
            missing: member.voters.iter().copied().filter(|voter| !there(voter)).collect(),
            voter_names: member.voters.iter().map(|voter| (*voter, index.name(voter))).collect(),
        })
    }
}

impl Part {
    fn of(
        index: &NetworkIndex<'_>,
        &Participant { peer, live, topic, trend }: &Participant<'_>,
    ) -> Self {
        // Nodes detect a dead peer later than this client does. It is shown only while it causes
        // backpressure.
        let partners = topic.partners.iter().filter_map(|partner| {
            let node = match index.nodes.get(&partner.peer) {
                Some(node) => {
                    (node.state.is_present() || partner.holds).then(|| node.name.clone())?
                }
                None => format::short(partner.peer),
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
            node: index.name(&peer),
            id: peer,
            role: topic.role,
            live,
            state: index.state(&peer).unwrap_or(State::Lost),
            rate: trend.rates().filter(|_| live).map(|rates| rates.0),
            count: topic.count,
            backlog: topic.backlog,
            failed: topic.failed,
            partners: partners.collect(),
            member: topic.membership.clone(),
        }
    }

    /// Returns true if this node can currently exchange items, calls or commands.
    pub(crate) fn works(&self) -> bool {
        let connected = self.role == Role::Handler || !self.partners.is_empty();
        self.live && self.member.as_ref().map_or(connected, |member| member.blocked.is_none())
    }

    /// Describes what the node does, as a phrase that follows the node's name.
    pub(crate) fn describe(&self) -> String {
        match self.state {
            State::Left => return "has shut down".into(),
            State::New => return "is starting".into(),
            _ if !self.live => return "is not responding".into(),
            _ => {}
        }
        let rate = self.rate.map_or_else(|| "?".into(), format::amount);
        let voters = self.member.as_ref().map_or(&[][..], |member| &member.voters);
        let partners = format::list(self.partners.iter().map(|partner| match partner {
            Partner { node, wait_ms, .. } if self.role == Role::Caller && *wait_ms > 0.0 => {
                format!("{node} ({})", format::millis(*wait_ms))
            }
            Partner { node, lag, holds: true, .. } => {
                format!("{node} ({lag} behind, applying backpressure)")
            }
            Partner { node, id, lag, .. } if !voters.is_empty() && !voters.contains(id) => {
                let behind = if *lag > 0 { format!(", {lag} behind") } else { String::new() };
                format!("{node} (non-voter{behind})")
            }
            Partner { node, lag: 0, .. } => node.clone(),
            Partner { node, lag, .. } => format!("{node} ({lag} behind)"),
        }));
        let partners = if self.partners.is_empty() { "no peers".into() } else { partners };
        let mut text = match (self.role, &self.member) {
            (Role::Producer, _) => format!("produces {rate} items/s for {partners}"),
            (Role::Consumer, _) => format!("consumes {rate} items/s from {partners}"),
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
            Some(leader) if leader == self.id => "is the leader",
            _ if member.voters.contains(&self.id) => "is a voter",
            _ => "is a non-voter",
        };
        let eventual = self.role == Role::Eventual;
        let does = match member.lineage {
            _ if eventual => {
                let writes = format::count(self.count as usize, "write");
                let catch_up = member.catch_up.map(|(received, total)| {
                    format!(", is catching up ({received} of {total} writes received)")
                });
                format!(
                    "has an eventual replica, has seen {writes}{}",
                    catch_up.unwrap_or_default()
                )
            }
            Some(_) => {
                format!("{does}, has applied {}", format::commands(self.count))
            }
            None => "has not bootstrapped or joined a cluster yet".into(),
        };
        let store = match (member.unsynced, member.disk_bytes) {
            (None, _) if eventual => "in memory".to_owned(),
            (None, _) => "log in memory".to_owned(),
            (Some(unsynced), size) => {
                let size = size.map_or_else(|| "log".into(), |size| format::bytes(size as f64));
                let unsynced =
                    if eventual { format::bytes(unsynced as f64) } else { unsynced.to_string() };
                format!("{size} on disk, {unsynced} not synced")
            }
        };
        let blocked = member.blocked.as_ref().map(|(cause, why)| match cause {
            // The voter count is in the problem's text. A member's own count differs during a
            // membership change.
            Cause::NoQuorum if self.count > 0 => "; blocked: no quorum".to_owned(),
            _ => format!("; blocked: {}", problem::fact_and_advice(why).0),
        });
        let warning = member.warning.as_ref().map(|text| format!("; warning: {text}"));
        let notes: String = blocked.into_iter().chain(warning).collect();
        format!("{does}; connected to {partners}; {store}{notes}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_matches_as_a_whole_or_as_a_parameter() {
        let matches = |text| matches_type("Map<u64,Vec<Order>>", text);
        let found = ["Order", "shop::Order", "Vec<shop::Order>", "map<u64, vec<order>>", "Map"];
        assert_eq!(found.map(matches), [true; 5]);
        assert_eq!(["Ord", "der", "u6", "Orders", "<", ""].map(matches), [false; 6]);
    }
}
