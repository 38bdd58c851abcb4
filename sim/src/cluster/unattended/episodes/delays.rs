//! Episodes in which a process is late: it lacks its ticket, or is paused.

use std::time::Duration;

use mosaik_proto::rng::Rng;

use super::scaling::{grow, shut_down};
use crate::{
    clock::millis,
    cluster::{
        deployment::Flow,
        ledger::Rule,
        unattended::{
            fleet::{Fleet, TICK, list},
            ledger::Demand,
            program::Exit,
            settle::settle,
            setup::{pick, secs, some_of},
        },
    },
    net::HostId,
    world::Fault,
};

/// A new writer is refused by all peers, until it gets its ticket.
pub(super) fn late_ticket(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let host = fleet.add_writer(rng);
    let delay = secs(pick(rng, &[3, 25, 25, 80]));
    fleet.note(format_args!("* the ticket of {host} takes {delay:?}"));
    fleet.mailbox(host).ticket_delay = Some(delay);
    fleet.ledger.forbids_rivals = Some("its peers have refused it");
    fleet.start(&[host]);
    fleet.run_for(delay)?;
    settle(fleet, rng, Some(Demand::UNHARMED))
}

/// Any processes are paused, at times for longer than every timeout.
pub(super) fn pause(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let hosts = some_of(rng, &fleet.running(), fleet.processes.len());
    let longest_ms = pick(rng, &[5_000, 30_000, 100_000]);
    let time = millis(rng, longest_ms * 2 / 3, longest_ms);
    freeze(fleet, &hosts, time);
    fleet.run_for(time)?;
    settle(fleet, rng, Some(Demand::UNHARMED))
}

/// A new writer is paused while the others restart one at a time, whenever the group is redundant.
pub(super) fn pause_during_rollout(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    let others = fleet.writers.clone();
    fleet.run_for(secs(12))?;
    grow(fleet, rng, 1)?;
    let sleeper = fleet.writers[others.len()];
    let time = secs(10 + 13 * others.len() as u64);
    let end = fleet.now() + time;
    freeze(fleet, &[sleeper], time);
    fleet.run_for(secs(8))?;
    let mut last = others[0];
    for host in others {
        let redundant = fleet.processes[&last].admin.redundant();
        if fleet.within(secs(15), redundant)?.is_none() {
            fleet.note("the rollout ends, because the group is not redundant");
            break;
        }
        fleet.stop(&[host], Exit::Shutdown)?;
        fleet.start(&[host]);
        if !fleet.run_until(secs(15), |fleet| fleet.starting.is_empty())? {
            return fleet.fail(Rule::Progress, format_args!("{host} does not start"));
        }
        last = host;
    }
    fleet.run_until(time, |fleet| fleet.now() + TICK >= end)?;
    // A real address book is polled, so the sleeper reads the lock files before it meets anybody.
    fleet.isolate(&[sleeper]);
    fleet.run_for(millis(rng, 200, 600))?;
    fleet.heal();
    settle(fleet, rng, Some(Demand::UNHARMED))?;
    shut_down(fleet, rng, &[sleeper])
}

fn freeze(fleet: &mut Fleet, hosts: &[HostId], time: Duration) {
    fleet.note(format_args!("* pause {} for {time:?}", list(hosts)));
    fleet.ledger.forbids_rivals = Some("processes were only paused, or restarted with care");
    for host in hosts {
        fleet.world().inject(Fault::Freeze(*host, time));
    }
}
