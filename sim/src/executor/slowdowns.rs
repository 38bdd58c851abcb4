//! Disks and links that are slow, hung or full.

use std::{ops::Range, time::Duration};

use mosaik_proto::{rng::Rng, time::Instant};

use super::World;
use crate::{
    disk::{DiskError, Habits},
    net::HostId,
    slowdown::Slowdown,
    slowdown_plan::{hung_disks, periods, slow_links},
    swarm::millis,
    world::{DiskFault, Fault},
};

impl World {
    /// Slows a host down for a period, which [`Fault::Calm`] does not shorten. A slow link has no
    /// effect on real QUIC; use [`limit_link`](Self::limit_link) there.
    pub fn slow_down(&mut self, host: HostId, slowdown: Slowdown, period: Range<Instant>) {
        self.kernel().with(|state| {
            state.trace.note(state.now, format_args!("{slowdown:?} at {host} in {period:?}"));
            state.note_fault(period.end);
            match slowdown {
                Slowdown::HungDisk => state.hosts[host.0].device.hangs.add(period),
                Slowdown::SlowLink(rate) => state.net.slow_links.add(host, rate, period),
            }
        });
    }

    /// Makes each batch of disk operations of a host, such as an append with its sync, take at least
    /// this long, as on a throttled volume. Zero and [`Fault::Calm`] end that.
    pub fn throttle_disk(&mut self, host: HostId, time: Duration) {
        self.kernel().with(|state| {
            state.trace.note(state.now, format_args!("the disk of {host} takes {time:?}"));
            state.hosts[host.0].device.throttle = time;
            state.note_fault(state.now);
        });
    }

    /// Plans hung, slow and full disks and slow links until `calm`, each in half of the runs.
    pub(crate) fn plan_slowdowns(&mut self, rng: &mut Rng, calm: Instant) {
        let hosts: Vec<_> = self.hosts().collect();
        let [hung, slow, full, links] = [(); 4].map(|()| rng.chance(500_000));
        let mut plan = Vec::new();
        if hung {
            plan.extend(hung_disks(rng, &hosts, calm));
        }
        if links {
            plan.extend(slow_links(rng, &hosts, calm));
        }
        plan.into_iter()
            .for_each(|(host, slowdown, period)| self.slow_down(host, slowdown, period));
        for host in hosts.iter().filter(|_| slow) {
            let habits =
                Habits { delay: (Duration::ZERO, millis(rng, 1, 300)), ..Habits::default() };
            self.inject(Fault::Disk(*host, DiskFault::Habits(habits)));
        }
        for (host, period) in periods(rng, &hosts, calm).into_iter().filter(|_| full) {
            self.schedule(period.start, Fault::Disk(host, DiskFault::Fail(DiskError::Full)));
            self.schedule(period.end, Fault::Disk(host, DiskFault::Mend));
        }
    }
}
