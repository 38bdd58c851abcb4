//! Episodes in which seeds are down, or start empty out of reach of a working cluster.

use futures_util::FutureExt;
use mosaik_collections::{CollectionConfig, Map};
use mosaik_proto::rng::Rng;

use super::{promises::Voters, scaling::grow};
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        ledger::Rule,
        unattended::{
            fleet::Fleet,
            ledger::{Demand, RESUME_TIMEOUT},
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
        start_empty(fleet, &[newcomer]);
        return settle(fleet, rng, fleet.setup.declares_network.then_some(Demand::UNHARMED));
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
    start_empty(fleet, &successors);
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
    start_empty(fleet, &island);
    fleet.run_for(secs(pick(rng, &[20, 20, 75])))?;
    fleet.heal();
    settle(fleet, rng, None)
}

/// Two of three seeds are replaced by empty hosts, which can reach only each other.
pub(super) fn wipe_most(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let mut lost = fleet.seeds();
    lost.swap_remove(rng.below(3) as usize);
    fleet.stop(&lost, Exit::PowerLoss)?;
    let successors: Vec<_> = lost.into_iter().map(|seed| fleet.replace_seed(seed)).collect();
    fleet.isolate(&successors);
    fleet.ledger.forbids_rivals = Some("the third seed has not answered");
    fleet.start(&successors);
    fleet.run_for(secs(pick(rng, &[20, 75])))?;
    fleet.ledger.forbids_rivals = None;
    fleet.heal();
    settle(fleet, rng, None)
}

/// A writer creates another map while one of three seeds is out of reach.
pub(super) fn open_map_without_one(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    // A seed that has just been replaced has yet to be found, and to sync with the others.
    fleet.run_for(fleet.setup.dns_ttl + secs(20))?;
    let down = pick(rng, &fleet.seeds());
    let mut others = fleet.writers.clone();
    others.retain(|host| *host != down);
    let host = pick(rng, &others);
    fleet.note(format_args!("* open a new map on {host} without the seed {down}"));
    fleet.isolate(&[down]);
    fleet.run_for(millis(rng, 0, 15_000))?;
    let Some(network) = fleet.network(host) else { return Ok(()) };
    let config = CollectionConfig::default().with_founders(1);
    let map = Map::<u64, u64>::writer_with_config(
        &network,
        format!("map {:?}", fleet.now()).as_str(),
        config,
    );
    // GRP-91: any store in a zone may be this map's.
    let time = if fleet.setup.has_tickets { RESUME_TIMEOUT } else { secs(20) };
    if fleet.within(time, map.when().online().boxed())?.is_none() {
        let why = map.admin().status().blocked.clone();
        return fleet.fail(Rule::Progress, format_args!("a new map stays offline: {why:?}"));
    }
    drop(map);
    fleet.heal();
    settle(fleet, rng, Some(Demand::UNHARMED))
}

/// Adds any missing writers, and gives them the time to get their votes.
fn grow_to(fleet: &mut Fleet, rng: &mut Rng, writers: usize) -> Flow {
    grow(fleet, rng, writers.saturating_sub(fleet.writers.len()))?;
    fleet.run_for(secs(12))?;
    settle(fleet, rng, Some(Demand::UNHARMED))
}

fn start_empty(fleet: &mut Fleet, hosts: &[HostId]) {
    if fleet.setup.declares_network {
        fleet.note("* declare that the network exists");
        fleet.ledger.network_exists = true;
        fleet.ledger.forbids_rivals = Some("the operator has declared that the network exists");
    }
    fleet.start(hosts);
}
