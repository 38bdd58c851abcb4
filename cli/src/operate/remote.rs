//! The options and the connection of a command that runs on another node.

use std::{path::PathBuf, time::Duration};

use clap::{Arg, Args};
use mosaik::{PeerId, json::internal::members_are_limited, proto::streams::Predicate};
use mosaik_operator::internal::{
    self as operator,
    remote::{Error, FUNCTION, Remote},
};

use super::{
    console::Terminal,
    target::{Target, locate},
};
use crate::{
    connect::{Guest, Stay},
    data::Nodes,
    input,
    process::{self, FAILED, Failure, Fallible, NO_ANSWER},
};

/// The options that each make a command remote.
pub(super) const REMOTE: [&str; 2] = ["remote", "node"];

// A local command has the same `--timeout`, and ignores the other options of the connection.
#[derive(Args)]
#[command(mut_arg("timeout", step_timeout), mut_arg("node", |arg| {
    arg.help("Run the command on the node with this id or prefix of it; implies --remote")
}))]
pub(super) struct Access {
    /// Run the command over the network as an administrator, and omit DATA_DIR
    #[arg(long)]
    remote: bool,
    #[command(flatten)]
    nodes: Nodes,
}

// The arguments of a command that only reads, locally or remotely.
#[derive(Args)]
pub(super) struct Source {
    /// The node's data directory; omit it with --remote, or for a blocked node on this host that has none
    #[arg(value_name = "DATA_DIR")]
    dir: Option<PathBuf>,
    /// Only this group or collection: its name, or a prefix of its id [default: all]
    #[arg(short, long, value_parser = input::name)]
    pub(super) group: Option<String>,
    #[command(flatten)]
    pub(super) access: Access,
}

/// What a command has returned, and the node that it ran on.
pub(super) struct Answer<T> {
    pub(super) node: Option<PeerId>,
    pub(super) result: Result<T, operator::Failure>,
}

impl Access {
    pub(super) fn timeout(&self) -> Duration {
        self.nodes.options.timeout()
    }

    fn has_remote_option(&self) -> bool {
        self.remote || self.nodes.has_node()
    }

    /// Returns true for a remote command. Fails unless exactly the local ones have a directory.
    pub(super) fn is_remote(&self, has_dir: bool) -> Fallible<bool> {
        match (self.has_remote_option(), has_dir) {
            (true, true) => {
                Err("a remote command takes no DATA_DIR; omit it, or omit --remote and --node"
                    .into())
            }
            (false, false) => Err("pass the node's DATA_DIR, or --remote".into()),
            (is_remote, _) => Ok(is_remote),
        }
    }

    /// Joins the network and runs a command. Fails if no node has returned a result.
    pub(super) fn run<T>(
        &self,
        terminal: &Terminal,
        group: Option<String>,
        command: impl AsyncFnOnce(&mut Remote<'_>) -> Result<T, Error>,
    ) -> Fallible<Answer<T>> {
        let options = &self.nodes.options;
        options.require_existing_key()?;
        let runtime = process::runtime(1)?;
        let guest = Guest::join(runtime.handle(), options, Stay::Brief)?;
        let network = &guest.network;
        let node = runtime.block_on(self.nodes.chosen(network))?;
        let named = self.nodes.members.resolve(&guest)?;
        let lacks_members = named.is_none();
        let members =
            Predicate::new(move |peer| named.as_ref().is_none_or(|named| named.includes(peer)));
        let mut remote =
            Remote { console: terminal, network, node, members, group, timeout: self.timeout() };
        let checked = async {
            tokio::select! {
                biased;
                error = members_are_limited(network, FUNCTION.into()), if lacks_members => {
                    Err(Error::Refused(error.message().into()))
                }
                result = command(&mut remote) => result,
            }
        };
        // The terminal blocks only this thread, on which the guest does not run.
        let result = match runtime.block_on(checked) {
            Ok(value) => Ok(value),
            Err(Error::Failed(failure)) => Err(failure),
            Err(Error::Refused(why) | Error::Lost(why)) => {
                return Err(Failure::new(FAILED, why).into());
            }
            Err(Error::Unavailable(why)) => {
                let is_alone = network.discovery().catalog().peers().next().is_none();
                let why = if is_alone { options.no_nodes_hint() } else { why };
                return Err(Failure::new(NO_ANSWER, why).into());
            }
        };
        if let (None, Some(chosen)) = (node, remote.node) {
            terminal.hint(&format!("The node {chosen} has answered; --node chooses another."));
        }
        Ok(Answer { node: remote.node, result })
    }
}

impl Source {
    /// Returns the node of a local command.
    pub(super) fn local(&self, command: &str) -> Fallible<Option<operator::Target>> {
        if self.access.has_remote_option() {
            return self.access.is_remote(self.dir.is_some()).map(|_| None);
        }
        locate(&[command], self.dir.as_deref(), self.group.as_deref(), self.access.timeout())
            .map(Some)
    }
}

fn step_timeout(arg: Arg) -> Arg {
    arg.env(None)
        .default_value(Target::TIMEOUT)
        .help("Timeout for each step that waits for the cluster")
        .help_heading(None)
}
