//! Skips command indexes when an operator discards a history (GRP-94, GRP-95), so that no version or
//! fencing token is issued twice and watchers get a reset.

use bytes::Bytes;

use super::LocalMember;
use crate::{
    groups::{
        Index, Notice, OperatorError,
        bonds::frames::Frame,
        context::Cx,
        restore::{next_index, warn_if_ahead_of_clock},
        split_brain::Negotiation,
    },
    ids::RequestId,
    limits,
    raft::{self, Kind, Lineage, Origin},
};

impl LocalMember {
    /// Returns how many indexes to skip to pass both this log and `other`, the last known index of
    /// the discarded history.
    pub(super) fn gap_after(&self, other: u64, cx: &Cx<'_>) -> u64 {
        let own = self.cluster.last_stored_index().unwrap_or_default().0;
        let last = own.max(other.min(limits::RESTORE_INDEX));
        // A floor is exact. A margin would add up if a name is deleted several times a second.
        let floor = self.bonds.index_floor(cx).map_or(0, |floor| floor + 1);
        next_index(last, cx.env.now.wall).max(last + limits::GAP_MIN).max(floor) - own
    }

    /// GRP-173: warns once. The clock can be corrected at any time.
    pub(in crate::groups) fn check_clock(&mut self, cx: &Cx<'_>) {
        self.has_warned_of_clock = self.has_warned_of_clock
            || warn_if_ahead_of_clock(
                Some(self.config.id),
                self.commands.index().0,
                cx.env.now.wall,
            );
    }

    /// Appends a gap as the leader; see [`gap_after`](Self::gap_after). Returns false if Raft
    /// refuses it.
    pub(in crate::groups) fn append_gap(&mut self, other: u64, cx: &mut Cx<'_>) -> bool {
        let gap = self.gap_after(other, cx);
        let (kind, origin, data) = (Kind::Control, Origin::gap(gap), Bytes::new());
        let event = raft::Input::Propose { kind, count: 1, origin, data, asker: None };
        matches!(self.raft(event, cx), Some(Ok(_)))
    }

    /// STORE-36: appends a gap on request, after which commands have higher indexes than `index`.
    pub(in crate::groups) fn skip_past(
        &mut self,
        request: RequestId,
        index: Index,
        cx: &mut Cx<'_>,
    ) {
        let result = self.append_gap(index.0, cx).then_some(()).ok_or(OperatorError::NotLeader);
        self.reply(request, result, cx);
    }

    /// Skips the indexes of the lineages that are being discarded in favour of this one.
    pub(super) fn skip_discarded(&mut self, cx: &mut Cx<'_>) {
        for (lineage, last) in self.cluster.discarded_rivals(&self.bonds) {
            if self.operator.yields_to(lineage) {
                continue;
            }
            if self.append_gap(last, cx)
                && let Some(end) = self.cluster.last_stored_index()
            {
                self.cluster.on_skipped(lineage, end);
            } else {
                self.cluster.conflicts.again = true;
            }
        }
    }

    /// Tells the leader of `to` that this member, which has no leader, discards its history.
    pub(super) fn report_lone_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        let Some((leader, _)) = self.bonds.leader_of(to) else { return };
        let state = self.commands.split_brain();
        let word = Negotiation::yielding(self.cluster.weight(state), state);
        self.bonds.send(&leader, &Frame::Negotiation(word), cx);
    }

    /// Warns if the lineage `to` has not skipped the indexes that this one is about to discard.
    pub(super) fn check_skipped(&self, to: Lineage, cx: &mut Cx<'_>) {
        let own = self.cluster.last_stored_index().unwrap_or_default().0;
        let Some((leader, announced)) = self.bonds.leader_of(to) else { return };
        // A stopped lineage announces no commands, and issues no indexes.
        if own > 0 && (1..=own.max(limits::RESTORE_GAP)).contains(&announced.commands) {
            self.notice(Notice::IndexesReused(leader), cx);
        }
    }
}
