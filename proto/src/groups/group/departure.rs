//! Leaving a group gracefully (GRP-24).

use super::Group;
use crate::{
    groups::{
        ConsensusConfig, Notice, OperatorError, Output, Rejection,
        bonds::frames::Signal,
        cluster::{Departure, Leaving, Vote, successors},
        context::Cx,
        dirty_flags::Changes,
        member::LocalMember,
    },
    limits,
    raft::{self, MIN_VOTERS_KEPT},
    support::retention::Release,
    time::Instant,
};

impl Group {
    /// Leaves the group, whatever happens to its data.
    pub(in crate::groups) fn leave(&mut self, cx: &mut Cx<'_>) {
        match core::mem::take(&mut self.member.retention).release {
            Release::Dispensable => self.close(cx),
            Release::HandingOver => self.member.update_rejection(),
            Release::None | Release::Writing | Release::Idle => self.begin_leave(cx),
        }
    }

    /// GRP-24: starts a graceful leave. A durable voter without a durable successor normally stays
    /// listed, so that a group whose members all stop can restart with any quorum.
    pub(super) fn begin_leave(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        if member.leaving.has_begun() {
            return;
        }
        let end = cx.now() + member.config.timing.leave_timeout;
        let led = member.cluster.leads();
        let resigns = !member.config.durable
            || member.config.options.retires_on_leave
            || member.cluster.should_resign(member.config.max_voters, &member.bonds);
        let vote = if resigns { Vote::Resigning } else { Vote::Kept };
        member.leaving = Leaving::Until { since: cx.now(), end, led, vote };
        // Writes in flight stay valid after the vote is given up.
        member.config.options.writes_without_vote |= resigns && member.config.can_vote;
        member.on_options(member.config.options, cx);
        member.changes |= Changes::BONDS | Changes::STATUS;
        if resigns {
            member.raft(raft::Input::CanVote(false), cx);
        } else if !awaits_replacement(member) {
            member.raft(raft::Input::Transfer(None), cx);
        }
    }

    pub(super) fn leaving_timeout(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        let Leaving::Until { since, end, led, vote } = member.leaving else { return };
        let now = cx.now();
        if now < end {
            return;
        }
        let is_default =
            member.config.timing.leave_timeout == ConsensusConfig::default().leave_timeout;
        let limit = cx.shared.leave_by.unwrap_or(since + limits::DELIVERY);
        let heard = successor_heard_at(member);
        let progresses = member.cluster.leader().is_some()
            && heard.is_some_and(|at| at > since && now.since(at) < limits::FETCH_SILENCE);
        if is_default && progresses && now < limit {
            member.leaving =
                Leaving::Until { since, end: limit.min(now + limits::MEETING), led, vote };
            return;
        }
        if self.defer_close(cx) {
            return;
        }
        if heard.is_some() {
            self.member.notice(Notice::HandoverFailed, cx);
        } else {
            self.report_not_handed_over(cx);
        }
        self.close(cx);
    }

    /// Closes the group once no other member depends on this one.
    pub(super) fn advance_leave(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        if !member.leaving.has_begun() {
            return;
        }
        if awaits_replacement(member) {
            if let Leaving::Until { led, .. } = &mut member.leaving {
                *led |= member.cluster.leads();
            }
            return;
        }
        match member.leaving.next_step(
            &member.cluster,
            member.commands.client.is_idle(),
            &member.bonds,
        ) {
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
            Departure::Now => {
                if !self.defer_close(cx) {
                    self.report_not_handed_over(cx);
                    self.close(cx);
                }
            }
        }
    }

    /// Closes the group at once, whether or not it has been handed over.
    pub(in crate::groups) fn close(&mut self, cx: &mut Cx<'_>) {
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
            self.member.operator.end().chain(self.recovery.end()).chain(self.removals.end());
        let requests = requests.chain(self.deletion.end()).chain(self.reclaim.end());
        for request in requests.chain(self.checks.end()) {
            self.member.reply(request, Err(OperatorError::Closed), cx);
        }
    }
}

/// Returns true if this durable voter can expect the leader to take it out of the voters.
fn awaits_replacement(member: &LocalMember) -> bool {
    let bonds = &member.bonds;
    let Some(raft) = member.cluster.raft().filter(|it| it.holds() && member.seeks_replacement())
    else {
        return false;
    };
    if successors(raft, bonds).next().is_none() {
        return false;
    }
    let voters = &raft.membership().voters;
    let has_spare = successors(raft, bonds)
        .any(|(peer, it)| it.is_durable() && !voters.contains(&it.replica_id(peer)));
    // The members of both sets vote until a change is committed.
    has_spare
        || raft.is_changing_voters()
        || member.config.options.autopilot && voters.len() > MIN_VOTERS_KEPT
}

/// Returns when a handover that is not complete last showed progress, or `None` if there is none.
fn successor_heard_at(member: &LocalMember) -> Option<Instant> {
    let hands_over = member.leaving.resigns() || awaits_replacement(member);
    let raft = member.cluster.raft().filter(|raft| raft.holds() && hands_over)?;
    let heard = |peer| member.bonds.last_data(&peer);
    let successor = successors(raft, &member.bonds).filter_map(|(peer, _)| heard(peer)).max()?;
    // A follower hears only from its leader.
    Some(member.cluster.leader().and_then(heard).unwrap_or(successor))
}
