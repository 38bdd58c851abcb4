//! `mosaik remove-member`, `mosaik retire` and `mosaik transfer`.

use std::path::PathBuf;

use clap::Args;
use mosaik_operator::internal as operator;

use super::{
    console::{Consent, Terminal, block_on},
    outcome::exit_code,
    remote::{Access, REMOTE},
    target::Target,
};
use crate::{
    input,
    process::Outcome,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
#[command(override_usage = "mosaik remove-member [OPTIONS] <DATA_DIR> <PEER>
       mosaik remove-member [OPTIONS] --remote <PEER>")]
pub(crate) struct Remove {
    /// The node's data directory; omit it with --remote
    #[arg(value_name = "DATA_DIR")]
    first: PathBuf,
    /// The id of the lost voter, or a unique prefix; `mosaik members` lists them
    #[arg(value_name = "PEER", value_parser = input::name, required_unless_present_any = REMOTE)]
    second: Option<String>,
    /// Only this group or collection: its name, or a prefix of its id [default: all]
    #[arg(short, long, value_parser = input::name, restriction = Empty::Refused)]
    group: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    access: Access,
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
        self.access.is_remote(self.second.is_some())?;
        let terminal = self.consent.terminal();
        let group = self.group.clone();
        let Some(peer) = &self.second else {
            let peer = input::name(&self.first.to_string_lossy())?;
            let answer = self
                .access
                .run(&terminal, group, async |remote| remote.remove_member(&peer).await)?;
            return exit_code(answer.result);
        };
        let timeout = self.access.timeout();
        let target = operator::Target { dir: self.first.clone(), group, timeout };
        exit_code(block_on(operator::remove_member(&terminal, &target, peer)))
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
