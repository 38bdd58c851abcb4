//! The end of a run: progress with a healthy quorum, progress everywhere, and the final checks.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::groups::control::{Condition, GroupState};
use mosaik_proto::{groups::Rejection, internal::sorted::SortedSet, rng::Rng, time::Instant};

use super::{
    command::Command,
    deployment::{Deployment, Flow},
    environment::Factor,
    incident::{Incident, Kind},
    journal::Event,
    ledger::{Excuse, Rule, Violation},
    operator::{Operator, describe},
    plan,
    role::Role,
    runbook,
    scope::Scope,
    shared::lock,
    stores,
    workload::State,
};
use crate::net::HostId;

/// Progress counts only after this time, in which the nodes notice the remaining faults.
const SETTLE: Duration = Duration::from_secs(5);
/// The time in which each workload has to make progress. It covers `dead_voter_timeout`.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(90);
/// The time for which programs that have exited before are watched.
const PROBATION: Duration = Duration::from_secs(60);
/// The time in which a check has to end, or to note progress.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn verify(deployment: &mut Deployment, rng: Rng) -> Flow {
    let operator = &mut Operator::new(deployment, rng);
    let servers = operator.deployment.members.servers.clone();
    let victim = operator.choose(&servers).filter(|_| servers.len() >= 3);
    heal_quorum(operator, victim)?;
    require_progress(operator.deployment, victim)?;
    require_answers(operator, victim)?;

    operator.deployment.record(Event::Note("all hosts are healed".into()));
    let (faults, mut site) = operator.deployment.faults();
    faults.heal_all(&mut site);
    for host in operator.deployment.members.all() {
        operator.wait_until_up(host)?;
    }
    let closed = operator.deployment.workloads_in(&[State::Closed, State::Deleted]);
    runbook::open_everywhere(operator, &closed)?;
    require_progress(deployment, None)?;
    require_activity(deployment)?;
    require_stable_programs(deployment)?;

    deployment.record(Event::Note("the load stops".into()));
    deployment.shared.lock().is_quiet = true;
    if deployment.ends_with_full_volumes {
        fill_volumes(deployment)?;
    }
    run_checks(deployment)
}

fn fill_volumes(deployment: &mut Deployment) -> Flow {
    let kind = Kind::ShrinkVolumes { kib: 0 };
    deployment.schedule(Incident { kind, member: 0, delay: SETTLE, duration: Duration::ZERO });
    deployment.run_for(2 * SETTLE)
}

/// Requires that each open workload completes an operation on each member, except on `victim`.
pub(super) fn require_progress(deployment: &mut Deployment, victim: Option<HostId>) -> Flow {
    let mut hosts = deployment.members.all();
    hosts.retain(|host| Some(*host) != victim);
    if is_only_seed(deployment, victim) {
        hosts.retain(|host| deployment.hosts.role(*host) == Role::Server);
        let clients = deployment.members.clients.len();
        deployment.shared.lock().ledger.excuse(Excuse::SeedDown, clients as u64);
    }
    let since = deployment.now() + SETTLE;
    deployment.run_for(SETTLE)?;
    deployment.reopen_deleted();
    let is_done = |deployment: &Deployment| stuck(deployment, &hosts, since).is_empty();
    deployment.run_until(since + PROGRESS_TIMEOUT, is_done)?;
    for (workload, host) in stuck(deployment, &hosts, since) {
        let why = deployment.shared.lock().ledger.errors.get(&(workload, host)).cloned();
        let why = why.unwrap_or_else(|| "none".into());
        let what =
            format!("no operation has completed for {PROGRESS_TIMEOUT:?}; last error: {why}");
        let violation = Violation::new(Rule::Progress, deployment.now(), what);
        deployment.raise(violation.of(Some(workload)).on(host))?;
    }
    Ok(())
}

fn is_only_seed(deployment: &Deployment, host: Option<HostId>) -> bool {
    let members = &deployment.members;
    deployment.factors.has(Factor::OneSeed) && host == members.servers.get(members.seed).copied()
}

