//! Explains why a token was rejected.

use std::fmt;

use mosaik_proto::tickets::Refusal;
use serde_json::Value;

/// The number of characters of a token's value that an explanation quotes.
const QUOTED_CHARS: usize = 200;

/// The reason why a token was rejected, with the claim and its expected and actual values.
///
/// Values from the token are escaped and shortened, so the message is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{refusal}: {detail}")]
pub struct Rejection {
    refusal: Refusal,
    detail: String,
}

impl Rejection {
    pub(crate) fn new(refusal: Refusal, detail: impl Into<String>) -> Self {
        Self { refusal, detail: detail.into() }
    }

    pub(crate) fn malformed(detail: impl Into<String>) -> Self {
        Self::new(Refusal::Malformed, detail)
    }

    /// Creates a rejection for a claim or header parameter that has the wrong value.
    pub(crate) fn mismatch(
        refusal: Refusal,
        name: &str,
        expected: impl fmt::Display,
        found: Option<&Value>,
    ) -> Self {
        let found = found.map_or_else(|| "none".into(), |value| quoted(&value.to_string()));
        Self::new(refusal, format!("`{name}`: expected {expected}, found {found}"))
    }

    /// Returns the reason that is reported to both peers.
    #[must_use]
    pub const fn refusal(&self) -> Refusal {
        self.refusal
    }
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        rejection.refusal
    }
}

/// Shortens text from a token, and escapes its unprintable characters.
pub(crate) fn quoted(text: &str) -> String {
    let mut chars = text.chars();
    let mut quoted = String::new();
    for c in chars.by_ref().take(QUOTED_CHARS) {
        match c {
            ' '..='~' => quoted.push(c),
            _ => quoted.extend(c.escape_debug()),
        }
    }
    quoted.extend(chars.next().map(|_| '…'));
    quoted
}

/// Formats the accepted values as `"a" or "b"`.
pub(crate) fn any_of<T: fmt::Debug>(values: impl IntoIterator<Item = T>) -> String {
    let values: Vec<_> = values.into_iter().map(|value| format!("{value:?}")).collect();
    values.join(" or ")
}
