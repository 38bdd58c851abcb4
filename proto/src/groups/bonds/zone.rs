//! Tracks whether this node is in the group's zone. Peers hide the group from a node that is not, so
//! their silence does not show that the group is new (GRP-56).

use super::Bonds;
use crate::{
    discovery::{PeerEntry, PeerEntryVersion},
    groups::{
        Report,
        context::{Cx, Timer},
    },
    limits,
    time::{Instant, earliest},
};

/// This node's access to the group's zone.
#[derive(Debug, Default)]
pub(super) struct ZoneAccess {
    stage: Stage,
    tickets: Option<TicketCheck>,
    /// The last value of [`Report::OutsideZone`].
    reported: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The group has no zone, or the peers that have it show it to this node.
    #[default]
    Inside,
    /// This node is outside, but has met no peer that could hide the group.
    Lone,
    Outside,
    /// The tickets have arrived, and the peers have until this time to show the group.
    Entering(Instant),
}

/// The result of validating this node's own tickets.
#[derive(Clone, Copy, Debug)]
struct TicketCheck {
    record: PeerEntryVersion,
    is_valid: bool,
    recheck: Option<Instant>,
}

impl Bonds {
    /// Returns true if peers may have the group without showing it to this node.
    pub(in crate::groups) const fn may_be_hidden(&self) -> bool {
        matches!(self.zone.stage, Stage::Outside | Stage::Entering(_))
    }

    /// Returns true if a change of any peer's record can change [`may_be_hidden`](Self::may_be_hidden).
    pub(in crate::groups) fn is_alone_outside_zone(&self) -> bool {
        self.zone.stage == Stage::Lone
    }

    /// Returns true if this node's record has changed since its tickets were last validated.
    pub(in crate::groups) fn has_unchecked_tickets(&self, own: &PeerEntry) -> bool {
        self.zone.tickets.is_none_or(|check| check.record != own.update_version())
    }

    /// Updates the access. `has_commands` is true if this member's replica has any.
    pub(in crate::groups) fn check_zone(&mut self, has_commands: bool, cx: &mut Cx<'_>) {
        let catalog = cx.env.catalog;
        let Some(own) = catalog.local().filter(|own| own.hides_group(&self.group)) else { return };
        let now = cx.now();
        let is_current = |check: &TicketCheck| check.recheck.is_none_or(|at| at > now);
        let check = match self.zone.tickets.filter(is_current) {
            Some(check) if !self.has_unchecked_tickets(own.entry()) => check,
            _ => {
                let decision = self.admission.check_tickets(own.entry(), cx);
                let record = own.update_version();
                TicketCheck {
                    record,
                    is_valid: decision.outcome.is_ok(),
                    recheck: decision.recheck,
                }
            }
        };
        self.zone.tickets = Some(check);
        // Validators may differ, so a bond overrules this node's own judgement.
        let is_inside = check.is_valid || self.up > 0;
        // Peers without a ticket count too, because theirs may be just as late.
        let is_alone = || catalog.peers().all(PeerEntry::is_guest);
        self.zone.stage = match self.zone.stage {
            Stage::Outside if is_inside => Stage::Entering(now + limits::STORED_GRACE),
            Stage::Entering(until) if is_inside && until > now => Stage::Entering(until),
            _ if is_inside => Stage::Inside,
            Stage::Inside | Stage::Lone if is_alone() => Stage::Lone,
            _ => Stage::Outside,
        };
        let entered = match self.zone.stage {
            Stage::Entering(until) => Some(until),
            _ => None,
        };
        cx.set_timer(Timer::Recheck(self.group, cx.me), earliest([check.recheck, entered]));
        let has_data = has_commands && !is_inside;
        if core::mem::replace(&mut self.zone.reported, has_data) != has_data {
            cx.shared.reports.push(Report::OutsideZone { group: self.group, has_data });
        }
    }
}
