//! Episodes in which processes end.

use mosaik_proto::rng::Rng;

use super::promises::{self, Voters};
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        unattended::{
            fleet::Fleet,
            program::{Exit, Spec},
            settle::settle,
            setup::{ZONES, pick, secs, some_of},
        },
    },
};

/// A short job opens the map with default settings, writes and ends.
pub(super) fn visitor(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let zone = rng.below(ZONES as u64) as usize;
    let host = fleet.add(Spec { is_writer: true, is_durable: false, zone });
    let promise = promises::for_crashes(fleet, host);
    fleet.start(&[host]);
    settle(fleet, rng, promise)?;
    fleet.run_for(secs(pick(rng, &[0, 2, 12])))?;
    let exit = if rng.chance(400_000) { Exit::Return } else { pick(rng, Exit::ALL) };
    let handover = promises::for_shutdown(fleet, &[host]).filter(|_| exit == Exit::Shutdown);
    fleet.stop(&[host], exit)?;
    fleet.remove(&[host]);
    settle(fleet, rng, promise.or(handover))
}

pub(super) fn crash_loop(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let host = pick(rng, &fleet.writers);
    let promise = promises::for_crashes(fleet, host);
    let exit = pick(rng, Exit::ABRUPT);
    let longest_life_ms = pick(rng, &[600, 600, 600, 2_500, 13_000]);
    for _ in 0..3 + rng.below(4) {
        fleet.stop(&[host], exit)?;
        fleet.start(&[host]);
        fleet.run_for(millis(rng, 200, longest_life_ms))?;
    }
    if promise.is_some() && rng.chance(500_000) {
        fleet.stop(&[host], exit)?;
        settle(fleet, rng, promise)?;
        fleet.start(&[host]);
    }
    settle(fleet, rng, promise)
}

/// Any hosts, or a bare majority of the voters, end together and start again.
pub(super) fn simultaneous_restarts(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let mut hosts = Voters::of(fleet).running;
    rng.shuffle(&mut hosts);
    hosts.truncate(hosts.len() / 2 + 1);
    if rng.chance(500_000) {
        hosts = some_of(rng, &fleet.running(), fleet.processes.len());
    }
    fleet.stop(&hosts, pick(rng, Exit::ALL))?;
    fleet.run_for(millis(rng, 0, 5_000))?;
    fleet.start(&hosts);
    settle(fleet, rng, None)
}

/// A rolling restart that skips the wait for redundancy, and may be abandoned.
pub(super) fn hasty_rollout(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let exit = pick(rng, Exit::ALL);
    for host in some_of(rng, &fleet.writers, 2 * fleet.writers.len()) {
        fleet.stop(&[host], exit)?;
        fleet.start(&[host]);
        fleet.run_until(secs(5), |fleet| {
            fleet.processes.get(&host).is_some_and(|it| it.status.online)
        })?;
        fleet.run_for(millis(rng, 0, 1_000))?;
    }
    settle(fleet, rng, None)
}

/// A zone loses power and returns, and then perhaps another one.
pub(super) fn zone_loss(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    for zone in some_of(rng, &Vec::from_iter(0..ZONES), ZONES) {
        let is_redundant = promises::await_redundancy(fleet)?;
        let promise = promises::for_zone_loss(fleet).filter(|_| is_redundant);
        let mut hosts = fleet.running();
        hosts.retain(|host| fleet.spec(*host).zone == zone);
        fleet.stop(&hosts, Exit::PowerLoss)?;
        if promise.is_some() {
            settle(fleet, rng, promise)?;
        }
        fleet.run_for(millis(rng, 0, 8_000))?;
        fleet.start(&hosts);
        settle(fleet, rng, None)?;
    }
    Ok(())
}

/// All disks are throttled, and the leader ends. They may stay slow for the rest of the run.
pub(super) fn slow_disks(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let Some(leader) = fleet.leader() else { return Ok(()) };
    let promise = promises::for_crashes(fleet, leader);
    fleet.throttle_disks(millis(rng, 1_300, 1_500));
    fleet.run_for(millis(rng, 0, 4_000))?;
    fleet.stop(&[leader], pick(rng, Exit::ALL))?;
    if promise.is_some() {
        settle(fleet, rng, promise)?;
    }
    if rng.chance(600_000) {
        fleet.throttle_disks(secs(0));
    }
    fleet.start(&[leader]);
    settle(fleet, rng, promise)
}
