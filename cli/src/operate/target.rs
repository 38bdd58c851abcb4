//! The arguments that choose a data directory and its groups.

use std::path::PathBuf;

use clap::Args;
use mosaik::driver::operator;

use crate::input::{self, DurationArg};

#[derive(Args)]
pub(super) struct Target {
    /// The node's data directory
    #[arg(value_name = "DATA_DIR")]
    dir: PathBuf,
    /// Only this group or collection: its name, or a prefix of its id [default: all]
    #[arg(short, long, value_parser = input::name)]
    group: Option<String>,
    /// Timeout for each step that waits for the cluster
    #[arg(long, value_name = "DURATION", default_value = Target::TIMEOUT)]
    timeout: DurationArg,
}

impl Target {
    pub(super) const TIMEOUT: &str = "15s";

    pub(super) fn resolve(&self) -> operator::Target {
        operator::Target {
            dir: self.dir.clone(),
            group: self.group.clone(),
            timeout: self.timeout.0,
        }
    }
}
