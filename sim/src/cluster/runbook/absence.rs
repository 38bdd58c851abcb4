//! A deletion that one member misses.

use std::time::Duration;

use mosaik_proto::time::Instant;

use super::{begin, collections::delete_collection, open_everywhere, wait_for_servers};
use crate::{
    cluster::{
        action::Action,
        deployment::{Deployment, Flow, TICK},
        incident::{Incident, Kind},
        journal::Event,
        ledger::{Rule, Violation},
        operator::Operator,
        shared::Holder,
        workload::State,
    },
    net::HostId,
};

/// The time in which collections get data, and in which a holder is awaited after that.
const WARM_UP: Duration = Duration::from_secs(4);
/// The time in which every replica applies a claim, if there is no incident.
const REPLICATION: Duration = Duration::from_millis(500);
/// Covers the wait for a holder, the new collection's start and the power loss.
const ABSENCE: Duration = Duration::from_secs(20);
const OUTAGE: Duration = Duration::from_millis(500);

/// Cuts off the holder of a lock or else any server, and recreates a collection without it. The other
/// members lose power before it returns, so it can learn of the deletion only from their disks.
pub(in crate::cluster) fn recreate_during_absence(operator: &mut Operator<'_>) -> Flow {
    let deployment = &mut *operator.deployment;
    let mut workloads = deployment.workloads_in(&[State::Open]);
    workloads.retain(|number| deployment.workloads[*number].collection.is_some());
    let mut servers = deployment.members.servers.clone();
    let Some(any) = operator.choose(&workloads).zip(operator.choose(&servers)) else {
        return Ok(());
    };
    let holder = wait_for_holder(operator.deployment)?;
    let (workload, absent) = holder.as_ref().map_or(any, |(number, it)| (*number, it.host));
    servers.retain(|server| *server != absent);
    let Some(server) = operator.choose(&servers) else { return Ok(()) };

    begin(operator, Action::Recreate);
    inject(operator.deployment, Kind::Isolate, ABSENCE, |host| host == absent)?;
    delete_collection(operator, server, workload)?;
    // GRP-136: the deletion has waited for the holder.
    if holder.is_some_and(|(_, holder)| holder.holds()) {
        let what = "a guard holds a lock whose deletion has succeeded";
        let violation = Violation::new(Rule::Fencing, operator.deployment.now(), what);
        operator.deployment.raise(violation.of(Some(workload)).on(absent))?;
    }
    operator.deployment.set_state(workload, State::Deleted);
    operator.deployment.run_for(Duration::from_secs(1))?;
    open_everywhere(operator, &[workload])?;
    operator.pause_up_to(WARM_UP)?;
    inject(operator.deployment, Kind::PowerLoss, OUTAGE, |host| host != absent)?;
    wait_for_servers(operator)?;
    operator.deployment.record(Event::Done);
    Ok(())
}

/// Returns a workload and the holder of its lock, if one turns up.
fn wait_for_holder(deployment: &mut Deployment) -> Flow<Option<(usize, Holder)>> {
    let start = deployment.now();
    deployment.run_for(WARM_UP)?;
    deployment.run_until(start + 2 * WARM_UP, |deployment| {
        let has_no_lock = deployment.shared.lock().holders.is_empty();
        has_no_lock || known_holder(deployment, start).is_some()
    })?;
    Ok(known_holder(deployment, start))
}

/// Returns a holder that every server knows of. A deleting member that has not caught up does not
/// wait for it, so there must be no other incident from `since` on.
fn known_holder(deployment: &Deployment, since: Instant) -> Option<(usize, Holder)> {
    if deployment.faults.had_incidents(since) || deployment.faults.has_pending() {
        return None;
    }
    let holders = deployment.shared.lock().holders.clone();
    let is_known = |holder: &Holder| holder.since + REPLICATION <= deployment.now();
    holders.into_iter().find(|(_, holder)| is_known(holder) && holder.holds())
}

/// Begins an incident on some members.
fn inject(
    deployment: &mut Deployment,
    kind: Kind,
    duration: Duration,
    is_hit: impl Fn(HostId) -> bool,
) -> Flow {
    for (member, host) in deployment.members.all().into_iter().enumerate() {
        if is_hit(host) {
            deployment.schedule(Incident { kind, member, delay: Duration::ZERO, duration });
        }
    }
    deployment.run_for(TICK)
}
