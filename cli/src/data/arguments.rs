//! Builds the arguments of a request from the command line.

use std::{
    env,
    fmt::{self, Display},
    io::{self, IsTerminal as _, Read},
    path::Path,
};

use super::values::{Next, Values};
use crate::{format, input::DurationArg};

/// The value that stands for standard input.
pub(super) const STDIN: &str = "-";
const NEEDS_QUOTES: &str = "values are JSON, so a string needs double quotes: '\"text\"'";

/// A JSON object under construction. A field without a value is left out.
#[derive(Clone, Default)]
pub(super) struct Arguments(Vec<String>);

impl Arguments {
    /// Adds a number, or a JSON text that has been checked.
    pub(super) fn json(mut self, name: &str, json: Option<impl Display>) -> Self {
        self.0.extend(json.map(|json| format!("\"{name}\":{json}")));
        self
    }

    pub(super) fn string(self, name: &str, text: Option<&str>) -> Self {
        self.json(name, text.map(serde_json::Value::from))
    }

    /// Adds a key, or a prefix of keys.
    pub(super) fn keys(self, key: Option<&str>, is_prefix: bool) -> Self {
        self.string(if is_prefix { "prefix" } else { "key_text" }, key)
    }

    pub(super) fn flag(self, name: &str, is_set: bool) -> Self {
        self.json(name, is_set.then_some(true))
    }

    pub(super) fn millis(self, name: &str, time: Option<DurationArg>) -> Self {
        self.json(name, time.map(|time| time.0.as_nanos().div_ceil(1_000_000)))
    }
}

impl Display for Arguments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{}}}", self.0.join(","))
    }
}

/// Returns true if the command line has a number such as `-1e-5`, which clap takes for an option.
/// Always allowing a hyphen would turn a mistyped option into a key.
pub(super) fn has_signed_exponent() -> bool {
    let mut words = env::args_os().filter_map(|word| word.into_string().ok());
    words.any(|word| {
        let digits = word.strip_prefix('-').unwrap_or_default();
        digits.contains(['-', '+']) && word.parse::<f64>().is_ok()
    })
}

/// Parses a JSON value on the command line.
pub(super) fn json(text: &str) -> Result<String, String> {
    only_value(io::Cursor::new(text.to_owned())).map_err(|error| {
        let error = error.trim_start_matches("line 1: ");
        match text.trim_start().starts_with(['{', '[', '"']) {
            true => error.to_owned(),
            false => NEEDS_QUOTES.into(),
        }
    })
}

/// Parses a JSON value or [`STDIN`] on the command line.
pub(super) fn json_or_stdin(text: &str) -> Result<String, String> {
    if text == STDIN {
        return Ok(text.into());
    }
    json(text).map_err(|error| with_file_hint(error, text))
}

/// Returns the value of [`json_or_stdin`], which may have to be read from standard input.
pub(super) fn value(given: &str) -> Result<String, String> {
    if given != STDIN {
        return Ok(given.into());
    }
    only_value(stdin()).map_err(|error| format!("standard input: {error}; nothing changed"))
}

/// Reads the value for a key from standard input. The key may have been meant as a file to import.
pub(super) fn value_of_key(key: &str) -> Result<String, String> {
    if let Some(hint) = file_hint(key).filter(|_| io::stdin().is_terminal()) {
        errln!("note: this writes the key {key:?}. {hint}");
    }
    value(STDIN).map_err(|error| with_file_hint(error, key))
}

/// Adds to an error how to read a file, if the argument that has caused it names one.
pub(super) fn with_file_hint(error: String, argument: &str) -> String {
    file_hint(argument).into_iter().fold(error, |error, hint| format!("{error}. {hint}"))
}

fn file_hint(argument: &str) -> Option<String> {
    let hint = || format!("To read that file, pass `- < {}` instead", format::printable(argument));
    Path::new(argument).is_file().then(hint)
}

/// Returns standard input, and tells a user at a terminal why the command waits.
pub(super) fn stdin() -> io::Stdin {
    if io::stdin().is_terminal() {
        errln!("Reading JSON from standard input; end it with Ctrl-D");
    }
    io::stdin()
}

fn only_value(input: impl Read + Send + 'static) -> Result<String, String> {
    let mut values = Values::new(input);
    let Next::Value(first) = values.next(None)? else {
        return Err("expected a JSON value, but the input is empty".into());
    };
    match values.next(None)? {
        Next::Value(next) => Err(format!("line {}: expected only one JSON value", next.line)),
        _ => Ok(first.text),
    }
}
