//! The procedures of `docs/operations/runbook.md`.

mod absence;
mod backups;
mod closed;
mod collections;
mod corruption;
mod hosts;
mod remote;
mod secrets;
mod single_restore;
mod untimely_backups;

use std::time::Duration;

pub(super) use self::{
    absence::recreate_during_absence,
    backups::{Backup, back_up_as_it_is},
    corruption::corrupt,
};
pub(super) use super::operator::open_everywhere;
use super::{
    action::Action, command::Command, deployment::Flow, environment::Factor, journal::Event,
    operator::Operator, workload::State,
};
use crate::clock::millis;

/// The share of a swarm's restores that bring back one collection, per million.
const SINGLE_RESTORE_PPM: u32 = 400_000;

/// Carries out an action, unless it has nothing to act on. Only a swarm `varies` its extent.
pub(super) fn apply(
    mut operator: Operator<'_>,
    action: Action,
    varies: bool,
    backup: &mut Option<Backup>,
) -> Flow {
    let operator = &mut operator;
    let states: &[State] = match action {
        Action::Add => &[State::Unused, State::Closed, State::Deleted],
        Action::Delete => &[State::Open, State::Closed],
        _ => &[State::Open],
    };
    let deployment = &*operator.deployment;
    let servers = deployment.members.servers.clone();
    let has_secret = deployment.factors.has(Factor::Secret);
    let mut workloads = deployment.workloads_in(states);
    workloads.retain(|number| {
        action == Action::Add || deployment.workloads[*number].collection.is_some()
    });
    let workload = operator.choose(&workloads);
    let Some(server) = operator.choose(&servers) else { return Ok(()) };
    let is_possible = match action {
        Action::Add | Action::Close | Action::Delete | Action::Recreate => workload.is_some(),
        Action::Replace | Action::Recover => servers.len() >= 3,
        Action::RotateSecret => has_secret,
        Action::Deploy | Action::Compact | Action::Backup | Action::Restore => true,
    };
    if !is_possible {
        return Ok(());
    }
    begin(operator, action);
    remote::choose_administrator(operator, action)?;
    let may_be_single = varies && workload.is_some();
    let workload = workload.unwrap_or_default();
    match action {
        Action::Deploy => deploy(operator, Pace::Redundancy)?,
        Action::Add => collections::add(operator, workload)?,
        Action::Close => operator.deployment.set_state(workload, State::Closed),
        Action::Delete => collections::delete(operator, server, workload)?,
        Action::Recreate => collections::recreate(operator, server, workload)?,
        Action::Replace => hosts::replace(operator)?,
        Action::Compact => operator.insist(server, &Command::Compact).map(drop)?,
        Action::Backup => *backup = backups::back_up(operator, server)?,
        Action::Restore if may_be_single && operator.rng.chance(SINGLE_RESTORE_PPM) => {
            single_restore::restore(operator, server, workload, backup)?;
        }
        Action::Restore => backups::restore(operator, server, backup)?,
        Action::Recover => hosts::recover(operator, server)?,
        Action::RotateSecret => secrets::rotate(operator)?,
    }
    operator.deployment.record(Event::Done);
    Ok(())
}

/// Starts all hosts in any order.
pub(super) fn start(operator: &mut Operator<'_>) -> Flow {
    let longest_ms = if operator.rng.chance(300_000) { 10_000 } else { 100 };
    for host in operator.deployment.members.with_outsider() {
        let time = operator.deployment.now() + millis(&mut operator.rng, 0, longest_ms);
        operator.deployment.hosts.start_at(host, time);
    }
    for host in operator.deployment.members.with_outsider() {
        operator.wait_until_up(host)?;
    }
    wait_for_servers(operator)
}

/// Records an action, and what it meets.
fn begin(operator: &mut Operator<'_>, action: Action) {
    let deployment = &mut *operator.deployment;
    deployment.record(Event::Action(action));
    for factor in deployment.factors.settings().iter().chain(deployment.faults.factors()) {
        deployment.journal.pair_with_action(format!("{factor:?}"));
    }
    for slot in deployment.workloads.iter().filter(|slot| slot.state == State::Open) {
        deployment.journal.pair_with_action(slot.kind.to_owned());
    }
}

/// What a rolling restart waits for before it stops the next server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    /// The check of the runbook.
    Redundancy,
    /// Also the readiness of the restarted server, as an orchestrator does.
    Readiness,
}

/// A rolling restart.
fn deploy(operator: &mut Operator<'_>, pace: Pace) -> Flow {
    operator.deployment.record(Event::Rollout);
    operator.deployment.shared.lock().program_version += 1;
    let mut remaining = operator.deployment.members.servers.clone();
    while !remaining.is_empty() {
        let server = operator.wait_for_any_redundant(&remaining)?;
        remaining.retain(|other| *other != server);
        // A failed transfer only costs an election.
        drop(operator.run(server, &Command::Transfer)?);
        operator.stop_cleanly(server)?;
        untimely_backups::start_and_attempt(operator, server)?;
        operator.wait_until_up(server)?;
        if pace == Pace::Readiness {
            operator.wait_until_ready(server)?;
        }
    }
    wait_for_servers(operator)?;
    restart_clients(operator)
}

/// Restarts the clients with the current settings.
fn restart_clients(operator: &mut Operator<'_>) -> Flow {
    for client in operator.deployment.members.clients.clone() {
        operator.stop_cleanly(client)?;
        operator.pause_up_to(Duration::from_secs(1))?;
        operator.start(client);
        operator.wait_until_up(client)?;
    }
    Ok(())
}

fn wait_for_servers(operator: &mut Operator<'_>) -> Flow {
    for server in operator.deployment.members.servers.clone() {
        operator.wait_until_redundant(server)?;
    }
    Ok(())
}
