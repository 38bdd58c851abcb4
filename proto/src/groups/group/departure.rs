//! Leaving a group gracefully (GRP-24).

use super::Group;
use crate::{
    groups::{
        OperatorError, Output, Rejection,
        bonds::frames::Signal,
        cluster::{Departure, Leaving, Vote},
        context::Cx,
        dirty_flags::Changes,
    },
    raft,
};

impl Group {
    /// GRP-24: starts a graceful leave. A durable voter normally stays listed and only transfers
    /// leadership, so that a group whose members all stop can restart with any quorum.
    pub(super) fn leave(&mut self, cx: &mut Cx<'_>) {
        if self.member.leaving.has_begun() {
            return;
        }
        let end = cx.now() + self.member.config.timing.leave_timeout;
        let led = self.member.cluster.leads();
        let resigns = !self.member.config.durable
            || self.member.options.retires_on_leave
            || self.member.cluster.should_resign(self.member.config.max_voters, &self.member.bonds);
        let vote = if resigns { Vote::Resigning } else { Vote::Kept };
        self.member.leaving = Leaving::Until { end, led, vote };
        // Writes in flight stay valid after the vote is given up.
        self.member.options.writes_without_vote |= resigns && self.member.config.can_vote;
        self.member.on_options(self.member.options, cx);
        self.member.changes |= Changes::BONDS | Changes::STATUS;
        if resigns {
            self.member.raft(raft::Input::CanVote(false), cx);
        } else {
            self.member.raft(raft::Input::Transfer(None), cx);
        }
    }

    pub(super) fn leaving_timeout(&mut self, cx: &mut Cx<'_>) {
        if self.member.leaving.deadline().is_some_and(|end| end <= cx.now()) {
            self.close(cx);
        }
    }

    /// Closes the group once no other member depends on this one.
    pub(super) fn advance_leave(&mut self, cx: &mut Cx<'_>) {
        if !self.member.leaving.has_begun() {
            return;
        }
        match self.member.leaving.next_step(
            &self.member.cluster,
            self.member.commands.is_idle(),
            &self.member.bonds,
        ) {
            Departure::Later => {}
            Departure::HandOver => {
                self.member.raft(raft::Input::Transfer(None), cx);
            }
            Departure::Confirm(leader, at) => {
                let asked = self.member.bonds.signal(&leader.peer, Signal::Leaving, cx);
                self.member.leaving.advance(if asked {
                    Vote::Confirming(leader, at)
                } else {
                    Vote::Released
                });
                self.advance_leave(cx);
            }
            Departure::Now => self.close(cx),
        }
    }

    fn close(&mut self, cx: &mut Cx<'_>) {
        self.member.config.can_vote = self.member.votes();
        self.member.leaving = Leaving::Over;
        self.member.announce(cx);
        self.failover.probe(&self.member, None, cx);
        self.member.report_commit(cx);
        self.end_requests(cx);
        self.member.fail_pending(Rejection::Closed, cx);
        self.member.output(Output::Closed, cx);
    }

    /// Fails all pending requests, because the group is closing.
    fn end_requests(&mut self, cx: &mut Cx<'_>) {
        let requests =
            self.member.end_requests().chain(self.recovery.end()).chain(self.removals.end());
        let requests = requests.chain(self.deletion.end()).chain(self.reclaim.end());
        for request in requests.chain(self.checks.end()) {
            self.member.reply(request, Err(OperatorError::Closed), cx);
        }
    }
}
