//! `mosaik why`: the part of the picture that concerns one name, in sentences.
//!
//! The name is compared here and never sent, because it may be the secret of a group.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal},
    process::ExitCode,
};

use clap::Args;
use mosaik::{Digest, GroupKey, PeerId, discovery::PeerEntry};
use serde::Serialize;

use crate::{
    input,
    picture::{Kind, Node, Part, Picture, Subject, Trouble},
    process::{self, NO_ANSWER, Outcome},
    watch::{self, Guests, State},
    words,
};

#[derive(Args)]
pub(crate) struct Arguments {
    /// The name, type or id of a stream, function or collection, the secret of a group, or a node
    #[arg(value_parser = input::name)]
    name: String,
    /// Answer for this node only: its name, its id, or the beginning of that
    #[arg(long, value_name = "PEER", value_parser = input::name)]
    from: Option<String>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    options: watch::Options,
}

/// The answer; its fields are the JSON.
#[derive(Serialize)]
struct Answer<'a> {
    verdict: Verdict,
    summary: String,
    troubles: Vec<&'a Trouble>,
    subjects: Vec<&'a Subject>,
    /// The nodes of that name, if no subject has it.
    nodes: Vec<&'a Node>,
}

#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    Works,
    Trouble,
    Unknown,
}

pub(crate) fn run(arguments: &Arguments) -> Outcome {
    let runtime = process::runtime(1)?;
    let mut guests = Guests::join(runtime.handle(), &arguments.options)?;
    let mut surveys = guests.settled()?;
    surveys.iter_mut().for_each(|survey| survey.labels.push(words::clean(&arguments.name)));
    let picture = Picture::of(&surveys);
    let from = arguments.from.as_ref().filter(|_| !picture.nodes.is_empty());
    let from = from.map(|text| one_node(&picture, text)).transpose()?;
    let mut answer = Answer::of(&picture, &arguments.name, from);
    if picture.nodes.is_empty() && picture.troubles.is_empty() {
        answer.summary = arguments.options.nobody();
    }
    if arguments.json {
        outln!("{}", serde_json::to_string(&answer)?);
    } else {
        let size = io::stdout().is_terminal().then(crossterm::terminal::size).and_then(Result::ok);
        let columns = size.map_or(usize::MAX, |(columns, _)| usize::from(columns).max(40));
        for line in answer.describe(&picture, from.map(|node| node.id)) {
            outln!("{}", words::wrap(&line, columns).join("\n"));
        }
    }
    Ok(match answer.verdict {
        Verdict::Works => ExitCode::SUCCESS,
        Verdict::Trouble => ExitCode::FAILURE,
        Verdict::Unknown => ExitCode::from(NO_ANSWER),
    })
}

fn one_node<'a>(picture: &'a Picture, text: &str) -> Result<&'a Node, String> {
    let nodes: Vec<_> = picture.nodes.iter().filter(|node| node.is_called(text)).collect();
    let shown = |node: &Node| format!("{} ({})", node.name, words::short(node.id));
    match nodes[..] {
        [node] => Ok(node),
        [] => Err(format!(
            "--from: no node is called {text}; there are {}",
            words::list(picture.nodes.iter().map(shown))
        )),
        _ => Err(format!(
            "--from: {text} may be {}; give an id",
            words::list(nodes.into_iter().map(shown))
        )),
    }
}

impl<'a> Answer<'a> {
    fn of(picture: &'a Picture, name: &str, from: Option<&Node>) -> Self {
        let all = Kind::ALL.into_iter().flat_map(|kind| picture.subjects(kind));
        let subjects: Vec<_> = all.filter(|subject| subject.is_called(name)).collect();
        let nodes = picture.nodes.iter().filter(|node| subjects.is_empty() && node.is_called(name));
        let nodes: Vec<_> = nodes.collect();
        let asked = |peer: &PeerId| from.is_none_or(|from| from.id == *peer);
        let parts = || subjects.iter().flat_map(|subject| &subject.parts);
        let mut concerned: BTreeSet<_> = parts().map(|part| part.id).collect();
        concerned.extend(nodes.iter().map(|node| node.id));
        concerned.extend(picture.nodes.iter().filter(|it| offers(&it.entry, name)).map(|it| it.id));
        let parts: Vec<_> = parts().filter(|part| asked(&part.id)).collect();
        let works =
            parts.iter().any(|part| part.works()) || nodes.iter().any(|it| it.state == State::Up);
        let troubles = picture.troubles.iter().filter(|trouble| {
            let touches = trouble.nodes.iter().any(|peer| concerned.contains(peer));
            // Where nothing works, any node that is kept out may be the missing end.
            let belongs = match trouble.subject {
                Some(_) if nodes.is_empty() => subjects.iter().any(|subject| subject.has(trouble)),
                Some(_) => touches,
                None => touches || !works,
            };
            let of_one_node = trouble.subject.is_none() && trouble.nodes.len() == 1;
            belongs && (trouble.nodes.iter().any(asked) || of_one_node && !works)
        });
        let troubles: Vec<_> = troubles.collect();
        let name = &words::clean(name);
        let (verdict, summary) = match (works, words::count(troubles.len(), "problem")) {
            (true, _) if troubles.is_empty() => (Verdict::Works, format!("`{name}` works.")),
            (true, count) => (Verdict::Trouble, format!("`{name}` has {count}.")),
            _ if parts.is_empty() => absent(picture, name, from.or_else(|| nodes.first().copied())),
            _ if troubles.is_empty() => (Verdict::Trouble, idle(name, &subjects, &parts)),
            _ => (Verdict::Trouble, format!("`{name}` does not work.")),
        };
        Self { verdict, summary, troubles, subjects, nodes }
    }

