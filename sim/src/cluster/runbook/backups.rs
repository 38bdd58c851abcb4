//! Backups and restores.

use std::{path::PathBuf, time::Duration};

use mosaik_operator::internal::Goal;

use super::{closed, hosts::start_empty};
use crate::{
    cluster::{
        backup_check::{self, Health},
        command::{Command, TIMEOUT},
        deployment::Flow,
        journal::Event,
        ledger::{Moment, Restore},
        operator::Operator,
        workload::State,
    },
    net::HostId,
};

/// A backup file, kept on another host.
pub(in crate::cluster) struct Backup {
    bytes: Vec<u8>,
    source: HostId,
    pub(super) begun: Moment,
    pub(super) ended: Moment,
    /// What the programs opened at the time. A restore returns to that version of them.
    states: Vec<State>,
}

/// Backs up a running server. Returns `None` if it has no data.
pub(super) fn back_up(operator: &mut Operator<'_>, server: HostId) -> Flow<Option<Backup>> {
    // The copy of a closed collection may lack its last writes, or be on other hosts.
    let closed = closed::open_all(operator)?;
    back_up_and_close(operator, server, &closed, Health::Unknown)
}

/// Backs up a healthy server without opening closed collections, which needs every server.
pub(in crate::cluster) fn back_up_as_it_is(operator: &mut Operator<'_>, server: HostId) -> Flow {
    back_up_and_close(operator, server, &[], Health::Good).map(drop)
}

/// Takes the backup, and then closes the workloads that were opened for it.
fn back_up_and_close(
    operator: &mut Operator<'_>,
    server: HostId,
    opened: &[usize],
    health: Health,
) -> Flow<Option<Backup>> {
    let mut attempts = operator.attempts();
    loop {
        operator.wait_until_up(server)?;
        let begun = operator.deployment.moment();
        let file = new_file(operator);
        match backup_check::run(operator, server, file.clone(), TIMEOUT, health)? {
            Err(failure) if operator.has_nothing_to_do(&failure) => return Ok(None),
            Err(failure) => operator.retry(&mut attempts, server, "`mosaik backup`", &failure)?,
            Ok(_) => {
                closed::close_again(operator, opened);
                let keeper = operator.administrator.unwrap_or(server);
                let deployment = &mut *operator.deployment;
                deployment.record(Event::Note(format!("backup of {server}")));
                let bytes = deployment.world.volume(keeper).read(&file);
                return Ok(Some(Backup {
                    bytes: bytes.expect("the command has verified the file"),
                    source: server,
                    begun,
                    ended: deployment.moment(),
                    states: deployment.workloads.iter().map(|slot| slot.state).collect(),
                }));
            }
        }
    }
}

/// Restores the latest backup on `first`, and starts the other servers empty.
pub(super) fn restore(
    operator: &mut Operator<'_>,
    first: HostId,
    latest: &mut Option<Backup>,
) -> Flow {
    let servers = operator.deployment.members.servers.clone();
    let Some(backup) = latest_or_new(operator, first, latest)? else { return Ok(()) };
    operator.stop(&operator.deployment.members.all())?;
    let deployment = &mut *operator.deployment;
    deployment.shared.lock().ledger.restore(backup.begun, backup.ended);
    deployment.allow_for_clocks();
    let restore = Restore {
        source: backup.source,
        backup_begun: backup.begun.time,
        target: first,
        begun: deployment.now(),
    };
    deployment.shared.lock().ledger.restores.push(restore);
    for (workload, state) in backup.states.iter().enumerate() {
        deployment.set_state(workload, *state);
    }
    for (position, server) in servers.iter().enumerate() {
        deployment.world.volume(*server).wipe();
        if *server == first {
            deployment.members.seed = position;
        }
    }
    deployment.publish_seeds();
    run_restore(operator, first, backup)?;
    operator.start(first);
    operator.wait_until(first, Goal::Online)?;
    let others: Vec<_> = servers.into_iter().filter(|server| *server != first).collect();
    start_empty(operator, &others)?;
    for client in operator.deployment.members.clients.clone() {
        operator.start(client);
    }
    Ok(())
}

/// Returns the latest backup. Without one, takes one and lets some writes follow it.
pub(super) fn latest_or_new<'a>(
    operator: &mut Operator<'_>,
    fallback: HostId,
    latest: &'a mut Option<Backup>,
) -> Flow<Option<&'a Backup>> {
    if latest.is_none() {
        let servers = operator.deployment.members.servers.clone();
        let source = operator.choose(&servers).unwrap_or(fallback);
        *latest = back_up(operator, source)?;
        operator.pause_up_to(Duration::from_secs(8))?;
    }
    Ok(latest.as_ref())
}

/// Copies a backup to a server, and returns its path there.
pub(super) fn copy_to(operator: &mut Operator<'_>, server: HostId, backup: &Backup) -> PathBuf {
    let file = new_file(operator);
    let volume = operator.deployment.world.volume(server);
    volume.write(&file, &backup.bytes).expect("the device for backups has no limit");
    file
}

fn run_restore(operator: &mut Operator<'_>, server: HostId, backup: &Backup) -> Flow {
    let mut attempts = operator.attempts();
    loop {
        operator.deployment.world.volume(server).wipe();
        let command = Command::Restore(copy_to(operator, server, backup));
        let Err(failure) = operator.run(server, &command)? else { return Ok(()) };
        operator.retry(&mut attempts, server, &command, &failure)?;
    }
}

fn new_file(operator: &Operator<'_>) -> PathBuf {
    format!("/backup/{}.backup", operator.deployment.shared.lock().ledger.next_id()).into()
}
