//! `mosaik why`: explains the state of one stream, function, group, collection or node.
//!
//! The name is matched locally and never sent, because it may be the secret of a group.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal},
    process::ExitCode,
};

use clap::Args;
use mosaik::{Digest, GroupKey, PeerId, discovery::PeerEntry, inspect::Cause};
use serde::Serialize;

use crate::{
    connect, format, input,
    monitor::{Clients, State},
    overview::{
        Content, ENABLE_INSPECTION, Node, Overview, Part, Problem, QueueSummary, TopicSummary,
        Warning,
    },
    process::{self, NO_ANSWER, Outcome},
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The name, type or id of a stream, function or collection, a consumer group, the secret of a
    /// group, or a node
    #[arg(value_parser = input::name)]
    name: String,
    /// Explain only for this node: its name, its id, or a prefix of its id
    #[arg(long, value_name = "PEER", value_parser = input::name)]
    from: Option<String>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    options: connect::Options,
}

/// The result of `mosaik why`. The field names are the keys of its JSON output.
#[derive(Serialize)]
struct Answer<'a> {
    verdict: Verdict,
    summary: String,
    troubles: Vec<&'a Problem>,
    warnings: Vec<&'a Problem>,
    subjects: Vec<&'a TopicSummary>,
    /// The collections and queues that match the name, or all of a subject that does.
    contents: Vec<&'a Content>,
    /// The job queues among them.
    queues: Vec<&'a QueueSummary>,
    /// The nodes that match the name, if no topic does.
    nodes: Vec<&'a Node>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Works,
    Trouble,
    Unknown,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let runtime = process::runtime(1)?;
    let mut clients = Clients::join(runtime.handle(), &arguments.options)?;
    let mut surveys = clients.settled()?;
    surveys.iter_mut().for_each(|survey| survey.labels.push(format::clean(&arguments.name)));
    let overview = Overview::of(&surveys);
    let from = arguments.from.as_ref().filter(|_| !overview.nodes.is_empty());
    let from = from.map(|text| one_node(&overview, text)).transpose()?;
    let mut answer = Answer::of(&overview, &arguments.name, from);
    if overview.nodes.is_empty() && overview.troubles.is_empty() {
        answer.summary = arguments.options.no_nodes_hint();
    }
    if arguments.json {
        outln!("{}", serde_json::to_string(&answer)?);
    } else {
        let size = io::stdout().is_terminal().then(crossterm::terminal::size).and_then(Result::ok);
        let columns = size.map_or(usize::MAX, |(columns, _)| usize::from(columns).max(40));
        for line in answer.describe(&overview, &arguments.name, from.map(|node| node.id)) {
            outln!("{}", format::wrap(&line, columns).join("\n"));
        }
    }
    Ok(match answer.verdict {
        Verdict::Works => ExitCode::SUCCESS,
        Verdict::Trouble => ExitCode::FAILURE,
        Verdict::Unknown => ExitCode::from(NO_ANSWER),
    })
}

fn one_node<'a>(overview: &'a Overview, text: &str) -> Result<&'a Node, String> {
    let nodes: Vec<_> = overview.nodes.iter().filter(|node| node.matches_name(text)).collect();
    let shown = |node: &Node| format!("{} ({})", node.name, format::short(node.id));
    match nodes[..] {
        [node] => Ok(node),
        [] => Err(format!(
            "--from: no node is named {text}; known nodes: {}",
            format::list(overview.nodes.iter().map(shown))
        )),
        _ => Err(format!(
            "--from: {text} is ambiguous; use the id of one of {}",
            format::list(nodes.into_iter().map(shown))
        )),
    }
}

