//! Splits the variables that list issuers, audiences and claims.
//!
//! These values can contain commas themselves, so clap's delimiter does not suit them. On the
//! command line the options are repeated instead, and are never split.

use std::{env, ffi::OsString};

use clap::{ArgMatches, parser::ValueSource};
use serde_json::Value;

/// Returns the command line with one option for each item of those variables, or `None` if no
/// variable that is in effect has several.
pub(crate) fn with_lists_split(matches: &ArgMatches) -> Option<Vec<OsString>> {
    let (depth, matches) = match matches.subcommand()? {
        ("node" | "serve", node) => (1, node),
        ("ticket", ticket) => (2, ticket.subcommand_matches("verify")?),
        _ => return None,
    };
    let mut options = Vec::new();
    for name in ["issuer", "audience", "claim"] {
        if matches.value_source(name) == Some(ValueSource::EnvVariable)
            && let Some(text) = matches.get_raw(name).and_then(|mut it| it.next()?.to_str())
            && text.contains(',')
        {
            let items = if name == "claim" { claims(text) } else { names(text) };
            options.extend(items.iter().map(|item| format!("--{name}={item}").into()));
        }
    }
    if options.is_empty() {
        return None;
    }
    let mut words: Vec<_> = env::args_os().collect();
    let rest = words.split_off(1 + depth);
    Some([words, options, rest].concat())
}

/// Returns the accepted names. The whole text is one of them, because it may be a single name. A
/// distinguished name such as `CN=issuer,O=shop` is never a list.
fn names(text: &str) -> Vec<&str> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let is_list = !parts.clone().all(|part| part.contains('='));
    [text].into_iter().chain(parts.filter(|_| is_list)).collect()
}

/// Splits at each comma that is followed by `NAME=`, except inside JSON or a distinguished name.
fn claims(text: &str) -> Vec<&str> {
    let (mut items, mut start) = (Vec::new(), 0);
    for (at, _) in text.match_indices(',') {
        let value = text[start..at].split_once('=').map_or("", |(_, value)| value);
        let is_complete = match value.starts_with(['[', '{', '"']) {
            true => serde_json::from_str::<Value>(value).is_ok(),
            false => !value.contains('='),
        };
        let rest = text[at + 1..].trim();
        let starts_claim = rest.split(',').next().is_some_and(|next| next.contains('='));
        if is_complete && (starts_claim || rest.is_empty()) {
            items.push(text[start..at].trim_start());
            start = at + 1;
        }
    }
    items.push(text[start..].trim_start());
    items.retain(|item| !item.is_empty());
    items
}
