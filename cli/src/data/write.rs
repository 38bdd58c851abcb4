//! `mosaik put`, `del`, `clear`, `touch`, `push`, `pub`, `call` and `request`.

use std::io::{self, BufRead as _, IsTerminal as _};

use clap::Args;
use mosaik::json::{
    Kind,
    internal::{Class, Verb},
};

use super::{
    arguments::{self, Arguments, STDIN, has_signed_exponent},
    import::{Format, Import},
    print, read,
    session::{Nodes, Target, Writer},
    waiting,
};
use crate::{
    connect::Stay,
    input::DurationArg,
    process::{Failure, Fallible, PROBLEM},
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(crate) struct Put {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON; a cell takes only a value [default: import standard input]
    #[arg(allow_negative_numbers = true, allow_hyphen_values = has_signed_exponent())]
    key: Option<String>,
    /// The value as JSON; a set takes only a key [default: standard input]
    #[arg(allow_negative_numbers = true, allow_hyphen_values = has_signed_exponent())]
    #[arg(value_parser = arguments::json_or_stdin)]
    value: Option<String>,
    /// Remove the entry after this time
    #[arg(long, value_name = "DURATION")]
    ttl: Option<DurationArg>,
    /// The priority in a priority queue
    #[arg(long, value_name = "JSON", allow_hyphen_values = true, value_parser = arguments::json)]
    priority: Option<String>,
    /// Only if there is no value yet
    #[arg(long, conflicts_with = "Condition", restriction = Empty::Refused)]
    if_absent: bool,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct Del {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON; none for a cell
    #[arg(allow_negative_numbers = true)]
    key: Option<String>,
    /// Remove the keys that start with KEY, up to 100000
    #[arg(long, requires = "key", conflicts_with = "Condition")]
    prefix: bool,
    /// Remove at most this many of them
    #[arg(long, value_name = "COUNT", requires = "prefix", restriction = Empty::Refused)]
    limit: Option<u64>,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct Clear {
    /// A name that `mosaik ls` lists
    name: String,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct Touch {
    /// A name that `mosaik ls` lists
    name: String,
    /// The key, as text or as JSON
    #[arg(allow_negative_numbers = true)]
    key: String,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
#[group(multiple = false)]
struct Condition {
    /// Only if this is the current value
    #[arg(long = "if", value_name = "JSON", allow_hyphen_values = true)]
    #[arg(value_parser = arguments::json, restriction = Empty::Refused)]
    if_value: Option<String>,
    /// Only if the entry has this version
    #[arg(long, value_name = "VERSION", restriction = Empty::Refused)]
    if_version: Option<u64>,
}

#[derive(Args)]
pub(crate) struct Push {
    /// A name that `mosaik ls` lists
    name: String,
    /// The value as JSON [default: every value on standard input]
    #[arg(allow_negative_numbers = true, allow_hyphen_values = has_signed_exponent())]
    #[arg(value_parser = arguments::json_or_stdin)]
    value: Option<String>,
    /// Deliver a job after this time
    #[arg(long, value_name = "DURATION")]
    delay: Option<DurationArg>,
    /// Deliver the jobs with this key one at a time, in order
    #[arg(long, value_name = "TEXT")]
    order_key: Option<String>,
    /// An idempotency key: a repeated push adds no second job
    #[arg(long, value_name = "TEXT", requires = "value")]
    once: Option<String>,
    /// Remove the job that has the key of --once, and add this one in its place
    #[arg(long, requires = "once")]
    replace: bool,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct Pub {
    /// A name that `mosaik ls` lists
    name: String,
    /// The value as JSON [default: every value on standard input]
    #[arg(allow_negative_numbers = true, allow_hyphen_values = has_signed_exponent())]
    #[arg(value_parser = arguments::json_or_stdin)]
    value: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Call {
    /// A name that `mosaik ls` lists
    name: String,
    /// The argument as JSON, or - for standard input [default: null]
    #[arg(allow_negative_numbers = true, allow_hyphen_values = has_signed_exponent())]
    #[arg(value_parser = arguments::json_or_stdin)]
    value: Option<String>,
    /// An idempotency key: a repeated call returns the first result
    #[arg(long, value_name = "TEXT")]
    once: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
}

#[derive(Args)]
pub(crate) struct Request {
    /// A name that `mosaik ls` lists
    name: String,
    /// One of its operations, such as add, take or confirm
    operation: String,
    /// The arguments as a JSON object, or - for standard input
    #[arg(value_name = "JSON", default_value = "{}", value_parser = arguments::json_or_stdin)]
    arguments: String,
    #[command(flatten)]
    writer: Writer,
}

impl Put {
    pub(super) fn run(&self) -> Fallible<()> {
        let key = self.key.as_deref().filter(|key| *key != STDIN || self.value.is_some());
        let target = self.writer.writing(self.target(key)?);
        let verb = target.choose(&[Verb::Put, Verb::Append, Verb::Add])?;
        let arguments = self
            .condition
            .arguments()
            .flag("if_absent", self.if_absent)
            .millis("ttl_ms", self.ttl)
            .json("priority", self.priority.as_ref());
        if target.kind == Kind::Log {
            return match key {
                Some(key) => {
                    let text = "a log has no keys; add a value with `mosaik push`";
                    Err(arguments::with_file_hint(text.into(), key).into())
                }
                None => Import::new(&target, verb, Format::LogEntries, arguments).run(),
            };
        }
        if !target.has(Verb::List) {
            return self.put_single_value(&target, verb, arguments);
        }
        let Some(key) = key else {
            return Import::new(&target, verb, Format::Entries, arguments).run();
        };
        let value = match (target.kind, &self.value) {
            (Kind::Set | Kind::EventualSet, value) => value.clone(),
            (_, Some(value)) => Some(arguments::value(value)?),
            (_, None) => Some(arguments::value_of_key(key)?),
        };
        write(&target, verb, &arguments.string("key_text", Some(key)).json("value", value))
    }

    fn target(&self, key: Option<&str>) -> Fallible<Target<'_>> {
        if key.is_some() && self.value.is_none() {
            // Only the kind tells whether a value follows on standard input.
            let target = self.writer.nodes.find(&self.name, Verb::Put, Stay::Brief)?;
            let is_set = matches!(target.kind, Kind::Set | Kind::EventualSet);
            let is_map = target.has(Verb::List) && target.has(Verb::Put) && !is_set;
            if !is_map || !may_share_key_with_input(&self.writer.nodes) {
                return Ok(target);
            }
        }
        find_for_value(
            &self.writer.nodes,
            &self.name,
            Verb::Put,
            self.value.as_deref().unwrap_or(STDIN),
        )
    }

    /// Writes to a cell or counter, whose value is in the position of the key.
    fn put_single_value(
        &self,
        target: &Target<'_>,
        verb: Verb,
        arguments: Arguments,
    ) -> Fallible<()> {
        let Target { name, kind, .. } = target;
        if self.value.is_some() {
            return Err(
                format!("`{name}` is of the kind {kind}, which takes a value and no key").into()
            );
        }
        let value = arguments::json_or_stdin(self.key.as_deref().unwrap_or(STDIN))?;
        let value = arguments::value(&value)?;
        // A counter cannot be set, but adding to an unused one imports it.
        if verb == Verb::Add && print::value_of(&target.request(Verb::Get, "{}")?)? != "0" {
            let text = format!(
                "the counter is not 0, so it cannot be set; nothing changed. Add to it with \
                 `mosaik request {name} add '{{\"value\":1}}'`"
            );
            return Err(Failure::new(PROBLEM, text).into());
        }
        write(target, verb, &arguments.json("value", Some(value)))
    }
}

impl Del {
    pub(super) fn run(&self) -> Fallible<()> {
        let verb = if self.prefix { Verb::DelPrefix } else { Verb::Del };
        let target = self.writer.find(&self.name, verb, Stay::Brief)?;
        let arguments = self.condition.arguments().keys(self.key.as_deref(), self.prefix);
        let verb = target.choose(&[verb])?;
        write(&target, verb, &arguments.json("limit", self.limit))
    }
}

impl Clear {
    pub(super) fn run(&self) -> Fallible<()> {
        let mut target = self.writer.find(&self.name, Verb::Clear, Stay::Brief)?;
        target.session.client = target.session.patient_client();
        let (verb, arguments) = match target.kind {
            Kind::Cell | Kind::EventualCell => (Verb::Del, Arguments::default()),
            Kind::Queue => (Verb::Purge, Arguments::default().string("state", Some("all"))),
            _ => (target.choose(&[Verb::Clear])?, Arguments::default()),
        };
        write(&target, verb, &arguments)
    }
}

impl Touch {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = self.writer.find(&self.name, Verb::Touch, Stay::Brief)?;
        let arguments = self.condition.arguments().string("key_text", Some(&self.key));
        write(&target, target.choose(&[Verb::Touch])?, &arguments)
    }
}

impl Condition {
    fn arguments(&self) -> Arguments {
        Arguments::default().json("if", self.if_value.as_ref()).json("if_version", self.if_version)
    }
}

impl Push {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = find_for_value(
            &self.writer.nodes,
            &self.name,
            Verb::Push,
            self.value.as_deref().unwrap_or(STDIN),
        )?;
        let target = self.writer.writing(target);
        let arguments = Arguments::default()
            .millis("delay_ms", self.delay)
            .string("order_key", self.order_key.as_deref())
            .string("once", self.once.as_deref());
        let verbs: &[_] = if self.replace { &[Verb::Replace] } else { &[Verb::Push, Verb::Append] };
        write_values(&target, target.choose(verbs)?, arguments, self.value.as_deref())
    }
}

impl Pub {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = find_for_value(
            &self.nodes,
            &self.name,
            Verb::Pub,
            self.value.as_deref().unwrap_or(STDIN),
        )?;
        write_values(
            &target,
            target.choose(&[Verb::Pub])?,
            Arguments::default(),
            self.value.as_deref(),
        )
    }
}

impl Call {
    pub(super) fn run(&self) -> Fallible<()> {
        let mut target = find_for_value(
            &self.nodes,
            &self.name,
            Verb::Call,
            self.value.as_deref().unwrap_or_default(),
        )?;
        target.session.client = target.session.patient_client();
        let verb = target.choose(&[Verb::Call])?;
        let arguments = Arguments::default()
            .json("value", self.value.as_deref().map(arguments::value).transpose()?)
            .string("once", self.once.as_deref());
        let response = target.request(verb, &arguments.to_string())?;
        print::result(print::value_of(&response).unwrap_or(&response));
        Ok(())
    }
}

impl Request {
    pub(super) fn run(&self) -> Fallible<()> {
        let arguments = arguments::value(&self.arguments)?;
        let follows = serde_json::from_str::<serde_json::Value>(&arguments)
            .is_ok_and(|arguments| arguments["follow"] == true);
        let verb = self.operation.parse::<Verb>().ok();
        let is_endless =
            verb.is_some_and(|verb| verb.class() == Class::Follow || verb.streams() && follows);
        let mut target = self.writer.find(
            &self.name,
            verb.unwrap_or(Verb::Get),
            if is_endless { Stay::Long } else { Stay::Brief },
        )?;
        let verb = verb.filter(|verb| target.has(*verb));
        let verb = verb.ok_or_else(|| target.lacks(&self.operation))?;
        if is_endless {
            return read::follow(&target, verb, &arguments);
        }
        if matches!(verb.class(), Class::Lock | Class::Take) {
            return waiting::request(&target, verb, &arguments);
        }
        if verb.class() == Class::Call {
            target.session.client = target.session.patient_client();
        }
        if !verb.writes() {
            return read::print_response(&target, verb, &arguments);
        }
        print::result(&target.request(verb, &arguments)?);
        Ok(())
    }
}

/// Finds the name to which `value` is written. If that is [`STDIN`], the command that produces it may
/// need the same key, as in `mosaik get a | mosaik put b`, so the key stays free until input arrives.
fn find_for_value<'a>(
    nodes: &Nodes,
    name: &'a str,
    verb: Verb,
    value: &str,
) -> Fallible<Target<'a>> {
    if value == STDIN && may_share_key_with_input(nodes) {
        // The input stays in the buffer, and an error is reported when it is read.
        _ = io::stdin().lock().fill_buf();
    }
    nodes.find(name, verb, Stay::Brief)
}

fn may_share_key_with_input(nodes: &Nodes) -> bool {
    let is_pipe = || !io::stdin().is_terminal() && print::regular_file(io::stdin()).is_none();
    nodes.options.has_key() && is_pipe()
}

/// Writes the value of the command line, or else all values of standard input.
fn write_values(
    target: &Target<'_>,
    verb: Verb,
    arguments: Arguments,
    value: Option<&str>,
) -> Fallible<()> {
    match value.filter(|value| *value != STDIN) {
        Some(value) => write(target, verb, &arguments.json("value", Some(value))),
        None => Import::new(target, verb, Format::Values, arguments).run(),
    }
}

fn write(target: &Target<'_>, verb: Verb, arguments: &Arguments) -> Fallible<()> {
    print::result(&target.request(verb, &arguments.to_string())?);
    Ok(())
}
