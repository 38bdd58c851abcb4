//! The data directory that a command works on, and the node that may be running in it.

use std::{
    collections::BTreeSet,
    fs, io,
    path::PathBuf,
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use mosaik::{
    PeerId,
    backup::{self, GroupInfo},
    groups::control::{Client, Condition, GroupState, MemberState, Operation},
};

use super::{console, select};
use crate::{
    format,
    input::{self, DurationArg},
    process::{Fallible, Outcome},
};

/// The time between two checks of a state that a command waits for.
const POLL: Duration = Duration::from_millis(100);

/// The groups that a command changes, each with the operation to run on it.
pub(super) type Plan = Vec<(GroupState, Operation)>;

#[derive(Args)]
pub(super) struct Target {
    /// The node's data directory
    #[arg(value_name = "DATA_DIR")]
    pub(super) dir: PathBuf,
    /// Only this group or collection: its name, or a prefix of its id [default: all]
    #[arg(short, long, value_parser = input::name)]
    pub(super) group: Option<String>,
    /// Timeout for each step that waits for the cluster
    #[arg(long, value_name = "DURATION", default_value = Target::TIMEOUT)]
    pub(super) timeout: DurationArg,
}

impl Target {
    pub(super) const TIMEOUT: &str = "15s";

    /// Reads the node's peer id from the data directory.
    pub(super) fn peer(&self) -> Option<PeerId> {
        fs::read_to_string(self.dir.join("key.pub")).ok()?.trim().parse().ok()
    }

    /// Connects to the node. Returns `None` if nothing serves the control channel.
    pub(super) fn connect(&self) -> Fallible<Option<Client>> {
        let client = fs::read_dir(&self.dir).and_then(|_| Client::connect(&self.dir));
        client.map_err(|error| {
            let denied = error.kind() == io::ErrorKind::PermissionDenied;
            let advice =
                if denied { "; run this command as the owner of the directory" } else { "" };
            format!("cannot use the data directory {:?}: {error}{advice}", self.dir).into()
        })
    }

    /// Connects to the node, which has to be running.
    pub(super) fn running(&self) -> Fallible<Client> {
        if let Some(client) = self.connect()? {
            return Ok(client);
        }
        self.stopped()?;
        Err(format!("no node is running in {:?}; start it and retry", self.dir).into())
    }

    /// Fails if a process holds the directory's lock. Call it after finding no control channel.
    pub(super) fn stopped(&self) -> Fallible<()> {
        let Some(holder) = backup::holder(&self.dir)? else { return Ok(()) };
        Err(format!(
            "{:?} is in use by {}, which has no control channel: it is starting, stopping, or an older version",
            self.dir,
            format::clean(&holder)
        )
        .into())
    }

    /// All groups that have storage in the directory.
    pub(super) fn stored(&self) -> Fallible<Vec<GroupState>> {
        match backup::list(&self.dir) {
            Err(backup::Error::NoGroups { .. }) => Ok(Vec::new()),
            groups => Ok(groups?.iter().map(closed).collect()),
        }
    }

    /// The selected groups among those that the node has open.
    pub(super) fn open(&self, client: &Client) -> Fallible<Vec<GroupState>> {
        self.select(client.call(Vec::new(), self.timeout.0)?.groups)
    }

    /// The selected groups, whether they are open or only on disk.
    pub(super) fn all(&self) -> Fallible<Vec<GroupState>> {
        let Some(client) = self.connect()? else {
            self.stopped().unwrap_or_else(|why| errln!("Showing the state on disk: {why}."));
            return self.select(self.stored()?);
        };
        let response = console::waiting("the node", || client.call(Vec::new(), self.timeout.0));
        let mut groups = response?.groups;
        let open: BTreeSet<_> = groups.iter().map(|group| group.id).collect();
        // Reading the logs takes long, so it is done only if there is storage of another group.
        let names = fs::read_dir(&self.dir)?.flatten().map(|entry| entry.file_name());
        let mut ids = names.filter_map(|name| name.to_str()?.parse().ok());
        if ids.any(|id| !open.contains(&id)) {
            groups.extend(self.stored()?.into_iter().filter(|group| !open.contains(&group.id)));
        }
        self.select(groups)
    }

    /// Applies `--group`. Fails if no group is left.
    pub(super) fn select(&self, mut groups: Vec<GroupState>) -> Fallible<Vec<GroupState>> {
        groups.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        match &self.group {
            _ if groups.is_empty() => Err(format!("found no groups in {:?}", self.dir).into()),
            Some(text) => Ok(vec![select::group(&groups, text)?]),
            None => Ok(groups),
        }
    }

    /// Polls the open groups until all are `ready` or the timeout expires, and returns their last state.
    pub(super) fn wait(
        &self,
        what: &str,
        ready: impl Fn(&GroupState) -> bool,
    ) -> Fallible<Vec<GroupState>> {
        self.poll(what, |client| self.open(client), |groups| groups.iter().all(&ready))
    }

    /// Asks the node until its response is `ready` or the timeout expires, and returns the last one.
    pub(super) fn poll<T>(
        &self,
        what: &str,
        ask: impl Fn(&Client) -> Fallible<T>,
        ready: impl Fn(&T) -> bool,
    ) -> Fallible<T> {
        let begun = Instant::now();
        console::waiting(what, || {
            loop {
                let late = begun.elapsed() >= self.timeout.0;
                let response = self.running().and_then(|client| ask(&client));
                if late || response.as_ref().is_ok_and(&ready) {
                    return response;
                }
                thread::sleep(POLL);
            }
        })
    }

    /// Runs a plan, and returns the result for each group.
    pub(super) fn call(&self, client: &Client, plan: &Plan) -> Fallible<Vec<Result<(), String>>> {
        let operations = plan.iter().map(|(group, operation)| (group.id, operation.clone()));
        let call = || client.call(operations.collect(), self.timeout.0);
        Ok(console::waiting("the cluster", call)?.results)
    }

    /// Runs a plan, and prints `done` or the error for each group.
    pub(super) fn execute(&self, client: &Client, plan: &Plan, done: &str) -> Outcome {
        let mut code = ExitCode::SUCCESS;
        for ((group, _), result) in plan.iter().zip(self.call(client, plan)?) {
            match result {
                Ok(()) => outln!("{}: {done}", select::title(group)),
                Err(why) => {
                    errln!("{}: failed: {}", select::title(group), format::clean(&why));
                    code = ExitCode::FAILURE;
                }
            }
        }
        Ok(code)
    }
}

/// Converts the stored or backed-up metadata of a group to the state of a closed group.
pub(super) fn closed(group: &GroupInfo) -> GroupState {
    let voters = group.voters.iter().map(|&id| MemberState { id, voter: true, reachable: None });
    GroupState {
        id: group.id,
        name: group.name.clone(),
        lineage: group.lineage,
        leader: None,
        committed: group.committed.0,
        last: group.last.0,
        members: voters.collect(),
        condition: if group.eventual { Condition::Eventual } else { Condition::Closed },
        other_cluster: None,
        blocked: None,
        warning: None,
    }
}
