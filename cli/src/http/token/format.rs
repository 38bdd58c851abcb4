//! The text of a token file (JSON-60).
//!
//! No message quotes the file, because a mistyped line can have a token anywhere.

use std::sync::Arc;

use mosaik::json::internal::{NameSet, Rights};

use crate::input::is_blank;

/// The maximum number of tokens in a file.
const MAX_TOKENS: usize = 1_000;
/// The length below which a token is refused, or causes a warning if it is the file's only word.
const MIN_TOKEN_BYTES: usize = 16;
const MAX_NAME_BYTES: usize = 64;
const FIELDS: [&str; 4] = ["name=", "token=", "read=", "write="];
/// What jq, JavaScript and Python print for a missing value.
const PLACEHOLDERS: [&str; 3] = ["null", "undefined", "None"];

const NOT_A_LINE: &str = "expected `name=NAME token=TOKEN read=NAMES write=NAMES`, or a token alone: \
                          one word of at least 16 characters of hex or base64";
const AFTER_FIELDS: &str =
    "a token alone has all rights, and must come before the lines with `name=`";
const JOINED: &str = "a line break is missing after the token that is in use";
const REPEATED: &str = "the same token is on several lines";
const WITHHELD: &str = "a new token with all rights waits until the other lines are corrected";
const AMBIGUOUS: &str = "the file's only word looks like a comment or a field, but a restart would \
                         take it for a token with all rights; remove it";

const SHORT: &str = "a new token needs at least 16 characters, but a restart would take this word for \
                     one with all rights; replace it";
const PLACEHOLDER: &str = "the token is a word that failed scripts leave; \
                           `openssl rand -hex 32` makes a good one";
const DISABLED: &str = "only `#` begins a comment, and a restart would take this word for a token \
                        with all rights; remove it";

/// A secret that a request can have in its `Authorization` header.
pub(in crate::http) struct Token {
    pub(super) secret: String,
    /// `None` for a token that is alone on its line.
    pub(in crate::http) name: Option<String>,
    pub(super) line: usize,
    pub(in crate::http) rights: Rights,
}

/// The usable tokens of a file, and what is wrong with its other lines.
#[derive(Default)]
pub(super) struct Parsed {
    pub(super) tokens: Vec<Arc<Token>>,
    pub(super) problems: Vec<(usize, &'static str)>,
}

impl Token {
    fn unnamed(secret: &str, line: usize) -> Self {
        Self { secret: secret.into(), name: None, line, rights: Rights::all() }
    }

    /// Returns what the audit log calls this token.
    pub(in crate::http) fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| format!("line-{}", self.line))
    }

    pub(super) const fn is_short(&self) -> bool {
        self.secret.len() < MIN_TOKEN_BYTES
    }

    /// Returns true if this token may be the remainder of a file with several lines.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.name.is_none() && begins_like_a_line(&self.secret)
    }

    /// Returns true for a token such as `Production-tokens`. Random text has digits or mixed case.
    pub(super) fn is_like_a_heading(&self) -> bool {
        let is_word = |word: &str| word.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
        self.name.is_none()
            && is_encoded(&self.secret)
            && self.secret.split(|c: char| c.is_ascii_punctuation()).all(is_word)
    }
}

/// Parses a file. `in_use` is `None` when the server starts.
pub(super) fn parse(text: &str, in_use: Option<&[Arc<Token>]>) -> Parsed {
    let unnamed = in_use.unwrap_or_default().iter().filter(|token| token.name.is_none());
    let unnamed = Vec::from_iter(unnamed.map(|token| &token.secret[..]));
    let word = text.trim_matches(is_blank);
    let is_one_word = !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_one_word || joined(word, &unnamed).is_some() {
        let mut parsed = Parsed::of_lines(text, &unnamed);
        if in_use.is_some() {
            parsed.refuse_disabled(&unnamed);
            parsed.withhold_unnamed(&unnamed);
        }
        return parsed;
    }
    // Commenting out the last token, or cutting off its line, must not make a new one.
    if in_use.is_some() && begins_like_a_line(word) && !unnamed.contains(&word) {
        return Parsed { tokens: Vec::new(), problems: vec![(1, AMBIGUOUS)] };
    }
    let mut parsed =
        Parsed { tokens: vec![Arc::new(Token::unnamed(word, 1))], problems: Vec::new() };
    parsed.refuse_disabled(&unnamed);
    parsed
}

