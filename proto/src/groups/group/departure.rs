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
        let member = &mut self.member;
        if member.leaving.has_begun() {
            return;
        }
        let end = cx.now() + member.config.timing.leave_timeout;
        let led = member.cluster.leads();
        let resigns = !member.config.durable
            || member.options.retires_on_leave
            || member.cluster.should_resign(member.config.max_voters, &member.bonds);
        let vote = if resigns { Vote::Resigning } else { Vote::Kept };
        member.leaving = Leaving::Until { end, led, vote };
        // Writes in flight stay valid after the vote is given up.
        member.options.writes_without_vote |= resigns && member.config.can_vote;
        member.on_options(member.options, cx);
        member.changes |= Changes::BONDS | Changes::STATUS;
        if resigns {
            member.raft(raft::Input::CanVote(false), cx);
        } else {
            member.raft(raft::Input::Transfer(None), cx);
        }
    }

    pub(super) fn leaving_timeout(&mut self, cx: &mut Cx<'_>) {
        if self.member.leaving.deadline().is_some_and(|end| end <= cx.now()) {
            self.close(cx);
        }
    }

    /// Closes the group once no other member depends on this one.
    pub(super) fn advance_leave(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        if !member.leaving.has_begun() {
            return;
        }
        match member.leaving.next_step(&member.cluster, member.commands.is_idle(), &member.bonds) {
            Departure::Later => {}
            Departure::HandOver => {
                member.raft(raft::Input::Transfer(None), cx);
            }
            Departure::Confirm(leader, at) => {
                let asked = member.bonds.signal(&leader.peer, Signal::Leaving, cx);
                member.leaving.advance(if asked {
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
