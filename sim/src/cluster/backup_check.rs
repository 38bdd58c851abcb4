//! Checks that a backup has every acknowledged write, or has failed (STORE-24).

use std::{path::PathBuf, sync::Arc, time::Duration};

use mosaik_driver::internal::data_dir::store_id;
use mosaik_proto::time::Instant;

use super::{
    action::Action,
    command::{Command, Output, Receipt, ReceiptSlot},
    deployment::{Deployment, Flow},
    environment::Factor,
    incident::Kind,
    journal::Event,
    ledger::{Moment, Rule, Violation},
    operator::Operator,
    settings::DATA_DIR,
    shared::lock,
    stores,
    workload::State,
};
use crate::net::HostId;

/// The time without incidents after which a node has the current records of its peers.
const DISCOVERY: Duration = Duration::from_secs(30);
const STALE: &str = "warning: this backup may be stale";
const UNCONFIRMED: &str = "warning: no quorum has confirmed this copy";
const NOT_ASKED: &str = "no running node was asked";

/// What is known about a server when it is backed up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Unknown,
    /// It is in a healed quorum, and its workloads have just made progress.
    Good,
}

/// Runs `mosaik backup` once, and checks the file if it writes one. A backup that has failed only for
/// closed groups is accepted, as an operator would with `--allow-stale`.
pub(super) fn run(
    operator: &mut Operator<'_>,
    server: HostId,
    file: PathBuf,
    timeout: Duration,
    health: Health,
) -> Flow<Output> {
    let slot = ReceiptSlot::default();
    let deployment = &*operator.deployment;
    let begun = deployment.moment();
    let mut opened = deployment.workloads_in(&[State::Open]);
    opened.retain(|workload| deployment.hosts.has_opened(server, *workload));
    let mut stored = stored_workloads(deployment, server);
    let command = Command::Backup { file, timeout, receipt: Arc::clone(&slot) };
    let output = operator.run(server, &command)?;
    let Some(receipt) = lock(&slot).take() else { return Ok(output) };
    let deployment = &*operator.deployment;
    let still_stored = stored_workloads(deployment, server);
    stored.retain(|workload| still_stored.contains(workload));
    let must_confirm = health == Health::Good && !may_have_diverged(deployment);
    let server_state = ServerState { begun, opened, stored, must_confirm };
    for workload in 0..deployment.workloads.len() {
        if let Some(what) = receipt.violation(deployment, workload, &server_state) {
            let violation = Violation::new(Rule::Durability, deployment.now(), what);
            deployment.raise(violation.of(Some(workload)).on(server))?;
        }
    }
    let is_unconfirmed = |line: &String| line.contains(UNCONFIRMED) || line.contains(NOT_ASKED);
    Ok(if receipt.warnings.iter().any(is_unconfirmed) { output } else { Ok(Vec::new()) })
}

/// Returns the workloads of whose groups a server has a log or a snapshot.
fn stored_workloads(deployment: &Deployment, server: HostId) -> Vec<usize> {
    let volume = deployment.world.volume(server);
    let mut descriptions = Vec::new();
    for path in volume.files().iter().filter(|path| stores::holds_data(path)) {
        let Some(store) = path.parent() else { continue };
        if store.parent() == Some(DATA_DIR.as_ref())
            && store.file_name().and_then(store_id).is_some()
        {
            descriptions.extend(volume.read(store.join("about")));
        }
    }
    let is_stored =
        |name| descriptions.iter().any(|it| it.ends_with(format!("name: {name}\n").as_bytes()));
    let workloads = 0..deployment.workloads.len();
    workloads.filter(|it| deployment.workloads[*it].group().is_some_and(is_stored)).collect()
}

/// Returns true if a group may have two clusters, or a member's files may differ from its memory.
fn may_have_diverged(deployment: &Deployment) -> bool {
    deployment.factors.has(Factor::NoSeeds)
        || deployment.journal.events().any(|event| {
            matches!(
                event,
                Event::Action(Action::Recover | Action::Restore)
                    | Event::Incident(Kind::Corrupt { .. }, _)
            )
        })
}

/// A server at the start of its backup.
struct ServerState {
    begun: Moment,
    /// The workloads that its process runs.
    opened: Vec<usize>,
    /// The workloads that are on its disk throughout the backup.
    stored: Vec<usize>,
    must_confirm: bool,
}

impl Receipt {
    fn violation(
        &self,
        deployment: &Deployment,
        workload: usize,
        server: &ServerState,
    ) -> Option<String> {
        let begun = server.begun;
        let is_open = server.opened.contains(&workload);
        let name = deployment.workloads[workload].group()?;
        let needed = deployment.shared.lock().ledger.histories[workload].last_index(begun)?;
        let copies = self.manifest.groups.iter().filter(|it| it.name.as_deref() == Some(name));
        let copy = copies.map(|group| group.last.0).max();
        let saved = copy.unwrap_or(0);
        // Other warnings can be right: the server may have just started, or have closed groups.
        if server.must_confirm
            && is_open
            && needed > 0
            && self.warns(&format!("{STALE}: no quorum"))
        {
            return Some(format!("the backup of a healthy server warns: {:?}", self.warnings));
        }
        if saved >= needed || self.has_failed {
            return None;
        }
        // STORE-94: only the records of its peers tell a node of a group that it has never had.
        let may_not_know =
            deployment.faults.had_incidents(begun.time.max(Instant::ZERO + DISCOVERY) - DISCOVERY);
        let is_omitted = copy.is_none() && server.stored.contains(&workload);
        let is_announced = self.warns("warning: the node") || self.warns("note: no other node");
        if saved == 0 && !is_open && (is_announced || (may_not_know && !is_omitted)) {
            return None;
        }
        Some(format!(
            "a backup ends at index {saved} although {needed} was acknowledged before it, and succeeds \
             with these warnings: {:?}",
            self.warnings
        ))
    }

    fn warns(&self, start: &str) -> bool {
        self.warnings.iter().any(|line| line.starts_with(start))
    }
}
