//! Draws the slowdowns of a random run.

use std::ops::Range;

use mosaik_proto::{rng::Rng, time::Instant};

use crate::{net::HostId, slowdown::Slowdown, swarm::millis};

/// A slowdown with its host and period.
pub(crate) type Planned = (HostId, Slowdown, Range<Instant>);

/// Plans hung disks until `calm`.
pub(crate) fn hung_disks(rng: &mut Rng, hosts: &[HostId], calm: Instant) -> Vec<Planned> {
    let periods = periods(rng, hosts, calm).into_iter();
    periods.map(|(host, period)| (host, Slowdown::HungDisk, period)).collect()
}

/// Plans links of 1 to 64 KiB/s until `calm`.
pub(crate) fn slow_links(rng: &mut Rng, hosts: &[HostId], calm: Instant) -> Vec<Planned> {
    let periods = periods(rng, hosts, calm).into_iter();
    periods.map(|(host, at)| (host, Slowdown::SlowLink(1 << (10 + rng.below(7))), at)).collect()
}

/// Draws periods of up to 20 s until `calm`, each with a host. Many last longer than a signal may
/// be out of date.
pub(crate) fn periods(
    rng: &mut Rng,
    hosts: &[HostId],
    calm: Instant,
) -> Vec<(HostId, Range<Instant>)> {
    let mut periods = Vec::new();
    let mut at = Instant::ZERO + millis(rng, 0, 10_000);
    while at < calm {
        let host = hosts[rng.below(hosts.len() as u64) as usize];
        periods.push((host, at..calm.min(at + millis(rng, 500, 20_000))));
        at = at + millis(rng, 2_000, 20_000);
    }
    periods
}
