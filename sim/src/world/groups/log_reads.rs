//! Serves the members that keep only a tail of their log in memory.

use mosaik_proto::{
    groups::{StorageInput, StorageOutput},
    ids::GroupId,
    node::Event,
    raft::Stored,
};

use super::super::{Task, World};
use crate::{
    failure::Failure,
    host::fault,
    net::{HostId, Process},
};

impl World {
    /// Makes a durable member keep only `bytes` of its log in memory, from its next start.
    pub fn set_memory_tail(&mut self, host: HostId, group: GroupId, bytes: u64) {
        if let Some(disk) = self.hosts[host.0].disks.get_mut(&group) {
            disk.memory_tail = Some(bytes);
        }
    }

    /// Leaves most of a log that was just loaded on the disk, if the member is configured to.
    pub(super) fn unload(&mut self, process: Process, group: GroupId, stored: &mut Stored) {
        let Some(disk) = self.hosts[process.host.0].disks.get_mut(&group) else { return };
        if let Some(tail) = disk.memory_tail {
            let weights = disk.unload(stored, tail);
            self.feed_group(process, group, StorageInput::LogOnDisk { tail, weights });
        }
    }

    /// Carries out an output about the commit point or the log on disk.
    pub(super) fn on_storage_output(
        &mut self,
        process: Process,
        group: GroupId,
        output: &StorageOutput,
    ) {
        let host = &mut self.hosts[process.host.0];
        let disks = &mut host.disks;
        match *output {
            StorageOutput::Committed(point) => _ = host.commit_points.insert(group, point),
            StorageOutput::LogReleased { through } => {
                if let Some(disk) = disks.get_mut(&group) {
                    disk.release(through);
                }
            }
            StorageOutput::ReadLog { read, from, to, bytes } => {
                let Some(disk) = disks.get_mut(&group) else { return };
                let (at, result) = disk.read_log(self.now, from, to, bytes);
                if result.as_ref().is_ok_and(Vec::is_empty) {
                    let what = format_args!("{} reads {from:?}, which is not stored", process.host);
                    return self.fail(Failure::safety(what));
                }
                let input = StorageInput::LogRead { read, result: result.map_err(fault) }.into();
                self.queue.push(at, Task::Feed(process, Event::Group { group, input }));
            }
            _ => {}
        }
    }
}
