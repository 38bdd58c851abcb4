//! Tells a stale read from lost data. Both look the same until a later read has the data.

use std::{sync::Arc, time::Duration};

use super::{
    deployment::Deployment,
    ledger::{Rule, Violation},
    scope::Scope,
};
use crate::failure::{Failure, catch};

/// The time that each phase of the diagnosis may take.
const PHASE: Duration = Duration::from_secs(10);

/// Completes the report of a failure. After a read that has missed operations, this continues the
/// run to find out why.
pub(super) fn diagnose(deployment: &mut Deployment, failure: Failure) -> Failure {
    let failure = deployment.explain(failure);
    let Some(violation) = deployment.last_violation.take() else { return failure };
    let (Some(workload), Some(missed)) = (violation.workload, violation.missed.clone()) else {
        return failure;
    };
    let what = format!("a stale read {missed}. No data is lost: a later read is up to date");
    let stale = deployment.failure(Violation { rule: Rule::StaleRead, what, ..violation });
    let stale = deployment.explain(stale);

    deployment.shared.lock().ledger.histories[workload].missed = Some(missed);
    let is_stale = catch(|| Ok(read_again(deployment, workload)));
    deployment.last_violation = None;
    if is_stale == Ok(true) { stale } else { failure }
}

/// Heals the cluster, stops the load and runs the checks, until a read is up to date.
fn read_again(deployment: &mut Deployment, workload: usize) -> bool {
    let (faults, mut site) = deployment.faults();
    faults.heal_all(&mut site);
    if wait_for_read(deployment, workload) {
        return true;
    }
    deployment.shared.lock().is_quiet = true;
    if wait_for_read(deployment, workload) {
        return true;
    }
    let scope = Scope::default();
    for host in deployment.members.all() {
        if let Some(node) = deployment.hosts.node(&deployment.world, host, workload, &scope) {
            let check = Arc::clone(&deployment.workloads[workload].workload).check(node.clone());
            node.spawn(async move { drop(check.await) });
        }
    }
    wait_for_read(deployment, workload)
}

fn wait_for_read(deployment: &mut Deployment, workload: usize) -> bool {
    let limit = deployment.now() + PHASE;
    let is_found = |it: &Deployment| it.shared.lock().ledger.histories[workload].missed.is_none();
    loop {
        match deployment.run_until(limit, is_found) {
            Ok(is_found) => return is_found,
            // Other reads are likely to be wrong in the same way.
            Err(_) if deployment.last_violation.take().is_some() => {}
            Err(_) => return false,
        }
    }
}
