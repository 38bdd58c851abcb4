//! Keeps or reports a replica in memory whose writes would end with its last handle (GRP-147, GRP-148).

use super::Group;
use crate::{
    collections::Housekeeping,
    groups::{
        AdminOutput,
        cluster::{Leaving, successors},
        context::Cx,
        dirty_flags::Changes,
        member::LocalMember,
    },
    limits, raft,
    support::retention::{Release, Retention},
};

impl Group {
    pub(super) fn on_released(&mut self) {
        if !self.member.leaving.has_begun() {
            self.member.retention.release = Release::Writing;
        }
    }

    /// Keeps a released member or starts its handover, once its commands have ended.
    pub(super) fn advance_release(&mut self, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        if member.retention.release != Release::Writing || !member.commands.client.is_idle() {
            return;
        }
        let has_successor = member
            .cluster
            .raft()
            .is_some_and(|raft| successors(raft, &member.bonds).next().is_some());
        if (member.retention.is_kept || is_needed(member) && !has_successor) && can_keep(member) {
            return keep(member, cx);
        }
        member.retention = Retention::HANDING_OVER;
        self.begin_leave(cx);
    }

    pub(super) fn on_reopened(&mut self, cx: &mut Cx<'_>) {
        if self.member.retention.end_release() {
            cancel_leave(&mut self.member, cx);
        }
    }

    /// Handles the end of a handover. Returns true if the member was released, and must not close yet.
    pub(super) fn defer_close(&mut self, cx: &mut Cx<'_>) -> bool {
        let member = &mut self.member;
        match member.retention.release {
            Release::None | Release::Writing | Release::Idle => return false,
            Release::HandingOver if is_needed(member) && can_keep(member) => {
                cancel_leave(member, cx);
                keep(member, cx);
            }
            Release::HandingOver => {
                member.retention.release = Release::Dispensable;
                cx.report(member.config.id, AdminOutput::Dispensable);
                self.report_not_handed_over(cx);
            }
            Release::Dispensable => {}
        }
        // The deadline may have passed, and must not fire again and again until the driver responds.
        if let Leaving::Until { end, .. } = &mut self.member.leaving {
            *end = cx.now() + limits::MEETING;
        }
        true
    }

    pub(super) fn report_not_handed_over(&self, cx: &mut Cx<'_>) {
        let member = &self.member;
        if is_needed(member) && has_volatile_writes(member) {
            cx.report(member.config.id, AdminOutput::NotHandedOver);
        }
    }
}

/// Returns true unless other members are known to keep the log. A vote ends only after the remaining
/// voters have the log, so of several that leave together, at least one is still needed.
fn is_needed(member: &LocalMember) -> bool {
    let Some(replica) = member.cluster.replica() else { return false };
    let lineage = Some(replica.lineage());
    let has_voter =
        member.bonds.peers().any(|(_, it)| it.holds && !it.left && it.lineage == lineage);
    // A writer that has lost its voters is the one to recover the group. A reader only has a copy.
    replica.raft().holds() || member.config.can_vote && !replica.has_durable_voter && !has_voter
}

/// A failed state machine is replaced by joining again, so it has to close.
fn can_keep(member: &LocalMember) -> bool {
    member.serves() && has_volatile_writes(member)
}

/// Returns true if the log is in memory, and has more than the claims and sessions of its handles.
fn has_volatile_writes(member: &LocalMember) -> bool {
    let Some(raft) = member.cluster.raft() else { return false };
    let log = raft.log();
    let is_singleton = member.config.options.retires_on_leave;
    let covers_log = |kind: Housekeeping| kind == Housekeeping::Lock || kind.covers_log(log);
    !member.config.durable
        && !is_singleton
        && log.commands() > 0
        && !member.config.options.housekeeping.is_some_and(covers_log)
}

fn keep(member: &mut LocalMember, cx: &mut Cx<'_>) {
    member.retention = Retention::KEPT;
    cx.report(member.config.id, AdminOutput::Kept);
}

fn cancel_leave(member: &mut LocalMember, cx: &mut Cx<'_>) {
    member.leaving = Leaving::No;
    member.changes |= Changes::ALL;
    member.raft(raft::Input::CanVote(member.config.can_vote), cx);
}
