//! Replacing servers, with or without a quorum.

use std::time::Duration;

use mosaik_driver::groups::control::{Condition, GroupState};
use mosaik_operator::internal::{Failure, Goal};
use mosaik_proto::PeerId;

use super::{closed, open_everywhere, restart_clients, untimely_backups, wait_for_servers};
use crate::{
    cluster::{
        command::Command,
        deployment::Flow,
        ledger::Moment,
        node::ONLINE_LAG,
        operator::{Operator, describe, follow_remedy},
        role::Role,
    },
    net::HostId,
};

/// Replaces one server, or all in turn.
pub(super) fn replace(operator: &mut Operator<'_>) -> Flow {
    let servers = operator.deployment.members.servers.len();
    let first = operator.rng.below(servers as u64) as usize;
    let count = if operator.rng.chance(400_000) { servers } else { 1 };
    for position in (first..first + count).map(|position| position % servers) {
        let other = (position + 1) % servers;
        let members = &operator.deployment.members;
        let old = members.servers[position];
        let survivor = members.servers[other];
        // Only a host that stores a closed collection can check it.
        wait_for_servers(operator)?;
        if position == first && untimely_backups::is_due(operator) {
            back_up_removed(operator, old, survivor)?;
        }
        take_out(operator, old, survivor)?;
        if operator.deployment.members.seed == position {
            operator.deployment.members.seed = other;
        }
        let new = add_server(operator, position);
        untimely_backups::start_and_attempt(operator, new)?;
        operator.wait_until_redundant(new)?;
    }
    wait_for_servers(operator)?;
    restart_clients(operator)
}

/// Loses all servers but one, and forces a new cluster from it.
pub(super) fn recover(operator: &mut Operator<'_>, survivor: HostId) -> Flow {
    let servers = operator.deployment.members.servers.clone();
    // The ledger has to know which writes the survivor has, and only an open collection tells.
    let closed = closed::open_all(operator)?;
    let mut synced = operator.wait_until_redundant(survivor)?;
    // Of more than three voters, the check may not have counted the survivor.
    if servers.len() > 3 {
        synced = Moment::before(synced.time - ONLINE_LAG);
    }
    closed::close_again(operator, &closed);
    operator.pause_up_to(Duration::from_secs(3))?;
    for server in servers.iter().filter(|server| **server != survivor) {
        operator.destroy(*server);
    }
    operator.deployment.shared.lock().ledger.recover(synced);
    operator.deployment.shared.lock().ledger.last_recovery = Some(operator.deployment.now());
    operator.deployment.allow_for_clocks();
    if operator.rng.chance(500_000) {
        // A running node recovers only what is open.
        open_everywhere(operator, &closed)?;
        recover_running(operator, survivor)?;
    } else {
        recover_stopped(operator, survivor)?;
    }
    let mut empty = Vec::new();
    for (position, server) in servers.into_iter().enumerate() {
        if server == survivor {
            operator.deployment.members.seed = position;
        } else {
            empty.push(add_server(operator, position));
        }
    }
    operator.deployment.publish_seeds();
    start_empty(operator, &empty)?;
    restart_clients(operator)
}

/// Starts servers without data one at a time, so that they cannot form a cluster among themselves
/// while the server with the data is unreachable (`docs/reference/guarantees.md#durability`).
pub(super) fn start_empty(operator: &mut Operator<'_>, servers: &[HostId]) -> Flow {
    for server in servers {
        untimely_backups::start_and_attempt(operator, *server)?;
        operator.wait_until(*server, Goal::Online)?;
    }
    wait_for_servers(operator)
}

/// Retires a server, or else switches it off and removes it.
fn take_out(operator: &mut Operator<'_>, old: HostId, survivor: HostId) -> Flow {
    operator.wait_until_up(old)?;
    let peer = operator.deployment.hosts.network(old).map(|network| network.local().id());
    if operator.rng.chance(500_000) && retire(operator, old)? {
        if untimely_backups::is_due(operator) {
            untimely_backups::attempt(operator, old, "retired")?;
        }
        operator.stop(&[old])?;
        if untimely_backups::is_due(operator) {
            untimely_backups::attempt(operator, old, "retired and stopped")?;
        }
        operator.destroy(old);
        return Ok(());
    }
    operator.destroy(old);
    peer.map_or(Ok(()), |peer| remove(operator, peer, survivor))
}

