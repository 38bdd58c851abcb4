//! Episodes in which a majority of the seeds starts empty, out of reach of a working cluster.

use mosaik_proto::rng::Rng;

use super::{promises::Voters, scaling::grow};
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        unattended::{
            fleet::Fleet,
            ledger::Demand,
            program::Exit,
            settle::settle,
            setup::{Discovery, pick, secs},
        },
    },
    net::HostId,
};

/// The seeds die, and new hosts take their names. The others learn that as their DNS caches expire.
pub(super) fn replace(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    if fleet.setup.discovery == Discovery::DedicatedSeeds {
        fleet.start_dedicated_seeds();
        let newcomer = fleet.add_writer(rng);
        start_in_existing_network(fleet, &[newcomer]);
        return settle(fleet, rng, Some(Demand::UNHARMED));
    }
    grow_to(fleet, rng, fleet.setup.seeds + 3)?;
    let mut dead = Vec::new();
    for seed in fleet.seeds() {
        if Voters::of(fleet).have_quorum_without(&[seed]) {
            fleet.stop(&[seed], pick(rng, Exit::ALL))?;
            fleet.run_for(millis(rng, 6_000, 14_000))?;
            dead.push(seed);
        }
    }
    let successors: Vec<_> = dead.into_iter().map(|seed| fleet.replace_seed(seed)).collect();
    start_in_existing_network(fleet, &successors);
    settle(fleet, rng, None)
}

/// A majority of the diskless seeds is cut off, and restarts.
pub(super) fn restart_in_partition(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    grow_to(fleet, rng, fleet.setup.seeds + 2)?;
    let mut island = fleet.seeds();
    rng.shuffle(&mut island);
    island.truncate(island.len() / 2 + 1);
    if !Voters::of(fleet).have_quorum_without(&island) {
        return Ok(());
    }
    fleet.isolate(&island);
    fleet.run_for(millis(rng, 0, 15_000))?;
    fleet.stop(&island, pick(rng, Exit::ALL))?;
    start_in_existing_network(fleet, &island);
    fleet.run_for(secs(pick(rng, &[20, 20, 75])))?;
    fleet.heal();
    settle(fleet, rng, None)
}

/// Adds any missing writers, and gives them the time to get their votes.
fn grow_to(fleet: &mut Fleet, rng: &mut Rng, writers: usize) -> Flow {
    grow(fleet, rng, writers.saturating_sub(fleet.writers.len()))?;
    fleet.run_for(secs(12))?;
    settle(fleet, rng, Some(Demand::UNHARMED))
}

fn start_in_existing_network(fleet: &mut Fleet, hosts: &[HostId]) {
    fleet.note("* declare that the network exists");
    fleet.ledger.network_exists = true;
    fleet.ledger.forbids_rivals = Some("the operator has followed the runbook");
    fleet.start(hosts);
}
