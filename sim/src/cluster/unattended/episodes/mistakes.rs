//! Episodes in which the operator runs a command in the wrong place.

use mosaik_proto::rng::Rng;

use super::promises::Voters;
use crate::{
    clock::millis,
    cluster::{
        command::Command,
        deployment::Flow,
        unattended::{
            fleet::Fleet,
            ledger::{Demand, Order},
            operator,
            program::Exit,
            settle::settle,
            setup::{pick, secs, some_of},
        },
    },
    net::HostId,
};

/// The operator recovers a host that is only cut off. Elections follow once it is back.
pub(super) fn misplaced_recover(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    // A voter is twice as likely as a learner.
    let host = pick(rng, &[Voters::of(fleet).running, fleet.writers.clone()].concat());
    fleet.isolate(&[host]);
    fleet.run_for(millis(rng, 8_000, 12_000))?;
    match rng.below(5) {
        0 if fleet.spec(host).is_durable => recover_stopped(fleet, rng, host)?,
        1 => {
            drop(operator::begin_recovery(fleet, host));
            // The command takes less than a tick, unless the disk is slow.
            fleet.world().run_for(millis(rng, 0, 10))?;
            fleet.stop(&[host], pick(rng, Exit::ABRUPT))?;
            fleet.start(&[host]);
        }
        _ => {
            for _ in 0..=rng.below(2) {
                let _ = operator::recover(fleet, host)?;
            }
        }
    }
    fleet.run_for(millis(rng, 1_000, 5_000))?;
    fleet.heal();
    for _ in 0..=rng.below(3) {
        fleet.run_for(millis(rng, 1_000, 8_000))?;
        force_election(fleet, rng)?;
    }
    settle(fleet, rng, None)
}

/// The operator runs `recover` and `yield` on members of a working cluster.
pub(super) fn needless_commands(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    for host in some_of(rng, &fleet.running(), 3) {
        let _ = operator::recover(fleet, host)?;
        if let Some(lineage) = fleet.processes[&host].status.lineage {
            let _ = operator::yield_to(fleet, host, lineage)?;
        }
    }
    settle(fleet, rng, Some(Demand::UNHARMED))
}

fn recover_stopped(fleet: &mut Fleet, rng: &mut Rng, host: HostId) -> Flow {
    fleet.stop(&[host], Exit::Shutdown)?;
    fleet.note(format_args!("* recover in the directory of {host}"));
    fleet.ledger.orders.push(Order::Recover(host));
    let command = Command::Recover.run(fleet.world().host(host), Rng::new(rng.bytes()));
    let answer = fleet.world().run_on(host, command)?.map(drop);
    fleet.note(format_args!("  the answer is {answer:?}"));
    fleet.start(&[host]);
    Ok(())
}

fn force_election(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let Some(leader) = fleet.leader() else { return Ok(()) };
    if rng.chance(500_000) {
        fleet.note(format_args!("* transfer on {leader}"));
        let transfer = fleet.processes[&leader].admin.transfer(None);
        return fleet.within(secs(5), transfer).map(drop);
    }
    fleet.stop(&[leader], pick(rng, Exit::ALL))?;
    fleet.start(&[leader]);
    Ok(())
}
