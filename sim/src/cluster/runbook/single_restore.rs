//! The restore of one collection, while the others keep running.

use std::time::Duration;

use mosaik_driver::groups::control::GroupState;
use mosaik_operator::internal::Goal;
use mosaik_proto::internal::sorted::sort_by_key;

use super::{
    backups::{Backup, copy_to, latest_or_new},
    collections::run_delete,
    open_everywhere, wait_for_servers,
};
use crate::{
    cluster::{
        command::Command,
        deployment::Flow,
        journal::Event,
        operator::Operator,
        workload::{Collection, State},
    },
    net::HostId,
};

/// How often the operator looks for copies of a deleted group, a second apart, before deleting it again.
const LOOKS: u32 = 10;

/// Returns the group of an open workload to the latest backup. For a store, that is all its collections.
pub(super) fn restore(
    operator: &mut Operator<'_>,
    first: HostId,
    workload: usize,
    latest: &mut Option<Backup>,
) -> Flow {
    let Some(backup) = latest_or_new(operator, first, latest)? else { return Ok(()) };
    let slots = &operator.deployment.workloads;
    let group_of = |number: usize| Some(slots[number].collection.as_ref()?.group.clone());
    let Some(group) = group_of(workload) else { return Ok(()) };
    let is_shared =
        (0..slots.len()).any(|other| other != workload && group_of(other).as_ref() == Some(&group));
    let file = copy_to(operator, first, backup);
    let check = Command::CheckGroup { file, group: group.clone() };
    if is_shared || operator.run(first, &check)?.is_err() {
        return Ok(());
    }
    operator.deployment.record(Event::Note(format!("only {group:?} is restored")));
    delete_everywhere(operator, first, workload, &group)?;
    operator.stop(&[first])?;
    let deployment = &mut *operator.deployment;
    deployment.shared.lock().ledger.restore_one(workload, backup.begun, backup.ended);
    deployment.allow_for_clocks();
    run_restore(operator, first, &group, backup)?;
    operator.start(first);
    let mut servers = operator.deployment.members.servers.clone();
    sort_by_key(&mut servers, |server| *server != first);
    for opened in 1..=servers.len() {
        open_until_online(operator, &servers[..opened], workload, &group)?;
    }
    open_everywhere(operator, &[workload])?;
    wait_for_servers(operator)
}

/// Deletes a group until no server lists data of it. A program that restarts meanwhile creates it again.
fn delete_everywhere(
    operator: &mut Operator<'_>,
    server: HostId,
    workload: usize,
    group: &str,
) -> Flow {
    loop {
        run_delete(operator, server, workload, Collection::named(group))?;
        operator.deployment.set_state(workload, State::Deleted);
        for _ in 0..LOOKS {
            operator.deployment.run_for(Duration::from_secs(1))?;
            if is_gone(operator, group)? {
                return Ok(());
            }
        }
        open_everywhere(operator, &[workload])?;
        wait_for_servers(operator)?;
    }
}

fn is_gone(operator: &mut Operator<'_>, group: &str) -> Flow<bool> {
    for server in operator.deployment.members.servers.clone() {
        operator.wait_until_up(server)?;
        let is_gone = match operator.run(server, &Command::Groups(None))? {
            Ok(groups) => !has_data(&groups, group),
            Err(failure) => failure.to_string().contains("no group"),
        };
        if !is_gone {
            return Ok(false);
        }
    }
    Ok(true)
}

fn run_restore(operator: &mut Operator<'_>, server: HostId, group: &str, backup: &Backup) -> Flow {
    let mut attempts = operator.attempts();
    let mut replace = false;
    loop {
        let file = copy_to(operator, server, backup);
        let command = Command::RestoreGroup { file, group: group.to_owned(), replace };
        let Err(failure) = operator.run(server, &command)? else { return Ok(()) };
        let message = failure.to_string();
        // An attempt that was interrupted has restored it.
        if attempts.have_failed() && message.contains("still has data") {
            return Ok(());
        }
        // No server lists the group, but this one had no copy when it was deleted.
        replace |= message.contains("has no record");
        operator.retry(&mut attempts, server, &command, &failure)?;
    }
}

/// Opens a workload on servers, and waits until the last of them is online with the restored data.
fn open_until_online(
    operator: &mut Operator<'_>,
    servers: &[HostId],
    workload: usize,
    group: &str,
) -> Flow {
    let Some(&last) = servers.last() else { return Ok(()) };
    let command = Command::Groups(Some(Goal::Online));
    let mut attempts = operator.attempts();
    loop {
        for &server in servers {
            operator.wait_until_up(server)?;
            if !operator.deployment.hosts.has_opened(server, workload) {
                operator.deployment.open(server, workload);
            }
        }
        operator.pause_up_to(Duration::from_secs(1))?;
        let failure = match operator.run(last, &command)? {
            Ok(groups) if has_data(&groups, group) => break,
            Ok(_) => format!("{group} is empty").into(),
            Err(failure) => failure,
        };
        operator.retry(&mut attempts, last, &command, &failure)?;
    }
    Ok(())
}

fn has_data(groups: &[GroupState], name: &str) -> bool {
    groups.iter().any(|group| group.name.as_deref() == Some(name) && group.last > 0)
}
