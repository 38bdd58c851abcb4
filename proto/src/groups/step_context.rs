//! The context passed to a group's command and snapshot handling during one step.

use super::{Output, bonds::Bonds, context::Cx};
use crate::{
    ids::{GroupId, PeerId},
    raft::{Lineage, RaftCore, Role},
    time::Instant,
};

/// Gives a group's command and snapshot handling access to its members and to Raft during one step.
#[derive(Debug)]
pub(super) struct Step<'a, 'c> {
    pub(super) group: GroupId,
    /// The Raft instance, if this member belongs to a lineage.
    pub(super) raft: Option<&'a RaftCore>,
    /// GRP-26: true if the state machine has failed and serves no requests.
    pub(super) fenced: bool,
    pub(super) bonds: &'a mut Bonds,
    pub(super) cx: &'a mut Cx<'c>,
}

impl Step<'_, '_> {
    pub(super) const fn now(&self) -> Instant {
        self.cx.now()
    }

    /// Returns the lineage that this member belongs to.
    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.raft.map(RaftCore::lineage)
    }

    /// Returns the current leader, if one is known.
    pub(super) fn leader(&self) -> Option<PeerId> {
        Some(self.raft?.leader()?.peer)
    }

    /// Returns the longest minimum round-trip time to a voter, if that path is long.
    pub(super) fn commit_rtt(&self) -> Option<core::time::Duration> {
        let voters = self.raft?.membership().replicas();
        voters.iter().filter_map(|id| self.cx.env.paths.long_rtt(&id.peer)).max()
    }

    /// True if this member leads.
    pub(super) fn leads(&self) -> bool {
        self.raft.is_some_and(|raft| raft.role() == Role::Leader)
    }

    pub(super) fn output(&mut self, output: Output) {
        self.cx.output(self.group, output);
    }
}
