//! Suggests a subcommand or option in place of an unknown one.
//!
//! clap's similarity measure misses swapped letters in short names, such as `tpo` for `top`, and
//! relates words that merely share letters, such as `status` and `pause`.

use clap::{
    Command, Error,
    error::{ContextKind, ContextValue, ErrorKind},
};
use mosaik_proto::internal::sorted::sort;
use strsim::damerau_levenshtein;

/// The commands of similar tools, and ours that do their work.
const SYNONYMS: [(&str, &str); 18] = [
    ("status health info stats monitor ps", "top groups"),
    ("doctor diagnose explain", "why"),
    ("list names", "ls"),
    ("nodes peers", "top members"),
    ("read show cat export dump keys scan", "get"),
    ("set write insert update import load", "put"),
    ("add new", "create put push"),
    ("rm remove unset", "del drop"),
    ("flush truncate", "clear purge"),
    ("enqueue append", "push"),
    ("send", "pub push"),
    ("sub subscribe follow listen logs", "tail watch"),
    ("take pop dequeue unlock", "request"),
    ("start run server agent daemon join", "serve node"),
    ("leave drain", "retire"),
    ("snapshot save", "backup"),
    ("transaction", "txn"),
    ("token jwt", "ticket"),
];

/// Corrects the suggestions of an error about an unknown subcommand or option.
pub(crate) fn add(mut error: Error, root: &Command) -> Error {
    let descend = |command, word| Command::find_subcommand(command, word).unwrap_or(command);
    let command = std::env::args_os().skip(1).fold(root, descend);
    let typed = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let names = subcommands(command, &typed(ContextKind::InvalidSubcommand));
            error.remove(ContextKind::SuggestedSubcommand);
            if !names.is_empty() {
                error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
            }
        }
        ErrorKind::UnknownArgument => {
            let typed = typed(ContextKind::InvalidArg);
            let names = command.get_arguments().filter_map(|it| it.get_long());
            let mut names = names.map(|name| format!("--{name}"));
            if let Some(name) = names.find(|name| *name != typed && sorted(name) == sorted(&typed))
            {
                error.insert(ContextKind::SuggestedArg, ContextValue::String(name));
            }
        }
        _ => (),
    }
    error
}

/// Returns the subcommands that mean what was typed, or else those that are spelled most like it.
fn subcommands(command: &Command, typed: &str) -> Vec<String> {
    let typed = typed.to_lowercase();
    let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    let names = Vec::from_iter(visible.map(Command::get_name).chain(["help"]));
    let synonyms = SYNONYMS.iter().filter(|(words, _)| words.split(' ').any(|word| word == typed));
    let meant = synonyms.flat_map(|(_, ours)| ours.split(' ')).filter(|name| names.contains(name));
    let meant = Vec::from_iter(meant.map(str::to_owned));
    if !meant.is_empty() {
        return meant;
    }
    let least = names.iter().filter_map(|name| distance(&typed, name)).min();
    let nearest = names.into_iter().filter(|it| least.is_some() && distance(&typed, it) == least);
    nearest.map(str::to_owned).collect()
}

/// Returns the number of edits between the words, if one may be a typo or a short form of the other.
fn distance(typed: &str, name: &str) -> Option<usize> {
    let edits = damerau_levenshtein(typed, name);
    let is_part =
        typed.len().min(name.len()) >= 3 && (name.contains(typed) || typed.contains(name));
    let is_typo = edits <= (name.len() / 3).max(1) || sorted(typed) == sorted(name);
    (is_part || is_typo).then_some(edits)
}

fn sorted(text: &str) -> Vec<u8> {
    let mut letters = Vec::from(text);
    sort(&mut letters);
    letters
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn a_suggestion_has_the_meaning_or_nearly_the_spelling_of_the_word() {
        let root = crate::Arguments::command();
        for (typed, suggested) in [
            ("status", "top groups"),
            ("Set", "put"),
            ("tpo", "top"),
            ("GET", "get"),
            ("membres", "members"),
            ("publish", "pub"),
            ("comp", "compact"),
            ("shutdown", ""),
            ("reset", ""),
        ] {
            assert_eq!(subcommands(&root, typed).join(" "), suggested, "{typed}");
        }
        for (words, ours) in SYNONYMS {
            assert!(words.split(' ').all(|word| subcommands(&root, word).join(" ") == ours));
            assert!(words.split(' ').all(|word| root.find_subcommand(word).is_none()), "{words}");
        }
    }
}
