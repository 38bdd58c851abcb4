//! `mosaik`: what operators do by hand.
//!
//! `watch` joins networks as a guest and collects the reports of their nodes, `picture` puts these together and finds
//! the troubles, `top` and `why` show the result. `operate` has the commands on a data directory. The other commands
//! stand alone. `process` has the exit codes.

#[macro_use]
mod output;

mod bench;
mod input;
mod manual;
mod node;
mod operate;
mod picture;
mod process;
mod sim;
mod table;
mod tdx;
mod ticket;
mod top;
mod watch;
mod why;
mod words;

use std::{io, process::ExitCode};

use clap::{ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand, builder};

/// Monitors, operates and measures networks of mosaik nodes
#[derive(Parser)]
#[command(name = "mosaik", version, after_help = process::EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Shows a network live: nodes, streams, groups, collections, calls, and what is wrong
    Top(top::Arguments),
    /// Says why a stream, function, group or collection works, or does not
    Why(why::Arguments),
    #[command(flatten)]
    Operate(operate::Command),
    /// Measures round trips and rates between two hosts, beside those of plain TCP
    Bench(bench::Arguments),
    /// Runs a meeting point: a node with a lasting identity that others begin with
    Node(Box<node::Arguments>),
    /// Runs one seed of the simulator and draws its timeline as an HTML file
    Sim(sim::Arguments),
    /// JWT tickets: keys for them, issuing, reading and judging
    #[command(subcommand)]
    Ticket(ticket::Command),
    /// Intel TDX: quotes of this machine, reading and judging those of others
    #[command(subcommand)]
    Tdx(tdx::Command),
    /// Prints the completion script for a shell
    Completions(manual::Completions),
    /// Prints the man page: mosaik man | man -l -
    Man,
}

fn main() -> ExitCode {
    let definition = with_environment(Arguments::command(), "MOSAIK");
    let arguments = Arguments::from_arg_matches(&definition.clone().get_matches());
    let done = match arguments.unwrap_or_else(|error| error.exit()).command {
        Command::Top(arguments) => top::run(&arguments),
        Command::Why(arguments) => why::run(&arguments),
        Command::Operate(command) => operate::run(&command),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Node(arguments) => node::run(&arguments),
        Command::Sim(arguments) => sim::run(&arguments),
        Command::Ticket(command) => ticket::run(command),
        Command::Tdx(command) => tdx::run(command),
        Command::Completions(arguments) => manual::completions(&arguments, definition),
        Command::Man => manual::man(definition),
    };
    done.unwrap_or_else(|error| match error.downcast_ref::<io::Error>() {
        // The reader has what it wanted, as with `| head`.
        Some(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        _ => {
            errln!("mosaik: {error}");
            ExitCode::from(process::FAILED)
        }
    })
}

/// Gives every option a variable: the one that it names itself, or else `MOSAIK_<COMMAND>_<OPTION>`.
fn with_environment(command: clap::Command, prefix: &str) -> clap::Command {
    let variable = |name: &str| format!("{prefix}_{name}").to_uppercase().replace('-', "_");
    let command = command.mut_args(|option| {
        let Some(long) = option.get_long() else { return option };
        let name = option.get_env().map_or_else(|| variable(long).into(), ToOwned::to_owned);
        // Templates of services and containers leave variables empty that are not meant.
        if std::env::var_os(&name).is_some_and(|value| value.is_empty()) {
            return option.env(None);
        }
        // Values may be secrets, which help must not show.
        let option = option.env(name).hide_env_values(true);
        match option.get_action() {
            ArgAction::SetTrue => option.value_parser(builder::BoolishValueParser::new()),
            _ => option,
        }
    });
    command.mut_subcommands(|inner| {
        let prefix = variable(inner.get_name());
        with_environment(inner, &prefix)
    })
}
