//! Waits until the running processes form one working cluster, and checks its content.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{FutureExt, future::join_all};
use mosaik_proto::{
    raft::{Lineage, ReplicaId},
    rng::Rng,
    time::Instant,
};

use super::{
    fleet::Fleet,
    ledger::{Demand, RESUME_TIMEOUT, Verdict},
    operator,
    process::Process,
    setup::{pick, secs},
};
use crate::cluster::{deployment::Flow, ledger::Rule};

/// The interval of the checks. The voters must be the same in two of them.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time for which the operator watches the effect of a command.
const COMMAND_INTERVAL: Duration = secs(6);

/// Requires one working cluster. With a `promise` the group gets no operator and may lose no write.
/// Otherwise the ledger decides both.
pub(super) fn settle(fleet: &mut Fleet, rng: &mut Rng, promise: Option<Demand>) -> Flow {
    let start = fleet.now();
    let interventions = fleet.interventions;
    // A late operator lets the product's own timeouts expire first.
    let mut next_command = start + secs(pick(rng, &[12, 12, 20, 75]));
    let mut previous = None;
    loop {
        fleet.run_for(INTERVAL)?;
        let current = agreement(fleet);
        if let Some((lineage, _)) = current
            && have_written(fleet, start)
            && current == previous
            && !fleet.ledger.is_judging()
            && let Some(keys) = read(fleet)?
        {
            fleet.note(format_args!("the group works, with {} keys", keys.len()));
            return fleet.ledger.settle(lineage, &keys, promise).or_else(|it| fleet.raise(it));
        }
        previous = current;
        let demand = fleet.ledger.demand(promise).filter(|_| fleet.interventions == interventions);
        match Verdict::after(fleet.now().since(start), demand) {
            Verdict::CallOperator if fleet.now() >= next_command => {
                operator::follow_statuses(fleet, rng)?;
                let slowness = if fleet.has_slow_disks() { 4 } else { 1 };
                next_command = fleet.now() + COMMAND_INTERVAL * slowness;
            }
            Verdict::Wait | Verdict::CallOperator => {}
            Verdict::Fail(Demand { rule, why }) => {
                let states = fleet.processes.iter();
                let states: Vec<_> =
                    states.map(|(host, it)| format!("{host} {}", it.condition())).collect();
                let states = states.join(", ");
                let details: Vec<_> = fleet.processes.values().map(Process::details).collect();
                for line in details {
                    fleet.note(line);
                }
                return fleet
                    .fail(rule, format_args!("the group is down, although {why}: {states}"));
            }
        }
    }
}

/// Requires that all processes pass their readiness probes, which also cover the unused map.
pub(super) fn require_readiness(fleet: &mut Fleet) -> Flow {
    require_readiness_within(fleet, RESUME_TIMEOUT)
}

pub(super) fn require_readiness_within(fleet: &mut Fleet, time: Duration) -> Flow {
    // GRP-56: a durable minority waits for silent servers, which may have taken the first write.
    if fleet.setup.has_unused_map
        && fleet.crashed_servers.len() >= fleet.durable_writers().len().max(1)
    {
        return Ok(());
    }
    fleet.run_until(time, |fleet| fleet.unready().is_none())?;
    let Some((host, why)) = fleet.unready() else { return Ok(()) };
    fleet.fail(Rule::Progress, format_args!("the group works, but {host} is not ready: {why}"))
}

/// Returns the lineage and its voters, if all processes are online and agree on them.
fn agreement(fleet: &Fleet) -> Option<(Lineage, BTreeSet<ReplicaId>)> {
    let mut opinions = fleet.processes.values().map(|Process { status, .. }| {
        let lineage = status.lineage.filter(|_| status.online && status.blocked.is_none())?;
        Some((lineage, status.voters.iter().map(|voter| voter.replica).collect()))
    });
    let first = opinions.next()?;
    (fleet.starting.is_empty() && opinions.all(|other| other == first)).then_some(first)?
}

/// Returns true if every writer has written since `start`, and otherwise has the others try.
fn have_written(fleet: &mut Fleet, start: Instant) -> bool {
    let mut have_all = true;
    for process in fleet.processes.values_mut().filter(|it| !it.has_written_since(start)) {
        process.write(&mut fleet.ledger, 0);
        have_all = false;
    }
    have_all
}

/// Returns the keys that a linearizable read finds on every member.
fn read(fleet: &mut Fleet) -> Flow<Option<BTreeSet<u64>>> {
    fleet.ledger.writes.begin_read();
    let before = agreement(fleet);
    let syncs: Vec<_> = fleet.processes.values().map(|process| process.admin.sync()).collect();
    let results = fleet.within(secs(15), join_all(syncs).boxed())?;
    if !results.is_some_and(|all| all.iter().all(Result::is_ok)) || agreement(fleet) != before {
        return Ok(None);
    }
    Ok(fleet.processes.values().map(Process::keys).reduce(|common, keys| &common & &keys))
}
