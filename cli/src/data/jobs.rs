//! `mosaik jobs`, `pause`, `resume` and `purge`.

use clap::Args;
use mosaik::json::internal::Verb;

use super::{
    arguments::Arguments,
    print, read,
    session::{Nodes, Writer},
};
use crate::{connect::Stay, process::Fallible};

const STATES: [&str; 6] = ["ready", "delayed", "blocked", "running", "dead", "all"];

/// The queue that a command acts on.
#[derive(Args)]
pub(crate) struct Queue {
    /// A queue that `mosaik ls` lists
    name: String,
    #[command(flatten)]
    writer: Writer,
}

#[derive(Args)]
pub(crate) struct Jobs {
    /// A queue that `mosaik ls` lists
    name: String,
    #[command(flatten)]
    nodes: Nodes,
    /// List only the jobs in this state
    #[arg(long, value_parser = STATES)]
    state: Option<String>,
    /// Start after this id, which is the last one of the previous page
    #[arg(long, value_name = "ID")]
    after: Option<u64>,
    /// Print at most this many jobs, up to 10000
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    limit: u64,
    /// Read the serving node's replica without a quorum; it may be out of date
    #[arg(long)]
    stale: bool,
}

#[derive(Args)]
pub(crate) struct Purge {
    #[command(flatten)]
    queue: Queue,
    /// Remove the jobs in this state
    #[arg(long, value_parser = STATES)]
    state: String,
}

impl Queue {
    /// Runs an operation that changes the queue, and prints its result.
    pub(super) fn write(&self, verb: Verb, arguments: &str) -> Fallible<()> {
        let mut target = self.writer.find(&self.name, verb, Stay::Brief)?;
        // A purge takes several writes.
        target.session.client = target.session.patient_client();
        print::result(&target.request(target.choose(&[verb])?, arguments)?);
        Ok(())
    }
}

impl Jobs {
    pub(super) fn run(&self) -> Fallible<()> {
        let target = self.nodes.find(&self.name, Verb::Jobs, Stay::Brief)?;
        let arguments = Arguments::default()
            .string("state", self.state.as_deref())
            .json("after", self.after)
            .json("limit", Some(self.limit))
            .flag("stale", self.stale);
        read::print_response(&target, target.choose(&[Verb::Jobs])?, &arguments.to_string())
    }
}

impl Purge {
    pub(super) fn run(&self) -> Fallible<()> {
        let arguments = Arguments::default().string("state", Some(&self.state));
        self.queue.write(Verb::Purge, &arguments.to_string())
    }
}
