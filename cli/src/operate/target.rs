//! The arguments that choose a data directory and its groups.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use mosaik_operator::internal as operator;

use super::console::{Terminal, block_on};
use crate::{
    input::{self, DurationArg},
    process::Fallible,
    restriction::{Empty, Restriction as _},
};

#[derive(Args)]
pub(super) struct Target {
    /// The node's data directory
    #[arg(value_name = "DATA_DIR")]
    dir: PathBuf,
    #[command(flatten)]
    scope: Scope,
}

// Like `Target`, for a command that also reaches a node without a data directory.
#[derive(Args)]
pub(super) struct AnyNode {
    /// The node's data directory; omit it for a blocked node on this host that has none
    #[arg(value_name = "DATA_DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Args)]
struct Scope {
    /// Only this group or collection: its name, or a prefix of its id [default: all]
    #[arg(short, long, value_parser = input::name, restriction = Empty::Refused)]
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
            group: self.scope.group.clone(),
            timeout: self.scope.timeout.0,
        }
    }
}

impl AnyNode {
    pub(super) fn resolve(&self, command: &[&str]) -> Fallible<operator::Target> {
        locate(command, self.dir.as_deref(), self.scope.group.as_deref(), self.scope.timeout.0)
    }
}

/// Returns the node in `dir`, or else the blocked node on this host that has no data directory.
pub(super) fn locate(
    command: &[&str],
    dir: Option<&Path>,
    group: Option<&str>,
    timeout: Duration,
) -> Fallible<operator::Target> {
    Ok(match dir {
        Some(dir) => operator::Target { dir: dir.into(), group: group.map(Into::into), timeout },
        None => block_on(operator::blocked_node(&Terminal::new(), command, group, timeout))?,
    })
}
