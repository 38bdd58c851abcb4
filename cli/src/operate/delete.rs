//! `mosaik delete`.

use clap::Args;
use mosaik_operator::internal as operator;

use super::{
    console::{Consent, block_on},
    outcome::exit_code,
    target::Target,
};
use crate::{
    input,
    process::Outcome,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
#[command(mut_arg("group", |arg| {
    arg.required(true).help("The group, collection or store: its name, or a prefix of its id")
}))]
pub(crate) struct Delete {
    #[command(flatten)]
    target: Target,
    /// Delete only the collection of this name from the store that --group names
    #[arg(long, value_name = "NAME", value_parser = input::name, restriction = Empty::Refused)]
    collection: Option<String>,
    #[command(flatten)]
    consent: Consent,
}

impl Delete {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve();
        let terminal = self.consent.terminal();
        exit_code(block_on(operator::delete(&terminal, &target, self.collection.as_deref())))
    }
}
