//! The `mosaik` command-line tool.
//!
//! `monitor` joins networks as a monitoring client and collects the reports of their nodes.
//! `overview` merges the reports and diagnoses problems, and `top` and `why` display the result.
//! `operate` has the commands that work on a data directory, and `data` those that use a service's
//! data. `connect` joins a network as a guest. `serve` builds on `node` and `http`. The other commands
//! are independent of each other. `process` defines the exit codes, and `environment` the variables.

// `println!` and its relatives panic on a closed pipe. Use the macros of `output` instead.
#![deny(clippy::print_stdout, clippy::print_stderr)]

#[macro_use]
mod output;

mod bench;
mod connect;
mod data;
mod environment;
mod format;
mod help;
mod http;
mod input;
mod keys;
mod log;
mod man_and_completions;
#[cfg(test)]
mod manual_tests;
mod monitor;
mod node;
mod open_files;
mod operate;
mod overview;
mod process;
mod restriction;
mod serve;
#[cfg(feature = "sim")]
mod sim;
mod table;
mod tdx;
mod ticket;
mod top;
mod why;
#[cfg(not(feature = "sim"))]
mod without_sim;

use std::{env, io, process::ExitCode};

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};

#[cfg(not(feature = "sim"))]
use self::without_sim as sim;
use self::{
    environment::{Selected, Variables},
    process::{Fallible, Outcome},
};

/// Monitors, operates and measures networks of mosaik nodes
#[derive(Parser)]
#[command(name = "mosaik", version, after_help = process::EXIT_CODES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Shows a live view of a network: nodes, streams, groups, collections, calls and problems
    Top(top::Arguments),
    /// Explains why a stream, function, group or collection is or is not working
    Why(why::Arguments),
    /// Runs a durable member, in which `mosaik create` adds maps, queues, logs, locks and topics
    Serve(Box<serve::Serve>),
    #[command(flatten)]
    Data(Box<data::Command>),
    /// Offers the data of a service over HTTP, with a bearer token
    Http(Box<http::Arguments>),
    #[command(flatten)]
    Operate(operate::Command),
    /// Measures latency and throughput between two hosts, compared with plain TCP
    Bench(bench::Arguments),
    /// Runs a seed node with a persistent identity that other nodes bootstrap from
    Node(Box<node::Arguments>),
    /// Generates the shared secret of a network
    #[command(subcommand)]
    Secret(keys::SecretCommand),
    /// Generates node keys and prints node ids
    #[command(subcommand)]
    Key(keys::KeyCommand),
    /// Runs the simulator with one random seed and writes its timeline to an HTML file
    Sim(sim::Arguments),
    /// Generates keys, and issues, inspects and verifies JWT tickets
    #[command(subcommand)]
    Ticket(ticket::Command),
    /// Generates, inspects and verifies Intel TDX quotes
    #[command(subcommand)]
    Tdx(tdx::Command),
    /// Prints the completion script for a shell
    Completions(man_and_completions::Completions),
    /// Prints the man page: mosaik man | man -l -
    Man,
}

fn main() -> ExitCode {
    let definition = definition();
    let variables = Variables::of(&definition);
    let definition = environment::bind(definition);
    let done = parse(&definition, &variables).and_then(|command| run(command, &definition));
    let code = done.unwrap_or_else(|error| match error.downcast_ref::<io::Error>() {
        // The reader closed the pipe early, as `| head` does.
        Some(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        _ => {
            errln!("mosaik: {}", format::printable(&error.to_string()));
            let failure = error.downcast_ref::<process::Failure>();
            ExitCode::from(failure.map_or(process::FAILED, |failure| failure.code))
        }
    });
    log::flush();
    process::end_if_signalled();
    code
}

/// Returns the commands with their options, variables and help.
fn definition() -> clap::Command {
    help::grouped(restriction::complete(environment::with_server_variables(Arguments::command())))
}

/// Reads the command line and the variables. Help and usage errors end the process.
fn parse(definition: &clap::Command, variables: &Variables) -> Fallible<Command> {
    let check = |matches: &ArgMatches| {
        let selected = Selected::of(definition, matches);
        if selected.is_server() {
            log::detach();
        }
        variables.warn_of_unused(&selected);
        let checked = variables.refuse_unread(&selected);
        let checked = checked.and_then(|()| variables.check_restrictions(&selected));
        // A usage error ends the process at once.
        log::flush();
        checked
    };
    let lenient = || definition.clone().ignore_errors(true);
    let words = match lenient().try_get_matches() {
        Ok(typed) => variables.command_line(&Selected::of(definition, &typed)),
        Err(_) => env::args_os().collect(),
    };
    let matches = match definition.clone().try_get_matches_from(&words) {
        Ok(matches) => matches,
        Err(error) => {
            // The cause may be a variable that is misspelled, empty or not read.
            if let Ok(partial) = lenient().try_get_matches_from(&words)
                && let Err(refusal) = check(&partial)
                && error.kind() == ErrorKind::MissingRequiredArgument
            {
                return Err(refusal.into());
            }
            error.exit()
        }
    };
    check(&matches)?;
    Ok(Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command)
}

fn run(command: Command, definition: &clap::Command) -> Outcome {
    match command {
        Command::Top(arguments) => top::run(&arguments),
        Command::Why(arguments) => why::run(&arguments),
        Command::Serve(arguments) => serve::run(*arguments),
        Command::Data(command) => data::run(&command),
        Command::Http(arguments) => http::run(&arguments),
        Command::Operate(command) => operate::run(&command),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Node(arguments) => node::run(&arguments),
        Command::Secret(command) => keys::secret(&command),
        Command::Key(command) => keys::key(&command),
        Command::Sim(arguments) => sim::run(&arguments),
        Command::Ticket(command) => ticket::run(command),
        Command::Tdx(command) => tdx::run(command),
        Command::Completions(arguments) => man_and_completions::completions(&arguments, definition),
        Command::Man => man_and_completions::man(definition),
    }
}
