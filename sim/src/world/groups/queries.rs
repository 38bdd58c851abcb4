//! Views of groups, for scenarios and tests.

use mosaik_group_host::Member;
use mosaik_proto::{
    groups::{Index, OperatorError, Status},
    ids::{GroupId, RequestId},
    raft::{Lineage, StorageId},
};

use super::{super::World, Answer};
use crate::{
    disk::Contents,
    host::{GroupApp, Registers},
    net::HostId,
};

impl World {
    fn part(&self, host: HostId, group: GroupId) -> Option<&GroupApp> {
        self.hosts[host.0].running.as_ref()?.groups.get(&group)
    }

    fn member(&self, host: HostId, group: GroupId) -> Option<&Member<Registers>> {
        self.part(host, group)?;
        self.hosts[host.0].group_host.member(group)
    }

    /// True if a host takes part in a group at present, and is not about to leave it.
    #[must_use]
    pub fn is_member(&self, host: HostId, group: GroupId) -> bool {
        self.part(host, group).is_some_and(|app| !app.leaving)
    }

    /// Returns true if a host's member of a group is durable.
    #[must_use]
    pub fn has_store(&self, host: HostId, group: GroupId) -> bool {
        let mut parts = self.hosts[host.0].groups.iter();
        parts.any(|spec| spec.config.id == group && spec.config.durable)
    }

    /// Returns the log size in bytes that triggers a snapshot, if the member takes any.
    pub(crate) fn snapshot_after(&self, host: HostId, group: GroupId) -> Option<u64> {
        let config = &self.part(host, group)?.spec.config;
        config.snapshots.then_some(config.snapshot_after)
    }

    /// Returns the replica id and lineage in a host's store, if the store is readable.
    #[must_use]
    pub fn group_stored(&self, host: HostId, group: GroupId) -> Option<(StorageId, Lineage)> {
        let disk = &self.hosts[host.0].group_host.member(group)?.disk;
        let contents = disk.copy().filter(|_| disk.is_sound())?;
        Some((contents.storage_id(), contents.lineage()))
    }

    /// The contents of a host's store that survive a crash.
    #[must_use]
    pub fn group_store(&self, host: HostId, group: GroupId) -> Option<Contents> {
        self.hosts[host.0].group_host.member(group)?.disk.copy()
    }

    /// The last copy of a host's store.
    #[must_use]
    pub fn group_copy(&self, host: HostId, group: GroupId) -> Option<&Contents> {
        self.hosts[host.0].copies.get(&group)?.as_ref()
    }

    /// Returns true if a host's store was restored from an older copy and not wiped since.
    #[must_use]
    pub fn has_older_copy(&self, host: HostId, group: GroupId) -> bool {
        let storage_id = self.group_store(host, group).map(|store| store.storage_id());
        storage_id.is_some_and(|storage_id| self.is_rolled_back(host, group, storage_id))
    }

    /// Returns true if this replica's store was restored from an older copy.
    #[must_use]
    pub fn is_rolled_back(&self, host: HostId, group: GroupId, storage_id: StorageId) -> bool {
        self.hosts[host.0].rolled_back.get(&group) == Some(&storage_id)
    }

    /// The last status that a member published.
    #[must_use]
    pub fn group_status(&self, host: HostId, group: GroupId) -> Option<&Status> {
        self.member(host, group)?.status.as_ref()
    }

    /// The last command that the machine of a member applied.
    #[must_use]
    pub fn group_applied(&self, host: HostId, group: GroupId) -> Option<Index> {
        Some(self.member(host, group)?.applied)
    }

    /// The value of a register at a member.
    #[must_use]
    pub fn group_register(&self, host: HostId, group: GroupId, key: u8) -> Option<u64> {
        self.member(host, group)?.machine.read(key)
    }

    /// Returns true if a member's state machine has applied the command with this id.
    #[must_use]
    pub fn group_has(&self, host: HostId, group: GroupId, command: u64) -> bool {
        self.member(host, group).is_some_and(|member| member.machine.has(command))
    }

    /// The outcome of an operator's request, once there is one.
    #[must_use]
    pub fn group_reply(
        &self,
        host: HostId,
        request: RequestId,
    ) -> Option<Result<(), OperatorError>> {
        self.hosts[host.0].running.as_ref()?.group_replies.get(&request).cloned()
    }

    /// Returns the result of a request that a test made directly, once it has completed.
    #[must_use]
    pub fn answer(&self, name: u64) -> Option<Answer> {
        self.answers.get(&name).copied()
    }

    /// Returns the number of clients, across all members, that are waiting for a response.
    #[must_use]
    pub fn clients_waiting(&self, group: GroupId) -> usize {
        let parts = self.hosts().filter_map(|host| self.part(host, group));
        parts.map(|app| app.clients.waiting()).sum()
    }

    /// Stops all clients from sending new requests. Pending requests continue.
    pub fn stop_clients(&mut self) {
        let running = self.hosts.iter_mut().filter_map(|host| host.running.as_mut());
        for app in running.flat_map(|running| running.groups.values_mut()) {
            app.clients.stopped = true;
        }
    }

    /// Checks that all members are online and have the same lineage, leader and state.
    ///
    /// # Errors
    /// Returns the first condition that does not hold.
    pub fn group_serves(&self, group: GroupId) -> Result<(), String> {
        let mut first: Option<(HostId, &Member<Registers>, &Status)> = None;
        for host in self.hosts() {
            let Some(member) = self.member(host, group) else { continue };
            let status = member.status.as_ref().ok_or_else(|| format!("{host} has no status"))?;
            if !status.online {
                return Err(format!("{host} is not online: {:?}", status.blocked));
            }
            let Some((other, than, said)) = first else {
                first = Some((host, member, status));
                continue;
            };
            if (status.lineage, status.leader) != (said.lineage, said.leader) {
                return Err(format!("{host} follows another leader than {other}"));
            }
            if member.applied != than.applied || member.machine != than.machine {
                let (here, there) = (member.applied, than.applied);
                return Err(format!("{host} has applied {here}, {other} {there}"));
            }
        }
        first.map(|_| ()).ok_or_else(|| "the group has no running members".to_owned())
    }

    /// Checks that every member has applied all acknowledged commands of its current lineage.
    ///
    /// # Errors
    /// Returns the first command that is missing.
    pub fn nothing_is_lost(&self, group: GroupId) -> Result<u64, String> {
        let mut kept = 0;
        for host in self.hosts() {
            let Some(member) = self.member(host, group) else { continue };
            let lineage = member.status.as_ref().and_then(|status| status.lineage);
            let Some(lineage) = lineage else { continue };
            for (command, at) in self.checkers.groups.in_force(lineage) {
                if !member.machine.has(command) {
                    return Err(format!("{host} does not have command {command} of {at}"));
                }
                kept += 1;
            }
        }
        Ok(kept)
    }
}
