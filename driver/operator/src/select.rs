//! Finds groups and peers by what the user typed.

use std::{collections::BTreeSet, fmt::Display};

use mosaik_driver::groups::control::GroupState;
use mosaik_proto::PeerId;

use super::{
    failure::Fallible,
    format::{self, join, title},
};

/// The shortest prefix of an id that is accepted, so that a host name such as `b` is not taken for one.
const PREFIX_DIGITS: usize = 4;

/// Finds the group whose name or title is `text`, or else whose id starts with `text`.
pub(super) fn group(groups: &[GroupState], text: &str) -> Fallible<GroupState> {
    let named = |group: &&GroupState| group.name.as_deref() == Some(text) || title(group) == text;
    let mut found: Vec<_> = groups.iter().filter(named).collect();
    if found.is_empty() {
        found.extend(groups.iter().filter(|group| is_prefix(text, group.id)));
    }
    match found[..] {
        [group] => Ok(group.clone()),
        [] => Err(unknown("group", text, &format::list(groups.iter().map(title))).into()),
        _ => Err(ambiguous(text, found.into_iter().map(title)).into()),
    }
}

/// Finds the voter whose id starts with `text`.
pub(super) fn voter(groups: &[GroupState], text: &str) -> Fallible<PeerId> {
    id("voter", groups.iter().flat_map(GroupState::voters).map(|voter| voter.id), text)
}

/// Finds the id that starts with `text`. Fails unless exactly one matches.
pub(super) fn id<T: Copy + Ord + Display>(
    kind: &str,
    ids: impl IntoIterator<Item = T>,
    text: &str,
) -> Fallible<T> {
    let ids = BTreeSet::from_iter(ids);
    let found: Vec<_> = ids.iter().filter(|id| is_prefix(text, id)).collect();
    match found[..] {
        [id] => Ok(*id),
        [] => Err(unknown(kind, text, &join(&ids)).into()),
        _ => Err(ambiguous(text, found).into()),
    }
}

fn is_prefix(text: &str, id: impl Display) -> bool {
    let digits = text.trim_start_matches('#').to_lowercase();
    digits.len() >= PREFIX_DIGITS && id.to_string().starts_with(&digits)
}

fn unknown(kind: &str, text: &str, known: &str) -> String {
    format!(
        "no {kind} matches {text:?} (an id needs at least {PREFIX_DIGITS} digits); known: {known}"
    )
}

fn ambiguous(text: &str, found: impl IntoIterator<Item = impl Display>) -> String {
    format!("{text:?} is ambiguous; use one of {}", join(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_must_be_unique_and_not_too_short() {
        let find = |text| id("voter", ["abcd01", "abcd02", "b12345", "b12345"], text);
        assert_eq!([find("ABCD01").unwrap(), find("#b123").unwrap()], ["abcd01", "b12345"]);
        assert!(find("abcd").unwrap_err().to_string().contains("ambiguous"));
        assert!(find("b").is_err() && find("ffff").is_err());
    }
}
