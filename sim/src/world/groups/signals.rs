//! Shows the signals of group members to their oracles.

use std::time::Duration;

use mosaik_proto::{
    groups::AdminInput,
    ids::{GroupId, RequestId},
};

use super::super::{Task, World};
use crate::{
    host::Host,
    net::{HostId, Process},
};

/// The time between two checks of a status that has not changed.
const INTERVAL: Duration = Duration::from_millis(100);

impl World {
    /// Asks a member to confirm that its group can lose any one voter, as `Admin::redundant` does.
    /// The result is a [`group_reply`](Self::group_reply), which an oracle checks.
    pub fn ask_redundant(&mut self, host: HostId, group: GroupId) -> RequestId {
        let (request, now) = (RequestId(self.hosts[host.0].next_handle()), self.now);
        let process = self.hosts[host.0].process();
        if let Some(app) = self.group(process, group) {
            app.redundancy.insert(request, now);
            self.feed_group(process, group, AdminInput::CheckRedundancy(request));
        }
        request
    }

    /// Checks a status periodically, because it can become false without changing.
    pub(in crate::world) fn watch_status(&mut self, process: Process, group: GroupId) {
        if self.group(process, group).is_some() {
            self.check_status(process, group);
            self.queue.push(self.now + INTERVAL, Task::Status(process, group));
        }
    }

    pub(super) fn check_status(&mut self, process: Process, group: GroupId) {
        let Host { running: Some(running), group_host, .. } = &self.hosts[process.host.0] else {
            return;
        };
        // A process that thaws at this moment has not handled its timeouts yet.
        let is_awake = running.groups.contains_key(&group) && running.frozen_until < self.now;
        let Some(member) = group_host.member(group).filter(|_| is_awake) else { return };
        let Some(status) = &member.status else { return };
        let (id, cut) = ((process.host, group), |a, b| self.net.cut_since(a, b));
        let checked = self.signals.status(self.now, id, status, member.applied, &cut);
        self.check(checked.map_err(|what| format!("{}: {what}", process.host)));
    }

    /// Checks a successful reply, if it answers [`ask_redundant`](Self::ask_redundant).
    pub(in crate::world) fn check_redundant(
        &mut self,
        process: Process,
        group: GroupId,
        request: RequestId,
    ) {
        let Some(app) = self.group(process, group) else { return };
        let Some(called) = app.redundancy.remove(&request) else { return };
        let checked = self.signals.redundant(called, (process.host, group));
        self.check(checked.map_err(|what| format!("{}: {what}", process.host)));
    }
}