impl<'a> Answer<'a> {
    fn of(overview: &'a Overview, name: &str, from: Option<&Node>) -> Self {
        let named = Vec::from_iter(overview.named_topics().filter(|it| it.matches_name(name)));
        let is_asked =
            |it: &&Content| it.matches_name(name) || named.iter().any(|topic| it.belongs_to(topic));
        let contents = Vec::from_iter(overview.contents.iter().filter(is_asked));
        let subjects = Vec::from_iter(overview.named_topics().filter(|topic| {
            topic.matches_name(name) || contents.iter().any(|it| it.belongs_to(topic))
        }));
        let queues = overview.queues.iter().filter(|queue| {
            let label = queue.label();
            contents.iter().any(|it| {
                (it.subject, &it.network, &it.label) == (queue.id, &queue.network, &label)
            })
        });
        let nodes =
            overview.nodes.iter().filter(|node| subjects.is_empty() && node.matches_name(name));
        let mut answer = Self {
            verdict: Verdict::Unknown,
            summary: String::new(),
            troubles: Vec::new(),
            warnings: Vec::new(),
            queues: queues.collect(),
            nodes: nodes.collect(),
            subjects,
            contents,
        };
        let from_id = from.map(|node| node.id);
        (answer.troubles, answer.warnings) = answer
            .findings(overview, name, from_id)
            .into_iter()
            .partition(|it| it.warning.is_none());
        let name = &format::clean(name);
        (answer.verdict, answer.summary) = answer.judge(overview, name, from);
        let voter = overview.named_topics().find_map(|topic| topic.missing_voter(name));
        if let Some(voter) = voter.filter(|_| answer.subjects.is_empty() && answer.nodes.is_empty())
        {
            let own = overview.findings().filter(|it| it.nodes.contains(&voter));
            (answer.troubles, answer.warnings) = own.partition(|it| it.warning.is_none());
            answer.verdict = Verdict::Trouble;
            answer.summary = format!("`{name}` is a voter that is down or out of reach.");
            return answer;
        }
        if let Some(near) = overview.near_name(name).filter(|_| answer.nodes.is_empty()) {
            answer.summary = format!("{} Did you mean `{near}`?", answer.summary);
        }
        let tagged = overview.nodes.iter().filter(|it| it.entry.has_tag(name.as_str()));
        let tagged = Vec::from_iter(tagged.map(|node| &node.name));
        if answer.subjects.is_empty() && answer.nodes.is_empty() && !tagged.is_empty() {
            answer.summary = format!("{} It is a tag of {}.", answer.summary, format::list(tagged));
        }
        answer
    }

    /// Returns the roles in the subjects: of all nodes, or only of `from`.
    fn parts(&self, from: Option<PeerId>) -> impl Iterator<Item = (&TopicSummary, &Part)> {
        let all = self.subjects.iter().flat_map(|it| it.parts.iter().map(move |part| (*it, part)));
        all.filter(move |(_, part)| from.is_none_or(|from| from == part.id))
    }

    fn works(&self, from: Option<PeerId>) -> bool {
        self.parts(from).any(|(topic, part)| part.works() || part.live && topic.is_created_topic())
            || self.nodes.iter().any(|node| node.state == State::Up)
    }

