//! How a lineage that was restored from a backup meets others (STORE-29, STORE-30).

use super::{ClusterState, bootstrap::BootstrapTimer};
use crate::{
    groups::{
        bonds::{Bonds, frames::Announcement},
        commands::control::Control,
        context::{Cx, Search},
    },
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, Origin, RaftCore, Role},
};

/// What a freshly restored member does instead of leading.
pub(in crate::groups) enum Deferral {
    /// Another host may have been restored from the same backup.
    Wait,
    /// This lineage makes the restored one redundant.
    Join(Lineage),
}

impl ClusterState {
    /// STORE-29: merges restores of the same backup before they accept writes. `stopped` is true if
    /// this lineage lost a split brain.
    pub(in crate::groups) fn defer_restore(
        &mut self,
        votes: bool,
        stopped: bool,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Option<Deferral> {
        // A leader may already have been chosen by the others.
        let raft = self.raft().filter(|raft| raft.role() == Role::Follower || stopped)?;
        let parent = unused_restore(raft)?;
        let mine = (raft.log().commands(), Some(raft.lineage()));
        let replaces = |announced: &&Announcement| {
            announced.lineage != mine.1
                && announced.commands > 0
                && (announced.parent == Some(parent) || !votes)
        };
        let others = || bonds.peers().map(|(_, announced)| announced).filter(replaces);
        if let Some(leader) = others().find(|announced| announced.leads) {
            return leader.lineage.map(Deferral::Join);
        }
        if stopped {
            return None;
        }
        if self.bootstrap_timer == BootstrapTimer::Idle && cx.shared.search != Search::Running {
            self.bootstrap_timer = BootstrapTimer::Until(cx.now() + limits::RESTORE_DELAY);
        }
        let later = others().any(|announced| {
            announced.holds && announced.can_vote && (announced.commands, announced.lineage) > mine
        });
        (later || self.bootstrap_timer != BootstrapTimer::Due).then_some(Deferral::Wait)
    }

    /// STORE-29: true if this lineage has no commands and `leader` leads a restored one.
    pub(in crate::groups) fn yields_to_restore(&self, leader: &PeerId, bonds: &Bonds) -> bool {
        self.raft().is_some_and(|raft| raft.log().commands() == 0)
            && bonds.get(leader).is_some_and(|announced| announced.commands >= limits::RESTORE_GAP)
    }

    /// STORE-30: returns `true` while the log contains the index gap of a restore, which older
    /// versions would miscount.
    pub(in crate::groups) fn has_gap(&self) -> bool {
        let log =
            self.raft().map(RaftCore::log).filter(|log| log.commands() >= limits::RESTORE_GAP);
        log.is_some_and(|log| log.runs().any(|run| run.gap() > 0))
    }
}

/// Returns the parent lineage of a restored cluster that has had no command and no second voter
/// since the restore.
fn unused_restore(raft: &RaftCore) -> Option<Lineage> {
    let mut since = raft
        .log()
        .runs_from_the_end()
        .take_while(|run| matches!(run.kind, Kind::Noop | Kind::Control));
    match Control::decode(&since.find(|run| run.origin.session == Origin::RESTORE)?.data)? {
        Control::Fork { from } if raft.holds() => Some(from),
        _ => None,
    }
}
