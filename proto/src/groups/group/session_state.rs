//! Tells the other members which of this member's sessions are alive (COL-18).
//!
//! A node answers the leader's probes after a restart, and while it cannot apply the log. Without
//! these announcements, it would keep locks and jobs that no program can use.

use crate::{
    groups::{SessionState, context::Cx, member::LocalMember},
    limits,
    raft::LogIndex,
    time::Instant,
};

/// The state of this process's sessions in one group.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    /// `None` until the driver has named its session.
    announced: Option<SessionState>,
    /// Since when this member has had entries to apply without applying any, and how far it was then.
    stuck: Option<(Instant, LogIndex)>,
}

impl Sessions {
    pub(super) fn on_session(
        &mut self,
        number: [u8; 8],
        member: &mut LocalMember,
        cx: &mut Cx<'_>,
    ) {
        let state = *self.announced.get_or_insert(SessionState { number, is_stalled: false });
        member.bonds.announce_sessions(state, cx);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let (since, _) = self.stuck?;
        (!self.announced?.is_stalled).then(|| since + limits::MEMBER_AWAY)
    }

    /// Ends a step. `has_changed` is true if a member may have connected.
    pub(super) fn publish(
        &mut self,
        member: &mut LocalMember,
        is_online: bool,
        has_changed: bool,
        cx: &mut Cx<'_>,
    ) {
        let Some(state) = &mut self.announced else { return };
        let now = cx.now();
        let position = if is_online { None } else { stuck_at(member) };
        let earlier = self.stuck.filter(|(_, before)| Some(*before) == position);
        self.stuck = earlier.or_else(|| Some((now, position?)));
        // No read has completed for this long, so the guards of its locks know that they are lost.
        let is_stalled = self.stuck.is_some_and(|(since, _)| now >= since + limits::MEMBER_AWAY);
        let was_stalled = core::mem::replace(&mut state.is_stalled, is_stalled);
        if has_changed || was_stalled != is_stalled {
            member.bonds.announce_sessions(*state, cx);
        }
    }
}

/// Returns how far the log is applied, if more is committed. A member that only lacks a quorum has
/// nothing to apply, and keeps its sessions through the outage.
fn stuck_at(member: &LocalMember) -> Option<LogIndex> {
    if !member.serves() {
        return Some(LogIndex(0));
    }
    let dispatched = member.commands.dispatched();
    (dispatched < member.cluster.replica()?.known_commit()).then_some(dispatched)
}
