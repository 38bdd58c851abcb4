//! Episodes in which the network is partitioned.

use mosaik_proto::rng::Rng;

use super::promises::Voters;
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        ledger::Rule,
        unattended::{
            fleet::{Fleet, list},
            ledger::Demand,
            program::Exit,
            settle::settle,
            setup::{pick, secs, some_of},
        },
    },
    net::HostId,
    swarm::one_way,
};

/// A partition outlasts every timeout, while all processes keep running.
pub(super) fn long_partition(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let voters = Voters::of(fleet);
    let cut_off = partition(fleet, rng);
    fleet.run_for(millis(rng, 91_000, 110_000))?;
    // On slow disks, a change of voters may have been under way.
    if voters.have_quorum_without(&cut_off) && !fleet.has_slow_disks() {
        require_writes(fleet, &cut_off)?;
    }
    fleet.heal();
    settle(fleet, rng, Some(Demand::UNHARMED))
}

/// Processes end and start while partitions come and go.
pub(super) fn turmoil(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let hosts = fleet.running();
    partition(fleet, rng);
    for _ in 0..2 + rng.below(5) {
        fleet.run_for(millis(rng, 0, 4_000))?;
        let mut chosen = some_of(rng, &hosts, 3);
        if rng.chance(250_000) {
            fleet.heal();
            fleet.isolate(&chosen);
            continue;
        }
        chosen.retain(|host| fleet.running().contains(host));
        fleet.stop(&chosen, pick(rng, Exit::ALL))?;
        if rng.chance(700_000) {
            fleet.start(&chosen);
        }
    }
    fleet.start(&hosts);
    fleet.run_for(secs(pick(rng, &[2, 10, 95])))?;
    fleet.heal();
    settle(fleet, rng, None)
}

/// Cuts paths, and returns the hosts that are not in one part that is cleanly separated.
fn partition(fleet: &mut Fleet, rng: &mut Rng) -> Vec<HostId> {
    let hosts = fleet.running();
    let voters = Voters::of(fleet).running;
    let learners: Vec<_> =
        fleet.writers.iter().copied().filter(|it| !voters.contains(it)).collect();
    let mut island = some_of(rng, &hosts, hosts.len() - 1);
    match rng.below(6) {
        0 => {
            for from in &hosts {
                let mut deaf = some_of(rng, &hosts, hosts.len() / 2);
                deaf.retain(|to| to != from);
                fleet.note(format_args!("* cut from {from} to [{}]", list(&deaf)));
                fleet.cut(one_way(&[*from], &deaf));
            }
            return hosts;
        }
        1 => fleet.isolate(&island[..island.len().div_ceil(2)]),
        2..=4 if !learners.is_empty() => island = some_of(rng, &learners, 2 * learners.len()),
        _ => {}
    }
    fleet.isolate(&island);
    island
}

/// Requires a write of every writer that is not cut off.
fn require_writes(fleet: &mut Fleet, cut_off: &[HostId]) -> Flow {
    let start = fleet.now();
    let mut pending = fleet.writers.clone();
    pending.retain(|host| !cut_off.contains(host));
    let have_written = fleet.run_until(secs(20), |fleet| {
        pending.retain(|host| !fleet.processes[host].has_written_since(start));
        for (_, process) in fleet.processes.iter_mut().filter(|(host, _)| pending.contains(host)) {
            process.write(&mut fleet.ledger, 0);
        }
        pending.is_empty()
    })?;
    if have_written {
        return Ok(());
    }
    fleet.fail(Rule::Progress, format_args!("{} cannot write beside a quorum", list(&pending)))
}
