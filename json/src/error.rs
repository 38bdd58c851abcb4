//! The error of a request, and its JSON form.

use std::fmt::{self, Write as _};

use mosaik_proto::ids::PeerId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The characters of a message or a field that are kept. Both can quote the input.
const MESSAGE_CHARS: usize = 1_024;
const FIELD_CHARS: usize = 256;

/// What to do about an unknown outcome of a write without an id. A leader may have appended it, so a read
/// that does not show it proves nothing.
const ADVICE: &str = "; repeat it only if that is harmless";
/// What to do about one that no repetition under its id can resolve.
const FINAL_ADVICE: &str =
    "; its idempotency key is used up, so check the data before you send a new request";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a request failed. Nothing was changed, unless the [kind](Self::kind) says otherwise.
#[derive(Clone, Debug)]
pub struct Error(Box<Details>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Details {
    kind: ErrorKind,
    message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    key: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    /// True if a collection has refused the write for lack of memory.
    #[serde(skip)]
    is_memory_full: bool,
    /// True if a node has refused the call without seeing its request.
    #[serde(skip)]
    is_denial: bool,
    #[serde(skip)]
    refused: Option<Refused>,
}

/// Whose credentials are refused, whatever the request is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refused {
    ThisNode,
    Member,
}

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    error: T,
}

/// The kind of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ErrorKind {
    /// There is no such key, value or job.
    NotFound,
    /// A condition does not hold, or a job was delivered again.
    Conflict,
    /// The function ran, and returned the error in [`Error::value`].
    Application,
    /// The collection has reached its limit.
    Full,
    /// A stored value or a response cannot be converted. A `pop` or a `call` has taken effect.
    Unconvertible,
    /// The JSON, an argument or the operation is invalid.
    Invalid,
    /// The request or its write exceeds a limit.
    TooLarge,
    /// This node is not in the audience or lacks a right, or the name is served without such operations.
    NotPermitted,
    /// Nodes serve JSON access, but none serves this name.
    UnknownName,
    /// No node or no quorum was available in time.
    Unavailable,
    /// **The write may have been applied**, or may still be, at most once.
    #[serde(other)]
    UnknownOutcome,
}

