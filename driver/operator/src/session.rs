//! The steps that commands share: find the groups, wait for their state, and run a plan.

use std::{collections::BTreeMap, time::Duration};

use mosaik_driver::groups::control::{Addresses, FailureReason, GroupState, Operation, Response};
use mosaik_proto::PeerId;
use serde::{Deserialize, Serialize};

use super::{
    connection::Connection,
    console::Console,
    failure::{Fallible, Problems},
    format::{self, title},
    target::Target,
};

/// The time between two checks of a state that a command waits for.
pub(super) const POLL: Duration = Duration::from_millis(100);

/// The groups that a command changes, each with the operation to run on it.
pub(super) type Plan = Vec<(GroupState, Operation)>;

/// Returns the plan that runs the same operation on all groups.
pub(super) fn plan(groups: Vec<GroupState>, operation: &Operation) -> Plan {
    groups.into_iter().map(|group| (group, operation.clone())).collect()
}

/// One run of a command.
pub(super) struct Session<'a> {
    pub(super) console: &'a dyn Console,
    pub(super) target: &'a Target,
}

/// Groups with their members.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Listing {
    /// The selected groups.
    pub groups: Vec<GroupState>,
    /// The last known addresses of their members.
    pub addresses: Addresses,
    /// The last known names of their members, not escaped.
    pub names: BTreeMap<PeerId, String>,
}

impl<'a> Session<'a> {
    /// Connects to the node. Returns `None` if nothing serves the control channel.
    pub(super) fn connect(&self) -> Fallible<Option<Connection<'a>>> {
        Connection::open(self.console, self.target)
    }

    /// Connects to the node, which has to be running.
    pub(super) fn running(&self) -> Fallible<Connection<'a>> {
        if let Some(node) = self.connect()? {
            return Ok(node);
        }
        self.target.stopped()?;
        Err(format!("no node is running in {:?}; start it and retry", self.target.dir).into())
    }

    /// The selected groups among those that the node has open.
    pub(super) async fn open(&self, node: &Connection<'_>) -> Fallible<Vec<GroupState>> {
        self.target.select(node.groups().await?)
    }

    /// The selected groups, whether they are open or only on disk.
    pub(super) async fn all(&self) -> Fallible<Vec<GroupState>> {
        Ok(self.listing().await?.groups)
    }

    /// Like [`all`](Self::all), with the addresses and names that a running node reports.
    pub(super) async fn listing(&self) -> Fallible<Listing> {
        let Some(node) = self.connect()? else {
            if let Err(why) = self.target.stopped() {
                self.console.err(&format!("Showing the state on disk: {why}."));
            }
            let groups = self.target.select(self.target.stored()?)?;
            return Ok(Listing { groups, ..Listing::default() });
        };
        let Response { mut groups, addresses, names, replicas, .. } = {
            let _waiting = self.console.waiting("the node");
            node.call(Vec::new()).await?
        };
        let mut stored = self.readable_except(&groups).await?;
        for replica in replicas {
            if let Some(group) = stored.iter_mut().find(|group| group.id == replica.id) {
                group.warning = replica.warning;
                group.full_members = replica.full_members;
                group.behind_for_memory = replica.behind_for_memory;
            }
        }
        groups.extend(stored);
        Ok(Listing { groups: self.target.select(groups)?, addresses, names })
    }

    /// The id of the node.
    pub(super) fn peer(&self) -> Option<PeerId> {
        self.console.node().map_or_else(|| self.target.peer(), |node| Some(node.peer()))
    }

    /// Reads the data directory. A command that can run in the node has to do that through this
    /// function, which finds nothing on a node without a directory.
    pub(super) async fn on_disk<T: Default + Send + 'static>(
        &self,
        read: impl FnOnce(&Target) -> Fallible<T> + Send + 'static,
    ) -> Fallible<T> {
        let Some(node) = self.console.node() else { return read(self.target) };
        if node.data_dir().is_none() {
            return Ok(T::default());
        }
        let target = self.target.clone();
        node.background().run_and_wait(move || read(&target)).await
    }

    /// See [`Target::named_except`].
    pub(super) async fn named_except(&self, open: &[GroupState]) -> Fallible<Vec<GroupState>> {
        let open = open.to_vec();
        self.on_disk(move |target| target.named_except(&open)).await
    }

    /// See [`Target::readable_except`].
    pub(super) async fn readable_except(&self, open: &[GroupState]) -> Fallible<Vec<GroupState>> {
        let open = open.to_vec();
        self.on_disk(move |target| target.readable_except(&open)).await
    }

    /// Polls the open groups until all are `ready` or the timeout expires, and returns their last state.
    pub(super) async fn wait(
        &self,
        what: &str,
        ready: impl Fn(&GroupState) -> bool,
    ) -> Fallible<Vec<GroupState>> {
        let ask = |node| async move { self.open(&node).await };
        self.poll(what, ask, |groups| groups.iter().all(&ready)).await
    }

    /// Asks the node until its response is `ready` or the timeout expires, and returns the last one.
    pub(super) async fn poll<T, F: Future<Output = Fallible<T>>>(
        &self,
        what: &str,
        ask: impl Fn(Connection<'a>) -> F,
        ready: impl Fn(&T) -> bool,
    ) -> Fallible<T> {
        let begun = self.console.now();
        let _waiting = self.console.waiting(what);
        loop {
            let late = self.console.now().saturating_sub(begun) >= self.target.timeout;
            let response = match self.running() {
                Ok(node) => ask(node).await,
                Err(failure) => Err(failure),
            };
            if late || response.as_ref().is_ok_and(&ready) {
                return response;
            }
            self.console.sleep(POLL).await;
        }
    }

    /// Runs a plan, and returns the result for each group.
    pub(super) async fn call(
        &self,
        node: &Connection<'_>,
        plan: &Plan,
    ) -> Fallible<Vec<Result<(), FailureReason>>> {
        Ok(self.request(node, plan).await?.results)
    }

    /// Runs a plan, and returns the node's whole response.
    pub(super) async fn request(&self, node: &Connection<'_>, plan: &Plan) -> Fallible<Response> {
        let operations =
            plan.iter().map(|(group, operation)| (group.id, operation.clone())).collect();
        let _waiting = self.console.waiting("the cluster");
        node.call(operations).await
    }

    /// Runs a plan, and prints `done` or the error for each group.
    pub(super) async fn execute(
        &self,
        node: &Connection<'_>,
        plan: &Plan,
        done: &str,
    ) -> Fallible<Problems> {
        let results = self.call(node, plan).await?;
        Ok(self.print(plan, results, done))
    }

    /// Prints `done` or the error for each group of a plan that has run.
    pub(super) fn print(
        &self,
        plan: &Plan,
        results: Vec<Result<(), FailureReason>>,
        done: &str,
    ) -> Problems {
        let mut problems = Problems::default();
        for ((group, _), result) in plan.iter().zip(results) {
            match result {
                Ok(()) => self.console.out(&format!("{}: {done}", title(group))),
                Err(why) => {
                    let why = format::clean(&why.to_string());
                    problems.report(self.console, format!("{}: failed: {why}", title(group)));
                }
            }
        }
        problems
    }
}
