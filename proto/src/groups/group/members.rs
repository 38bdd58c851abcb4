//! Membership: which members vote and write, removing a voter, and leaving the group.

use alloc::vec::Vec;

use super::Group;
use crate::{
    groups::{
        MemberOptions, OperatorError, Output, Rejection, Report,
        bonds::frames::Signal,
        changes::Changes,
        context::Cx,
        history::{Departure, Leaving, Vote},
    },
    ids::{PeerId, RequestId},
    raft::{self, Directive, Seat},
};

impl Group {
    /// Takes in which members are bonded.
    pub(super) fn look_around(&mut self, cx: &mut Cx<'_>) {
        if !self.changes.take(Changes::BONDS) {
            return;
        }
        self.changes |= Changes::SEEN;
        self.history.note_company(&self.bonds, cx.now());
        let legacy = self.bonds.peers().any(|(peer, said)| said.can_vote && cx.is_legacy(&peer));
        self.snapshots.fix_log_limit(legacy);
        let met = self.history.part_mut().and_then(|part| part.meet(&self.bonds));
        if let Some(met) = met {
            self.raft(met, cx);
        }
        // A member that cannot read that this history stopped must not lead it.
        let stopped = self.commands.stance().is_stopped();
        let guests = self.guests();
        let reads =
            |peer: &PeerId| (!stopped || cx.reads_decisions(peer)) && !guests.contains(peer);
        let gap = self.history.has_gap();
        let admits = |peer: &PeerId| !(gap && cx.is_legacy(peer));
        let admits = |peer: &PeerId| admits(peer) && !(self.upgraded_only && cx.is_outdated(peer));
        let members = self.history.part_mut().map(|part| part.link(&self.bonds, admits, reads));
        for event in members.into_iter().flatten() {
            self.raft(event, cx);
        }
        if let Some(part) = self.history.part_mut() {
            part.note_heartbeats(&self.bonds);
        }
    }

    pub(super) fn on_can_vote(&mut self, can_vote: bool, cx: &mut Cx<'_>) {
        if self.config.can_vote != can_vote {
            self.config.can_vote = can_vote;
            self.changes |= Changes::ALL;
            self.judge_calls();
            self.raft(raft::Event::CanVote(can_vote), cx);
        }
    }

    pub(in crate::groups) fn on_options(&mut self, options: MemberOptions, cx: &mut Cx<'_>) {
        self.options = options;
        self.judge_calls();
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

    pub(super) fn on_signal(&mut self, peer: PeerId, signal: Signal, cx: &mut Cx<'_>) {
        match signal {
            Signal::Ping => {
                self.bonds.signal(&peer, Signal::Pong, cx);
            }
            Signal::Writes => self.bonds.allow_writes(&peer),
            Signal::Remove(voter) => self.direct(Directive::Evict(voter), cx),
            Signal::Leaving => {
                let member = self.bonds.get(&peer).zip(self.history.raft());
                if member.is_some_and(|(said, raft)| !raft.counts_on(&Seat { peer, id: said.seat }))
                {
                    self.bonds.signal(&peer, Signal::Released, cx);
                }
            }
            Signal::Released if self.history.leader() == Some(peer) => {
                self.leaving.advance(Vote::Released)
            }
            Signal::Pong => self.changes |= Changes::BONDS.when(self.pinged.remove(&peer)),
            Signal::Released => {}
        }
    }

    /// COL-05: reports for how long a writer has been silent.
    pub(in crate::groups) fn probe_writer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let silence = self.history.raft().map(|raft| self.bonds.probe(peer, raft.membership(), cx));
        let (group, silence) = (self.config.id, silence.unwrap_or_default());
        cx.shared.reports.push_back(Report::Silence { group, peer, silence });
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
            if self.history.leads() {
                self.direct(Directive::Evict(voter), cx);
            } else if let Some(leader) = self.history.leader() {
                self.bonds.signal(&leader, Signal::Remove(voter), cx);
            }
        }
    }

    // --- leaving ---------------------------------------------------------------------------

    /// GRP-24: starts a graceful leave. A durable voter normally stays listed and only transfers
    /// leadership, so that a group whose members all stop can restart with any quorum.
    pub(super) fn leave(&mut self, cx: &mut Cx<'_>) {
        if self.leaving.has_begun() {
            return;
        }
        let end = cx.now() + self.config.timing.leave_timeout;
        let led = self.history.leads();
        let resigns = !self.config.durable
            || self.options.retires_on_leave
            || self.history.should_resign(self.config.max_voters, &self.bonds);
        let vote = if resigns { Vote::Resigning } else { Vote::Kept };
        self.leaving = Leaving::Until { end, led, vote };
        // Writes in flight stay valid after the vote is given up.
        self.options.writes_without_vote |= resigns && self.config.can_vote;
        self.on_options(self.options, cx);
        self.changes |= Changes::BONDS | Changes::STATUS;
        if resigns {
            self.raft(raft::Event::CanVote(false), cx);
        } else {
            self.raft(raft::Event::Transfer(None), cx);
        }
    }

    pub(super) fn leaving_timeout(&mut self, cx: &mut Cx<'_>) {
        if self.leaving.deadline().is_some_and(|end| end <= cx.now()) {
            self.close(cx);
        }
    }

    /// Closes the group once no other member depends on this one.
    pub(super) fn go_on_leaving(&mut self, cx: &mut Cx<'_>) {
        if !self.leaving.has_begun() {
            return;
        }
        match self.leaving.judge(&self.history, self.commands.is_idle(), &self.bonds) {
            Departure::Later => {}
            Departure::HandOver => {
                self.raft(raft::Event::Transfer(None), cx);
            }
            Departure::Confirm(leader, at) => {
                let asked = self.bonds.signal(&leader.peer, Signal::Leaving, cx);
                self.leaving.advance(if asked {
                    Vote::Confirming(leader, at)
                } else {
                    Vote::Released
                });
                self.go_on_leaving(cx);
            }
            Departure::Now => self.close(cx),
        }
    }

    fn close(&mut self, cx: &mut Cx<'_>) {
        self.config.can_vote = self.votes();
        self.leaving = Leaving::Over;
        self.announce(cx);
        self.probe(None, cx);
        self.report_commit(cx);
        self.end_requests(cx);
        self.end_calls(Rejection::Closed, cx);
        self.output(Output::Closed, cx);
    }
}
