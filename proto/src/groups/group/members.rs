//! Membership: which members vote and write, and removing a voter.

use alloc::vec::Vec;

use super::Group;
use crate::{
    groups::{
        MemberOptions, OperatorError, Report, bonds::frames::Signal, context::Cx,
        dirty_flags::Changes,
    },
    ids::{PeerId, RequestId},
    raft,
};

impl Group {
    /// Tells Raft about changes in the set of connected members.
    pub(super) fn sync_members(&mut self, cx: &mut Cx<'_>) {
        if !self.changes.take(Changes::BONDS) {
            return;
        }
        self.changes |= Changes::CLUSTER_AND_STATUS;
        self.cluster.note_members(&self.bonds, cx.now());
        self.note_outdated_voters(cx);
        let legacy =
            self.bonds.peers().any(|(peer, announced)| announced.can_vote && cx.is_legacy(&peer));
        self.snapshots.fix_log_limit(legacy);
        let met = self.cluster.replica_mut().and_then(|replica| replica.meet(&self.bonds));
        if let Some(met) = met {
            self.raft(met, cx);
        }
        // A member that cannot decode the decision to stop this lineage must not become its leader.
        let stopped = self.commands.split_brain().is_stopped();
        let ineligible_writers = self.ineligible_writers();
        let reads = |peer: &PeerId| {
            (!stopped || cx.supports_split_brain_decisions(peer))
                && !ineligible_writers.contains(peer)
        };
        let gap = self.cluster.has_gap();
        self.cluster.gap_excludes_member =
            gap && self.bonds.peers().any(|(peer, _)| cx.is_outdated(&peer));
        let admits = |peer: &PeerId| !(gap && cx.is_legacy(peer));
        let admits = |peer: &PeerId| admits(peer) && !(self.upgraded_only && cx.is_outdated(peer));
        let required = self.deletion.required;
        let admits = |peer: &PeerId| admits(peer) && !(required && cx.lacks_deletion(peer));
        let members =
            self.cluster.replica_mut().map(|replica| replica.link(&self.bonds, admits, reads));
        for event in members.into_iter().flatten() {
            self.raft(event, cx);
        }
    }

    pub(super) fn on_can_vote(&mut self, can_vote: bool, cx: &mut Cx<'_>) {
        if self.config.can_vote != can_vote {
            self.config.can_vote = can_vote;
            self.changes |= Changes::ALL;
            self.update_rejection();
            self.raft(raft::Input::CanVote(can_vote), cx);
        }
    }

    pub(in crate::groups) fn on_options(&mut self, options: MemberOptions, cx: &mut Cx<'_>) {
        self.options = options;
        self.update_rejection();
        for peer in self.bonds.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            self.declare_writes(&peer, cx);
        }
    }

    /// GRP-62: tells a member if this one writes without a vote.
    pub(super) fn declare_writes(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.options.writes_without_vote {
            self.bonds.signal(peer, Signal::Writes, cx);
        }
    }

    /// COL-05: reports how long a writer has been unresponsive.
    pub(in crate::groups) fn probe_writer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let silence = self.cluster.raft().map(|raft| self.bonds.probe(peer, raft.membership(), cx));
        let (group, silence) = (self.config.id, silence.unwrap_or_default());
        cx.shared.reports.push(Report::Silence { group, peer, silence });
    }

    // --- removing --------------------------------------------------------------------------

    /// GRP-63: removes an unreachable voter without waiting for a replacement. A member that has given up its
    /// vote may name itself, to learn when that is committed.
    pub(in crate::groups) fn remove_voter(
        &mut self,
        request: RequestId,
        peer: PeerId,
        cx: &mut Cx<'_>,
    ) {
        if peer == cx.me && self.config.can_vote {
            self.reply(request, Err(OperatorError::NotGone(peer)), cx);
        } else if self.config.timing.check().is_err() {
            self.reply(request, Err(OperatorError::NoQuorum), cx);
        } else {
            self.removals.push(request, peer, &self.config.timing, cx.now());
        }
    }

    pub(super) fn request_removals(&mut self, cx: &mut Cx<'_>) {
        while let Some(voter) = self.removals.next_due(&self.config.timing, cx.now()) {
            if self.cluster.leads() {
                self.raft(raft::Input::Evict(voter), cx);
            } else if let Some(leader) = self.cluster.leader() {
                self.bonds.signal(&leader, Signal::Remove(voter), cx);
            }
        }
    }
}