/// DISC-56: returns true if a group on `server` has never had a write, and is offline because
/// `victim` is the only seed. The other servers are then no quorum of it.
fn awaits_seed(operator: &mut Operator<'_>, server: HostId, victim: Option<HostId>) -> Flow<bool> {
    if !is_only_seed(operator.deployment, victim) {
        return Ok(false);
    }
    let groups = operator.run(server, &Command::Groups(None))?.unwrap_or_default();
    let waits = |it: &GroupState| {
        matches!(it.condition, Condition::Waiting | Condition::NoQuorum | Condition::Offline)
    };
    let is_excused = groups.iter().any(|group| group.last == 0 && waits(group));
    operator.deployment.shared.lock().ledger.excuse(Excuse::SeedDown, is_excused.into());
    Ok(is_excused)
}

/// Ends all incidents except those of `victim`, which may get more.
fn heal_quorum(operator: &mut Operator<'_>, victim: Option<HostId>) -> Flow {
    let deployment = &mut *operator.deployment;
    let members = deployment.members.all();
    if let Some(victim) = victim {
        deployment.faults.prolong(victim);
    }
    let (faults, mut site) = deployment.faults();
    faults.heal_others(&mut site);
    let Some(victim) = victim else { return Ok(()) };
    deployment.record(Event::Minority(victim));
    let member = members.iter().position(|host| *host == victim).unwrap_or_default();
    for _ in 0..3 {
        let incident = Incident::draw(&mut operator.rng, &deployment.factors, 1);
        // Corruption needs a procedure of the operator, which waits for the victim.
        let can_last = |kind: Kind| !kind.is_global() && !matches!(kind, Kind::Corrupt { .. });
        let Some(incident) = incident.filter(|incident| can_last(incident.kind)) else { continue };
        let incident = Incident { member, duration: Duration::ZERO, ..incident };
        if plan::includes(format_args!("incident {incident} of the end, not healed")) {
            deployment.schedule(Incident { duration: PROGRESS_TIMEOUT, ..incident });
        }
    }
    let limit = deployment.now() + PROGRESS_TIMEOUT;
    deployment.run_until(limit, |deployment| !deployment.faults.has_pending())?;
    // A supervisor often restarts a process that looks unhealthy.
    if deployment.factors.drawn.contains(&Factor::Kills)
        && operator.rng.chance(500_000)
        && plan::includes(format_args!("incident Kill of member {member} after those"))
    {
        let delay = Duration::ZERO;
        deployment.schedule(Incident { kind: Kind::Kill, member, delay, duration: delay });
        deployment.run_until(limit, |deployment| !deployment.faults.has_pending())?;
    }
    deployment.faults.prolong(victim);
    Ok(())
}

/// Requires that healthy servers can be backed up, and that one with a full volume lists its groups.
fn require_answers(operator: &mut Operator<'_>, victim: Option<HostId>) -> Flow {
    let mut healthy = operator.deployment.members.servers.clone();
    healthy.retain(|server| Some(*server) != victim);
    if let Some(server) = operator.choose(&healthy)
        && !awaits_seed(operator, server, victim)?
    {
        runbook::back_up_as_it_is(operator, server)?;
    }
    let deployment = &*operator.deployment;
    let Some(victim) = victim.filter(|victim| deployment.hosts.is_up(*victim)) else {
        return Ok(());
    };
    if deployment
        .faults
        .of(victim)
        .any(|kind| matches!(kind, Kind::Freeze | Kind::Stall | Kind::DiskErrors))
    {
        return Ok(());
    }
    let command = Command::Groups(None);
    if let Err(failure) = operator.run(victim, &command)?
        && !operator.has_nothing_to_do(&failure)
    {
        let what = format!("{command} fails: {}", describe(&failure));
        let violation = Violation::new(Rule::Progress, operator.deployment.now(), what);
        operator.deployment.raise(violation.on(victim))?;
    }
    Ok(())
}

/// Requires that each open workload has completed something, so that its checks mean something.
fn require_activity(deployment: &mut Deployment) -> Flow {
    let idle = |deployment: &Deployment| {
        let mut workloads = deployment.workloads_in(&[State::Open]);
        let progress = &deployment.shared.lock().ledger.progress;
        workloads.retain(|workload| progress.keys().all(|(active, _)| active != workload));
        workloads
    };
    let limit = deployment.now() + PROGRESS_TIMEOUT;
    deployment.run_until(limit, |deployment| idle(deployment).is_empty())?;
    for workload in idle(deployment) {
        let what = "it has never had a write acknowledged, or called `Node::note_progress`";
        deployment
            .raise(Violation::new(Rule::Progress, deployment.now(), what).of(Some(workload)))?;
    }
    Ok(())
}