impl Error {
    /// Creates an error. Control characters in the message are escaped.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        let message = printable(&message.to_string(), MESSAGE_CHARS);
        Self(Box::new(Details {
            kind,
            message,
            field: None,
            key: None,
            value: None,
            is_memory_full: false,
            is_denial: false,
            refused: None,
        }))
    }

    pub(crate) fn invalid(field: &str, why: impl fmt::Display) -> Self {
        let field = printable(field, FIELD_CHARS);
        let mut error = Self::new(ErrorKind::Invalid, format_args!("{field}: {why}"));
        error.0.message.push_str("; nothing changed");
        error.0.field = Some(field);
        error
    }

    pub(crate) fn unavailable(why: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Unavailable, why)
    }

    pub(crate) fn memory_full(why: impl fmt::Display) -> Self {
        let mut error = Self::unavailable(why);
        error.0.is_memory_full = true;
        error
    }

    pub(crate) fn denial(why: impl fmt::Display) -> Self {
        let mut error = Self::new(ErrorKind::NotPermitted, why);
        error.0.is_denial = true;
        error
    }

    /// Returns true for the errors of [`denial`](Self::denial).
    pub(crate) const fn is_denial(&self) -> bool {
        self.0.is_denial
    }

    pub(crate) fn shut_out(mut self) -> Self {
        self.0.refused = Some(Refused::ThisNode);
        self
    }

    pub(crate) fn rejecting_member(mut self) -> Self {
        self.0.refused = Some(Refused::Member);
        self
    }

    /// Returns true if this node rejects the ticket of the member that it would ask.
    #[doc(hidden)]
    #[must_use]
    pub const fn rejects_member(&self) -> bool {
        matches!(self.0.refused, Some(Refused::Member))
    }

    /// Returns true if this node's own credentials or options are refused, whatever the request is.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_shut_out(&self) -> bool {
        matches!(self.0.refused, Some(Refused::ThisNode))
    }

    /// Returns true if the message says which right on a name is missing, so that no advice helps more.
    pub(crate) fn names_a_right(&self) -> bool {
        self.message().contains("` needs the right to ")
    }

    /// MEM-34: adds the member to an error of [`memory_full`](Self::memory_full).
    pub(crate) fn with_full_member(mut self, member: impl FnOnce() -> Option<PeerId>) -> Self {
        if let Some(member) = self.0.is_memory_full.then(member).flatten() {
            self.0.message = format!("member {member} is full: {}", self.0.message);
        }
        self
    }

    pub(crate) fn not_found(why: impl fmt::Display) -> Self {
        Self::new(ErrorKind::NotFound, why)
    }

    /// Parses the form of [`to_json`](Self::to_json), which a peer has sent.
    pub(crate) fn from_json(text: &str) -> Self {
        match serde_json::from_str(text) {
            Ok(Envelope::<Details> { mut error }) => {
                error.message = escape(error.message, char::is_control);
                Self(Box::new(error))
            }
            Err(why) => Self::new(ErrorKind::UnknownOutcome, format_args!("bad response: {why}")),
        }
    }

    /// Returns true for the errors of [`unknown_outcome`].
    pub(crate) fn has_advice(&self) -> bool {
        self.message().ends_with(ADVICE)
    }

    /// Returns true for the errors of [`unknown_for_good`].
    pub(crate) fn is_unknown_for_good(&self) -> bool {
        self.kind() == ErrorKind::UnknownOutcome && self.message().ends_with(FINAL_ADVICE)
    }

    /// Replaces the advice of an unknown outcome, for a write that has this idempotency key.
    pub(crate) fn repeatable_with(self, key: &str, is_chosen: bool) -> Self {
        let when = if is_chosen { "" } else { " within an hour" };
        match self.message().strip_suffix(ADVICE) {
            Some(why) => Self::new(
                self.kind(),
                format_args!("{why}; repeat it{when} with the idempotency key {key}"),
            ),
            None => self,
        }
    }

    pub(crate) fn with_key(mut self, json: Option<String>) -> Self {
        self.0.key = json.and_then(|json| RawValue::from_string(json).ok());
        self
    }

    pub(crate) fn with_value(mut self, json: String) -> Self {
        self.0.value = RawValue::from_string(json).ok();
        self
    }

    /// Returns the kind of the error.
    pub const fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the description, which has no control characters.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the path of the invalid input, such as `value.items[2].cents`.
    pub fn field(&self) -> Option<&str> {
        self.0.field.as_deref()
    }

    /// Returns the JSON of the key, offset or job id of an entry that cannot be converted.
    pub fn key(&self) -> Option<&str> {
        self.0.key.as_deref().map(RawValue::get)
    }

    /// Returns the JSON of the error that a function returned.
    pub fn value(&self) -> Option<&str> {
        self.0.value.as_deref().map(RawValue::get)
    }

    /// Returns the error as one line: `{"error":{"kind":…,"message":…}}`.
    pub fn to_json(&self) -> String {
        serde_json::to_string(&Envelope { error: &self.0 }).expect("strings always serialize")
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message())
    }
}

impl std::error::Error for Error {}

pub(crate) fn unknown_outcome(why: impl fmt::Display) -> Error {
    Error::new(
        ErrorKind::UnknownOutcome,
        format_args!("the write may have been applied: {why}{ADVICE}"),
    )
}

pub(crate) fn unknown_for_good(why: &str) -> Error {
    Error::new(ErrorKind::UnknownOutcome, format_args!("{why}{FINAL_ADVICE}"))
}

/// Keeps a `null`, which `Option` would read as absent.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

fn printable(text: &str, chars: usize) -> String {
    let mut kept: String = text.chars().take(chars).collect();
    if kept.len() < text.len() {
        kept.push('…');
    }
    escape(kept, is_unsafe)
}

/// JSON-13: true for characters that a terminal interprets, or that reorder or break a line.
pub(crate) fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns true if a character is unsafe. Most text has no byte that begins one, which is faster to find.
pub(crate) fn has_unsafe(text: &str) -> bool {
    const BEGINS_ONE: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0;
        while byte < table.len() {
            table[byte] = matches!(byte, ..0x20 | 0x7f | 0xc2 | 0xd8 | 0xe2);
            byte += 1;
        }
        table
    };
    text.as_bytes().iter().any(|byte| BEGINS_ONE[usize::from(*byte)]) && text.contains(is_unsafe)
}

/// Replaces the matching characters with their JSON escapes. Only unsafe ones can match.
pub(crate) fn escape(text: String, matches: impl Fn(char) -> bool + Copy) -> String {
    if !has_unsafe(&text) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if matches(c) {
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_13_the_search_by_bytes_finds_every_unsafe_character() {
        for c in '\0'..=char::MAX {
            assert_eq!(has_unsafe(c.encode_utf8(&mut [0; 4])), is_unsafe(c), "{c:?}");
        }
    }
}
