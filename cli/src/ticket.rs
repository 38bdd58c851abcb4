//! `mosaik ticket`: JWT tickets.

mod inspect;
mod issue;
mod keygen;
mod verify;

use std::{error::Error, process::ExitCode};

use clap::{Args, Subcommand};
use serde_json::Value;

use crate::input;

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Makes a key for an issuer
    Keygen(keygen::Arguments),
    /// Issues a ticket for a peer
    Issue(issue::Arguments),
    /// Shows what a ticket says, without judging it
    Inspect(inspect::Arguments),
    /// Judges a ticket as a node would
    Verify(verify::Arguments),
}

pub(crate) fn run(command: Command) -> Result<ExitCode, Box<dyn Error>> {
    match command {
        Command::Keygen(arguments) => keygen::run(&arguments),
        Command::Issue(arguments) => issue::run(arguments),
        Command::Inspect(arguments) => inspect::run(&arguments),
        Command::Verify(arguments) => verify::run(arguments),
    }
}

/// The ticket that a command is about.
#[derive(Args)]
struct Token {
    /// The ticket, a file that holds it, or - for standard input
    #[arg(default_value = "-")]
    ticket: String,
}

impl Token {
    fn read(&self) -> Result<String, Box<dyn Error>> {
        let ticket = input::ticket(&self.ticket)?;
        Ok(String::from_utf8_lossy(ticket.data()).into_owned())
    }
}

/// A claim as it is typed: `name=value`, where the value is JSON or else text.
fn claim(text: &str) -> Result<(String, Value), &'static str> {
    let (name, value) = text.split_once('=').ok_or("a claim is name=value")?;
    Ok((name.into(), serde_json::from_str(value).unwrap_or_else(|_| value.into())))
}
