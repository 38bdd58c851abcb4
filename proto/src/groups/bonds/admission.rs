//! Admission control: decides which peers may be members of a group.

use alloc::{sync::Arc, vec::Vec};

use crate::{
    authorization::{Decision, Predicate, Requirements, Stage, Subject},
    discovery::PeerEntry,
    groups::{
        GroupConfig,
        context::{Cx, Timer},
    },
    ids::{GroupId, PeerId},
    support::refusals::{self, By},
    tickets::{Refusal, TicketValidator, judge_all},
    wire::CloseCode,
};

/// Checks peers against the group's predicate and ticket validators.
#[derive(derive_more::Debug)]
#[debug("Admission({} validators)", validators.len())]
pub(in crate::groups) struct Admission {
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

    /// GRP-04: checks whether a peer may become or remain a member, and schedules the next check.
    pub(in crate::groups) fn check(
        &self,
        entry: &PeerEntry,
        stage: Stage,
        cx: &mut Cx<'_>,
    ) -> Decision {
        let required = Requirements { predicate: &self.require, validators: &self.validators };
        let subject = Subject::new(entry, stage, cx.env.paths);
        let decision = required.check(subject, &mut cx.shared.resources, cx.env.now);
        cx.set_timer(Timer::Recheck(self.group, entry.id()), decision.recheck);
        decision
    }

    /// True if a peer in the catalog would be admitted as a member now (GRP-04).
    pub(in crate::groups) fn would_admit(&self, peer: &PeerId, cx: &mut Cx<'_>) -> bool {
        let entry = cx.env.catalog.get(peer);
        entry.is_some_and(|entry| self.check(entry, Stage::New, cx).outcome.is_ok())
    }

    /// Checks only the tickets of a record.
    pub(super) fn check_tickets(&self, entry: &PeerEntry, cx: &mut Cx<'_>) -> Decision {
        let predicate = Predicate::everybody();
        let required = Requirements { predicate: &predicate, validators: &self.validators };
        required.check(Subject::of_record(entry), &mut cx.shared.resources, cx.env.now)
    }

    /// Returns true if a record that fails the tickets has one of them, such as that of the zone.
    pub(super) fn has_some_tickets(&self, entry: &PeerEntry, cx: &mut Cx<'_>) -> bool {
        let predicate = Predicate::everybody();
        let accepts = |validators| {
            let required = Requirements { predicate: &predicate, validators };
            let subject = Subject::of_record(entry);
            required.check(subject, &mut cx.shared.resources, cx.env.now).outcome.is_ok()
        };
        self.validators.len() > 1 && self.validators.chunks(1).any(accepts)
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
                cx.shared.refused(self.group, peer, By::Us, code, cx.now());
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
            cx.shared.refused(self.group, peer, By::Them, why.code(), cx.now());
        }
    }
}
