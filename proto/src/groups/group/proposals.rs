//! Appending the commands of this member and of others to the log.

use bytes::Bytes;

use super::{AppendResult, Group};
use crate::{
    groups::{
        OperatorError, Output, Rejection,
        bonds::frames::RefusalReason,
        commands::{Admission, Proposal, ProposalHeader, Response, control::Control},
        context::Cx,
    },
    ids::{PeerId, RequestId},
    raft::{self, Kind, LogIndex, Origin, Seat},
    time::Instant,
};

impl Group {
    // --- appending -------------------------------------------------------------------------

    /// Proposes entries to Raft on behalf of `peer`. Returns the log index of the first.
    fn propose(
        &mut self,
        peer: PeerId,
        (kind, count, origin): (Kind, u32, Origin),
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<LogIndex, RefusalReason> {
        let waits = || self.delays_first_command(cx) || self.awaits_room();
        if self.is_stalled() || kind == Kind::Commands && waits() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(last) = self.cluster.replaced_history().filter(|_| kind == Kind::Commands)
            && !self.append_gap(last.0, cx)
        {
            return Err(RefusalReason::NotLeader);
        }
        let asker = self.bonds.get(&peer).map(|announced| Seat { peer, id: announced.seat });
        match self.raft(raft::Input::Propose { kind, count, origin, data, asker }, cx) {
            Some(taken) => taken.map_err(RefusalReason::from),
            None => Err(RefusalReason::NotLeader),
        }
    }

    /// GRP-65: returns true while the first command has to wait. If initial members are configured,
    /// Raft's check for them comes first.
    pub(super) fn delays_first_command(&self, cx: &Cx<'_>) -> bool {
        self.cluster.delays_first_command(&self.bonds, cx)
            && self.cluster.raft().is_some_and(raft::RaftCore::founders_are_here)
    }

    /// GRP-50: returns true if this member is the only voter and its storage is failing. Commands
    /// then stay out of the log, so their outcome is never in doubt.
    fn is_stalled(&self) -> bool {
        let alone = |raft: &raft::RaftCore| raft.membership().seats().len() == 1;
        self.faults.store().is_some() && self.cluster.raft().is_some_and(alone)
    }

    /// Appends a control entry as the leader. Returns `None` if Raft refuses it.
    pub(super) fn append_control(
        &mut self,
        control: &Control,
        cx: &mut Cx<'_>,
    ) -> Option<LogIndex> {
        let (kind, origin, data) = (Kind::Control, Origin::default(), control.encode());
        let event = raft::Input::Propose { kind, count: 1, origin, data, asker: None };
        self.raft(event, cx).and_then(AppendResult::ok)
    }

    // --- commands --------------------------------------------------------------------------

    /// Updates whether new commands are rejected, and with which reason.
    pub(super) fn update_rejection(&mut self) {
        let rejection = if self.leaving.has_begun() || self.withdrawn {
            Some(Rejection::Closed)
        } else if self.config.timing.check().is_err() {
            Some(Rejection::Timing)
        } else if self.cluster.is_storage_unusable() {
            Some(Rejection::StoreFailed)
        } else {
            (!self.config.can_vote && !self.options.writes_without_vote)
                .then_some(Rejection::ReadOnly)
        };
        self.commands.refuse(rejection);
    }

    /// Ends all pending commands and reads, because this member applies no more entries.
    pub(super) fn fail_pending(&mut self, rejection: Rejection, cx: &mut Cx<'_>) {
        let (commands, _, mut step) = self.parts(cx);
        commands.end(rejection, &mut step);
    }

    /// Submits the queued reads and commands. Returns true if Raft got local input, which may have
    /// committed entries.
    pub(super) fn submit(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(lineage) = self.cluster.raft().map(raft::RaftCore::lineage) else { return false };
        let mut submitted = self.submit_reads(cx);
        let Some(leader) = self.cluster.leader() else { return submitted };
        if leader != cx.me {
            let (commands, _, mut step) = self.parts(cx);
            commands.forward(leader, lineage, &mut step);
            return false;
        }
        if self.delays_first_command(cx) {
            self.bonds.expire_awaited(&self.config, cx);
            return submitted;
        }
        while let Some(proposal) = self.commands.next_proposal(leader, cx.now()) {
            submitted = true;
            self.on_proposal(proposal, cx);
        }
        submitted
    }

    fn submit_reads(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(id) = self.commands.next_read() else { return false };
        if let Some(Err(_)) = self.raft(raft::Input::Read { id }, cx) {
            self.commands.on_read_refused();
        }
        true
    }

    /// Appends a member's proposal if this node is the leader, and sends the response.
    pub(super) fn on_proposal(&mut self, proposal: Proposal, cx: &mut Cx<'_>) {
        let (header, answer) = match proposal {
            Proposal::Open { peer, nonce, attempt } => match self.open_session(peer, nonce, cx) {
                // The committed session entry serves as the response.
                Ok(()) => return,
                Err(why) => (ProposalHeader::session(peer, attempt), Err(why)),
            },
            Proposal::Write(header, data) => (header, self.append_commands(&header, data, cx)),
        };
        let (commands, _, mut step) = self.parts(cx);
        commands.answer(&header, answer, &mut step);
    }

    /// Deduplicates and appends commands. Returns the index of the first, if known.
    fn append_commands(
        &mut self,
        header: &ProposalHeader,
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Response {
        if !self.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        match self.commands.admit(header, data)? {
            Admission::Known(index) => Ok(index),
            Admission::Propose(append, data) => {
                self.propose(header.peer, append.entries(), data, cx)?;
                let raft = self.cluster.raft().ok_or(RefusalReason::NotLeader)?;
                Ok(self.commands.appended(&append, raft.log().commands()))
            }
        }
    }

    fn open_session(
        &mut self,
        peer: PeerId,
        nonce: u64,
        cx: &mut Cx<'_>,
    ) -> Result<(), RefusalReason> {
        if !self.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(opening) = self.commands.admit_opening(peer, nonce) {
            let entry = (Kind::Control, 1, Origin::default());
            let at = self.propose(peer, entry, opening.encode(), cx)?;
            self.commands.opening(at, peer, nonce);
        }
        Ok(())
    }

    // --- the operator ----------------------------------------------------------------------

    pub(super) fn reply(
        &self,
        request: RequestId,
        result: Result<(), OperatorError>,
        cx: &mut Cx<'_>,
    ) {
        self.output(Output::Reply { request, result }, cx);
    }

    pub(in crate::groups) fn until(&self, cx: &Cx<'_>) -> Instant {
        cx.now() + self.config.timing.election_timeout
    }

    pub(super) fn requests_timeout(&mut self, cx: &mut Cx<'_>) {
        for late in self.operator.on_timeout(cx.now()) {
            self.reply(late, Err(OperatorError::TimedOut), cx);
        }
    }

    /// GRP-25: transfers leadership to another voter.
    pub(super) fn transfer(&mut self, request: RequestId, to: Option<PeerId>, cx: &mut Cx<'_>) {
        match self.cluster.successor(to, &self.bonds) {
            Ok(seat) => {
                if let Some(earlier) = self.operator.transfer(request, self.until(cx)) {
                    self.reply(earlier, Err(OperatorError::TimedOut), cx);
                }
                self.raft(raft::Input::Transfer(seat), cx);
            }
            Err(error) => self.reply(request, Err(error), cx),
        }
    }
}
