//! Checks that a backup has every acknowledged write, or has warned of what it lacks (STORE-24).

use std::{path::PathBuf, sync::Arc, time::Duration};

use mosaik_proto::time::Instant;

use super::{
    command::{Command, Output, Receipt, ReceiptSlot},
    deployment::{Deployment, Flow},
    ledger::{Moment, Rule, Violation},
    operator::Operator,
    shared::lock,
    workload::State,
};
use crate::net::HostId;

/// The time without incidents after which a node has the current records of its peers.
const DISCOVERY: Duration = Duration::from_secs(30);

/// Runs `mosaik backup` once, and checks the result if it succeeds.
pub(super) fn run(
    operator: &mut Operator<'_>,
    server: HostId,
    file: PathBuf,
    timeout: Duration,
) -> Flow<Output> {
    let slot = ReceiptSlot::default();
    let deployment = &*operator.deployment;
    let begun = deployment.moment();
    let mut opened = deployment.workloads_in(&[State::Open]);
    opened.retain(|workload| deployment.hosts.has_opened(server, *workload));
    let command = Command::Backup { file, timeout, receipt: Arc::clone(&slot) };
    let output = operator.run(server, &command)?;
    let Some(receipt) = lock(&slot).take() else { return Ok(output) };
    let deployment = &*operator.deployment;
    for workload in 0..deployment.workloads.len() {
        if let Some(what) = receipt.silent_loss(deployment, workload, begun, &opened) {
            let violation = Violation::new(Rule::Durability, deployment.now(), what);
            deployment.raise(violation.of(Some(workload)).on(server))?;
        }
    }
    Ok(output)
}

impl Receipt {
    fn silent_loss(
        &self,
        deployment: &Deployment,
        workload: usize,
        begun: Moment,
        opened: &[usize],
    ) -> Option<String> {
        let name = deployment.workloads[workload].group()?;
        let needed = deployment.shared.lock().ledger.histories[workload].last_index(begun)?;
        let copies = self.manifest.groups.iter().filter(|it| it.name.as_deref() == Some(name));
        let saved = copies.map(|group| group.last.0).max().unwrap_or(0);
        if saved >= needed
            || self.warns(&format!("{name}#"))
            || self.warns("warning: this backup may be stale")
        {
            return None;
        }
        // STORE-94: only the records of its peers tell a node of a group that it has never had.
        let may_not_know =
            deployment.faults.had_incidents(begun.time.max(Instant::ZERO + DISCOVERY) - DISCOVERY);
        if saved == 0
            && !opened.contains(&workload)
            && (may_not_know || self.warns("warning: the node"))
        {
            return None;
        }
        Some(format!(
            "a backup ends at index {saved} although {needed} was acknowledged before it, and has \
             only these warnings: {:?}",
            self.warnings
        ))
    }

    fn warns(&self, start: &str) -> bool {
        self.warnings.iter().any(|line| line.starts_with(start))
    }
}
