//! Draws the episodes of a run. Each begins and ends with one working cluster.

mod copies;
mod delays;
mod exits;
mod mistakes;
mod partitions;
mod promises;
mod scaling;
mod seeds;
mod workers;

use mosaik_proto::rng::Rng;

use super::{
    fleet::Fleet,
    ledger::Demand,
    program::Spec,
    settle::{require_readiness, settle},
    setup::{Discovery, ZONES, pick},
};
use crate::{
    clock::millis,
    cluster::{builder::seeded, deployment::Flow, plan::includes},
};

const EPISODES: usize = 3;

#[derive(Clone, Copy)]
struct Episode {
    name: &'static str,
    run: fn(&mut Fleet, &mut Rng) -> Flow,
}

pub(super) fn run(fleet: &mut Fleet, seed: u64) -> Flow {
    fleet.note(format!("{:?}", fleet.setup));
    deploy(fleet, &mut seeded(seed, "deployment"))?;
    require_readiness(fleet)?;
    for number in 0..EPISODES {
        let rng = &mut seeded(seed, &format!("episode {number}"));
        let Episode { name, run } = draw(fleet, rng);
        if includes(name) {
            fleet.note(format_args!("=== episode {number}: {name}"));
            run(fleet, rng)?;
            require_readiness(fleet)?;
        }
    }
    Ok(())
}

/// Starts all hosts in a random order, at times while a zone is cut off.
fn deploy(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let setup = fleet.setup;
    let mut hosts: Vec<_> = (0..setup.writers).map(|_| fleet.add_writer(rng)).collect();
    for zone in 0..setup.readers {
        hosts.push(fleet.add(Spec { is_writer: false, is_durable: false, zone }));
    }
    if setup.discovery == Discovery::DedicatedSeeds {
        fleet.start_dedicated_seeds();
    }
    rng.shuffle(&mut hosts);
    let is_split = rng.chance(150_000) && setup.writers >= ZONES;
    if is_split {
        let zone = fleet.spec(hosts[0]).zone;
        let island: Vec<_> =
            hosts.iter().copied().filter(|it| fleet.spec(*it).zone == zone).collect();
        fleet.isolate(&island);
    }
    for host in hosts {
        fleet.start(&[host]);
        fleet.run_for(millis(rng, 0, 300))?;
    }
    if is_split {
        fleet.run_for(millis(rng, 10_000, 20_000))?;
        fleet.heal();
    }
    // Without seeds, a simulated host bootstraps alone, as one with a fixed port does.
    let is_safe = !is_split || setup.seeds > 0;
    settle(fleet, rng, is_safe.then_some(Demand::UNHARMED))?;
    if rng.chance(700_000) {
        // Diskless members get their votes only after ten seconds.
        fleet.run_for(millis(rng, 11_000, 13_000))?;
        settle(fleet, rng, Some(Demand::UNHARMED))?;
    }
    Ok(())
}

fn draw(fleet: &Fleet, rng: &mut Rng) -> Episode {
    let writers = fleet.writers.len();
    let disks = fleet.durable_writers().len();
    let mut urn = Vec::new();
    let mut add = |weight, applies: bool, name, run: fn(&mut Fleet, &mut Rng) -> Flow| {
        urn.extend(std::iter::repeat_n(Episode { name, run }, if applies { weight } else { 0 }));
    };
    add(if writers == 1 { 8 } else { 2 }, writers < 9, "visitor", exits::visitor);
    add(4, true, "crash loop", exits::crash_loop);
    add(5, true, "simultaneous restarts", exits::simultaneous_restarts);
    add(2, writers > 1, "hasty rollout", exits::hasty_rollout);
    add(
        if fleet.setup.has_domains { 6 } else { 1 },
        writers >= ZONES,
        "zone loss",
        exits::zone_loss,
    );
    add(3, disks > 1, "slow disks", exits::slow_disks);
    add(3, true, "replacement", scaling::replace);
    add(6, writers == 1, "late successor", scaling::late_successor);
    add(5, writers > fleet.setup.fewest_writers(), "scale down", scaling::scale_down);
    add(1, writers < 9, "scale up", scaling::scale_up);
    add(3, writers > 1, "long partition", partitions::long_partition);
    add(3, writers > 1, "turmoil", partitions::turmoil);
    add(4, writers > 1, "misplaced recover", mistakes::misplaced_recover);
    add(1, true, "needless commands", mistakes::needless_commands);
    add(2, disks > 1, "clones", copies::clones);
    add(1, disks > 0, "interrupted restore", copies::interrupted_restore);
    // Few runs have the settings in which the following matter most, so those favour them.
    let favoured = |is_favoured| if is_favoured { 16 } else { 2 };
    let setup = fleet.setup;
    let uses = |discovery| setup.discovery == discovery;
    let has_servers = promises::Voters::of(fleet).are_servers(fleet) && !fleet.has_slow_disks();
    let has_seeds = setup.seeds > 0 && !fleet.has_slow_disks();
    add(
        favoured(uses(Discovery::DedicatedSeeds)),
        has_servers,
        "early workers",
        workers::start_early,
    );
    add(favoured(setup.has_unused_map), has_servers, "killed workers", workers::die);
    add(favoured(!setup.dns_ttl.is_zero()) / 2, has_seeds, "replaced seeds", seeds::replace);
    add(
        6,
        has_seeds && uses(Discovery::WriterSeeds) && disks == 0,
        "seeds restart in a partition",
        seeds::restart_in_partition,
    );
    let has_three_seeds = has_seeds && setup.seeds == 3;
    add(5, has_three_seeds && uses(Discovery::WriterSeeds), "wiped seeds", seeds::wipe_most);
    add(5, has_three_seeds, "new map", seeds::open_map_without_one);
    add(12, setup.has_tickets && writers < 9, "late ticket", delays::late_ticket);
    add(2, true, "pause", delays::pause);
    add(
        favoured(uses(Discovery::OneMachine)),
        (3..=5).contains(&writers) && !fleet.has_slow_disks(),
        "pause during a rollout",
        delays::pause_during_rollout,
    );
    pick(rng, &urn)
}
