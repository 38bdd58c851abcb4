//! Appending the commands of this member and of others to the log.

use bytes::Bytes;

use super::{Group, memory_credit::Verdict};
use crate::{
    groups::{
        bonds::frames::RefusalReason,
        commands::{Admission, Proposal, ProposalHeader, Response, control::Control},
        context::Cx,
    },
    ids::PeerId,
    raft::{self, Kind, LogIndex, Origin},
};

/// The owner of the client sessions in which leaders append commands of their own. No node has this id.
const LEADERS: PeerId = PeerId::from_bytes([u8::MAX; 32]);

impl Group {
    // --- appending -------------------------------------------------------------------------

    /// Proposes entries to Raft on behalf of `peer`. Returns the log index of the first.
    fn propose(
        &mut self,
        peer: PeerId,
        kind: Kind,
        count: u32,
        origin: Origin,
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<LogIndex, RefusalReason> {
        let waits = || self.delays_first_command(cx) || self.reclaim.awaits_room(&self.member);
        if self.is_stalled() || kind == Kind::Commands && waits() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(last) = self
            .member
            .cluster
            .replaced_history(&self.member.bonds, self.member.config.options.begins_with_gap, cx)
            .filter(|_| kind == Kind::Commands)
            && !self.member.append_gap(last.0, cx)
        {
            return Err(RefusalReason::NotLeader);
        }
        if kind == Kind::Commands && self.credit.limits_leader() {
            self.admit_proposal(&data)?;
        }
        let asker = self.member.bonds.get(&peer).map(|it| it.replica_id(peer));
        let appended =
            self.member.raft(raft::Input::Propose { kind, count, origin, data, asker }, cx);
        appended.ok_or(RefusalReason::NotLeader)?.map_err(RefusalReason::from)
    }

    /// MEM-22: checks that the voters have the memory for these commands.
    fn admit_proposal(&mut self, data: &[u8]) -> Result<(), RefusalReason> {
        let verdict = self.credit.admit_proposal(&self.member, data);
        if !self.credit.is_idle() {
            self.mark_changed();
        }
        match verdict {
            Verdict::Fits => Ok(()),
            Verdict::Wait => Err(RefusalReason::NotLeader),
            Verdict::Lacks(_) => Err(RefusalReason::MemoryFull),
        }
    }

    /// GRP-10: returns true while the first command has to wait. If initial members are configured,
    /// Raft's check for them comes first.
    pub(super) fn delays_first_command(&self, cx: &Cx<'_>) -> bool {
        self.member.delays_first_command(cx)
            && self.member.cluster.raft().is_some_and(raft::RaftCore::founders_are_here)
    }

    /// GRP-50: returns true if this member is the only voter and its storage is failing. Commands
    /// then stay out of the log, so their outcome is never in doubt.
    fn is_stalled(&self) -> bool {
        let alone = |raft: &raft::RaftCore| raft.membership().replicas().len() == 1;
        self.member.faults.store().is_some() && self.member.cluster.raft().is_some_and(alone)
    }

    // --- commands --------------------------------------------------------------------------

    /// Submits the queued reads and commands. Returns true if Raft got local input, which may have
    /// committed entries.
    #[inline]
    pub(super) fn submit(&mut self, cx: &mut Cx<'_>) -> bool {
        // The wait before the first command also ends without one.
        (self.member.commands.has_unsubmitted() || self.member.cluster.is_blank())
            && self.submit_queued(cx)
    }

    fn submit_queued(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(lineage) = self.member.cluster.raft().map(raft::RaftCore::lineage) else {
            return false;
        };
        let mut submitted = self.submit_reads(cx);
        let Some(leader) = self.member.cluster.leader() else { return submitted };
        // A follower's commands reach `on_proposal` on the leader. The leader's own take the same
        // path from there, so they too survive a change of leader without being applied twice.
        if leader != cx.me {
            let (commands, _, mut step) = self.member.parts(cx);
            commands.forward(leader, lineage, &mut step);
            return false;
        }
        if self.delays_first_command(cx) {
            self.member.bonds.update_awaited(&self.member.config, true, cx);
            return submitted;
        }
        while let Some(proposal) = self.member.commands.next_proposal(leader, cx.now()) {
            submitted = true;
            self.on_proposal(proposal, cx);
        }
        submitted
    }

    fn submit_reads(&mut self, cx: &mut Cx<'_>) -> bool {
        if self.member.cluster.delays_reads(&self.member.config, &self.member.bonds) {
            return false;
        }
        let Some(id) = self.member.commands.reads.next() else { return false };
        if let Some(Err(_)) = self.member.raft(raft::Input::Read { id }, cx) {
            self.member.commands.on_read_refused();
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
        let (commands, _, mut step) = self.member.parts(cx);
        commands.answer(&header, answer, &mut step);
    }

    /// Deduplicates and appends commands. Returns the index of the first, if known.
    fn append_commands(
        &mut self,
        header: &ProposalHeader,
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Response {
        if !self.member.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        // Write step 5 ends here, on the leader. Duplicates are looked up in the whole log, because
        // an uncommitted copy may still commit (GRP-32). The numbers count as used only after Raft
        // has accepted them, or the retry of a refused proposal would pass for a duplicate, and be
        // lost. Next: `RaftCore::propose`.
        match self.member.commands.admit(header, data)? {
            Admission::Known(index) => Ok(index),
            Admission::Propose(append, data) => {
                let (kind, count, origin) = append.entries();
                self.propose(header.peer, kind, count, origin, data, cx)?;
                let raft = self.member.cluster.raft().ok_or(RefusalReason::NotLeader)?;
                Ok(self.member.commands.appended(&append, raft.log().commands()))
            }
        }
    }

    /// Appends one command that is neither forwarded nor resent, and returns its log index.
    pub(super) fn append_as_leader(
        &mut self,
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<LogIndex, RefusalReason> {
        // Every command needs a client session, and that of this member would outlive the term.
        let opening = Control::OpenSession { peer: LEADERS, nonce: 0 }.encode();
        let at = self.propose(LEADERS, Kind::Control, 1, Origin::default(), opening, cx)?;
        self.member.commands.opening(at, LEADERS, 0);
        let header =
            ProposalHeader { peer: LEADERS, session: at.0, number: 0, count: 1, attempt: 0 };
        self.append_commands(&header, data, cx)?;
        Ok(self.member.cluster.raft().ok_or(RefusalReason::NotLeader)?.log().last().index)
    }

    fn open_session(
        &mut self,
        peer: PeerId,
        nonce: u64,
        cx: &mut Cx<'_>,
    ) -> Result<(), RefusalReason> {
        if !self.member.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(opening) = self.member.commands.admit_opening(peer, nonce) {
            let at =
                self.propose(peer, Kind::Control, 1, Origin::default(), opening.encode(), cx)?;
            self.member.commands.opening(at, peer, nonce);
        }
        Ok(())
    }
}
