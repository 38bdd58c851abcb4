//! Members that restart from an older copy of their storage (GRP-18, GRP-93).

use super::LocalMember;
use crate::{
    groups::{
        Notice, Output,
        bonds::frames::{Frame, Told},
        cluster::{BootCheck, StaleCopy},
        context::Cx,
        dirty_flags::Changes,
        lifecycle::Discard,
    },
    ids::PeerId,
    raft::{self, Fault},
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

    /// Handles a member whose boot number shows an older copy. The higher number may have been that of
    /// a clone, so it costs no replica that has something to lose.
    fn on_older_boot(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let Some((replica, announced)) = self.cluster.replica().zip(self.bonds.get(&peer)) else {
            return;
        };
        let is_fellow = announced.lineage == Some(replica.lineage());
        if !is_fellow && announced.commands > 0 {
            return self.set_stale(peer, None);
        }
        let leader = announced.follows.filter(|leader| *leader != cx.me);
        if leader.is_some() && leader == self.cluster.leader() {
            // The common leader has matched both logs.
            self.cluster.accept_boot(announced.replica_id(peer), announced.life);
            return self.set_stale(peer, None);
        }
        let log = replica.raft().log();
        let committed = announced.details.committed;
        let has_its_entries = !is_fellow
            || committed.index < log.base().index
            || log.term_at(committed.index) == Some(committed.term);
        if is_fellow && announced.leads {
            if !replica.stale_copies.contains_key(&peer) {
                self.notice(Notice::RolledBack(peer), cx);
            }
            self.on_stale_leader(peer, StaleCopy::BootNumber, cx);
        } else if self.cluster.holds() && leader.is_none() && has_its_entries {
            self.reject_copy(peer, cx);
        } else {
            self.set_stale(peer, self.cluster.holds().then_some(StaleCopy::BootNumber));
        }
    }

    /// Handles a leader that older copies have elected. Only a reader's copy or an empty replica follows it.
    fn on_stale_leader(&mut self, peer: PeerId, evidence: StaleCopy, cx: &mut Cx<'_>) {
        let own = self.state(cx.me);
        if own.is_reader_copy || own.commands == 0 {
            self.cluster.forget_boots();
            self.discard_replica(
                if own.is_reader_copy { Discard::ReaderCopy } else { Discard::Empty },
                cx,
            );
        } else {
            self.set_stale(peer, Some(evidence));
        }
    }

    fn set_stale(&mut self, peer: PeerId, evidence: Option<StaleCopy>) {
        let Some(replica) = self.cluster.replica_mut() else { return };
        let before = match evidence {
            Some(evidence) => replica.stale_copies.insert(peer, evidence),
            None => replica.stale_copies.remove(&peer),
        };
        self.changes |= Changes::BONDS.when(before != evidence);
    }

    /// Checks the older copies again, because their leaders or this member's may have changed.
    pub(super) fn review_stale_copies(&mut self, cx: &mut Cx<'_>) {
        let stale = self.cluster.replica().map(|replica| replica.stale_copies.clone());
        for (peer, evidence) in stale.unwrap_or_default() {
            match (self.bonds.get(&peer), evidence) {
                (Some(it), StaleCopy::Contradiction)
                    if it.leads && it.lineage == self.lineage() => {}
                (Some(it), StaleCopy::BootNumber)
                    if self.cluster.on_announcement(peer, it) == BootCheck::RolledBack =>
                {
                    self.on_older_boot(peer, cx);
                }
                _ => self.set_stale(peer, None),
            }
        }
    }

    /// Sets this member's storage aside if a voter reports that it is an older copy. A member that has
    /// a leader believes no other.
    pub(in crate::groups) fn on_rollback_warning(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        if self.has_store_to_lose()
            && self.bonds.get(&peer).is_some_and(|announced| announced.holds)
            && self.cluster.leader().is_none_or(|leader| leader == peer)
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
            self.on_stale_leader(peer, StaleCopy::Contradiction, cx);
        } else {
            self.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, cx);
        }
    }

    fn reject_copy(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.notice(Notice::RolledBack(peer), cx);
        self.bonds.send(&peer, &Frame::Told(Told::RolledBack), cx);
        // Close gracefully, so that the peer reads the frame first.
        self.bonds.refuse(&peer, CloseCode::GRACEFUL_SHUTDOWN, cx);
        self.changes |= Changes::BONDS;
    }

    /// Handles a new announcement from a member.
    pub(in crate::groups) fn on_announcement(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.changes |= Changes::BONDS;
        self.cluster.forget(&peer);
        let Some(announced) = self.bonds.get(&peer) else { return };
        let (replica, boot) = (announced.replica_id(peer), announced.life.boot);
        match self.cluster.on_announcement(peer, announced) {
            BootCheck::Later if self.config.durable && boot > 0 => {
                self.output(Output::RememberBoot { replica, boot }, cx);
            }
            BootCheck::Known | BootCheck::Later => {}
            BootCheck::RolledBack => self.on_older_boot(peer, cx),
        }
    }
}
