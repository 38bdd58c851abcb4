//! Reads the environment variables that apply to all nodes of a process, however an editor saved them.

use std::{
    env,
    ffi::{OsStr, OsString},
};

use mosaik_os::internal::fs;

/// Returns true for white space and the byte-order mark.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace() || character == '\u{feff}'
}

/// Returns a value without what a file of variables can add around it.
pub fn trimmed(value: &OsStr) -> String {
    value.to_string_lossy().trim_matches(is_blank).into()
}

/// Returns a value, or each item of a list, without its stray characters. Returns `None` if the value
/// is to be used as it is.
pub fn repaired(value: &OsStr, is_list: bool) -> Option<String> {
    let text = value.to_str()?;
    let items = text.split(|c| is_list && c == ',').map(|item| item.trim_matches(is_blank));
    // A path that exists with its stray characters may hold data, or a key that is in use.
    Some(Vec::from_iter(items).join(",")).filter(|it| it != text && !fs::is_present(text))
}

/// Reads a variable with a single value, such as a path, and [repairs](repaired) it.
pub fn variable(name: &str) -> Option<OsString> {
    let value = env::var_os(name)?;
    Some(repaired(&value, false).map_or(value, OsString::from))
}

/// Returns true if the environment variable is set to `off` or a synonym.
pub(crate) fn is_switched_off(variable: &str) -> bool {
    env::var(variable).is_ok_and(|value| is_off(&value))
}

/// Returns true if the environment variable is set to `on` or a synonym.
pub(crate) fn is_switched_on(variable: &str) -> bool {
    env::var(variable).is_ok_and(|value| is_one_of(&value, ["on", "1", "yes", "true"]))
}

fn is_off(value: &str) -> bool {
    is_one_of(value, ["off", "0", "no", "false"])
}

/// Compares a value with each word, ignoring case and surrounding whitespace.
fn is_one_of(value: &str, words: [&str; 4]) -> bool {
    let value = value.trim_matches(is_blank);
    words.iter().any(|word| value.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn synonyms_of_off_are_accepted() {
        assert!(["off", "Off\n", " 0", "\u{feff}no", "FALSE\r\n"].into_iter().all(is_off));
        assert!(!["", "on", "1", "office"].into_iter().any(is_off));
    }
}
