//! Episodes in which hosts are added and removed permanently.

use mosaik_proto::rng::Rng;

use super::promises;
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        unattended::{
            fleet::{Fleet, TICK},
            ledger::Demand,
            program::Exit,
            settle::settle,
            setup::{pick, secs, some_of},
        },
    },
    executor::Bottleneck,
    net::HostId,
    slowdown::Slowdown,
};

/// The size of a value that a late successor downloads in a second.
const BALLAST_BYTES: u64 = 60_000;

/// Replaces some or all writers in turn, each with an empty host of the same kind.
pub(super) fn replace(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let starts_first = rng.chance(600_000);
    let is_hasty = rng.chance(300_000);
    for old in some_of(rng, &fleet.writers, fleet.writers.len() + 2) {
        let is_redundant = !is_hasty && !starts_first && promises::await_redundancy(fleet)?;
        let new = fleet.add(fleet.spec(old));
        if starts_first {
            fleet.start(&[new]);
        }
        if starts_first && !is_hasty {
            settle(fleet, rng, Some(Demand::UNHARMED))?;
            shut_down(fleet, rng, &[old])?;
            continue;
        }
        if is_hasty {
            fleet.run_for(millis(rng, 0, 2_000))?;
        }
        fleet.stop(&[old], pick(rng, Exit::ALL))?;
        fleet.remove(&[old]);
        fleet.start(&[new]);
        if !is_hasty {
            settle(fleet, rng, is_redundant.then_some(Demand::REDUNDANT))?;
        }
    }
    settle(fleet, rng, None)
}

/// The only writer shuts down while its successor is still downloading.
pub(super) fn late_successor(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let old = fleet.writers[0];
    for _ in 0..3 + rng.below(4) {
        if let Some(process) = fleet.processes.get_mut(&old) {
            process.write(&mut fleet.ledger, BALLAST_BYTES as usize);
        }
        fleet.run_for(2 * TICK)?;
    }
    let new = fleet.add(fleet.spec(old));
    if fleet.setup.speaks_quic {
        let link = Bottleneck { bits_per_second: 8 * BALLAST_BYTES, queue: TICK };
        fleet.world().limit_link(old, new, link);
    } else {
        let period = fleet.now()..fleet.now() + secs(10);
        fleet.world().slow_down(new, Slowdown::SlowLink(BALLAST_BYTES), period);
    }
    fleet.start(&[new]);
    let lineage = fleet.processes[&old].status.lineage;
    let has_joined = fleet.run_until(secs(30), |fleet| {
        let status = fleet.processes.get(&new).map(|process| &process.status);
        status.is_some_and(|status| status.lineage == lineage && status.leader.is_some())
    })?;
    let promise = promises::for_shutdown(fleet, &[old]).filter(|_| has_joined);
    fleet.stop(&[old], Exit::Drain)?;
    fleet.remove(&[old]);
    settle(fleet, rng, promise)
}

/// Shuts writers down, at once or in turn, and may bring them or new ones back.
pub(super) fn scale_down(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let before = fleet.writers.len();
    let after = pick(rng, &[1, 2, 3, 3, 3, 5]).clamp(fleet.setup.fewest_writers(), before - 1);
    let mut leavers = fleet.writers.clone();
    rng.shuffle(&mut leavers);
    leavers.truncate(before - after);
    for batch in leavers.chunks(pick(rng, &[1, before, before])) {
        shut_down(fleet, rng, batch)?;
    }
    match rng.below(3) {
        0 => grow(fleet, rng, leavers.len()),
        1 => {
            fleet.writers.extend(&leavers);
            fleet.start(&leavers);
            settle(fleet, rng, None)
        }
        _ => Ok(()),
    }
}

pub(super) fn scale_up(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let count = 1 + rng.below(9 - fleet.writers.len() as u64) as usize;
    grow(fleet, rng, count)
}

pub(super) fn grow(fleet: &mut Fleet, rng: &mut Rng, count: usize) -> Flow {
    let hosts: Vec<_> = (0..count).map(|_| fleet.add_writer(rng)).collect();
    fleet.start(&hosts);
    settle(fleet, rng, Some(Demand::UNHARMED))
}

/// Removes writers without `retire`.
pub(super) fn shut_down(fleet: &mut Fleet, rng: &mut Rng, leavers: &[HostId]) -> Flow {
    let promise = promises::for_shutdown(fleet, leavers);
    fleet.stop(leavers, pick(rng, &[Exit::Shutdown, Exit::Drain]))?;
    fleet.remove(leavers);
    settle(fleet, rng, promise)
}
