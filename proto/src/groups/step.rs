//! The context of a group's parts in a step: bonds, Raft, and what all groups share.

use super::{Notice, Output, bonds::Bonds, context::Cx};
use crate::{
    ids::{GroupId, PeerId},
    raft::{Lineage, Raft, Role},
    time::Instant,
};

/// A step of a group, for the parts that speak with members and look at Raft.
#[derive(Debug)]
pub(super) struct Step<'a, 'c> {
    pub(super) group: GroupId,
    /// Raft, if this member takes part in a history.
    pub(super) raft: Option<&'a Raft>,
    /// GRP-26: the machine failed, and serves nobody.
    pub(super) fenced: bool,
    pub(super) bonds: &'a mut Bonds,
    pub(super) cx: &'a mut Cx<'c>,
}

impl Step<'_, '_> {
    pub(super) const fn now(&self) -> Instant {
        self.cx.now()
    }

    /// The lineage that this member takes part in.
    pub(super) fn lineage(&self) -> Option<Lineage> {
        self.raft.map(Raft::lineage)
    }

    /// The leader of that lineage.
    pub(super) fn leader(&self) -> Option<PeerId> {
        Some(self.raft?.leader()?.peer)
    }

    /// True if this member leads.
    pub(super) fn leads(&self) -> bool {
        self.raft.is_some_and(|raft| raft.role() == Role::Leader)
    }

    pub(super) fn output(&mut self, output: Output) {
        self.cx.output(self.group, output);
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.output(Output::Notice(notice));
    }
}
