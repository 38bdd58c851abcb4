//! `mosaik compact`.

use clap::Args;
use mosaik_operator::internal as operator;

use super::{
    console::{Terminal, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::process::Outcome;

#[derive(Args)]
pub(crate) struct Compact {
    #[command(flatten)]
    target: Target,
}

impl Compact {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = Terminal::new();
        exit_code(block_on(operator::compact(&terminal, &target)))
    }
}
