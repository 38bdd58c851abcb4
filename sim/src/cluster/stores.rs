//! The files of the servers' stores, as the checks see them from outside.

use std::path::{Path, PathBuf};

use mosaik_proto::internal::{compaction::room_needed, sorted::SortedMap};

use super::{
    action::Action,
    deployment::{Deployment, Flow},
    environment::Factor,
    incident::Kind,
    journal::Event,
    ledger::{Rule, Violation},
    settings::DATA_DIR,
};
use crate::{executor::World, net::HostId};

/// Requires that no server has set a store aside, unless the run has given it a reason. The other
/// replicas refill a store that a power loss has corrupted, so no read would show that.
pub(super) fn require_intact(deployment: &Deployment) -> Flow {
    let journal = &deployment.journal;
    // The replicas of a lineage that another one replaces are set aside too.
    if journal.has(&Event::Action(Action::Recover))
        || journal.has(&Event::Action(Action::Restore))
        || deployment.factors.has(Factor::NoSeeds)
    {
        return Ok(());
    }
    for server in deployment.members.servers.iter().copied() {
        let is_damage = |event: &Event| matches!(event, Event::Incident(Kind::Corrupt { .. }, host) if *host == server);
        let mut files = deployment.world.volume(server).files();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "damaged"));
        if !files.is_empty() && !journal.events().any(is_damage) {
            let what = format!("a store was set aside, although no file was damaged: {files:?}");
            deployment
                .raise(Violation::new(Rule::Durability, deployment.now(), what).on(server))?;
        }
    }
    Ok(())
}

/// Returns the number of stores on each small volume that is nearly full.
pub(super) fn on_nearly_full_volumes(deployment: &Deployment) -> Vec<usize> {
    let world = &deployment.world;
    let mut counts = Vec::new();
    for host in deployment.members.all() {
        let Some(capacity) = deployment.faults.small_capacity(host) else { continue };
        let sizes = sizes(world, host);
        // A store's live size is an estimate, which can exceed its files.
        let needed = room_needed(2 * sizes.values().max().unwrap_or(&0));
        // A store watches its volume from a margin of a quarter on.
        if capacity.saturating_sub(world.volume(host).used()) < needed + needed / 4 {
            counts.push(sizes.len());
        }
    }
    counts
}

/// Returns true for a segment of a log, and for a snapshot.
pub(super) fn holds_data(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "wal" || extension == "snap")
}

/// Returns the bytes of the log and the snapshot in each store's directory.
fn sizes(world: &World, host: HostId) -> SortedMap<PathBuf, u64> {
    let volume = world.volume(host);
    let mut sizes = SortedMap::new();
    for path in volume.files() {
        if let Some(store) =
            path.parent().filter(|_| path.starts_with(DATA_DIR) && holds_data(&path))
        {
            let bytes = volume.read(&path).map_or(0, |bytes| bytes.len() as u64);
            *sizes.entry(store.to_owned()).or_default() += bytes;
        }
    }
    sizes
}
