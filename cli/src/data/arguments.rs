//! Builds the arguments of a request from the command line.

use std::{
    env,
    fmt::{self, Display},
    io::{self, IsTerminal as _, Read},
};

use super::values::{Next, Values};
use crate::input::DurationArg;

/// The value that stands for standard input.
pub(super) const STDIN: &str = "-";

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
            false => "values are JSON, so a string needs double quotes: '\"text\"'".to_owned(),
        }
    })
}

/// Parses a JSON value or [`STDIN`] on the command line.
pub(super) fn json_or_stdin(text: &str) -> Result<String, String> {
    if text == STDIN { Ok(text.into()) } else { json(text) }
}

/// Returns the value of [`json_or_stdin`], which may have to be read from standard input.
pub(super) fn value(given: &str) -> Result<String, String> {
    if given != STDIN {
        return Ok(given.into());
    }
    only_value(stdin()).map_err(|error| format!("standard input: {error}; nothing changed"))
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
