//! Writes the values of standard input in batches, in order.
//!
//! Each batch is one request, which moves to another node where that is safe (JSON-37). A regular file is checked completely before the first write, so a bad
//! line changes nothing. A pipe can be read only once and may never end, so a bad line stops the
//! import after the earlier batches. So does a signal.

use std::{
    io::{self, Read, Seek as _, SeekFrom},
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use mosaik::json::{self, Client, internal::Verb};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;

use super::{
    arguments::{self, Arguments},
    interruption::Interruption,
    print::{self, Progress},
    session::Target,
    values::{Next, Value, Values},
};
use crate::{
    format,
    process::{FAILED, Failure, Fallible, NO_ANSWER, PROBLEM, UNKNOWN_OUTCOME},
};

/// The size limit for a batch of several values.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum number of values in a batch.
const BATCH_VALUES: usize = 4_096;
/// How long a batch waits for more input.
const LINGER: Duration = Duration::from_millis(20);
const INTERRUPTED: &str = "the import was interrupted by a signal";

/// What each input value is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// A line of `list`.
    Entries,
    /// A line of `read`.
    LogEntries,
    /// A job, event or item.
    Values,
}

pub(super) struct Import<'a> {
    target: &'a Target<'a>,
    client: Client,
    verb: Verb,
    format: Format,
    arguments: Arguments,
}

/// One reading of the input.
struct Pass<'a> {
    interruption: &'a Interruption,
    /// Writes the batches. A dry run has none.
    writer: Option<json::internal::Import>,
    batch: Vec<Value>,
    batch_bytes: usize,
    /// The number of values in earlier batches.
    count: usize,
    /// The line on which the last of these ends.
    last_line: u64,
    /// True once two values were on one line, so that a batch may end inside a line.
    shares_lines: bool,
    progress: Progress,
}

impl<'a> Import<'a> {
    pub(super) fn new(
        target: &'a Target<'a>,
        verb: Verb,
        format: Format,
        arguments: Arguments,
    ) -> Self {
        Self { target, client: target.session.patient_client(), verb, format, arguments }
    }

    pub(super) fn run(&self) -> Fallible<()> {
        let interruption = Interruption::catch(&self.target.session.runtime)?;
        let mut progress = Progress::new("Wrote");
        if let Some(mut file) = print::regular_file(io::stdin()) {
            let start = file.stream_position()?;
            let checking = Progress::new("Checked").of_file(file.try_clone()?);
            let total = self.read(file.try_clone()?, &interruption, checking, true)?;
            progress = Progress::new("Wrote").of_values(total);
            file.seek(SeekFrom::Start(start))?;
        }
        let count = self.read(arguments::stdin(), &interruption, progress, false)?;
        errln!("Wrote {} to {}", format::count(count, "value"), self.target.name);
        print::result(&format!("{{\"count\":{count}}}"));
        Ok(())
    }

    /// Sends all of the input, and returns the number of values.
    fn read(
        &self,
        input: impl Read + Send + 'static,
        interruption: &Interruption,
        progress: Progress,
        is_dry_run: bool,
    ) -> Result<usize, Failure> {
        let mut values = Values::new(input);
        let wake = values.waker();
        self.target.session.runtime.spawn(interruption.arrival().map(|()| wake()));
        let mut pass = Pass {
            interruption,
            writer: (!is_dry_run).then(|| self.client.import(self.target.name, self.verb.name())),
            batch: Vec::new(),
            batch_bytes: 0,
            count: 0,
            last_line: 0,
            shares_lines: false,
            progress,
        };
        match self.send_all(&mut values, &mut pass) {
            Ok(()) => Ok(pass.count),
            Err(failure) => Err(pass.with_outcome(failure)),
        }
    }

    fn send_all(&self, values: &mut Values, pass: &mut Pass<'_>) -> Result<(), Failure> {
        let invalid = |message| Failure::new(FAILED, message);
        let mut deadline = None;
        loop {
            self.check_interruption(pass)?;
            let next = values.next(deadline);
            // The signal may also have cut the input short.
            self.check_interruption(pass)?;
            match next.map_err(invalid)? {
                Next::Value(value) => {
                    let previous = pass.batch.last().map_or(pass.last_line, |it| it.last_line);
                    pass.shares_lines |= value.line == previous;
                    let Some(value) = self.format.element(value).map_err(invalid)? else {
                        continue;
                    };
                    if pass.batch.len() == BATCH_VALUES
                        || pass.batch_bytes + value.text.len() > BATCH_BYTES
                    {
                        self.send(pass)?;
                        pass.progress.show(pass.count);
                    }
                    if pass.batch.is_empty() {
                        deadline = Some(Instant::now() + LINGER);
                    }
                    pass.batch_bytes += value.text.len();
                    pass.batch.push(value);
                }
                Next::Idle => {
                    self.send(pass)?;
                    deadline = None;
                }
                Next::End => return self.send(pass),
            }
        }
    }

    fn check_interruption(&self, pass: &Pass<'_>) -> Result<(), Failure> {
        if !pass.interruption.has_arrived() {
            return Ok(());
        }
        self.target.session.runtime.block_on(pass.interruption.arrival());
        Err(Failure::new(PROBLEM, INTERRUPTED))
    }

