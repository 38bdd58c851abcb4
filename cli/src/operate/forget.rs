//! `mosaik forget`.

use clap::Args;
use mosaik_operator::internal as operator;

use super::{
    console::{Consent, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::process::Outcome;

#[derive(Args)]
#[command(mut_arg("group", |arg| {
    arg.required(true).help("The closed group, collection or store: its name, or a prefix of its id")
}))]
pub(crate) struct Forget {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    consent: Consent,
}

impl Forget {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = self.consent.terminal();
        exit_code(block_on(operator::forget(&terminal, &target)))
    }
}
