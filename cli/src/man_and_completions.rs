//! `mosaik completions` and `mosaik man`, both generated from the clap definition.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::{Args, Command};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::process::{EXIT_CODES, Outcome};

#[derive(Args)]
pub(crate) struct Completions {
    /// The shell to generate completions for
    #[arg(ignore_case = true)]
    shell: Shell,
}

pub(crate) fn completions(arguments: &Completions, command: &Command) -> Outcome {
    let mut command = without_hidden(command);
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "mosaik", &mut script);
    io::stdout().write_all(&script)?;
    Ok(ExitCode::SUCCESS)
}

/// Prints a single man page that covers all commands.
pub(crate) fn man(command: &Command) -> Outcome {
    let mut command = without_hidden(command).disable_help_subcommand(true);
    command.build();
    let (page, out) = (Man::new(command.clone()), &mut io::stdout().lock());
    page.render_title(out)?;
    page.render_name_section(out)?;
    page.render_synopsis_section(out)?;
    writeln!(out, ".SH COMMANDS")?;
    describe(&command, out)?;
    writeln!(out, ".SH \"EXIT STATUS\"")?;
    for (code, meaning) in EXIT_CODES.lines().filter_map(|line| line.trim().split_once("  ")) {
        writeln!(out, ".TP\n.B {code}\n{meaning}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Copies the top-level command without its hidden subcommands, which clap's generators would list.
fn without_hidden(command: &Command) -> Command {
    Command::new(command.get_name().to_owned())
        .version(env!("CARGO_PKG_VERSION"))
        .about(command.get_about().cloned().unwrap_or_default())
        .args(command.get_arguments().cloned())
        .subcommands(command.get_subcommands().filter(|inner| !inner.is_hide_set()).cloned())
}

/// Writes a subsection for each command that can be run.
fn describe(command: &Command, out: &mut impl Write) -> io::Result<()> {
    if command.has_subcommands() {
        return command.get_subcommands().try_for_each(|inner| describe(inner, out));
    }
    let (page, mut sections) = (Man::new(command.clone()), Vec::new());
    page.render_description_section(&mut sections)?;
    page.render_synopsis_section(&mut sections)?;
    page.render_options_section(&mut sections)?;
    writeln!(out, ".SS \"{}\"", command.get_bin_name().unwrap_or_default())?;
    for line in String::from_utf8_lossy(&sections).lines() {
        writeln!(out, "{}", if line.starts_with(".SH") { ".PP" } else { line })?;
    }
    Ok(())
}
