//! Turns the variables that clap cannot read as they are into options on the command line.
//!
//! A file of variables can add stray characters to a value. Issuers, audiences and claims can contain
//! commas themselves, so clap's delimiter does not suit their lists.

use std::{env, ffi::OsString};

use clap::{Arg, parser::ValueSource};
use mosaik::__private::driver::values::repaired;
use serde_json::Value;

use super::{Selected, Variables, is_list, is_switch};

impl Variables {
    /// Returns the command line with an option for each value of those variables, unless it has that
    /// option already.
    pub(crate) fn command_line(&self, selected: &Selected<'_>) -> Vec<OsString> {
        let mut words = Vec::from_iter(env::args_os());
        let mut rest = words.split_off(words.len().min(1 + selected.depth));
        for option in selected.command.get_arguments() {
            for value in self.values(option, selected).unwrap_or_default() {
                match option.get_long() {
                    Some(long) => words.push(format!("--{long}={value}").into()),
                    None if rest.iter().any(|word| word == "--") => rest.push(value.into()),
                    None => rest.extend(["--".into(), value.into()]),
                }
            }
        }
        [words, rest].concat()
    }

    fn values(&self, option: &Arg, selected: &Selected<'_>) -> Option<Vec<String>> {
        let value = env::var_os(self.name_of(option, selected)?)?;
        let id = option.get_id().as_str();
        if is_switch(option) || selected.matches.value_source(id) == Some(ValueSource::CommandLine)
        {
            return None;
        }
        let repaired = repaired(&value, is_list(option));
        let text = repaired.as_deref().or_else(|| value.to_str())?;
        let is_split =
            text.contains(',') && matches!(&*selected.prefix, "MOSAIK_SERVE" | "MOSAIK_NODE");
        let items = match id {
            "issuer" | "audience" if is_split => names(text),
            "claim" if is_split => claims(text),
            _ => Vec::new(),
        };
        if items.is_empty() {
            return repaired.filter(|text| !text.is_empty()).map(|text| vec![text]);
        }
        Some(items.into_iter().map(str::to_owned).collect())
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_not_split_inside_json_or_a_distinguished_name() {
        assert_eq!(names("a, b"), ["a, b", "a", "b"]);
        assert_eq!(names("CN=a,O=b"), ["CN=a,O=b"]);
        assert_eq!(claims(r#"y=["a","b=c"],z=a,b,x=1,"#), [r#"y=["a","b=c"]"#, "z=a,b", "x=1"]);
        assert_eq!(claims("dn=CN=a,O=b"), ["dn=CN=a,O=b"]);
    }
}