    fn send(&self, pass: &mut Pass<'_>) -> Result<(), Failure> {
        let Some(last_line) = pass.batch.last().map(|value| value.last_line) else { return Ok(()) };
        let texts: Vec<_> = pass.batch.iter().map(|value| value.text.as_str()).collect();
        let arguments = self.arguments.clone().flag("dry_run", pass.writer.is_none());
        let array = format_args!("[{}]", texts.join(","));
        let arguments = arguments.json(self.format.argument(), Some(array)).to_string();
        let Self { client, target, verb, .. } = self;
        let interruption = pass.interruption;
        let request = async {
            match &mut pass.writer {
                Some(writer) => writer.write(&arguments).await,
                None => client.request_one(target.name, verb.name(), &arguments).await.map(drop),
            }
        };
        match target.session.runtime.block_on(interruption.finish(request)) {
            Some(Ok(())) => (),
            Some(Err(error)) => return Err(self.locate(&error, &pass.batch)),
            None if pass.writer.is_some() => {
                return Err(Failure::new(UNKNOWN_OUTCOME, INTERRUPTED));
            }
            None => return Err(Failure::new(PROBLEM, INTERRUPTED)),
        }
        pass.count += pass.batch.len();
        pass.last_line = last_line;
        pass.batch.clear();
        pass.batch_bytes = 0;
        Ok(())
    }

    /// Replaces the position in a batch, as in `entries[3].value`, with the line of the input.
    fn locate(&self, error: &json::Error, batch: &[Value]) -> Failure {
        let Failure { code, message } = self.target.session.explain(error);
        // That is true of this batch only.
        let message = message.replace("; nothing changed", "");
        let index = error.field().and_then(|field| {
            let (index, _) = field.strip_prefix(self.format.argument())?.split_once(']')?;
            index.strip_prefix('[')?.parse::<usize>().ok()
        });
        let position = format!("{}[{}]", self.format.argument(), index.unwrap_or(0));
        let rest = message.strip_prefix(&position).unwrap_or(&message);
        let rest = rest.trim_start_matches(['.', ':', ' ']);
        match index.or_else(|| (batch.len() == 1).then_some(0)).and_then(|index| batch.get(index)) {
            Some(value) => Failure::new(code, format!("line {}: {rest}", value.line)),
            None => Failure::new(code, message),
        }
    }
}

impl Pass<'_> {
    /// Adds to an error which values were written.
    fn with_outcome(&self, failure: Failure) -> Failure {
        let written = match self.count {
            count if count == 0 || self.writer.is_none() => None,
            count => {
                let extent = if self.shares_lines { "the last one on" } else { "through" };
                Some(format!("{}, {extent} line {}", format::count(count, "value"), self.last_line))
            }
        };
        let unknown = match (self.batch.first(), self.batch.last()) {
            (Some(first), Some(last)) if failure.code == UNKNOWN_OUTCOME => {
                Some((first.line, last.last_line))
            }
            _ => None,
        };
        let outcome = match (written, unknown) {
            (None, None) => "Nothing was written".to_owned(),
            (Some(written), None) => format!("Written: {written}. The rest was not written"),
            (written, Some((first, last))) => format!(
                "Written: {}. Unknown: lines {first} to {last}. The rest was not written. If the \
                 unknown values have arrived, continue after line {last}, and otherwise with line \
                 {first}",
                written.as_deref().unwrap_or("nothing")
            ),
        };
        let is_unchecked = self.writer.is_none() && failure.code == NO_ANSWER;
        let stage = if is_unchecked { "the input could not be checked: " } else { "" };
        let message = failure.message.trim_end_matches('.');
        Failure::new(failure.code, format!("{stage}{message}. {outcome}"))
    }
}

impl Format {
    /// The argument that holds a batch.
    const fn argument(self) -> &'static str {
        match self {
            Self::Entries => "entries",
            Self::LogEntries | Self::Values => "values",
        }
    }

    /// Returns the element of a batch for an input value, or `None` for a marker.
    fn element(self, input: Value) -> Result<Option<Value>, String> {
        let line = input.line;
        if self != Self::Values && !input.text.starts_with('{') {
            return Err(format!(
                "line {line}: expected an object, as `mosaik get` prints them; `jq -c '.[]'` splits an array"
            ));
        }
        if self != Self::LogEntries {
            return Ok(Some(input));
        }
        match serde_json::from_str::<LogLine<'_>>(&input.text) {
            Ok(LogLine { value: Some(value), .. }) => {
                Ok(Some(Value { text: value.get().into(), ..input }))
            }
            Ok(LogLine { trimmed: Some(_), .. }) => Ok(None),
            _ => Err(format!(
                "line {line}: expected the fields `offset` and `value`; `mosaik push` takes plain values"
            )),
        }
    }
}

/// A line in the export of a log.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogLine<'a> {
    #[serde(rename = "offset")]
    _offset: Option<u64>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    trimmed: Option<IgnoredAny>,
}

/// Tells `null` from a missing field.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}
