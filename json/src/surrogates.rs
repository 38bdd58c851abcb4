//! Escapes of UTF-16 surrogates that are not part of a pair, such as `"\ud83d"` (JSON-02, JSON-13).
//!
//! JSON's grammar allows them, but they are not characters, and parsers such as jq stop at them.
//! So the CLI and HTTP keep them from scripts, while a Rust client gets exactly what is stored.

use std::{iter, mem, ops::Range};

/// The size of `\uXXXX`.
const ESCAPE_BYTES: usize = 6;
const PAIR_BYTES: usize = 2 * ESCAPE_BYTES;
const REPLACEMENT: &str = "\\ufffd";
const LEADING: Range<u32> = 0xd800..0xdc00;
const TRAILING: Range<u32> = 0xdc00..0xe000;

/// The first lone surrogate of a JSON text.
#[derive(Debug, derive_more::Display)]
#[display("{_0} is a lone surrogate: half of a character, as in text that was cut")]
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

/// Replaces the lone surrogates of lines that arrive in pieces, which can end inside an escape.
#[derive(Default)]
pub(crate) struct Replacer {
    /// The end of the last piece, from the first escape that depends on what follows.
    undecided: String,
}

impl Replacer {
    /// Returns the text that this piece settles. That is all of it if it ends its line.
    pub(crate) fn push(&mut self, piece: String) -> String {
        let mut text = match mem::take(&mut self.undecided) {
            start if start.is_empty() => piece,
            start => start + &piece,
        };
        if !text.ends_with('\n') {
            let undecided = escapes(&text, 0).find(|it| it.start + PAIR_BYTES > text.len());
            self.undecided = text.split_off(undecided.map_or(text.len(), |it| it.start));
        }
        LoneSurrogate::replace_all(text)
    }
}

/// Returns the position of the next lone surrogate. `from` must not be inside an escape.
fn next(json: &str, from: usize) -> Option<Range<usize>> {
    escapes(json, from).find(|escape| escape.len() == ESCAPE_BYTES)
}

/// Iterates over the escapes: both halves of a pair, a lone surrogate, or two bytes of any other.
fn escapes(json: &str, mut from: usize) -> impl Iterator<Item = Range<usize>> {
    iter::from_fn(move || {
        let at = from + json.get(from..)?.find('\\')?;
        let is_in = |range: Range<u32>, at| unit(json, at).is_some_and(|it| range.contains(&it));
        from = if is_in(LEADING, at) && is_in(TRAILING, at + ESCAPE_BYTES) {
            at + PAIR_BYTES
        } else if is_in(LEADING.start..TRAILING.end, at) {
            at + ESCAPE_BYTES
        } else {
            // The second character may be a backslash too.
            at + 2
        };
        Some(at..from)
    })
}

/// Returns the code unit of the `\uXXXX` at this position.
fn unit(json: &str, at: usize) -> Option<u32> {
    u32::from_str_radix(json.get(at..at + ESCAPE_BYTES)?.strip_prefix("\\u")?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_13_a_line_gets_the_same_replacements_wherever_it_is_split() {
        let line = concat!(r#"["é\ud83d\ud83d\ude00\\ud83d","\\\ude00\n\ud83d"]"#, "\n");
        let replaced = concat!(r#"["é\ufffd\ud83d\ude00\\ud83d","\\\ufffd\n\ufffd"]"#, "\n");
        let cuts = || line.char_indices().map(|(at, _)| at);
        for (first, second) in cuts().flat_map(|first| cuts().map(move |second| (first, second))) {
            let Some(middle) = line.get(first..second) else { continue };
            let mut replacer = Replacer::default();
            let pieces = [&line[..first], middle, &line[second..]];
            assert_eq!(pieces.map(|piece| replacer.push(piece.into())).concat(), replaced);
        }
    }
}
