//! Effects of faults on the state of a world.

use std::{io::ErrorKind, task::Waker, time::Duration};

use super::shared_state::{Due, Owner, State};
use crate::{
    disk::DiskError,
    net::HostId,
    world::{DiskFault, Fault},
};

impl State {
    /// Injects a fault that does not start, stop or wake tasks.
    pub(super) fn inject(&mut self, fault: Fault) {
        let now = self.now;
        match fault {
            Fault::Cut(paths) => {
                paths.into_iter().for_each(|(from, to)| self.net.cut(now, from, to));
            }
            Fault::Mend(paths) => {
                paths.into_iter().for_each(|(from, to)| self.net.mend(now, from, to));
            }
            Fault::Reset(a, b) => {
                self.net.reset_links(now, a, b);
                self.reset_quic_links(a, b);
                self.wakes.extend(self.tcp.reset_between(a, b));
            }
            Fault::Freeze(host, time) => {
                let until = &mut self.hosts[host.0].frozen_until;
                *until = (*until).max(now + time);
                self.queue.push(*until, Due::Thaw);
            }
            Fault::Jump(host, by) => self.hosts[host.0].clock.jump(by),
            Fault::Pause(host, time) => {
                let until = &mut self.hosts[host.0].paused_until;
                *until = (*until).max(now + time);
            }
            Fault::Loss(ppm) => self.net.options.loss_ppm = ppm,
            Fault::DialFailures(ppm) => self.net.options.dial_failure_ppm = ppm,
            Fault::Shutdown(host) => {
                let host = &mut self.hosts[host.0];
                host.leaving = host.alive;
                let wakers: Vec<Waker> = std::mem::take(&mut host.wakers);
                self.wakes.extend(wakers);
            }
            Fault::Disk(host, DiskFault::Fail(error)) => {
                let is_full = error == DiskError::Full;
                let error = if is_full { ErrorKind::StorageFull } else { ErrorKind::Other };
                self.hosts[host.0].device.set_error(Some(error));
            }
            Fault::Disk(host, DiskFault::Mend) => self.hosts[host.0].device.set_error(None),
            Fault::Disk(host, DiskFault::Habits(habits)) => {
                self.hosts[host.0].device.latency = habits.delay.1;
            }
            // At this level, programs own their state machines, stores and group memberships.
            Fault::CrashAtWrite(..)
            | Fault::Disk(..)
            | Fault::SlowMachine(..)
            | Fault::Leave(_)
            | Fault::Join(_)
            | Fault::Transfer(_) => {}
            Fault::Crash(_) | Fault::Start(_) | Fault::EarlyTimeout(_) | Fault::Calm => {}
        }
    }

    /// Breaks the QUIC links between two hosts at both ends, whatever carries their packets.
    fn reset_quic_links(&mut self, a: HostId, b: HostId) {
        if let Some(packets) = &self.packets
            && let Some((a, b)) = packets.links.get(&a).zip(packets.links.get(&b))
        {
            self.wakes.extend([a.reset(b), b.reset(a)]);
        }
    }

    /// Ends packet loss and dial failures, the cuts among these hosts, and their pauses and disk
    /// faults.
    pub(super) fn heal(&mut self, hosts: &[HostId]) {
        self.net.options.loss_ppm = 0;
        self.net.options.dial_failure_ppm = 0;
        for from in hosts {
            for to in hosts {
                while self.net.is_cut(*from, *to) {
                    self.net.mend(self.now, *from, *to);
                }
            }
        }
        for host in hosts {
            let host = &mut self.hosts[host.0];
            host.frozen_until = self.now.min(host.frozen_until);
            host.stalled_until = self.now.min(host.stalled_until);
            host.paused_until = self.now.min(host.paused_until);
            host.device.set_error(None);
            host.device.latency = Duration::ZERO;
            host.device.throttle = Duration::ZERO;
        }
    }

    /// Returns true if a freeze or a stall keeps the tasks of this owner from running.
    pub(super) fn is_suspended(&self, owner: Owner) -> bool {
        let Some(host) = owner.host().map(|host| &self.hosts[host.0]) else { return false };
        host.frozen_until > self.now
            || matches!(owner, Owner::Node(_)) && host.stalled_until > self.now
    }
}