/// A program may exit during the faults. If one did, requires that none does in a healthy cluster.
fn require_stable_programs(deployment: &mut Deployment) -> Flow {
    let last_exit = |deployment: &Deployment| {
        let exits = deployment.journal.events().filter(|event| matches!(event, Event::Exit(..)));
        exits.cloned().enumerate().last()
    };
    let before = last_exit(deployment);
    if before.is_some() {
        deployment.run_for(PROBATION)?;
    }
    match last_exit(deployment).filter(|exit| Some(exit) != before.as_ref()) {
        Some((_, Event::Exit(host, why))) => {
            let what = format!("the program exits although all hosts are healthy: {why}");
            deployment.raise(Violation::new(Rule::Progress, deployment.now(), what).on(host))
        }
        _ => Ok(()),
    }
}

/// Returns the workloads and hosts that have made no progress after `since`.
fn stuck(deployment: &Deployment, hosts: &[HostId], since: Instant) -> Vec<(usize, HostId)> {
    let shared = deployment.shared.lock();
    let mut stuck = Vec::new();
    for workload in deployment.workloads_in(&[State::Open]) {
        for host in hosts.iter().copied() {
            if shared.active.contains(&(workload, deployment.hosts.role(host)))
                && deployment.hosts.is_busy(host, workload)
                && shared.ledger.progress.get(&(workload, host)).is_none_or(|last| *last <= since)
            {
                stuck.push((workload, host));
            }
        }
    }
    stuck
}

pub(super) fn run_checks(deployment: &mut Deployment) -> Flow {
    let scope = Scope::default();
    let pending = Arc::new(Mutex::new(SortedSet::new()));
    for workload in deployment.workloads_in(&[State::Open]) {
        for host in deployment.members.all() {
            lock(&pending).insert((workload, host));
            let Some(node) = deployment.hosts.node(&deployment.world, host, workload, &scope)
            else {
                continue;
            };
            let check = Arc::clone(&deployment.workloads[workload].workload).check(node.clone());
            let pending = Arc::clone(&pending);
            node.clone().spawn(async move {
                if let Err(error) = check.await {
                    node.fail(Rule::Durability, format_args!("the check fails: {error}"));
                }
                lock(&pending).remove(&(workload, host));
            });
        }
    }
    let unfinished = |deployment: &Deployment| {
        let mut pending = lock(&pending).clone();
        pending.retain(|(workload, _)| deployment.workloads[*workload].state == State::Open);
        pending
    };
    let mut since = deployment.now();
    loop {
        deployment
            .run_until(since + CHECK_TIMEOUT, |deployment| unfinished(deployment).is_empty())?;
        let checks = unfinished(deployment);
        let progress = deployment.shared.lock().ledger.progress.clone();
        match checks.iter().map(|check| progress.get(check).copied()).min().flatten() {
            Some(slowest) if slowest > since => since = slowest,
            _ if make_room_for_checks(deployment, &checks) => since = deployment.now(),
            _ => break,
        }
    }
    for (workload, host) in unfinished(deployment) {
        let why = deployment.shared.lock().ledger.errors.get(&(workload, host)).cloned();
        let why = why.unwrap_or_else(|| "none".into());
        let what =
            format!("the check has made no progress for {CHECK_TIMEOUT:?}; last error: {why}");
        let violation = Violation::new(Rule::Progress, deployment.now(), what);
        deployment.raise(violation.of(Some(workload)).on(host))?;
    }
    Ok(())
}

/// Enlarges small volumes if one is nearly full, and has refused data that each of these checks has to
/// add.
fn make_room_for_checks(deployment: &mut Deployment, checks: &SortedSet<(usize, HostId)>) -> bool {
    let refusal = Rejection::DiskFull.to_string();
    let lacks_room = |check| {
        let ledger = &deployment.shared.lock().ledger;
        ledger.errors.get(check).is_some_and(|error| error.contains(&refusal))
            && !ledger.needs_no_room.contains(check)
    };
    !checks.is_empty()
        && checks.iter().all(lacks_room)
        && !stores::on_nearly_full_volumes(deployment).is_empty()
        && deployment.faults.enlarge_volumes(&deployment.world)
}
