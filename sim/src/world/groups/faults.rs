//! Injects disk, state machine and leadership faults into groups.

use std::time::Duration;

use mosaik_group_host::{Member, Pace};
use mosaik_proto::groups::Input;

use super::super::{DiskFault, World};
use crate::{disk::Habits, net::HostId};

impl World {
    pub(in crate::world) fn disk_fault(&mut self, id: HostId, fault: DiskFault) {
        let host = &mut self.hosts[id.0];
        if matches!(fault, DiskFault::Delete) {
            host.group_host.delete_directory();
        }
        for Member { config, disk, .. } in &mut host.group_host.members {
            let group = &config.id;
            match fault {
                DiskFault::Fail(error) => disk.fail(error),
                DiskFault::Mend => disk.mend(),
                DiskFault::Flip(part) => disk.flip(part),
                DiskFault::Copy => drop(host.copies.insert(*group, disk.copy())),
                DiskFault::Restore if !disk.is_open() => {
                    let Some(copy) = host.copies.get(group) else { continue };
                    disk.roll_back(copy.clone());
                    let storage_id = copy.as_ref().map(|copy| (*group, copy.storage_id()));
                    host.rolled_back.extend(storage_id);
                }
                DiskFault::Restore | DiskFault::Delete => {}
                DiskFault::Habits(habits) => disk.habits = habits,
            }
        }
    }

    pub(in crate::world) fn slow_machine(&mut self, id: HostId, time: Duration) {
        for member in &mut self.hosts[id.0].group_host.members {
            member.pace.paused_until = self.now + time;
        }
    }

    pub(in crate::world) fn transfer(&mut self, id: HostId) {
        let running = self.hosts[id.0].running.as_ref();
        let groups: Vec<_> = running.into_iter().flat_map(|r| r.groups.keys().copied()).collect();
        for group in groups {
            self.ask_group(id, group, |request| Input::Transfer { request, to: None });
        }
    }

    /// Adds `ballast` bytes to every later snapshot, and up to `padding` to every later command.
    pub(crate) fn inflate(&mut self, ballast: usize, padding: u64) {
        let running = self.hosts.iter_mut().filter_map(|host| host.running.as_mut());
        for app in running.flat_map(|running| running.groups.values_mut()) {
            app.spec.padding = padding;
        }
        for member in self.hosts.iter_mut().flat_map(|host| &mut host.group_host.members) {
            member.ballast = ballast;
        }
    }

    /// Ends a host's group faults: repairs disks, removes slowdowns and rejoins its groups.
    pub(in crate::world) fn calm_groups(&mut self, id: HostId) {
        let host = &mut self.hosts[id.0];
        host.dies_at_write = None;
        for member in &mut host.group_host.members {
            member.disk.mend();
            member.disk.habits = Habits::default();
            member.pace = Pace::default();
        }
        for app in host.running.iter_mut().flat_map(|running| running.groups.values_mut()) {
            app.spec.apply = (Duration::ZERO, Duration::ZERO);
        }
        // Processes that are yet to start have quick machines as well.
        for spec in &mut host.groups {
            spec.apply = (Duration::ZERO, Duration::ZERO);
        }
        self.join_groups(id);
    }
}
