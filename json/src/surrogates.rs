//! Escapes of UTF-16 surrogates that are not part of a pair, such as `"\ud83d"` (JSON-02, JSON-13).
//!
//! JSON's grammar allows them, but they are not characters, and parsers such as jq stop at them.

use std::{fmt, ops::Range};

/// The size of `\uXXXX`.
const ESCAPE_BYTES: usize = 6;
const REPLACEMENT: &str = "\\ufffd";
const LEADING: Range<u32> = 0xd800..0xdc00;
const TRAILING: Range<u32> = 0xdc00..0xe000;

/// The first lone surrogate of a JSON text.
#[derive(Debug)]
pub struct LoneSurrogate<'a>(&'a str);

impl<'a> LoneSurrogate<'a> {
    /// Searches valid JSON.
    pub fn find(json: &'a str) -> Option<Self> {
        next(json, 0).map(|at| Self(&json[at]))
    }

    /// Writes each one in valid JSON as U+FFFD. The size stays the same.
    pub fn replace_all(mut json: String) -> String {
        let mut from = 0;
        while let Some(at) = next(&json, from) {
            from = at.end;
            json.replace_range(at, REPLACEMENT);
        }
        json
    }
}

impl fmt::Display for LoneSurrogate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is a lone surrogate: half of a character, as in text that was cut", self.0)
    }
}

/// Returns the position of the next lone surrogate. `from` must not be inside an escape.
fn next(json: &str, mut from: usize) -> Option<Range<usize>> {
    loop {
        let at = from + json.get(from..)?.find('\\')?;
        let end = at + ESCAPE_BYTES;
        from = match unit(json, at) {
            Some(first) if LEADING.contains(&first) => {
                if !unit(json, end).is_some_and(|second| TRAILING.contains(&second)) {
                    return Some(at..end);
                }
                end + ESCAPE_BYTES
            }
            Some(first) if TRAILING.contains(&first) => return Some(at..end),
            // The second character may be a backslash too.
            _ => at + 2,
        };
    }
}

/// Returns the code unit of the `\uXXXX` at this position.
fn unit(json: &str, at: usize) -> Option<u32> {
    u32::from_str_radix(json.get(at..at + ESCAPE_BYTES)?.strip_prefix("\\u")?, 16).ok()
}
