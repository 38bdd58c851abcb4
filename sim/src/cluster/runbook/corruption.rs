//! Damage to one file of a server, and what the operator does about it.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use mosaik_driver::groups::control::{Condition, GroupState};

use super::{backups::back_up, open_everywhere, wait_for_servers};
use crate::{
    cluster::{
        command::Command,
        deployment::Flow,
        incident::Incident,
        journal::Event,
        ledger::{Rule, Violation},
        operator::Operator,
        settings::DATA_DIR,
        stores::holds_data,
        workload::State,
    },
    net::HostId,
};

const BLOCK_BYTES: usize = 4_096;
/// The longest time for which damage stays unnoticed by the operator. It covers a background check.
const UNNOTICED: Duration = Duration::from_secs(80);

/// A file that was damaged.
struct Damaged {
    path: PathBuf,
    original: Vec<u8>,
    /// The group that the file belongs to.
    group: Option<GroupState>,
}

/// Damages a file of a running or stopped server, and follows `docs/operations/runbook.md#corrupt-files`.
///
/// Other incidents and the load continue. The manual promises no progress after the loss of a voter that
/// a group needs, so the damage waits until all groups are redundant.
pub(in crate::cluster) fn corrupt(operator: &mut Operator<'_>, incident: Incident) -> Flow {
    let servers = operator.deployment.members.servers.clone();
    if servers.len() < 3 {
        return Ok(());
    }
    let server = servers[incident.member % servers.len()];
    operator.deployment.run_for(incident.delay)?;
    wait_for_servers(operator)?;
    let Ok(groups) = operator.run(server, &Command::Groups(None))? else { return Ok(()) };
    let is_running = operator.rng.chance(600_000);
    if !is_running {
        operator.stop(&[server])?;
    }
    operator.deployment.record(Event::Incident(incident.kind, server));
    let damaged = damage(operator, server, &groups);
    if let Some(damaged) = damaged.as_ref().filter(|_| is_running) {
        keep_running(operator, server, damaged)?;
    }
    restart(operator, server, damaged.as_ref())?;
    wait_for_servers(operator)?;
    operator.deployment.shared.lock().ledger.corrupt_store = None;
    Ok(())
}

/// Flips a bit or overwrites a block, in a log or snapshot as often as in all other files together.
fn damage(operator: &mut Operator<'_>, server: HostId, groups: &[GroupState]) -> Option<Damaged> {
    let volume = operator.deployment.world.volume(server);
    let group_of = |path: &Path| {
        let dir = path.parent()?.strip_prefix(DATA_DIR).ok()?;
        groups.iter().find(|group| dir == Path::new(&group.id.to_string()))
    };
    let wants_data = operator.rng.chance(500_000);
    let mut files = volume.files();
    files.retain(|path| {
        path.starts_with(DATA_DIR)
            && holds_data(path) == wants_data
            && volume.read(path).is_ok_and(|bytes| !bytes.is_empty())
            && group_of(path).is_none_or(|group| can_be_refilled(operator, group))
    });
    let path = operator.choose(&Vec::from_iter(&files))?.clone();
    let original = volume.read(&path).ok()?;
    let mut bytes = original.clone();
    // Most of a short segment is preallocated.
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(bytes.len(), |last| last + 1);
    let at = operator.rng.below(used as u64) as usize;
    let what = if operator.rng.chance(600_000) {
        bytes[at] ^= 1 << operator.rng.below(8);
        "a bit flips"
    } else {
        let block = bytes.chunks_mut(BLOCK_BYTES).nth(at / BLOCK_BYTES)?;
        block.fill(if operator.rng.chance(500_000) { 0 } else { 0xff });
        "a block is overwritten"
    };
    volume.write(&path, bytes).ok()?;
    operator.deployment.record(Event::Note(format!("{server}: {what} at byte {at} of {path:?}")));
    let group = group_of(&path).cloned();
    let name = group.as_ref().filter(|_| wants_data).and_then(|group| group.name.clone());
    operator.deployment.shared.lock().ledger.corrupt_store = name.map(|name| (server, name));
    Some(Damaged { path, original, group })
}

/// Returns false for a closed group that cannot lose a voter, or that no program will open again.
fn can_be_refilled(operator: &Operator<'_>, group: &GroupState) -> bool {
    group.condition != Condition::Closed
        || group.voters().count() >= 3 && !closed_workloads(operator, group).is_empty()
}

fn closed_workloads(operator: &Operator<'_>, group: &GroupState) -> Vec<usize> {
    let mut closed = operator.deployment.workloads_in(&[State::Closed]);
    closed.retain(|number| operator.deployment.workloads[*number].group() == group.name.as_deref());
    closed
}

/// Opens a damaged group if it is closed. Only then can it be refilled.
fn open_if_closed(operator: &mut Operator<'_>, damaged: &Damaged) -> Flow {
    match damaged.group.as_ref().filter(|group| group.condition == Condition::Closed) {
        Some(group) => open_everywhere(operator, &closed_workloads(operator, group)),
        None => Ok(()),
    }
}

/// Lets the node meet the damage, in its background check or in a backup. After a backup, a restart must
/// find nothing to set aside.
fn keep_running(operator: &mut Operator<'_>, server: HostId, damaged: &Damaged) -> Flow {
    let is_open = damaged.group.as_ref().is_some_and(|group| group.condition != Condition::Closed);
    if !is_open || operator.rng.chance(500_000) {
        return operator.pause_up_to(UNNOTICED);
    }
    back_up(operator, server)?;
    // The node may have been killed before the backup, and be refilling now.
    operator.wait_until_redundant(server)?;
    let before = files_set_aside(operator, server);
    restart(operator, server, None)?;
    operator.wait_until_redundant(server)?;
    if files_set_aside(operator, server).iter().any(|path| !before.contains(path)) {
        let what = format!("a backup has succeeded, but left {:?} corrupt", damaged.path);
        let violation = Violation::new(Rule::Durability, operator.deployment.now(), what);
        operator.deployment.raise(violation.on(server))?;
    }
    Ok(())
}

fn files_set_aside(operator: &Operator<'_>, server: HostId) -> Vec<PathBuf> {
    let mut files = operator.deployment.world.volume(server).files();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "damaged"));
    files
}

/// Restarts a server. If the node rejects its key, the operator puts back a copy of the file.
fn restart(operator: &mut Operator<'_>, server: HostId, damaged: Option<&Damaged>) -> Flow {
    operator.stop(&[server])?;
    operator.start(server);
    let Some(damaged) = damaged else { return operator.wait_until_up(server) };
    if damaged.path.file_stem().is_some_and(|name| name == "key") {
        let deployment = &mut *operator.deployment;
        let limit = deployment.now() + Duration::from_secs(2);
        if !deployment.run_until(limit, |deployment| deployment.hosts.is_up(server))? {
            deployment.record(Event::Note(format!("{server}: {:?} is restored", damaged.path)));
            let volume = deployment.world.volume(server);
            volume.write(&damaged.path, &damaged.original).expect("the file does not grow");
        }
    }
    operator.wait_until_up(server)?;
    open_if_closed(operator, damaged)
}
