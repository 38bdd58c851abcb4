//! Refuses the variables that have the running command's prefix, and that it does not read (CLI-11).
//!
//! A user who sets `MOSAIK_RESTORE_CHECK` or `MOSAIK_DELETE_COLLECTION` expects it to limit the
//! command, so ignoring it would destroy data.

use std::ffi::OsStr;

use super::{Selected, Variables, join, set_variables, unused::is_for_other_program};
use crate::restriction;

impl Variables {
    pub(crate) fn refuse_unread(&self, selected: &Selected<'_>) -> Result<(), String> {
        let refusals = set_variables().filter_map(|(name, value)| {
            let advice = self.advice(&name, &value, selected)?;
            Some(format!(
                "{} is set, but this command does not read it; {advice}",
                name.escape_debug()
            ))
        });
        let refusals = Vec::from_iter(refusals);
        if refusals.is_empty() {
            return Ok(());
        }
        Err(format!("{}. Nothing changed", refusals.join(". ")))
    }

    /// Returns what to do about a variable that stops the command.
    fn advice(&self, name: &str, value: &OsStr, selected: &Selected<'_>) -> Option<String> {
        if !selected.has_prefix_of(name)
            || self.find(name).is_some()
            || is_for_other_program(name, value)
        {
            return None;
        }
        let mut flags =
            selected.command.get_arguments().filter_map(|it| Some((it, it.get_long()?)));
        let meant = flags.find(|(_, long)| join(&selected.prefix, long) == name);
        // Templates define unused variables as empty, but an empty restriction is a failed substitution.
        if value.is_empty() && meant.is_none_or(|(option, _)| restriction::of(option).is_none()) {
            return None;
        }
        Some(match meant {
            Some((option, long)) => match self.name_of(option, selected) {
                Some(own) => format!("unset it, and pass --{long} or set {own}"),
                None => format!("unset it, and pass --{long}"),
            },
            None if selected.is_server() => {
                format!(
                    "unset it, or correct it: the nearest is {}",
                    self.nearest(name, &selected.prefix)?
                )
            }
            None => "unset it, and see --help for the options".into(),
        })
    }
}

impl Selected<'_> {
    /// Returns true if `name` starts with the names of this command, as whole words.
    pub(super) fn has_prefix_of(&self, name: &str) -> bool {
        // A command such as `ticket` only selects another, and a hidden one is started by another.
        let is_run = !self.command.has_subcommands() && !self.command.is_hide_set();
        is_run && name.strip_prefix(&self.prefix).is_some_and(|rest| rest.starts_with('_'))
    }
}

#[cfg(test)]
mod tests {
    use clap::{ArgMatches, Command};

    use super::*;
    use crate::environment::ROOT;

    /// Returns each command that runs by itself, with its prefix.
    fn commands<'a>(command: &'a Command, prefix: &str) -> Vec<(String, &'a Command)> {
        if !command.has_subcommands() {
            return vec![(prefix.into(), command)];
        }
        let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
        visible.flat_map(|inner| commands(inner, &join(prefix, inner.get_name()))).collect()
    }

    /// Calls `check` for each command, with the variables and all commands.
    fn for_each_command(check: impl Fn(&Variables, &Selected<'_>, &[(String, &Command)])) {
        let root = crate::definition();
        let variables = Variables::of(&root);
        let all = commands(&root, ROOT);
        assert!(all.len() > 45, "{}", all.len());
        for (prefix, command) in &all {
            let matches = &ArgMatches::default();
            check(
                &variables,
                &Selected { prefix: prefix.clone(), depth: 0, command, matches },
                &all,
            );
        }
    }

    #[test]
    fn cli_11_a_variable_that_is_named_after_a_flag_is_read_or_refused() {
        for_each_command(|variables, selected, _| {
            for option in selected.command.get_arguments() {
                let Some(long) = option.get_long() else { continue };
                let name = join(&selected.prefix, long);
                let advice = |value: &str| variables.advice(&name, value.as_ref(), selected);
                if variables.name_of(option, selected) == Some(&name) {
                    assert!(selected.is_server() || name == "MOSAIK_SIM_SEED", "{name} is read");
                    assert_eq!(advice("1"), None);
                    continue;
                }
                assert!(advice("1").expect(&name).contains(&format!("pass --{long}")), "{name}");
                assert_eq!(advice("").is_some(), restriction::of(option).is_some(), "{name}");
            }
            let unknown = join(&selected.prefix, "unknown");
            assert!(variables.advice(&unknown, "1".as_ref(), selected).is_some(), "{unknown}");
        });
    }

    #[test]
    fn cli_11_the_variables_of_others_do_not_stop_a_command() {
        for_each_command(|variables, selected, all| {
            let mut names = Vec::from_iter(variables.0.iter().map(|it| it.name.clone()));
            for (prefix, other) in all.iter().filter(|(prefix, _)| *prefix != selected.prefix) {
                let flags = other.get_arguments().filter_map(|option| option.get_long());
                names.extend(flags.map(|long| join(prefix, long)));
            }
            let of_service = ["service-host", "service-port", "port", "port-4400-udp-addr"];
            names.extend(of_service.map(|name| join(&selected.prefix, name)));
            names.extend(
                ["MOSAIK_LOCK_NAME", "MOSAIK_LOCK_TOKEN", "MOSAIK_SIM_KEEP"].map(Into::into),
            );
            for name in names {
                let advice = variables.advice(&name, "udp://192.0.2.7:4400".as_ref(), selected);
                assert_eq!(advice, None, "{name} stops {}", selected.prefix);
            }
        });
    }
}
