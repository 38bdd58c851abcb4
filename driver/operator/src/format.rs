//! Formats groups, numbers, lists and untrusted text for the terminal. There is no space between a
//! number and its unit, so that scripts can split table rows at spaces.

use std::fmt::Display;

use mosaik_driver::groups::control::{Condition, GroupState};

/// The maximum number of characters shown of a string from a peer.
const TEXT_CHARS: usize = 1_000;
/// The maximum number of names shown in a list.
const MAX_LISTED: usize = 4;
/// The same for a list from which the user chooses a name.
const MAX_LISTED_LONG: usize = 30;

/// Truncates a string from a peer and replaces its terminal control characters.
pub fn clean(text: &str) -> String {
    printable(&text.chars().take(TEXT_CHARS).collect::<String>())
}

/// Replaces the characters that a terminal would interpret, including newlines, with U+FFFD.
pub fn printable(text: &str) -> String {
    text.chars().map(|c| if is_terminal_control(c) { '\u{fffd}' } else { c }).collect()
}

/// Returns true for C0 and C1 controls, DEL, line separators and bidirectional controls.
pub const fn is_terminal_control(c: char) -> bool {
    matches!(
        c,
        ..' ' | '\u{7f}'..='\u{9f}' | '\u{61c}' | '\u{200e}' | '\u{200f}'
            | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    )
}

/// Formats the first six hex digits of an id.
pub fn short(id: impl AsRef<[u8]>) -> String {
    id.as_ref()[..3].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// A count or a rate in at most five characters: `7`, `0.5`, `1.2k`, `340M`.
pub fn amount(value: f64) -> String {
    scaled(
        value,
        &[("", 1e3), ("k", 1e3), ("M", 1e3), ("G", 1e3), ("T", 1e3), ("P", 1e3), ("E", 1e3)],
    )
}

/// A number of bytes: `12B`, `3.4MB`.
pub fn bytes(value: f64) -> String {
    amount(value.round()) + "B"
}

/// Formats a duration that is given in milliseconds: `85µs`, `1.2ms`, `40s`, `1h`.
pub fn millis(value: f64) -> String {
    let units = [("µs", 1e3), ("ms", 1e3), ("s", 60.0), ("min", 60.0), ("h", 24.0), ("d", 1e9)];
    scaled(value * 1e3, &units)
}

/// Formats a value in the largest unit that fits. Each unit is paired with the factor to the next.
fn scaled(mut value: f64, units: &[(&str, f64)]) -> String {
    for (unit, next) in units {
        if value < next - 0.5 {
            let tenths = (value * 10.0).round();
            let decimals = usize::from(tenths < 100.0 && tenths % 10.0 != 0.0);
            return format!("{value:.decimals$}{unit}");
        }
        value /= next;
    }
    "huge".into()
}

/// Joins the first few names with commas, followed by the number of remaining ones.
pub fn list(names: impl IntoIterator<Item = impl Display>) -> String {
    list_at_most(MAX_LISTED, names)
}

/// Like [`list`], with room for more names.
pub fn long_list(names: impl IntoIterator<Item = impl Display>) -> String {
    list_at_most(MAX_LISTED_LONG, names)
}

fn list_at_most(limit: usize, names: impl IntoIterator<Item = impl Display>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(limit).map(|name| name.to_string()).collect();
    match names.count() {
        _ if first.is_empty() => "none".into(),
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

/// Joins the items with commas. Returns "none" if there are no items.
pub fn join(items: impl IntoIterator<Item = impl Display>) -> String {
    list_at_most(usize::MAX, items)
}

/// The escaped name or else the type of a group, and its short id.
pub fn title(group: &GroupState) -> String {
    let name = group.name.as_deref().or(group.type_name.as_deref());
    format!("{}#{}", clean(name.unwrap_or("")), short(group.id))
}

/// Returns the word for the condition of a group.
pub const fn state(group: &GroupState) -> &'static str {
    match group.condition {
        Condition::Redundant => "redundant",
        Condition::Online => "online",
        Condition::NoQuorum => "no-quorum",
        Condition::Waiting => "waiting",
        Condition::ReadOnly => "read-only",
        Condition::Diverged => "diverged",
        Condition::Closed => "closed",
        Condition::Eventual => "eventual",
        Condition::Offline => "offline",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_change_their_unit_before_they_grow_too_long() {
        let amounts = [0.0, 0.54, 9.96, 999.4, 999.6, 1_240.0, u64::MAX as f64].map(amount);
        assert_eq!(amounts, ["0", "0.5", "10", "999", "1k", "1.2k", "18E"]);
        assert_eq!(
            [0.085, 1.24, 59_700.0, 3_599_900.0].map(millis),
            ["85µs", "1.2ms", "1min", "1h"]
        );
    }
}
