//! `mosaik recover` and `mosaik yield`, the two commands that can discard acknowledged writes.

use std::path::PathBuf;

use clap::Args;
use mosaik_operator::internal as operator;

use super::{
    console::{Consent, block_on},
    outcome::exit_code,
    target::AnyNode,
};
use crate::{input, process::Outcome};

#[derive(Args)]
pub(crate) struct Recover {
    #[command(flatten)]
    target: AnyNode,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Args)]
pub(crate) struct Yield {
    #[command(flatten)]
    target: AnyNode,
    /// The id (lineage) of the cluster to join; needed only if the group is neither read-only nor diverged
    #[arg(long, value_name = "LINEAGE", requires = "group", value_parser = input::name)]
    to: Option<String>,
    /// Save the discarded state in this new backup file, if the volume of the data directory has no room for it
    #[arg(long, value_name = "FILE", value_parser = input::path())]
    save_to: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
}

impl Recover {
    pub(super) fn run(&self) -> Outcome {
        let target = self.target.resolve(&["recover"])?;
        let terminal = self.consent.terminal();
        exit_code(block_on(operator::recover(&terminal, &target)))
    }
}

impl Yield {
    pub(super) fn run(&self) -> Outcome {
        let mut command = vec!["yield"];
        command.extend(self.to.iter().flat_map(|to| ["--to", to.as_str()]));
        let target = self.target.resolve(&command)?;
        let terminal = self.consent.terminal();
        let (to, file) = (self.to.as_deref(), self.save_to.as_deref());
        exit_code(block_on(operator::yield_to(&terminal, &target, to, file)))
    }
}
