//! `mosaik ls`, `get`, `ttl`, `watch` and `tail`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use clap::Args;
use mosaik::{
    futures::{FutureExt as _, StreamExt as _},
    json::{Description, ErrorKind, Kind, Lines, internal::Verb},
};

use super::{
    arguments::{self, Arguments},
    print::{self, Progress},
    session::{Nodes, Session, Target},
};
use crate::{
    connect::Stay,
    format,
    process::{self, Failure, Fallible, PROBLEM},
};

/// The number of bytes that are collected for one write, if more lines are ready.
const WRITE_BYTES: usize = 64 << 10;

#[derive(Args)]
pub(crate) struct Ls {
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Get {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON [default: everything; of a queue, its statistics]
    #[arg(allow_negative_numbers = true)]
    key: Option<String>,
    /// Print the entries whose keys start with KEY; of a tuple, with the elements of an array
    #[arg(long, requires = "key")]
    prefix: bool,
    /// Print the entry's version too, for --if-version
    #[arg(long, requires = "key", conflicts_with = "prefix")]
    with_version: bool,
    /// Start at this key
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    from: Option<String>,
    /// End before this key
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    to: Option<String>,
    /// Print the same entries from the highest key down
    #[arg(long)]
    reverse: bool,
    /// Print at most this many entries
    #[arg(long, value_name = "COUNT")]
    limit: Option<u64>,
    /// Read the serving node's replica without a quorum; it may be out of date
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Ttl {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON
    #[arg(allow_negative_numbers = true)]
    key: String,
    /// Read the serving node's replica without a quorum; it may be out of date
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Watch {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON [default: everything]
    #[arg(allow_negative_numbers = true)]
    key: Option<String>,
    /// Watch the keys that start with KEY; of a tuple, with the elements of an array
    #[arg(long, requires = "key")]
    prefix: bool,
    /// Start after this version, or after this offset of a log
    #[arg(long, value_name = "VERSION")]
    since: Option<u64>,
    /// Start with the whole content
    #[arg(long, conflicts_with = "since")]
    reset: bool,
    /// Follow the serving node's replica even without a quorum
    #[arg(long)]
    stale: bool,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Tail {
    /// A name that `mosaik ls` lists
    name: String,
    #[command(flatten)]
    nodes: Nodes,
}

impl Ls {
    pub(super) fn run(&self) -> Fallible<()> {
        let listed = self.nodes.connect(Stay::Brief)?.list()?;
        if listed.is_empty() {
            errln!("No service permits this client to use a name; see --key and --ticket");
        }
        for description in &listed {
            print::line(&serde_json::to_string(description)?)?;
        }
        Ok(())
    }
}

impl Get {
    pub(super) fn run(&self) -> Fallible<()> {
        let lists =
            self.from.is_some() || self.to.is_some() || self.reverse || self.limit.is_some();
        if self.key.is_some() && !self.prefix && lists {
            let options = "--to, --reverse, --from and --limit";
            return Err(
                format!("{options} cannot be used with a key, unless it is a --prefix").into()
            );
        }
        let target = self.nodes.find(&self.name, Verb::Get, Stay::Brief)?;
        let keys = keys(&target, self.key.as_deref(), self.prefix)?;
        let arguments = |with_version| {
            keys.clone()
                .string("from_text", self.from.as_deref())
                .string("to_text", self.to.as_deref())
                .flag("reverse", self.reverse)
                .json("limit", self.limit)
                .flag("stale", self.stale)
                .flag("with_version", with_version)
                .to_string()
        };
        let verbs: &[_] = match self.key {
            Some(_) if self.prefix => &[Verb::List],
            Some(_) => &[Verb::Get],
            None if target.has(Verb::List) => &[Verb::List],
            None => &[Verb::Get, Verb::Read, Verb::Stats],
        };
        let verb = target.choose(verbs)?;
        if verb.streams() {
            return print_response(&target, verb, &arguments(false));
        }
        let with_version = self.with_version && target.kind == Kind::Map;
        let response = target.request(verb, &arguments(with_version))?;
        let prints_value = verb == Verb::Get && !self.with_version;
        Ok(print::line(if prints_value { print::value_of(&response)? } else { &response })?)
    }
}

impl Ttl {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = self.nodes.find(&self.name, Verb::Ttl, Stay::Brief)?;
        let arguments =
            Arguments::default().string("key_text", Some(&self.key)).flag("stale", self.stale);
        Ok(print::line(&target.request(target.choose(&[Verb::Ttl])?, &arguments.to_string())?)?)
    }
}

impl Watch {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = self.nodes.find(&self.name, Verb::Watch, Stay::Long)?;
        let verb = target.choose(&[Verb::Watch, Verb::Read])?;
        let arguments = keys(&target, self.key.as_deref(), self.prefix)?.flag("stale", self.stale);
        let arguments = match target.kind {
            Kind::Log => arguments.json("after", self.since).flag("follow", true),
            _ => arguments.json("since", self.since).flag("reset", self.reset),
        };
        follow(&target, verb, &arguments.to_string())
    }
}

impl Tail {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = self.nodes.find(&self.name, Verb::Tail, Stay::Long)?;
        let arguments = Arguments::default().flag("follow", target.kind == Kind::Log);
        follow(&target, target.choose(&[Verb::Tail, Verb::Read])?, &arguments.to_string())
    }
}

/// Returns true if the keys of a map or a set are tuples, whose prefix is an array.
pub(crate) fn has_tuple_keys(name: &Description) -> bool {
    name.rust_type.split_once('<').is_some_and(|(_, key)| key.starts_with('('))
}

/// Returns the argument for a key or a prefix.
fn keys(target: &Target<'_>, key: Option<&str>, is_prefix: bool) -> Fallible<Arguments> {
    // The prefix of a string can look like an array too.
    let array = key.filter(|key| is_prefix && key.trim_start().starts_with('['));
    if let Some(array) = array
        && target.session.list()?.iter().any(|it| it.name == target.name && has_tuple_keys(it))
    {
        let array = arguments::json(array).map_err(|why| format!("invalid prefix: {why}"))?;
        return Ok(Arguments::default().json("prefix", Some(array)));
    }
    Ok(Arguments::default().keys(key, is_prefix))
}

/// Prints all lines of a response. Fails unless they are complete.
pub(super) fn print_response(target: &Target<'_>, verb: Verb, arguments: &str) -> Fallible<()> {
    let session = &target.session;
    let lines =
        session.runtime.block_on(session.client.request(target.name, verb.name(), arguments));
    let lines = lines.map_err(|error| target.explain(verb, &error))?;
    // Progress would be mixed with the lines on a terminal, also behind a pipe, and in a shared file.
    let is_export = verb.streams() && print::is_saved_alone();
    let count = print_lines(session, lines, is_export.then(|| Progress::new("Exported")))?;
    if is_export {
        errln!("Exported {} from {}", format::count(count, "value"), target.name);
    }
    Ok(())
}

/// Prints the lines of an endless response until a signal arrives or the output is closed.
pub(super) fn follow(target: &Target<'_>, verb: Verb, arguments: &str) -> Fallible<()> {
    let session = &target.session;
    let signal = session.runtime.block_on(async { process::interruption() })?;
    let network = session.guest.network.clone();
    let is_stopping = Arc::new(AtomicBool::new(false));
    let stopping = Arc::clone(&is_stopping);
    // The main thread may be blocked in a write, so this task ends the process.
    session.runtime.spawn(async move {
        tokio::select! {
            () = signal => (),
            () = print::closed() => (),
        }
        stopping.store(true, Ordering::SeqCst);
        network.shutdown_within(Duration::ZERO).await;
        process::end_if_signalled();
        std::process::exit(0);
    });
    let client = session.patient_client();
    let printed =
        match session.runtime.block_on(client.request(target.name, verb.name(), arguments)) {
            Ok(lines) => {
                errln!("Following {}", target.name);
                print_lines(session, lines, None).map(drop)
            }
            Err(error) => Err(target.explain(verb, &error).into()),
        };
    if is_stopping.load(Ordering::SeqCst) { Ok(()) } else { printed }
}

/// Returns the number of lines.
fn print_lines(
    session: &Session,
    mut lines: Lines,
    mut progress: Option<Progress>,
) -> Fallible<usize> {
    let mut count = 0;
    let mut unconvertible = 0;
    let mut out = print::Buffer::default();
    let ended = session.runtime.block_on(async {
        loop {
            let line = match lines.next().now_or_never() {
                Some(line) => line,
                None => {
                    out.flush()?;
                    lines.next().await
                }
            };
            match line {
                Some(Ok(line)) => out.push(&line),
                Some(Err(error)) if error.kind() == ErrorKind::Unconvertible => {
                    unconvertible += 1;
                    out.push(&error.to_json());
                }
                Some(Err(error)) => return out.flush().map(|()| Some(error)),
                None => return out.flush().map(|()| None),
            }
            count += 1;
            if out.len() >= WRITE_BYTES {
                out.flush()?;
                if let Some(progress) = &mut progress {
                    progress.show(count);
                }
            }
        }
    })?;
    if let Some(error) = ended {
        let Failure { code, message } = session.explain(&error);
        let text =
            format!("the output is cut short after {}: {message}", format::count(count, "line"));
        return Err(Failure::new(code, text).into());
    }
    if unconvertible > 0 {
        let count = format::count(unconvertible, "line");
        let text = format!("the output has an \"error\" instead of a value in {count}");
        return Err(Failure::new(PROBLEM, text).into());
    }
    Ok(count)
}
