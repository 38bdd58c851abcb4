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
        if self.leaving.has_begun() {
            return;
        }
        let end = cx.now() + self.config.timing.leave_timeout;
        let led = self.cluster.leads();
        let resigns = !self.config.durable
            || self.options.retires_on_leave
            || self.cluster.should_resign(self.config.max_voters, &self.bonds);
        let vote = if resigns { Vote::Resigning } else { Vote::Kept };
        self.leaving = Leaving::Until { end, led, vote };
        // Writes in flight stay valid after the vote is given up.
        self.options.writes_without_vote |= resigns && self.config.can_vote;
        self.on_options(self.options, cx);
        self.changes |= Changes::BONDS | Changes::STATUS;
        if resigns {
            self.raft(raft::Input::CanVote(false), cx);
        } else {
            self.raft(raft::Input::Transfer(None), cx);
        }
    }

    pub(super) fn leaving_timeout(&mut self, cx: &mut Cx<'_>) {
        if self.leaving.deadline().is_some_and(|end| end <= cx.now()) {
            self.close(cx);
        }
    }

    /// Closes the group once no other member depends on this one.
    pub(super) fn advance_leave(&mut self, cx: &mut Cx<'_>) {
        if !self.leaving.has_begun() {
            return;
        }
        match self.leaving.next_step(&self.cluster, self.commands.is_idle(), &self.bonds) {
            Departure::Later => {}
            Departure::HandOver => {
                self.raft(raft::Input::Transfer(None), cx);
            }
            Departure::Confirm(leader, at) => {
                let asked = self.bonds.signal(&leader.peer, Signal::Leaving, cx);
                self.leaving.advance(if asked {
                    Vote::Confirming(leader, at)
                } else {
                    Vote::Released
                });
                self.advance_leave(cx);
            }
            Departure::Now => self.close(cx),
        }
    }

    pub(in crate::groups) fn close(&mut self, cx: &mut Cx<'_>) {
        self.config.can_vote = self.votes();
        self.leaving = Leaving::Over;
        self.announce(cx);
        self.probe(None, cx);
        self.report_commit(cx);
        self.end_requests(cx);
        self.fail_pending(Rejection::Closed, cx);
        self.output(Output::Closed, cx);
    }

    /// Fails all pending operator requests, because the group is closing.
    fn end_requests(&mut self, cx: &mut Cx<'_>) {
        let checks = core::mem::take(&mut self.checks).into_iter().map(|check| check.request);
        let checks = checks.chain(self.log_on_disk.end_recovery());
        let changes = self.removals.end().chain(self.deletion.end()).chain(self.reclaim.end());
        for request in self.operator.end().chain(changes).chain(checks) {
            self.reply(request, Err(OperatorError::Closed), cx);
        }
    }
}
