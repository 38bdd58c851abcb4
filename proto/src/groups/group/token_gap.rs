//! Advances a log past the fencing tokens of other logs, at the cost of one entry (STORE-36).

use bytes::Bytes;

use super::Group;
use crate::{
    groups::{Index, OperatorError, context::Cx},
    ids::RequestId,
    limits,
    raft::{self, Kind, Origin},
};

impl Group {
    /// Appends a gap as the leader, after which commands have higher indexes than `index`.
    pub(in crate::groups) fn skip_past(
        &mut self,
        request: RequestId,
        index: Index,
        cx: &mut Cx<'_>,
    ) {
        let result = self.append_gap_to(index, cx);
        self.reply(request, result, cx);
    }

    fn append_gap_to(&mut self, index: Index, cx: &mut Cx<'_>) -> Result<(), OperatorError> {
        if let Some((peer, _)) = self.bonds.peers().find(|(peer, _)| cx.is_legacy(peer)) {
            return Err(OperatorError::Outdated(peer));
        }
        let last = self.cluster.raft().ok_or(OperatorError::NotLeader)?.log().commands();
        if last >= index.0 {
            return Ok(());
        }
        // STORE-30: only a log of this length is searched for gaps.
        let number = index.0.max(limits::RESTORE_GAP) - last;
        let (kind, origin) = (Kind::Control, Origin { session: Origin::RESTORE, number });
        let gap = raft::Event::Propose { kind, count: 1, origin, data: Bytes::new(), asker: None };
        self.raft(gap, cx).and_then(Result::ok).map(drop).ok_or(OperatorError::NotLeader)
    }
}
