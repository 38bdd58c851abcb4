//! Finds text that is valid as a secret, but was probably not meant as one (LINK-29).

use alloc::vec::Vec;

use super::{
    key_formats,
    shape::{field, is_random, is_wrapper, unwrapped, words},
};
use crate::limits;

/// The length of a secret from `mosaik secret generate` or `openssl rand -hex 32`.
const GENERATED_CHARS: usize = 64;

/// A line that is probably a mistake, so that nodes refuse it as a secret. The message has
/// the line number and the likely cause, and none of the text, so it is safe to log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} {cause}")]
pub struct SecretWarning {
    line: usize,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Cause {
    #[error(
        "looks like a private key that was made for another purpose; use the output of `mosaik \
         secret generate`"
    )]
    PrivateKey,
    #[error(
        "looks like a placeholder, a path or a URL, and anyone who can guess it is admitted; \
         write the secret itself, or name its file in MOSAIK_SECRET_FILE"
    )]
    Placeholder,
    #[error(
        "starts with a name, as in `NAME=` or `name:`, which counts as part of the secret; remove \
         the prefix, and any line that is not a secret"
    )]
    Name,
    #[error("has quotes or brackets, which count as part of the secret; remove them")]
    Quotes,
    #[error(
        "looks like two secrets joined into one, which matches neither; put each on its own line"
    )]
    Joined,
    #[error(
        "has a trailing comment, which counts as part of the secret; move it to a line that \
         starts with `#`"
    )]
    Comment,
    #[error(
        "has spaces or other text around a secret, which count as part of it; remove them, or \
         move a comment to a line that starts with `#`"
    )]
    Surrounded,
    #[error(
        "has spaces or looks like a note, and anyone who can guess it is admitted; start a note \
         with `#`, and replace a passphrase with the output of `mosaik secret generate`"
    )]
    Note,
    #[error("looks like UTF-8 that was appended to a UTF-16 file; write the file again in UTF-8")]
    Encoding,
}

impl SecretWarning {
    /// Checks one secret. `alone` is true if its text has no other secret.
    pub(super) fn of(line: usize, secret: &str, alone: bool) -> Option<Self> {
        // The first match is reported, so the more specific causes come first.
        let cause = match secret {
            _ if key_formats::is_private_key(secret) => Cause::PrivateKey,
            _ if is_placeholder(secret) => Cause::Placeholder,
            _ if is_joined(secret) => Cause::Joined,
            _ if has_name(secret) => Cause::Name,
            _ if has_comment(secret) => Cause::Comment,
            _ if has_quotes(secret) => Cause::Quotes,
            _ if is_surrounded(secret) => Cause::Surrounded,
            _ if has_mixed_encodings(secret) => Cause::Encoding,
            _ if !alone && is_note(secret) => Cause::Note,
            _ => return None,
        };
        Some(Self { line, cause })
    }

    /// Returns the number of the line, counted from 1.
    #[must_use]
    pub const fn line(&self) -> usize {
        self.line
    }
}

/// Detects what a shell, a template or a secret manager should have replaced.
fn is_placeholder(secret: &str) -> bool {
    let text = secret.trim_matches(['"', '\'']);
    let pairs = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<", ">"), ("%", "%"), ("`", "`")];
    let is_variable = |name: &str| name.chars().all(|it| it.is_ascii_uppercase() || it == '_');
    let is_path = ["/", "./", "../", "~/"].iter().any(|start| text.starts_with(start))
        && text.chars().all(|it| it.is_alphanumeric() || "/._-~".contains(it));
    let is_reference = pairs.iter().any(|(a, b)| text.starts_with(a) && text.ends_with(b))
        || text.strip_prefix('$').is_some_and(is_variable)
        || text.contains("://")
        || text.contains(":\\")
        || is_path;
    is_reference && !words(text).any(is_random)
}

fn is_joined(secret: &str) -> bool {
    let is_separator = |it: char| it.is_whitespace() || ";:|\u{feff}".contains(it);
    let parts = secret.split("\\n").flat_map(|it| it.split(is_separator));
    let parts: Vec<_> = parts.map(unwrapped).filter(|it| !it.is_empty()).collect();
    if parts.len() > 1 && parts.iter().all(|it| is_random(it)) {
        return true;
    }
    // Base64 has padding only at its end.
    let padded = secret.split('=').filter(|it| !it.is_empty());
    if padded.clone().count() > 1 && padded.clone().all(is_random) {
        return true;
    }
    // `>>` after a last line without a newline leaves no separator at all.
    let is_hex = |it: &char| matches!(it, '0'..='9' | 'a'..='f');
    let length = secret.chars().count();
    let first = secret.chars().take_while(is_hex).count();
    let last = secret.chars().rev().take_while(is_hex).count();
    if first == length {
        return length > GENERATED_CHARS && length.is_multiple_of(GENERATED_CHARS);
    }
    let follows_secret = secret.trim_end_matches(|it| is_hex(&it)).ends_with(char::is_alphanumeric);
    length >= GENERATED_CHARS + limits::SECRET_CHARS_LEAST
        && (last >= GENERATED_CHARS && follows_secret
            || first >= GENERATED_CHARS && is_random(secret))
}

fn has_name(secret: &str) -> bool {
    let Some((name, separator, value)) = field(secret) else { return false };
    // Random punctuation can have this form too, but its names are short or of mixed case.
    let is_one_case = name == name.to_ascii_uppercase() || name == name.to_ascii_lowercase();
    words(value).any(is_random) || separator == '=' && name.len() > 2 && is_one_case
}

fn has_comment(secret: &str) -> bool {
    let follows_secret =
        |mark| secret.split_once(mark).is_some_and(|it| is_random(unwrapped(it.0)));
    secret.contains(" #") || ["#", " //", " ;"].into_iter().any(follows_secret)
}

fn has_quotes(secret: &str) -> bool {
    let text = secret.trim_end_matches([',', ';']);
    let pairs = [('"', '"'), ('\'', '\''), ('`', '`'), ('“', '”'), ('‘', '’')];
    pairs.iter().any(|(a, b)| text.starts_with(*a) && text.ends_with(*b))
        || (text.starts_with(is_wrapper) || text.ends_with(is_wrapper))
            && is_random(unwrapped(text))
}

/// Detects a random secret with words, a list marker or a literal `\n` next to it.
fn is_surrounded(secret: &str) -> bool {
    let bare = secret.split([',', ';']).next().unwrap_or(secret);
    let bare = bare.trim_end_matches("\\n").trim_end_matches("\\r");
    bare != secret && is_random(bare)
        || secret.contains(char::is_whitespace) && words(secret).any(is_random)
}

/// Detects ASCII that was decoded as UTF-16, which makes one character of every two.
fn has_mixed_encodings(secret: &str) -> bool {
    let is_pair = |it: &char| {
        let unit = u16::try_from(u32::from(*it));
        unit.is_ok_and(|unit| unit.to_le_bytes().iter().all(u8::is_ascii_hexdigit))
    };
    secret.chars().filter(is_pair).count() >= limits::SECRET_CHARS_LEAST
}

fn is_note(secret: &str) -> bool {
    let is_marked = ["//", "/*", ";", "--", "[", "<!--"].iter().any(|it| secret.starts_with(it));
    // A heading, an empty setting or a note can also be written with `-` or `_` for its spaces.
    let is_label = secret.contains(['-', '_'])
        && secret.chars().all(|it| it.is_alphanumeric() || "-_.:=".contains(it));
    secret.contains(char::is_whitespace) || (is_marked || is_label) && !words(secret).any(is_random)
}