    /// Selects the problems and warnings of `top` that concern the name.
    fn findings(
        &self,
        overview: &'a Overview,
        name: &str,
        from: Option<PeerId>,
    ) -> Vec<&'a Problem> {
        let mut concerned: BTreeSet<_> = self.parts(None).map(|(_, part)| part.id).collect();
        concerned.extend(self.subjects.iter().flat_map(|it| &it.group).flat_map(|it| &it.missing));
        concerned.extend(self.nodes.iter().map(|node| node.id));
        concerned
            .extend(overview.nodes.iter().filter(|it| offers(&it.entry, name)).map(|it| it.id));
        let of_nodes = self.nodes.iter().map(|node| &node.network);
        let networks =
            BTreeSet::from_iter(self.subjects.iter().map(|it| &it.network).chain(of_nodes));
        let works = self.works(from);
        let is_group =
            !self.subjects.is_empty() && self.subjects.iter().all(|it| it.group.is_some());
        let findings = overview.findings().filter(|trouble| {
            let is_concerned = |peer: &PeerId| concerned.contains(peer);
            let touches = trouble.nodes.iter().any(is_concerned);
            let belongs = match trouble.subject {
                _ if !networks.is_empty() && !networks.contains(&trouble.network) => false,
                _ if !self.nodes.is_empty() && trouble.warning.is_some() => {
                    touches && trouble.warning == Some(Warning::Refused)
                }
                Some(_) if !self.nodes.is_empty() => touches,
                Some(_) if trouble.content.is_some() => {
                    self.contents.iter().any(|it| it.has(trouble))
                }
                Some(_) => self.subjects.iter().any(|subject| subject.has(trouble)),
                // If nothing works, any refused node could be the missing peer.
                None if !works => true,
                None if trouble.warning.is_some() => false,
                // A group reports the voters that it misses, and does not need other members.
                None if is_group && trouble.cause == Cause::Silent => false,
                // An outdated node is part of the network, and cannot say what it has.
                None if !self.nodes.is_empty() || trouble.cause == Cause::Version => touches,
                // What works does not need a process that has never used it.
                None => trouble.nodes.iter().all(is_concerned),
            };
            let of_one_node = trouble.subject.is_none() && trouble.nodes.len() == 1;
            let is_asked = from.is_none_or(|from| trouble.nodes.contains(&from));
            belongs && (is_asked || of_one_node && !works)
        });
        findings.collect()
    }

    fn judge(&self, overview: &Overview, name: &str, from: Option<&Node>) -> (Verdict, String) {
        let from_id = from.map(|node| node.id);
        let works = self.works(from_id);
        let reasons =
            self.warnings.iter().filter_map(|it| Some((it, it.warning.and_then(Warning::reason)?)));
        let reasons = Vec::from_iter(reasons);
        let is_store = self.subjects.iter().any(|it| it.form == "store" && it.matches_name(name));
        // Other networks may have something of the same name that works.
        let failing = self.troubles.iter().chain(reasons.iter().map(|(it, _)| *it));
        let networks = BTreeSet::from_iter(failing.map(|it| &it.network));
        let place = match overview.networks.len() > 1 && !networks.is_empty() {
            true => format!(" in the network {}", format::list(networks)),
            false => String::new(),
        };
        let summary = match reasons[..] {
            _ if !works && self.parts(from_id).next().is_none() => {
                return absent(overview, name, from.or_else(|| self.nodes.first().copied()));
            }
            _ if !self.troubles.is_empty() && works => {
                format!("has {}", format::count(self.troubles.len(), "problem"))
            }
            _ if !self.troubles.is_empty() => "does not work".into(),
            [(first, reason), ..] if !is_store || first.content.is_none() => {
                format!("does not work: {reason}")
            }
            [_, ..] => format!("has {}", format::count(reasons.len(), "warning")),
            [] if works => return (Verdict::Works, format!("`{name}` works.")),
            [] if self.parts(from_id).any(|(_, part)| part.member.is_some()) => {
                "does not work: the group is not online yet".into()
            }
            [] => "does not work: its nodes are not connected".into(),
        };
        (Verdict::Trouble, format!("`{name}`{place} {summary}."))
    }

    fn describe(&self, overview: &Overview, name: &str, from: Option<PeerId>) -> Vec<String> {
        let mut head = vec![self.summary.clone()];
        let named = self.contents.iter().filter(|it| it.matches_name(name));
        head.extend(named.filter_map(|it| it.describe()));
        let mut paragraphs = vec![head];
        let findings = self.troubles.iter().chain(&self.warnings);
        paragraphs.extend(findings.map(|trouble| trouble.describe().to_vec()));
        for subject in &self.subjects {
            let queues = self.queues.iter().filter(|queue| queue.belongs_to(subject));
            let mut lines = subject.describe(from);
            lines.extend(queues.map(|queue| queue.describe()));
            paragraphs.push(lines);
        }
        paragraphs.extend(self.nodes.iter().map(|node| node.describe(&overview.nodes)));
        paragraphs.join(&String::new())
    }
}

