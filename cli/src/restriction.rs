//! The mark of the options whose absence permits more than their presence.
//!
//! The library's table of restricting variables marks their options. `environment` checks the marked
//! options for empty values, as a failed substitution leaves them.

#[cfg(test)]
mod tests;

use clap::{Arg, Command};
pub(crate) use mosaik::__private::driver::values::Empty;
use mosaik::__private::driver::values::RESTRICTIONS;

/// Marks an option where it is declared: `#[arg(restriction = Empty::Refused)]`.
pub(crate) trait Restriction {
    fn restriction(self, empty: Empty) -> Self;
}

impl Restriction for Arg {
    fn restriction(self, empty: Empty) -> Self {
        self.value_terminator(mark(empty))
    }
}

/// Returns `None` unless the option is a restriction.
pub(crate) fn of(option: &Arg) -> Option<Empty> {
    let found = option.get_value_terminator()?;
    [Empty::Refused, Empty::Allowed].into_iter().find(|empty| found == mark(*empty))
}

/// clap has no stable place for a program's own data. A value terminator with a NUL has no effect,
/// because no argument can contain one.
const fn mark(empty: Empty) -> &'static str {
    match empty {
        Empty::Refused => "\0refused",
        Empty::Allowed => "\0allowed",
    }
}

/// Adds the marks of the library, and shows all marks in the help.
pub(crate) fn complete(command: Command) -> Command {
    command.mut_args(with_library_mark).mut_args(with_label).mut_subcommands(complete)
}

fn with_library_mark(option: Arg) -> Arg {
    match RESTRICTIONS.iter().find(|it| option.get_env().is_some_and(|name| name == it.variable)) {
        Some(listed) => option.restriction(listed.empty),
        None => option,
    }
}

fn with_label(option: Arg) -> Arg {
    if of(&option).is_none() {
        return option;
    }
    let help = option.get_help().map(|help| format!("{help} [restriction]"));
    let long_help = option.get_long_help().map(|help| format!("{help} [restriction]"));
    long_help.into_iter().fold(help.into_iter().fold(option, Arg::help), Arg::long_help)
}
