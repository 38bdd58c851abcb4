//! Faults of hosts and paths.

use std::{mem, ops::Range, time::Duration};

use mosaik_proto::{node::Event, time::Instant};

use super::{Task, World};
use crate::{
    disk::{DiskError, Habits, Part},
    net::HostId,
    slowdown::Slowdown,
};

/// A fault, or the repair of one.
#[derive(Clone, Debug)]
pub enum Fault {
    /// Kills a host's process without notifying its peers.
    Crash(HostId),
    /// Starts a process on a host, unless one is running.
    Start(HostId),
    /// Asks a process to shut down gracefully.
    Shutdown(HostId),
    /// Drops all packets on these paths, given as (from, to). Each cut needs its own `Mend`.
    Cut(Vec<(HostId, HostId)>),
    /// Undoes one cut of each path.
    Mend(Vec<(HostId, HostId)>),
    /// All links between two hosts break.
    Reset(HostId, HostId),
    /// Pauses the event loop of a process for this long.
    Freeze(HostId, Duration),
    /// The wall clock of a host jumps, in milliseconds.
    Jump(HostId, i64),
    /// The consumers of a host take nothing for this long.
    Pause(HostId, Duration),
    /// Packets lost per million from now on.
    Loss(u32),
    /// Dials that fail at once, per million, from now on.
    DialFailures(u32),
    /// Crashes a process at its n-th log write from now: just before it if `true`, else just after.
    CrashAtWrite(HostId, u32, bool),
    /// The disks of a host change their behaviour or content.
    Disk(HostId, DiskFault),
    /// Pauses the state machines of a host for this long.
    SlowMachine(HostId, Duration),
    /// A host leaves its groups.
    Leave(HostId),
    /// A host rejoins its groups.
    Join(HostId),
    /// Requests a leadership transfer in each group of a host.
    Transfer(HostId),
    /// Wakes a node with a spurious timeout.
    EarlyTimeout(HostId),
    /// Ends all faults: heals the network, repairs disks, restarts hosts and removes slowdowns.
    Calm,
}

/// Changes to the disks of a host.
#[derive(Clone, Copy, Debug)]
pub enum DiskFault {
    /// Every write fails from now on.
    Fail(DiskError),
    /// Writes work again.
    Mend,
    /// A bit changes; noticed at the next start.
    Flip(Part),
    /// The directory is deleted; noticed at the next start.
    Delete,
    /// The directory is copied, as by an operator.
    Copy,
    /// The copy is restored, unless the store is open.
    Restore,
    /// Sets the disk's latency, stalls and completion order.
    Habits(Habits),
}

impl World {
    /// Injects a fault now.
    pub fn inject(&mut self, fault: Fault) {
        self.trace.note(self.now, format_args!("{fault:?}"));
        match fault {
            Fault::Crash(host) => self.crash(host),
            Fault::Start(host) => self.start(host),
            Fault::Shutdown(host) => self.shutdown(host),
            Fault::Cut(paths) => {
                paths.into_iter().for_each(|(from, to)| self.net.cut(self.now, from, to));
            }
            Fault::Mend(paths) => {
                paths.into_iter().for_each(|(from, to)| self.net.mend(self.now, from, to));
            }
            Fault::Reset(a, b) => self.net.reset_links(self.now, a, b),
            Fault::Freeze(host, time) => self.freeze(host, time),
            Fault::Jump(host, by) => self.hosts[host.0].clock.jump(by),
            Fault::Pause(host, time) => self.pause(host, time),
            Fault::Loss(ppm) => self.net.options.loss_ppm = ppm,
            Fault::DialFailures(ppm) => self.net.options.dial_failure_ppm = ppm,
            Fault::CrashAtWrite(host, writes, before) => {
                self.hosts[host.0].dies_at_write = Some((writes.max(1), before));
            }
            Fault::Disk(host, fault) => self.disk_fault(host, fault),
            Fault::SlowMachine(host, time) => self.slow_machine(host, time),
            Fault::Leave(host) => self.leave_groups(host),
            Fault::Join(host) => self.join_groups(host),
            Fault::Transfer(host) => self.transfer(host),
            Fault::EarlyTimeout(host) => self.feed(self.hosts[host.0].process(), Event::Timeout),
            Fault::Calm => {
                self.net.options.loss_ppm = 0;
                self.net.options.dial_failure_ppm = 0;
                self.net.mend_all(self.now);
                (0..self.hosts.len()).for_each(|host| self.calm_groups(HostId(host)));
                (0..self.hosts.len()).for_each(|host| self.revive(HostId(host)));
                let running = self.hosts.iter_mut().filter_map(|host| host.running.as_mut());
                for app in running.flat_map(|running| running.consumers.values_mut()) {
                    (app.spec.batch, app.spec.every) = (usize::MAX, Duration::from_millis(1));
                }
            }
        }
        self.net.flush(self.now);
        self.absorb();
    }

    /// Slows a host down for a period, which [`Fault::Calm`] does not shorten.
    pub fn slow_down(&mut self, host: HostId, slowdown: Slowdown, period: Range<Instant>) {
        self.trace.note(self.now, format_args!("{slowdown:?} at {host} in {period:?}"));
        match slowdown {
            Slowdown::HungDisk => {
                for member in &mut self.hosts[host.0].group_host.members {
                    member.disk.hang(period.clone());
                }
            }
            Slowdown::SlowLink(rate) => self.net.slow_links.add(host, rate, period),
        }
    }

    /// Starts a host that does not run; one that is about to end starts again after its end.
    fn revive(&mut self, host: HostId) {
        let this = &mut self.hosts[host.0];
        if let Some(running) = &mut this.running
            && !running.leaving
        {
            return;
        }
        if this.running.is_some() {
            let again = self.now + Duration::from_millis(500);
            self.queue.push(again, Task::Fault(Fault::Calm));
        }
        if this.boots > 0 {
            self.start(host);
        }
    }

    fn crash(&mut self, host: HostId) {
        let this = &mut self.hosts[host.0];
        let process = this.process();
        if this.running.take().is_some() {
            this.group_host.crash();
            this.dies_at_write = None;
            self.net.die(self.now, host);
            crate::Timeline::with(|timeline| timeline.ended(self.now, host));
            self.checkers.ended(process);
            self.signals.ended(self.now, host);
        }
    }

    fn shutdown(&mut self, host: HostId) {
        let this = &mut self.hosts[host.0];
        let process = this.process();
        let wall = this.clock.read(self.now).wall;
        let Some(running) = &mut this.running else { return };
        if mem::replace(&mut running.leaving, true) {
            return;
        }
        let tombstone = running.entry.depart(wall);
        self.feed(process, Event::Shutdown(tombstone));
    }

    fn freeze(&mut self, host: HostId, time: Duration) {
        let process = self.hosts[host.0].process();
        let until = self.now + time;
        if let Some(running) = self.running(process) {
            running.frozen_until = running.frozen_until.max(until);
            self.queue.push(until, Task::Thaw(process));
        }
    }

    fn pause(&mut self, host: HostId, time: Duration) {
        let until = self.now + time;
        let process = self.hosts[host.0].process();
        if let Some(running) = self.running(process) {
            running.consumers.values_mut().for_each(|app| app.paused_until = until);
        }
    }
}
