//! `mosaik remove-member`, `mosaik retire` and `mosaik transfer`.

use clap::Args;
use mosaik::driver::operator;

use super::{
    console::{Consent, Terminal, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::{input, process::Outcome};

#[derive(Args)]
pub(crate) struct Remove {
    #[command(flatten)]
    target: Target,
    /// The id of the lost voter, or a unique prefix; `mosaik members` lists them
    #[arg(value_parser = input::name)]
    peer: String,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Retire {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Transfer {
    #[command(flatten)]
    target: Target,
    /// The id of the new leader, or a unique prefix [default: the most up-to-date voter]
    #[arg(value_parser = input::name)]
    peer: Option<String>,
}

impl Remove {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = self.consent.terminal();
        exit_code(block_on(operator::remove_member(&terminal, &target, &self.peer)))
    }
}

impl Retire {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = self.consent.terminal();
        exit_code(block_on(operator::retire(&terminal, &target)))
    }
}

impl Transfer {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = Terminal::new();
        exit_code(block_on(operator::transfer(&terminal, &target, self.peer.as_deref())))
    }
}
