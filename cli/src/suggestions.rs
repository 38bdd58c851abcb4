//! Suggests a subcommand or option when two of its letters are swapped.
//!
//! clap's similarity measure misses this typo in short names, such as `tpo` for `top`.

use clap::{
    Command, Error,
    error::{ContextKind, ContextValue, ErrorKind},
};
use mosaik_proto::internal::sorted::sort;

/// Adds a suggestion to an error about an unknown subcommand or option, if one is found.
pub(crate) fn add(mut error: Error, root: &Command) -> Error {
    let descend = |command, word| Command::find_subcommand(command, word).unwrap_or(command);
    let command = std::env::args_os().skip(1).fold(root, descend);
    let (invalid, suggested, names): (_, _, Vec<_>) = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let names = command.get_subcommands().map(|it| it.get_name().to_owned());
            (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand, names.collect())
        }
        ErrorKind::UnknownArgument => {
            let names = command.get_arguments().filter_map(|it| it.get_long());
            let names = names.map(|name| format!("--{name}"));
            (ContextKind::InvalidArg, ContextKind::SuggestedArg, names.collect())
        }
        _ => return error,
    };
    let typed = error.get(invalid).map(ToString::to_string).unwrap_or_default();
    let is_anagram = |name: &String| *name != typed && sorted(name) == sorted(&typed);
    if let Some(name) = names.into_iter().find(is_anagram) {
        error.insert(suggested, ContextValue::String(name));
    }
    error
}

fn sorted(text: &str) -> Vec<u8> {
    let mut letters = Vec::from(text);
    sort(&mut letters);
    letters
}
