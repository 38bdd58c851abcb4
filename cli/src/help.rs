//! The groups in which `mosaik --help` lists the commands. clap has no headings for subcommands.

use std::fmt::Write as _;

use clap::Command;

/// The headings, each with its commands.
const GROUPS: [(&str, &str); 9] = [
    ("Run a node", "serve node http"),
    ("Monitor a network", "top why"),
    ("Read and write data", "ls create drop get put del clear ttl touch watch txn lock request"),
    ("Use queues, logs, streams and functions", "push jobs pause resume purge pub tail call"),
    ("Operate a cluster", "groups members backup restore transfer retire remove-member compact"),
    ("Repair or delete a group", "recover yield forget delete"),
    ("Manage credentials", "secret key ticket tdx"),
    ("Measure and simulate", "bench sim"),
    ("Get help", "completions man help"),
];
/// The description of `help`, which clap adds later.
const HELP: &str = "Prints this list, or the options of a command";

/// Replaces the list of commands in the help.
pub(crate) fn grouped(root: Command) -> Command {
    let width = names().map(str::len).max().unwrap_or_default();
    let mut list = String::new();
    for (heading, names) in GROUPS {
        _ = writeln!(list, "  {heading}:");
        // Some commands exist only on Unix.
        for (name, about) in names.split(' ').filter_map(|name| Some((name, about(&root, name)?))) {
            _ = writeln!(list, "    {name:width$}  {about}");
        }
        list.push('\n');
    }
    root.help_template(format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n\
         Commands:\n{list}Options:\n{{options}}{{after-help}}"
    ))
}

fn names() -> impl Iterator<Item = &'static str> {
    GROUPS.into_iter().flat_map(|(_, names)| names.split(' '))
}

fn about(root: &Command, name: &str) -> Option<String> {
    match name {
        "help" => Some(HELP.into()),
        name => Some(root.find_subcommand(name)?.get_about()?.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let mut root = grouped(crate::Arguments::command());
        let help = root.render_long_help().to_string();
        let visible = Vec::from_iter(root.get_subcommands().filter(|inner| !inner.is_hide_set()));
        for name in visible.iter().map(|inner| inner.get_name()) {
            assert_eq!(help.matches(&format!("\n    {name} ")).count(), 1, "`{name}` in {help}");
        }
        assert_eq!(names().count(), visible.len() + usize::from(!cfg!(unix)));
    }
}