/// Explains why no report mentions the name: it does not exist, or a node has not reported.
fn absent(overview: &Overview, name: &str, only: Option<&Node>) -> (Verdict, String) {
    let hidden = |node: &&Node| matches!(node.state, State::NoReport | State::Refuses);
    let mute: Vec<_> = overview.nodes.iter().filter(hidden).collect();
    let offering: Vec<_> =
        mute.iter().filter(|it| offers(&it.entry, name)).map(|it| &it.name).collect();
    let restarting = overview
        .nodes
        .iter()
        .filter(|it| it.state == State::New || it.state == State::Stopping && it.report.is_none());
    let restarting = Vec::from_iter(restarting.map(|it| describe_node(it, name).1));
    match only {
        _ if overview.nodes.is_empty() => {
            (Verdict::Unknown, "Every node refused this client's connection.".into())
        }
        Some(node) => describe_node(node, name),
        None if !offering.is_empty() => {
            let nodes = format::list(offering);
            (
                Verdict::Unknown,
                format!(
                    "`{name}` is offered by {nodes}, where inspection is disabled for this client. {ENABLE_INSPECTION}"
                ),
            )
        }
        None if !mute.is_empty() => {
            let nodes = format::list(mute.iter().map(|node| &node.name));
            let why = format!("inspection is disabled for this client on {nodes}");
            (
                Verdict::Unknown,
                format!("No report mentions `{name}`, but {why}. {ENABLE_INSPECTION}"),
            )
        }
        None if !restarting.is_empty() => {
            (Verdict::Unknown, format!("No report mentions `{name}`. {}", restarting.join(" ")))
        }
        None => {
            let nodes = format::count(overview.nodes.len(), "node");
            let mut text = format!(
                "`{name}` was not found on {nodes} of {}.",
                format::list(&overview.networks)
            );
            let names = known_names(overview, name);
            if !names.is_empty() {
                text = format!("{text} Known names: {}.", format::long_list(names));
            }
            (Verdict::Trouble, text)
        }
    }
}

/// Explains why no report of one node shows that `name` works.
fn describe_node(node: &Node, name: &str) -> (Verdict, String) {
    let (verdict, fact) = match node.state {
        State::Up => {
            (Verdict::Trouble, format!("has no stream, function, group or collection `{name}`"))
        }
        State::Silent | State::Lost => (Verdict::Trouble, "is not responding".into()),
        State::Left => (Verdict::Trouble, "has shut down".into()),
        State::Stopping => (Verdict::Unknown, "is shutting down".into()),
        State::New => (Verdict::Unknown, "has not reported since it started".into()),
        State::NoReport | State::Refuses => {
            let why = "inspection is disabled for this client";
            let text = format!("No report from {}: {why}. {ENABLE_INSPECTION}", node.name);
            return (Verdict::Unknown, text);
        }
    };
    (verdict, format!("{} {fact}.", node.name))
}

/// Returns the names of all topics and collections. Those that resemble `wanted` come first.
fn known_names<'a>(overview: &'a Overview, wanted: &str) -> Vec<&'a String> {
    let topics = overview.named_topics().map(|topic| &topic.name);
    let names = BTreeSet::from_iter(topics.chain(overview.contents.iter().map(|it| &it.name)));
    let wanted = wanted.to_lowercase();
    let mut names = Vec::from_iter(names);
    names.sort_by_cached_key(|name| {
        let name = name.to_lowercase();
        !(name.contains(&wanted) || name.len() > 2 && wanted.contains(&name))
    });
    names
}

/// Returns true if a peer record advertises a stream, function or group with this name.
fn offers(entry: &PeerEntry, name: &str) -> bool {
    let id = Digest::from(name);
    entry.produces(&id)
        || entry.serves(&id)
        || entry.has_group_of(&GroupKey::from_secret(name).trace())
        || entry.stream_types().any(|(_, mark)| mark.is_named(name))
}

#[cfg(test)]
#[cfg(feature = "sim")]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::monitor::Demo;

    #[test]
    fn a_node_without_a_report_is_explained_by_its_state() {
        let mut overview = Overview::of(&Demo::new(Demo::NODES).advance(Duration::ZERO).unwrap());
        let name = overview.nodes[0].name.clone();
        for (state, verdict, fact) in [
            (State::New, Verdict::Unknown, "has not reported since it started"),
            (State::Stopping, Verdict::Unknown, "is shutting down"),
            (State::NoReport, Verdict::Unknown, "inspection is disabled"),
            (State::Left, Verdict::Trouble, "has shut down"),
        ] {
            (overview.nodes[0].state, overview.nodes[0].report) = (state, None);
            let [own, other] =
                [name.as_str(), "unheard-of"].map(|it| Answer::of(&overview, it, None));
            assert!(own.verdict == verdict && own.summary.contains(fact), "{}", own.summary);
            assert!(other.verdict == verdict, "{}", other.summary);
            assert_eq!(other.summary.contains(fact), state != State::Left, "{}", other.summary);
        }
    }
}
