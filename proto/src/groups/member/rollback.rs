//! Members that restart from an older copy of their storage (GRP-18, GRP-93).

use super::LocalMember;
use crate::{
    groups::{
        Notice, Output,
        bonds::frames::{Frame, Told},
        cluster::BootCheck,
        context::Cx,
        dirty_flags::Changes,
    },
    ids::PeerId,
    raft::{self, Fault, RaftCore, Seat},
    wire::CloseCode,
};

impl LocalMember {
    /// GRP-93: tells Raft which candidates a copy may vote for, and lifts that limit once the copy
    /// has caught up.
    pub(in crate::groups) fn limit_votes(&mut self, cx: &mut Cx<'_>) {
        if !self.cluster.is_copy() {
            return;
        }
        if self.cluster.confirm_copy() {
            self.store_copy_mark(cx);
            self.changes |= Changes::STATUS;
        }
        self.raft(raft::Input::VoteFloor(self.cluster.vote_floor(&self.bonds)), cx);
    }

    /// Stores whether this member is a copy, because the driver detects that only once.
    pub(super) fn store_copy_mark(&self, cx: &mut Cx<'_>) {
        self.output(self.cluster.copy_mark().encode(), cx);
    }

    /// Handles a member whose boot number shows an older copy. Only a voter rejects it; any other member
    /// accepts a restored cluster, and drops its own replica.
    fn on_older_boot(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if self.cluster.holds() {
            return self.reject_copy(peer, cx);
        }
        let lineage = self.cluster.raft().map(RaftCore::lineage);
        if self
            .bonds
            .get(&peer)
            .is_some_and(|announced| announced.leads && announced.lineage == lineage)
        {
            self.notice(Notice::RolledBack(peer), cx);
            self.cluster.forget_boots();
            self.give_up(cx);
        }
    }

    /// Sets this member's storage aside if a voter reports that it is an older copy.
    pub(in crate::groups) fn on_rollback_warning(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if self.has_store_to_lose()
            && self.bonds.get(&peer).is_some_and(|announced| announced.holds)
        {
            self.notice(Notice::RolledBack(cx.me), cx);
            self.lose_store(cx);
        }
    }

    /// Handles a member whose messages contradict this log.
    pub(super) fn on_faulty(&mut self, peer: PeerId, fault: Fault, cx: &mut Cx<'_>) {
        if fault == Fault::LostStore {
            // A copy of a running member has a valid boot number, but lacks acknowledged entries.
            return self.reject_copy(peer, cx);
        }
        self.notice(Notice::Faulty(peer), cx);
        if fault == Fault::ContradictsCommit {
            // A quorum of older copies elected the leader. This replica can never follow it.
            self.cluster.forget_boots();
            self.give_up(cx);
        } else {
            self.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, cx);
        }
    }

    fn reject_copy(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.notice(Notice::RolledBack(peer), cx);
        self.bonds.send(&peer, &Frame::Told(Told::RolledBack), cx);
        // Close gracefully, so that the peer reads the frame first.
        self.bonds.refuse(&peer, CloseCode::GRACEFUL_SHUTDOWN, cx);
    }

    /// Handles a new announcement from a member.
    pub(in crate::groups) fn on_announcement(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.changes |= Changes::BONDS;
        self.cluster.forget(&peer);
        let Some(announced) = self.bonds.get(&peer) else { return };
        let (seat, boot) = (Seat { peer, id: announced.seat }, announced.life.boot);
        match self.cluster.on_announcement(peer, announced) {
            BootCheck::Later if self.config.durable && boot > 0 => {
                self.output(Output::RememberBoot { seat, boot }, cx);
            }
            BootCheck::Known | BootCheck::Later => {}
            BootCheck::RolledBack => self.on_older_boot(peer, cx),
        }
    }
}
