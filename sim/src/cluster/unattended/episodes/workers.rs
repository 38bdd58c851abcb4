//! Episodes in which diskless workers come and go beside durable servers, which have all votes.

use mosaik_proto::rng::Rng;

use super::scaling::shut_down;
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        unattended::{
            fleet::Fleet,
            ledger::Demand,
            program::{Exit, Spec},
            settle::{require_readiness, require_readiness_within, settle},
            setup::{Discovery, ZONES, pick, secs},
        },
    },
    net::HostId,
};

/// Empty workers start while all servers are down.
pub(super) fn start_early(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    // The seeds need time to hear of the servers' stores, and may be new themselves.
    fleet.run_for(secs(5))?;
    let down = if rng.chance(700_000) { fleet.running() } else { fleet.durable_writers() };
    // GRP-91: the wait for a store in a zone expires. The workers' cluster must then lose.
    let outlasts_wait = rng.chance(250_000);
    let seeds = fleet.seeds();
    let seeds_down = seeds.iter().filter(|seed| down.contains(seed)).count();
    let expires = outlasts_wait && fleet.setup.has_tickets;
    let must_wait = match fleet.setup.discovery {
        Discovery::DedicatedSeeds => !expires,
        // A seed that restarts without a disk knows nothing.
        Discovery::WriterSeeds if seeds_down == seeds.len() => {
            seeds.iter().all(|seed| fleet.spec(*seed).is_durable)
        }
        Discovery::WriterSeeds => seeds_down == 0 && !expires,
        Discovery::Lan | Discovery::OneMachine => false,
    };
    fleet.ledger.forbids_rivals = must_wait.then_some("the seeds are servers, or have known them");
    fleet.stop(&down, pick(rng, Exit::ALL))?;
    fleet.run_for(millis(rng, 0, 30_000))?;
    let workers = add(fleet, pick(rng, &[1, 2, 3, 5, 5]));
    fleet.run_for(secs(if outlasts_wait { 80 } else { 18 }))?;
    fleet.start(&down);
    settle(fleet, rng, None)?;
    shut_down(fleet, rng, &workers)
}

/// At least as many workers as there are other writers, up to six, die together.
pub(super) fn die(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let count = fleet.writers.len() + rng.below(2) as usize;
    let workers = add(fleet, count.min(6));
    settle(fleet, rng, Some(Demand::UNHARMED))?;
    require_readiness(fleet)?;
    fleet.run_for(secs(pick(rng, &[1, 12])))?;
    fleet.stop(&workers, pick(rng, Exit::ABRUPT))?;
    fleet.remove(&workers);
    // The servers have to notice the deaths before their readiness says anything.
    fleet.run_for(secs(20))?;
    // Workers do count in place of missing founders.
    if fleet.durable_writers().len() >= fleet.setup.founders.unwrap_or(1) {
        require_readiness_within(fleet, secs(10))?;
    }
    settle(fleet, rng, Some(Demand::WORKERS))
}

fn add(fleet: &mut Fleet, count: usize) -> Vec<HostId> {
    let spec = |number| Spec { is_writer: true, is_durable: false, zone: number % ZONES };
    let workers: Vec<_> = (0..count).map(|number| fleet.add(spec(number))).collect();
    fleet.start(&workers);
    workers
}