impl Parsed {
    /// `unnamed` has the unnamed tokens in use. They outlast the mistakes of adding a second token.
    fn of_lines(text: &str, unnamed: &[&str]) -> Self {
        let mut parsed = Self::default();
        let mut has_fields = false;
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        for (number, line) in (1..).zip(text.lines().map(|line| line.trim_matches(is_blank))) {
            let words = line.split(is_blank).filter(|word| !word.is_empty());
            let words = Vec::from_iter(words.take_while(|word| !word.starts_with('#')));
            let token = match (joined(line, unnamed), &words[..]) {
                (Some(_), _) => Err(JOINED),
                (None, []) if !unnamed.contains(&line) => continue,
                // Such a word may be the end of a line that was wrapped.
                (None, [word]) if is_encoded(word) && has_fields => Err(AFTER_FIELDS),
                (None, [word]) if is_encoded(word) => Ok(Token::unnamed(word, number)),
                (None, words) => {
                    has_fields |= !unnamed.contains(&line);
                    named(words, number)
                }
            };
            let token = token.inspect_err(|problem| parsed.problems.push((number, problem)));
            let kept = || joined(line, unnamed).or_else(|| unnamed.contains(&line).then_some(line));
            let Some(token) = token.ok().or_else(|| Some(Token::unnamed(kept()?, number))) else {
                continue;
            };
            if parsed.tokens.len() == MAX_TOKENS {
                parsed.problems.push((number, "the file has more than the limit of 1,000 tokens"));
                break;
            }
            parsed.tokens.push(Arc::new(token));
        }
        let all = parsed.tokens.clone();
        parsed.refuse(REPEATED, |it| all.iter().filter(|of| of.secret == it.secret).count() > 1);
        parsed
    }

    /// A tool that has failed writes a word such as `null`, which anybody could guess.
    pub(super) fn refuse_short(&mut self) {
        self.refuse(SHORT, Token::is_short);
    }

    pub(super) fn refuse_placeholders(&mut self) {
        self.refuse(PLACEHOLDER, |token| PLACEHOLDERS.contains(&&token.secret[..]));
    }

    /// `//` or `;` before a token in use was meant to revoke it, and its holder could add that too.
    fn refuse_disabled(&mut self, in_use: &[&str]) {
        self.refuse(DISABLED, |Token { secret, name, .. }| {
            let is_mark = |mark: &str| mark.bytes().all(|byte| byte.is_ascii_punctuation());
            name.is_none()
                && !in_use.contains(&&secret[..])
                && in_use.iter().any(|old| secret.strip_suffix(old).is_some_and(is_mark))
        });
    }

    /// Beside a broken line, a word that is alone may belong to that line.
    fn withhold_unnamed(&mut self, in_use: &[&str]) {
        // A token in use that only a restart would refuse does not hold up its successor.
        let is_kept = |line: usize| self.tokens.iter().any(|token| token.line == line);
        if !self.problems.iter().all(|(line, _)| is_kept(*line)) {
            self.refuse(WITHHELD, |it| it.name.is_none() && !in_use.contains(&&it.secret[..]));
        }
    }

    fn refuse(&mut self, problem: &'static str, is_refused: impl Fn(&Token) -> bool) {
        let refused = self.tokens.extract_if(.., |token| is_refused(token));
        self.problems.extend(refused.map(|token| (token.line, problem)));
    }
}

fn named(words: &[&str], line: usize) -> Result<Token, &'static str> {
    let mut values = [None; FIELDS.len()];
    for word in words {
        let mut fields = FIELDS.iter().zip(&mut values);
        let found = fields.find_map(|(field, slot)| Some((slot, word.strip_prefix(field)?)));
        let (slot, value) = found.ok_or(NOT_A_LINE)?;
        if value.starts_with(['"', '\'']) {
            return Err("a value has quotes; remove them");
        }
        if slot.replace(value).is_some() {
            return Err("a field is given twice; a line has one token, and lists have commas");
        }
    }
    let [Some(name), Some(secret), read, write] = values else { return Err(NOT_A_LINE) };
    let fits_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.:@".contains(&byte);
    if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.bytes().all(fits_name) {
        return Err("`name=` needs 1 to 64 ASCII letters, digits or any of _-.:@");
    }
    if secret.len() < MIN_TOKEN_BYTES || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("`token=` needs one word of at least 16 ASCII characters");
    }
    if name.contains(secret) {
        return Err("the name is logged, so it must not contain the token");
    }
    let names = |list: Option<&str>| list.map_or_else(|| Ok(NameSet::default()), str::parse);
    let (Ok(read), Ok(write)) = (names(read), names(write)) else {
        return Err(
            "`read=` and `write=` need names or prefixes with commas and no spaces, such as \
                    mails,config* or * for all",
        );
    };
    Ok(Token {
        secret: secret.into(),
        name: Some(name.into()),
        line,
        rights: Rights::new(read, write),
    })
}

/// Returns the token in use to which `>>` has appended a line, because a created file has no newline.
fn joined<'a>(line: &str, unnamed: &[&'a str]) -> Option<&'a str> {
    let is_line =
        |rest: &str| is_encoded(rest) || rest.starts_with("name=") || rest.starts_with("# ");
    let is_start =
        |it: &&str| it.len() >= MIN_TOKEN_BYTES && line.strip_prefix(it).is_some_and(is_line);
    unnamed.iter().copied().find(is_start).filter(|_| !unnamed.contains(&line))
}

/// Returns true for a long `b64token` of RFC 6750, which no field, list of names or line of dashes is.
fn is_encoded(word: &str) -> bool {
    let digits = word.trim_end_matches('=');
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte);
    digits.len() >= MIN_TOKEN_BYTES
        && digits.bytes().all(fits)
        && digits.bytes().any(|byte| byte.is_ascii_alphanumeric())
}

fn begins_like_a_line(word: &str) -> bool {
    word.starts_with('#') || FIELDS.iter().any(|field| word.starts_with(field))
}

#[cfg(test)]
mod tests;
