//! The only way in which commands reach a running node: its control channel.

use std::{io, time::Duration};

use futures_util::future::BoxFuture;
use mosaik_proto::{host::fs, ids::GroupId};

use super::{console::Console, failure::Fallible, target::Target};
use crate::groups::control::{Client, Clock, GroupState, Operation, Response, Scope};

/// A connection to the node of a [`Target`].
pub(super) struct Connection<'a> {
    client: Client,
    console: &'a dyn Console,
    timeout: Duration,
}

impl<'a> Connection<'a> {
    /// Connects to the node. Returns `None` if nothing serves the control channel.
    pub(super) fn open(console: &'a dyn Console, target: &Target) -> Fallible<Option<Self>> {
        let client = fs::read_dir(&target.dir).and_then(|_| Client::connect(&target.dir));
        let client = client.map_err(|error| {
            let denied = error.kind() == io::ErrorKind::PermissionDenied;
            let advice =
                if denied { "; run this command as the owner of the directory" } else { "" };
            format!("cannot use the data directory {:?}: {error}{advice}", target.dir)
        })?;
        Ok(client.map(|client| Self { client, console, timeout: target.timeout }))
    }

    /// See [`Client::retiring_node`].
    pub(super) fn retiring_node(self) -> Self {
        Self { client: self.client.retiring_node(), ..self }
    }

    /// See [`Client::auditing`].
    pub(super) fn auditing(self, scope: Scope) -> Self {
        Self { client: self.client.auditing(scope), ..self }
    }

    /// Returns all groups that the node has open.
    pub(super) async fn groups(&self) -> Fallible<Vec<GroupState>> {
        Ok(self.call(Vec::new()).await?.groups)
    }

    /// See [`Client::call`].
    pub(super) async fn call(&self, operations: Vec<(GroupId, Operation)>) -> Fallible<Response> {
        Ok(self.client.send(self, operations, Vec::new(), self.timeout).await?)
    }

    /// See [`Client::check_redundancy`].
    pub(super) async fn check_redundancy(&self, groups: Vec<GroupId>) -> Fallible<Response> {
        Ok(self.client.send(self, Vec::new(), groups, self.timeout).await?)
    }
}

impl Clock for Connection<'_> {
    fn now(&self) -> Duration {
        self.console.now()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        self.console.sleep(duration)
    }

    fn entropy(&self) -> [u8; 32] {
        self.console.entropy()
    }
}
