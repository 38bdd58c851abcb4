//! The only way in which commands reach a running node.

use std::{io, pin::pin, time::Duration};

use futures_util::future::{BoxFuture, Either, select};
use mosaik_driver::{
    groups::control::{Client, GroupState, Operation, Responder, Response},
    internal::control::{Clock, GRACE, Request, Scope},
};
use mosaik_os::internal::fs;
use mosaik_proto::{ids::GroupId, limits};

use super::{console::Console, failure::Fallible, target::Target};

/// A connection to the node of a [`Target`].
pub(super) struct Connection<'a> {
    channel: Channel<'a>,
    console: &'a dyn Console,
    timeout: Duration,
    retires_node: bool,
    audit: Option<Scope>,
}

enum Channel<'a> {
    /// The control channel in the data directory.
    Files(Client),
    /// The command runs in the node.
    Direct(&'a Responder),
}

impl<'a> Connection<'a> {
    /// Connects to the node. Returns `None` if nothing serves the control channel.
    pub(super) fn open(console: &'a dyn Console, target: &Target) -> Fallible<Option<Self>> {
        let timeout = target.timeout;
        let over = |channel| Self { channel, console, timeout, retires_node: false, audit: None };
        if let Some(node) = console.node() {
            return Ok(Some(over(Channel::Direct(node))));
        }
        let client = fs::read_dir(&target.dir).and_then(|_| Client::connect(&target.dir));
        let client = client.map_err(|error| {
            let denied = error.kind() == io::ErrorKind::PermissionDenied;
            let advice =
                if denied { "; run this command as the owner of the directory" } else { "" };
            format!("cannot use the data directory {:?}: {error}{advice}", target.dir)
        })?;
        Ok(client.map(Channel::Files).map(over))
    }

    /// Makes the node stop serving its functions with the operations of the following calls, unless
    /// one of them fails.
    pub(super) fn retiring_node(self) -> Self {
        Self { retires_node: true, ..self }
    }

    /// Sets the time that each operation of the following calls may take.
    pub(super) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Makes the node check its closed stores with each of the following calls.
    pub(super) fn auditing(self, scope: Scope) -> Self {
        Self { audit: Some(scope), ..self }
    }

    /// Returns all groups that the node has open.
    pub(super) async fn groups(&self) -> Fallible<Vec<GroupState>> {
        Ok(self.call(Vec::new()).await?.groups)
    }

    /// Runs the operations concurrently, and returns their results and the state of all groups.
    pub(super) async fn call(&self, operations: Vec<(GroupId, Operation)>) -> Fallible<Response> {
        self.send(operations, Vec::new()).await
    }

    /// Checks whether each group can lose any one voter, with a new response from each that it counts.
    pub(super) async fn check_redundancy(&self, groups: Vec<GroupId>) -> Fallible<Response> {
        self.send(Vec::new(), groups).await
    }

    async fn send(
        &self,
        operations: Vec<(GroupId, Operation)>,
        checks: Vec<GroupId>,
    ) -> Fallible<Response> {
        let Self { retires_node, audit, .. } = *self;
        let timeout = self.timeout.min(limits::CONTROL_TIMEOUT);
        let request = Request { operations, timeout, checks, retires_node, audit, directory: None };
        let node = match &self.channel {
            Channel::Files(client) => return Ok(client.send(self, request).await?),
            Channel::Direct(node) => node,
        };
        let effect = request.possible_effect();
        match select(pin!(node.respond(request)), pin!(node.sleep(timeout + GRACE))).await {
            Either::Left((response, _)) => Ok(response),
            Either::Right(_) => Err(format!("the node does not respond; {effect}").into()),
        }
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
