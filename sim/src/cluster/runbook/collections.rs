//! Adding, deleting and recreating collections.

use std::time::Duration;

use super::{Pace, deploy, open_everywhere, wait_for_servers};
use crate::{
    cluster::{
        command::Command,
        deployment::{Deployment, Flow},
        journal::Event,
        ledger::Outcome,
        operator::Operator,
        workload::{Collection, State},
    },
    net::HostId,
};

/// The share of changes that need a new version of the program, per million.
const BY_DEPLOYMENT_PPM: u32 = 250_000;

pub(super) fn add(operator: &mut Operator<'_>, workload: usize) -> Flow {
    if operator.rng.chance(BY_DEPLOYMENT_PPM) {
        let pace = pace_of_addition(operator.deployment, workload);
        operator.deployment.set_state(workload, State::Open);
        return deploy(operator, pace);
    }
    open_everywhere(operator, &[workload])?;
    wait_for_servers(operator)
}

/// Readiness cannot pace every addition (`docs/operations/runbook.md#add-or-remove-a-collection`).
fn pace_of_addition(deployment: &Deployment, workload: usize) -> Pace {
    let is_stored = deployment.workloads[workload].has_closed_store();
    let mut slots = deployment.workloads.iter();
    let is_first = !slots.any(|other| other.state == State::Open && other.collection.is_some());
    if is_stored || is_first { Pace::Redundancy } else { Pace::Readiness }
}

pub(super) fn delete(operator: &mut Operator<'_>, server: HostId, workload: usize) -> Flow {
    delete_collection(operator, server, workload)?;
    operator.deployment.set_state(workload, State::Deleted);
    Ok(())
}

pub(super) fn recreate(operator: &mut Operator<'_>, server: HostId, workload: usize) -> Flow {
    if operator.rng.chance(BY_DEPLOYMENT_PPM) {
        delete_collection(operator, server, workload)?;
        return deploy(operator, Pace::Readiness);
    }
    let rounds = if operator.rng.chance(300_000) { 1 + operator.rng.below(12) } else { 1 };
    for _ in 0..rounds {
        delete_collection(operator, server, workload)?;
        operator.deployment.set_state(workload, State::Deleted);
        // A member that has yet to hear of the deletion would get a handle of the old collection.
        operator.deployment.run_for(Duration::from_secs(1))?;
        open_everywhere(operator, &[workload])?;
        wait_for_servers(operator)?;
    }
    Ok(())
}

fn open_on_servers(operator: &Operator<'_>, workload: usize) {
    let deployment = &*operator.deployment;
    for server in &deployment.members.servers {
        if !deployment.hosts.has_opened(*server, workload) {
            deployment.open(*server, workload);
        }
    }
}

pub(super) fn delete_collection(
    operator: &mut Operator<'_>,
    server: HostId,
    workload: usize,
) -> Flow {
    let collection = operator.deployment.workloads[workload].collection.clone();
    collection.map_or(Ok(()), |collection| run_delete(operator, server, workload, collection))
}

/// Repeats `mosaik delete` until the collection is gone. The ledger sees one deletion.
pub(super) fn run_delete(
    operator: &mut Operator<'_>,
    server: HostId,
    workload: usize,
    collection: Collection,
) -> Flow {
    let deployment = &mut *operator.deployment;
    let command = Command::Delete(collection);
    deployment.record(Event::Deletion(workload));
    let now = deployment.moment();
    let deletion = deployment.shared.lock().ledger.histories[workload].begin_deletion(now);
    let mut attempts = operator.attempts();
    loop {
        operator.wait_until_up(server)?;
        // The command needs "a writer that has it open".
        if !operator.deployment.hosts.has_opened(server, workload) {
            operator.deployment.open(server, workload);
            operator.pause_up_to(Duration::from_secs(1))?;
        }
        match operator.run(server, &command)? {
            Err(failure) if attempts.have_failed() && is_absent(&failure.to_string()) => {}
            Err(failure) => {
                // The refusal says to open the collection on the other servers too.
                if failure.to_string().contains("is not open on") {
                    open_on_servers(operator, workload);
                }
                operator.retry(&mut attempts, server, &command, &failure)?;
                continue;
            }
            Ok(_) => {}
        }
        let now = operator.deployment.moment();
        let ledger = &mut operator.deployment.shared.lock().ledger;
        ledger.histories[workload].deletion(deletion).finish(Outcome::Acknowledged, now);
        break;
    }
    Ok(())
}

/// Returns true if a deletion has found no collection: an earlier attempt has deleted it, or nobody has
/// written to it yet. Either way, no earlier write may be found from now on, and every later one must.
fn is_absent(failure: &str) -> bool {
    failure.contains("no group") || failure.contains("no collection of this")
}
