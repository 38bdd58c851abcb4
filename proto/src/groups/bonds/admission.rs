//! Admission control: decides which peers may be members of a group.

use alloc::{sync::Arc, vec::Vec};
use core::fmt;

use crate::{
    discovery::{PeerEntry, PeerInfo},
    groups::{
        GroupConfig,
        context::{Cx, Timer},
    },
    ids::{GroupId, PeerId},
    limits,
    refusals::{self, By},
    streams::Predicate,
    tickets::{Refusal, TicketDeadlines, TicketValidator, judge_all},
    wire::CloseCode,
};

/// Checks peers against the group's predicate and ticket validators.
pub(super) struct Admission {
    group: GroupId,
    require: Predicate,
    validators: Vec<Arc<dyn TicketValidator>>,
}

impl Admission {
    pub(in crate::groups) fn new(config: &GroupConfig) -> Self {
        Self {
            group: config.id,
            require: config.require.clone(),
            validators: config.validators.clone(),
        }
    }

    /// GRP-04: checks whether a peer may become or remain a member, and schedules the next ticket
    /// check.
    pub(in crate::groups) fn check(
        &self,
        entry: &PeerEntry,
        cx: &mut Cx<'_>,
    ) -> Result<(), CloseCode> {
        let info = PeerInfo::new(entry.clone(), cx.env.paths.rtt(&entry.id()));
        if !self.require.accepts(&info) {
            return Err(CloseCode::GROUP_NOT_ALLOWED);
        }
        if self.validators.is_empty() {
            return Ok(());
        }
        let now = cx.env.now;
        let verdict = cx.shared.ticket_deadlines.validate(&self.validators, entry, now);
        let verdict =
            verdict.map_err(|refusal| refusal.code_for(entry, CloseCode::GROUP_NOT_ALLOWED))?;
        cx.set_timer(
            Timer::Tickets(self.group, entry.id()),
            TicketDeadlines::next_check(verdict, now),
        );
        Ok(())
    }

    /// GRP-99: records a ticket that prevents a bond from being opened, given the result of
    /// [`check`](Self::check). No close code reports it in that case.
    pub(super) fn note_refusal(
        &self,
        peer: PeerId,
        checked: Result<(), CloseCode>,
        cx: &mut Cx<'_>,
    ) {
        let of = (self.group, peer);
        if let Err(code) = checked {
            if Refusal::of(code).is_some() {
                cx.shared.refused(self.group, peer, By::Us, code);
            }
            return;
        }
        let is_by_us = |it: refusals::Refusal| it.by == By::Us && it.remedy().is_some();
        if cx.shared.refusals.get(&of).is_some_and(is_by_us) {
            cx.shared.refusals.forget(&of);
        }
        // The member with the smaller id opens the bond, and stays silent if it refuses the other.
        // It most likely has the same validators.
        if peer < cx.me
            && let Some(ours) = cx.env.catalog.local()
            && let Err(why) = judge_all(&self.validators, ours.entry(), cx.env.now.wall)
        {
            cx.shared.refused(self.group, peer, By::Them, why.code());
        }
    }

    /// TKT-05: schedules another check of a peer that was refused for a temporary reason.
    pub(super) fn schedule_recheck(&self, peer: PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        if Refusal::of(code).is_some_and(Refusal::may_pass) {
            let at = cx.now() + limits::TICKET_LOOK;
            cx.set_timer(Timer::Tickets(self.group, peer), Some(at));
        }
    }
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gate({} validators)", self.validators.len())
    }
}
