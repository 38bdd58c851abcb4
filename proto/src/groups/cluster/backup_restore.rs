//! How a lineage that was restored from a backup meets others (STORE-29, STORE-30).

use super::ClusterState;
use crate::{
    groups::{bonds::Bonds, commands::control::Control},
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, Origin, RaftCore},
};

impl ClusterState {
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
