//! The error of a request, and its JSON form.

use std::fmt::{self, Write as _};

// JSON-13: the characters that a terminal interprets, or that reorder or break a line.
pub(crate) use mosaik_operator::internal::format::is_terminal_control as is_unsafe;
use mosaik_proto::ids::PeerId;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The field of the errors that concern an idempotency key.
pub(crate) const KEY_FIELD: &str = "Idempotency-Key";
/// Why a name refuses every key. Clients decode it, so it must not change.
pub(crate) const NO_STORE: &str = "only a write to a collection of a store can have a key";
/// The message of a node that sends a `tail` or a `pub` to the others (JSON-16). Clients decode it,
/// so it must not change.
pub(crate) const CUT_OFF: &str = "the serving node is cut off from its groups";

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
    #[serde(skip)]
    reason: Option<Reason>,
}

/// What the client and the CLI need to know about an [`Error`] beyond its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A collection has refused the write for lack of memory.
    MemoryFull,
    /// The node has no quorum, so a `tail` or a `pub` should use another (JSON-16).
    CutOff,
    /// The name is outside a store, so it refuses every idempotency key.
    NoStore,
    /// No node has confirmed the write, and nothing else is known about it.
    Unconfirmed,
    /// No repetition under the write's id can tell its outcome.
    KeyUsedUp,
    /// The message names the right that is missing, so no advice helps more.
    MissingRight,
    /// The kind has no such operation on the serving node.
    UnknownOperation,
    /// The operation has no argument with the name of the [field](Error::field) there.
    UnknownArgument,
    /// The cluster limits its members, and this client has not named them (JSON-35).
    MembersUnnamed,
    /// This node rejects the ticket of the member that it would ask.
    MemberRejected,
    /// The node refuses the connection, whatever its readers and writers are.
    NotAdmitted,
    /// The node refuses this node's ticket as such.
    InvalidTicket,
    /// The node refuses the call, because this node has no ticket that grants it.
    TicketNeeded,
    /// The node refuses the call, because this node is not in its audience.
    NotInAudience,
    /// The node refuses the call or the connection for any other reason.
    Refused,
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
        Self(Box::new(Details { kind, message, field: None, key: None, value: None, reason: None }))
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

    pub(crate) fn because(mut self, reason: Reason) -> Self {
        self.0.reason = Some(reason);
        self
    }

    /// Returns the reason, if the error has one that the CLI or the client acts on.
    #[doc(hidden)]
    #[must_use]
    pub const fn reason(&self) -> Option<Reason> {
        self.0.reason
    }

    pub(crate) fn has(&self, reason: Reason) -> bool {
        self.0.reason == Some(reason)
    }

    /// Returns true if a node has refused the call without seeing its request.
    pub(crate) const fn is_denial(&self) -> bool {
        matches!(
            self.0.reason,
            Some(Reason::InvalidTicket | Reason::TicketNeeded | Reason::NotInAudience)
        )
    }

    /// Returns true if this node's own credentials or options are refused, whatever the request is.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_shut_out(&self) -> bool {
        matches!(
            self.0.reason,
            Some(Reason::MembersUnnamed | Reason::NotAdmitted | Reason::InvalidTicket)
        )
    }

    /// Adds a sentence to the message.
    pub(crate) fn with_hint(mut self, hint: &str) -> Self {
        self.0.message = format!("{}. {hint}", self.0.message);
        self
    }

    /// MEM-34: adds the member to an error for lack of memory.
    pub(crate) fn with_full_member(mut self, member: impl FnOnce() -> Option<PeerId>) -> Self {
        if let Some(member) = self.has(Reason::MemoryFull).then(member).flatten() {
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
                Self(Box::new(error)).with_stated_reason()
            }
            Err(why) => Self::new(ErrorKind::UnknownOutcome, format_args!("bad response: {why}")),
        }
    }

    /// Decodes the reason of an error that a peer has sent.
    ///
    /// Clients see an error's JSON, so it has no field for that, and nodes of 0.2.0 send none. Only this
    /// function reads messages. The words that it looks for are part of the protocol.
    pub(crate) fn with_stated_reason(self) -> Self {
        let text = self.message();
        let reason = match (self.kind(), self.field()) {
            (ErrorKind::Unavailable, _) if text == CUT_OFF => Reason::CutOff,
            (ErrorKind::UnknownOutcome, _) if text.ends_with(ADVICE) => Reason::Unconfirmed,
            (ErrorKind::UnknownOutcome, _) if text.ends_with(FINAL_ADVICE) => Reason::KeyUsedUp,
            (ErrorKind::NotPermitted, _) if text.contains("` needs the right to ") => {
                Reason::MissingRight
            }
            (ErrorKind::Invalid, None) if text.contains(", which has no `") => {
                Reason::UnknownOperation
            }
            (_, Some(KEY_FIELD)) if text.contains(NO_STORE) => Reason::NoStore,
            (_, Some(field)) if text.starts_with(&format!("{field}: unexpected here")) => {
                Reason::UnknownArgument
            }
            _ => return self,
        };
        self.because(reason)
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
    let message = format_args!("the write may have been applied: {why}{ADVICE}");
    Error::new(ErrorKind::UnknownOutcome, message).because(Reason::Unconfirmed)
}

pub(crate) fn unknown_for_good(why: &str) -> Error {
    Error::new(ErrorKind::UnknownOutcome, format_args!("{why}{FINAL_ADVICE}"))
        .because(Reason::KeyUsedUp)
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
    use crate::{arguments::Arguments, operations::Verb, rights::Rights};

    #[test]
    fn the_reasons_of_a_node_reach_its_client() {
        let no_operation = r#"{"error":{"kind":"invalid","message":"`a` is a map, which has no `lag` (it has: get)"}}"#;
        for (error, reason) in [
            (Error::unavailable(CUT_OFF), Some(Reason::CutOff)),
            (Error::invalid(KEY_FIELD, NO_STORE), Some(Reason::NoStore)),
            (unknown_outcome("lost"), Some(Reason::Unconfirmed)),
            (unknown_for_good("lost"), Some(Reason::KeyUsedUp)),
            (Rights::default().check("a", Verb::Get, "").unwrap_err(), Some(Reason::MissingRight)),
            (Error::from_json(no_operation), Some(Reason::UnknownOperation)),
            (
                Arguments::parse(r#"{"b":1}"#).unwrap().only(&[]).unwrap_err(),
                Some(Reason::UnknownArgument),
            ),
            (Error::new(ErrorKind::Application, CUT_OFF), None),
            (Error::invalid("value", NO_STORE), None),
        ] {
            assert_eq!(Error::from_json(&error.to_json()).reason(), reason, "{error}");
        }
    }

    #[test]
    fn json_13_the_search_by_bytes_finds_every_unsafe_character() {
        for c in '\0'..=char::MAX {
            assert_eq!(has_unsafe(c.encode_utf8(&mut [0; 4])), is_unsafe(c), "{c:?}");
        }
    }
}