    fn describe(&self, picture: &Picture, from: Option<PeerId>) -> Vec<String> {
        let mut paragraphs = vec![vec![self.summary.clone()]];
        paragraphs.extend(self.troubles.iter().map(|trouble| trouble.describe().to_vec()));
        paragraphs.extend(self.subjects.iter().map(|subject| subject.describe(from)));
        paragraphs.extend(self.nodes.iter().map(|node| node.describe(&picture.nodes)));
        paragraphs.join(&String::new())
    }
}

/// Says why nothing flows though nothing is in the way.
fn idle(name: &str, subjects: &[&Subject], parts: &[&Part]) -> String {
    let why = match subjects.first() {
        Some(Subject { kind: Kind::Stream, providers: 0, .. }) => "nobody produces it",
        Some(Subject { kind: Kind::Stream, users: 0, .. }) => "nobody consumes it",
        Some(Subject { kind: Kind::Function, providers: 0, .. }) => "nobody serves it",
        _ if parts.iter().any(|part| part.member.is_some()) => "the group is not online yet",
        _ => "no other node is connected for it",
    };
    format!("`{name}` does not work: {why}.")
}

/// Says why no report has the name: nobody has it, or those who may have it tell nothing.
fn absent(picture: &Picture, name: &str, only: Option<&Node>) -> (Verdict, String) {
    const ALLOW: &str = "Enable it with `with_inspection` or MOSAIK_INSPECTION=anybody.";
    let hidden = |node: &&Node| node.state.is_present() && node.state != State::Up;
    let mute: Vec<_> = picture.nodes.iter().filter(hidden).collect();
    let offering: Vec<_> =
        mute.iter().filter(|it| offers(&it.entry, name)).map(|it| &it.name).collect();
    match only {
        _ if picture.nodes.is_empty() => (Verdict::Unknown, "No node lets this guest in.".into()),
        Some(node) if node.state == State::Up => (
            Verdict::Trouble,
            format!("{} has no stream, function, group or collection `{name}`.", node.name),
        ),
        Some(node) if !node.state.is_present() => {
            (Verdict::Trouble, format!("{} does not answer.", node.name))
        }
        Some(node) => (
            Verdict::Unknown,
            format!(
                "No report from {}: inspection is disabled for this client. {ALLOW}",
                node.name
            ),
        ),
        None if !offering.is_empty() => {
            let nodes = words::list(offering);
            (
                Verdict::Unknown,
                format!(
                    "`{name}` is offered by {nodes}, where inspection is disabled for this client. {ALLOW}"
                ),
            )
        }
        None if !mute.is_empty() => {
            let nodes = words::list(mute.iter().map(|node| &node.name));
            let why = format!("inspection is disabled for this client on {nodes}");
            (Verdict::Unknown, format!("No report mentions `{name}`, but {why}. {ALLOW}"))
        }
        None => {
            let nodes = words::count(picture.nodes.len(), "node");
            let mut text =
                format!("Nobody has `{name}` among {nodes} of {}.", words::list(&picture.networks));
            let names = Kind::ALL.into_iter().flat_map(|kind| picture.subjects(kind));
            let names: BTreeSet<_> = names.map(|subject| &subject.name).collect();
            if !names.is_empty() {
                text = format!("{text} What they have: {}.", words::list(names));
            }
            (Verdict::Trouble, text)
        }
    }
}

/// True if a node's public entry lists something of this name.
fn offers(entry: &PeerEntry, name: &str) -> bool {
    let id = Digest::from(name);
    entry.produces(&id)
        || entry.serves(&id)
        || entry.has_group_of(&GroupKey::from_secret(name).trace())
        || entry.stream_types().any(|(_, mark)| mark.is_named(name))
}
