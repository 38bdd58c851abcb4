//! How a lineage that was restored from a backup meets others (STORE-29, STORE-30).

use super::{History, bootstrap::Founding};
use crate::{
    groups::{
        bonds::{Bonds, frames::Announcement},
        commands::control::Control,
        context::{Cx, Search},
    },
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, Origin, Raft, Role},
};

/// What a freshly restored member does instead of leading.
pub(in crate::groups) enum Deferral {
    /// Another host may have been restored from the same backup.
    Wait,
    /// This lineage makes the restored one redundant.
    Join(Lineage),
}

impl History {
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
        let replaces = |said: &&Announcement| {
            said.lineage != mine.1 && said.commands > 0 && (said.parent == Some(parent) || !votes)
        };
        let others = || bonds.peers().map(|(_, said)| said).filter(replaces);
        if let Some(leader) = others().find(|said| said.leads) {
            return leader.lineage.map(Deferral::Join);
        }
        if stopped {
            return None;
        }
        if self.founding == Founding::Idle && cx.shared.search != Search::Running {
            self.founding = Founding::Until(cx.now() + limits::RESTORE_DELAY);
        }
        let later = others()
            .any(|said| said.holds && said.can_vote && (said.commands, said.lineage) > mine);
        (later || self.founding != Founding::Due).then_some(Deferral::Wait)
    }

    /// STORE-29: true if this lineage has no commands and `leader` leads a restored one.
    pub(in crate::groups) fn yields_to_restore(&self, leader: &PeerId, bonds: &Bonds) -> bool {
        self.raft().is_some_and(|raft| raft.log().commands() == 0)
            && bonds.get(leader).is_some_and(|said| said.commands >= limits::RESTORE_GAP)
    }

    /// STORE-30: true while the log contains the gap of a restore, which released versions would miscount.
    pub(in crate::groups) fn has_gap(&self) -> bool {
        let log = self.raft().map(Raft::log).filter(|log| log.commands() >= limits::RESTORE_GAP);
        log.is_some_and(|log| log.runs().any(|run| run.gap() > 0))
    }
}

/// The announced parent of a restored lineage that has had neither a command nor another voter since.
fn unused_restore(raft: &Raft) -> Option<Lineage> {
    let mut since = raft
        .log()
        .runs_from_the_end()
        .take_while(|run| matches!(run.kind, Kind::Noop | Kind::Control));
    match Control::decode(&since.find(|run| run.origin.session == Origin::RESTORE)?.data)? {
        Control::Fork { from } if raft.holds() => Some(from),
        _ => None,
    }
}