/// Removes a server that has crashed, and backs it up before and after it unexpectedly returns.
fn back_up_removed(operator: &mut Operator<'_>, server: HostId, survivor: HostId) -> Flow {
    let peer = operator.deployment.hosts.network(server).map(|network| network.local().id());
    let Some(peer) = peer else { return Ok(()) };
    operator.destroy(server);
    remove(operator, peer, survivor)?;
    untimely_backups::attempt(operator, server, "removed and stopped")?;
    operator.start(server);
    operator.wait_until_up(server)?;
    untimely_backups::attempt(operator, server, "removed")?;
    wait_for_servers(operator)
}

fn remove(operator: &mut Operator<'_>, peer: PeerId, survivor: HostId) -> Flow {
    let command = Command::RemoveMember(peer.to_string());
    let mut attempts = operator.attempts();
    loop {
        operator.wait_until_up(survivor)?;
        match operator.run(survivor, &command)? {
            Err(failure) if operator.has_nothing_to_do(&failure) => return Ok(()),
            Err(failure) if failure.to_string().starts_with("no voter matches") => return Ok(()),
            Err(failure) => operator.retry(&mut attempts, survivor, &command, &failure)?,
            Ok(_) => return Ok(()),
        }
    }
}

/// Returns true if a server has retired, if necessary after its closed collections were opened.
fn retire(operator: &mut Operator<'_>, server: HostId) -> Flow<bool> {
    let Err(failure) = operator.run(server, &Command::Retire)? else { return Ok(true) };
    if !follow_remedy(operator, &failure)? {
        return Ok(false);
    }
    Ok(operator.run(server, &Command::Retire)?.is_ok())
}

fn add_server(operator: &mut Operator<'_>, position: usize) -> HostId {
    let deployment = &mut *operator.deployment;
    let host = deployment.add_host(Role::Server);
    deployment.members.servers[position] = host;
    deployment.publish_seeds();
    host
}

fn recover_running(operator: &mut Operator<'_>, survivor: HostId) -> Flow {
    let mut attempts = operator.attempts();
    loop {
        operator.wait_until_up(survivor)?;
        let Err(failure) = operator.run(survivor, &Command::Recover)? else { return Ok(()) };
        if operator.has_nothing_to_do(&failure) {
            return Ok(());
        }
        // The survivor is the only server, so that member is a client without a data directory.
        if describe(&failure).contains("has a more up-to-date log") {
            restart_clients(operator)?;
        }
        // An attempt that was interrupted may have succeeded.
        operator.wait_until_up(survivor)?;
        let groups = operator.run(survivor, &Command::Groups(None))?;
        // A group without writes has nothing to recover, and waits for the new hosts.
        let is_stuck = |group: &GroupState| {
            group.last > 0 && matches!(group.condition, Condition::NoQuorum | Condition::Offline)
        };
        let first_unjoined = groups.iter().flatten().find_map(awaits_lost_members);
        let is_done = groups.is_ok_and(|groups| !groups.iter().any(is_stuck));
        if is_done && describe(&failure).contains("no group to recover") {
            let Some(group) = first_unjoined else { return Ok(()) };
            // The loop checks the result.
            let _ = operator.run(survivor, &Command::RecoverGroup(group))?;
        }
        operator.retry(&mut attempts, survivor, Command::Recover, &failure)?;
    }
}

/// Returns the name of a group that the survivor had not joined when its other members were lost.
fn awaits_lost_members(group: &GroupState) -> Option<String> {
    let why = group.blocked.as_deref()?;
    // The wait for seeds hides the one for members.
    let waits = why.contains("waiting for known members") || why.contains("waiting for seeds");
    group.name.clone().filter(|_| waits)
}

fn recover_stopped(operator: &mut Operator<'_>, survivor: HostId) -> Flow {
    operator.stop(&[survivor])?;
    let mut attempts = operator.attempts();
    while let Err(failure) = operator.run(survivor, &Command::Recover)? {
        if operator.has_nothing_to_do(&failure) || is_only_eventual(&failure) {
            break;
        }
        operator.retry(&mut attempts, survivor, Command::Recover, &failure)?;
    }
    operator.start(survivor);
    operator.wait_until_up(survivor)
}

fn is_only_eventual(failure: &Failure) -> bool {
    failure.to_string().starts_with("eventual collections need no quorum")
}
