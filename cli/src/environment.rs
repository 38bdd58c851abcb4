//! The `MOSAIK_*` variables, which configure servers and the connections of clients.
//!
//! clap reads them, except for those that `words` turns into options. `unread` refuses the variables
//! that a command seems to read but does not, `unused` warns of others that have no effect, and `empty`
//! checks for restrictions without a value.

mod empty;
mod unread;
mod unused;
mod words;

use std::{env, ffi::OsString};

use clap::{Arg, ArgAction, ArgMatches, Command};
use mosaik::__private::driver::values::{is_blank, repaired, switch, trimmed};

const ROOT: &str = "MOSAIK";
/// The commands that run as services. Each of their options has a variable.
const SERVERS: [&str; 3] = ["MOSAIK_SERVE", "MOSAIK_NODE", "MOSAIK_HTTP"];
/// The network secret, which the library parses, and which must stay the same as in its programs.
const SECRET: &str = "MOSAIK_SECRET";
/// The variables that the library reads, and that belong to no option.
const OF_LIBRARY: [&str; 5] =
    [SECRET, "MOSAIK_FOUNDERS", "MOSAIK_RUNTIME_DIR", "MOSAIK_MALLOC_TRIM", "MOSAIK_SMOL_THREADS"];

/// The variables of all commands and of the library.
pub(crate) struct Variables(Vec<Variable>);

struct Variable {
    name: String,
    /// The prefix of its command, such as `MOSAIK_SERVE`.
    command: String,
    /// The id of its option.
    option: Option<clap::Id>,
}

/// The command that a command line runs.
pub(crate) struct Selected<'a> {
    /// Its names in the form of a variable, such as `MOSAIK_TICKET_VERIFY`.
    prefix: String,
    /// The number of these names.
    depth: usize,
    command: &'a Command,
    matches: &'a ArgMatches,
}

impl Variables {
    /// `root` must not have been [bound](bind), which drops the names of some variables.
    pub(crate) fn of(root: &Command) -> Self {
        let of_library =
            |name: &str| Variable { name: name.into(), command: ROOT.into(), option: None };
        let mut variables = Self(OF_LIBRARY.map(of_library).into());
        variables.add(root, ROOT);
        variables
    }

    fn add(&mut self, command: &Command, prefix: &str) {
        for option in command.get_arguments() {
            self.0.extend(option.get_env().map(|name| Variable {
                name: name.to_string_lossy().into(),
                command: prefix.into(),
                option: Some(option.get_id().clone()),
            }));
        }
        for inner in command.get_subcommands() {
            self.add(inner, &join(prefix, inner.get_name()));
        }
    }

    fn find(&self, name: &str) -> Option<&Variable> {
        self.0.iter().find(|variable| variable.name == name)
    }

    /// Returns the variable that the running command reads for one of its options.
    fn name_of(&self, option: &Arg, selected: &Selected<'_>) -> Option<&str> {
        let mut own = self.0.iter().filter(|it| it.command == selected.prefix);
        Some(&own.find(|it| it.option.as_ref() == Some(option.get_id()))?.name)
    }
}

impl<'a> Selected<'a> {
    /// Also accepts the partial matches of a usage error.
    pub(crate) fn of(root: &'a Command, matches: &'a ArgMatches) -> Self {
        let mut selected = Self { prefix: ROOT.into(), depth: 0, command: root, matches };
        while let Some((name, matches)) = selected.matches.subcommand()
            && let Some(command) = selected.command.find_subcommand(name)
        {
            let prefix = join(&selected.prefix, name);
            selected = Self { prefix, depth: selected.depth + 1, command, matches };
        }
        selected
    }

    /// Returns true for a command that runs as a service.
    pub(crate) fn is_server(&self) -> bool {
        SERVERS.contains(&&*self.prefix)
    }
}

/// Gives each option of a server that names no variable the variable `MOSAIK_<COMMAND>_<OPTION>`.
pub(crate) fn with_server_variables(root: Command) -> Command {
    root.mut_subcommands(|command| {
        let prefix = join(ROOT, command.get_name());
        if !SERVERS.contains(&&*prefix) {
            return command;
        }
        command.mut_args(|option| match (option.get_env(), option.get_long()) {
            (None, Some(long)) => {
                let name = join(&prefix, long);
                option.env(name)
            }
            _ => option,
        })
    })
}

/// Hides the variables from clap that it must not read as they are.
pub(crate) fn bind(command: Command) -> Command {
    command.mut_args(bind_option).mut_subcommands(bind)
}

fn bind_option(option: Arg) -> Arg {
    let Some(value) = option.get_env().map(env::var_os) else { return option };
    let is_hidden = value.is_some_and(|value| {
        // Service and container templates often define unused variables as empty.
        trimmed(&value).is_empty()
            || !is_switch(&option) && repaired(&value, is_list(&option)).is_some()
    });
    if is_hidden {
        return option.env(None);
    }
    // Values may be secrets, which help must not show.
    let option = option.hide_env_values(true);
    if is_switch(&option) {
        return option.value_parser(|text: &str| switch(text.trim_matches(is_blank)));
    }
    option
}

fn is_switch(option: &Arg) -> bool {
    matches!(option.get_action(), ArgAction::SetTrue)
}

fn is_list(option: &Arg) -> bool {
    option.get_value_delimiter().is_some()
}

fn join(prefix: &str, name: &str) -> String {
    format!("{prefix}_{name}").to_uppercase().replace('-', "_")
}

/// Returns the variables of this process. Windows ignores the case of a name.
fn set_variables() -> impl Iterator<Item = (String, OsString)> {
    env::vars_os().filter_map(|(name, value)| {
        let name = if cfg!(windows) { name.to_ascii_uppercase() } else { name };
        Some((name.into_string().ok()?, value))
    })
}
