//! Effects of faults on the state of a world.

use std::{io::ErrorKind, task::Waker, time::Duration};

use super::shared_state::{Due, State};
use crate::{
    disk::DiskError,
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
            Fault::Reset(a, b) => self.net.reset_links(now, a, b),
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

    /// Ends all faults: heals partitions, stops packet loss, repairs disks and resumes paused hosts.
    pub(super) fn calm(&mut self) {
        self.net.options.loss_ppm = 0;
        self.net.options.dial_failure_ppm = 0;
        self.net.mend_all(self.now);
        for host in &mut self.hosts {
            host.frozen_until = self.now.min(host.frozen_until);
            host.paused_until = self.now.min(host.paused_until);
            host.device.set_error(None);
            host.device.latency = Duration::ZERO;
        }
    }
}
