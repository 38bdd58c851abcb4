//! An operator who knows only what the statuses say.

use std::{cmp::Reverse, time::Duration};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    PeerId,
    groups::{Blocked, OperatorError, Status},
    internal::sorted::sort_by_key,
    raft::Lineage,
    rng::Rng,
};

use super::{fleet::Fleet, ledger::Order, program::Exit, setup::secs};
use crate::{cluster::deployment::Flow, net::HostId};

const TIMEOUT: Duration = secs(30);

type Answer = Result<(), OperatorError>;

/// Tries the commands that the statuses name, until one is accepted. Some are then repeated.
pub(super) fn follow_statuses(fleet: &mut Fleet, rng: &mut Rng) -> Flow {
    // A member that is still starting may be the missing voter.
    if !fleet.starting.is_empty() || fleet.processes.values().any(|it| it.status.replica.is_none())
    {
        return Ok(());
    }
    let repeats = rng.chance(250_000);
    let mut hosts: Vec<_> = fleet.processes.keys().copied().collect();
    hosts.retain(|host| fleet.spec(*host).is_writer);
    sort_by_key(&mut hosts, |host| Reverse(fleet.processes[host].status.log));
    for &host in &hosts {
        let process = &fleet.processes[&host];
        let Some(winner) = process.status.blocked.as_ref().and_then(yield_target) else { continue };
        if (process.leads() || process.status.leader.is_none())
            && may_have_effect(&yield_to(fleet, host, winner)?)
        {
            fleet.interventions += 1;
            return if repeats { yield_to(fleet, host, winner).map(drop) } else { Ok(()) };
        }
    }
    for host in hosts {
        // The advice is to recover on the most up-to-date member, which may be another one.
        let lineage = fleet.processes[&host].status.lineage;
        let mut statuses = fleet.processes.values().map(|process| &process.status);
        if !statuses.any(|status| status.lineage == lineage && names_recover(status)) {
            continue;
        }
        let answer = recover(fleet, host)?;
        if may_have_effect(&answer) {
            fleet.interventions += 1;
            return if repeats { recover(fleet, host).map(drop) } else { Ok(()) };
        } else if let Err(OperatorError::BehindAnother(peer)) = answer {
            restart_reader(fleet, peer)?;
        }
    }
    Ok(())
}

/// Calls `recover` with the voters that the member cannot reach, as the CLI does.
pub(super) fn recover(fleet: &mut Fleet, host: HostId) -> Flow<Answer> {
    let request = begin_recovery(fleet, host);
    await_answer(fleet, request)
}

pub(super) fn begin_recovery(fleet: &mut Fleet, host: HostId) -> BoxFuture<'static, Answer> {
    fleet.note(format_args!("* recover on {host}"));
    fleet.ledger.orders.push(Order::Recover(host));
    let process = &fleet.processes[&host];
    let gone = process.status.voters.iter().filter(|voter| !voter.linked);
    process.admin.recover(gone.map(|voter| voter.replica.peer))
}

pub(super) fn yield_to(fleet: &mut Fleet, host: HostId, winner: Lineage) -> Flow<Answer> {
    let process = &fleet.processes[&host];
    let Some(from) = process.status.lineage else { return Ok(Err(OperatorError::NoConflict)) };
    fleet.ledger.orders.push(Order::Yield { from, only: (!process.leads()).then_some(host) });
    let request = process.admin.yield_to(winner);
    fleet.note(format_args!("* yield to {winner:?} on {host}"));
    await_answer(fleet, request)
}

/// Returns the lineage to which a status asks its member to yield. `Conflict` names no side: it is
/// also the status of the winner.
const fn yield_target(blocked: &Blocked) -> Option<Lineage> {
    match blocked {
        Blocked::Stopped(lineage) => Some(*lineage),
        Blocked::OtherCluster { lineage, .. } => Some(*lineage),
        _ => None,
    }
}

fn names_recover(status: &Status) -> bool {
    status.blocked.as_ref().is_some_and(|blocked| {
        let text = blocked.to_string();
        text.contains("mosaik recover") || text.contains("`recover`")
    })
}

/// Waits for the answer to the last order. One that is refused excuses nothing.
fn await_answer(fleet: &mut Fleet, request: BoxFuture<'static, Answer>) -> Flow<Answer> {
    let answer = fleet.within(TIMEOUT, request)?.unwrap_or(Err(OperatorError::TimedOut));
    fleet.note(format_args!("  the answer is {answer:?}"));
    if !may_have_effect(&answer) {
        fleet.ledger.orders.pop();
    }
    Ok(answer)
}

const fn may_have_effect(answer: &Answer) -> bool {
    matches!(answer, Ok(()) | Err(OperatorError::TimedOut))
}

/// Restarts a reader whose longer log blocks `recover`, as the runbook says.
fn restart_reader(fleet: &mut Fleet, peer: PeerId) -> Flow {
    let has_key =
        |host: &HostId| fleet.processes[host].status.replica.is_some_and(|it| it.peer == peer);
    let host = fleet.processes.keys().copied().find(has_key);
    if let Some(reader) = host.filter(|host| !fleet.spec(*host).is_writer) {
        fleet.interventions += 1;
        fleet.stop(&[reader], Exit::Shutdown)?;
        fleet.start(&[reader]);
    }
    Ok(())
}
