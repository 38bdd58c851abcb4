//! How a lineage that was restored from a backup meets others (STORE-29, STORE-30, STORE-96).

use super::ClusterState;
use crate::{
    collections::Housekeeping,
    groups::{bonds::Bonds, commands::control::Control, context::Cx},
    ids::PeerId,
    limits,
    raft::{Beginning, Kind, Lineage, Origin, RaftCore},
};

impl ClusterState {
    /// STORE-29: true if this lineage has no commands and `leader` leads a restored one.
    pub(in crate::groups) fn yields_to_restore(&self, leader: &PeerId, bonds: &Bonds) -> bool {
        self.raft().is_some_and(|raft| raft.log().commands() == 0)
            && bonds.get(leader).is_some_and(|announced| announced.commands >= limits::RESTORE_GAP)
    }

    /// STORE-96: returns the restored lineage that replaces this one, whose commands add no content.
    pub(in crate::groups) fn replacing_restore(
        &self,
        housekeeping: Option<Housekeeping>,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Option<Lineage> {
        let is_restored = |lineage: &Lineage| lineage.origin().beginning == Beginning::Restore;
        let raft = self.raft().filter(|raft| !is_restored(&raft.lineage()))?;
        let (housekeeping, log) = (housekeeping?, raft.log());
        // A stopped lineage announces no commands.
        let leaders = bonds.peers().filter(|(_, it)| it.leads && !it.left && it.commands > 0);
        let restored = leaders.filter_map(|(_, it)| it.lineage).find(is_restored)?;
        // The original of a trial restore keeps running, even if it has only locks.
        let is_successor = raft.lineage().created() > restored.created()
            || cx.shared.tombstones.of_key(bonds.key()).next().is_some();
        let is_replaced = is_successor && log.commands() > 0 && housekeeping.covers_log(log);
        is_replaced.then_some(restored)
    }
}

/// Returns the parent lineage of a restored cluster that has had no command and no second voter
/// since the restore.
pub(super) fn unused_restore(raft: &RaftCore) -> Option<Lineage> {
    let mut since = raft
        .log()
        .runs_from_the_end()
        .take_while(|run| matches!(run.kind, Kind::Noop | Kind::Control));
    match Control::decode(&since.find(|run| run.origin.session == Origin::RESTORE)?.data)? {
        Control::Fork { from } if raft.holds() => Some(from),
        _ => None,
    }
}
