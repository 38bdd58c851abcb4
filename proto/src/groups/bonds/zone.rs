//! Tracks whether this node is in the group's zone (GRP-56).
//!
//! A member bootstraps a group when it finds no peer that has it. But peers show a group in a zone
//! only to nodes with the zone's tickets. A node whose ticket is late or has expired would find
//! nobody, and start a second cluster beside the hidden one. So it applies the group's validators to
//! its own record, to predict what its peers will show it, and waits while they may hide something.

use super::admission::Admission;
use crate::{
    discovery::{PeerEntry, PeerEntryVersion},
    groups::{
        StorageOutput,
        context::{Cx, Timer},
    },
    ids::GroupId,
    limits,
    time::{Instant, earliest},
};

/// This node's access to the group's zone.
#[derive(Debug, Default)]
pub(in crate::groups) struct ZoneAccess {
    stage: Stage,
    tickets: Option<TicketCheck>,
    /// The last value of [`StorageOutput::OutsideZone`].
    reported: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The group has no zone, or the peers that have it show it to this node.
    #[default]
    Inside,
    /// This node is outside, but has met no peer that could hide the group.
    Lone,
    /// This node is outside, and a peer may be hiding the group.
    Outside,
    /// The tickets have arrived, and the peers have until this time to show the group.
    Entering(Instant),
}

/// The result of validating this node's own tickets. It is kept, because [`ZoneAccess::check`] runs
/// before every decision of the life cycle.
#[derive(Clone, Copy, Debug)]
struct TicketCheck {
    /// The version of the record whose tickets were validated.
    record: PeerEntryVersion,
    is_valid: bool,
    /// When the result may change although the record does not, as when a ticket expires.
    recheck: Option<Instant>,
}

impl ZoneAccess {
    /// Returns true if finding no member does not show that there is none.
    pub(in crate::groups) const fn may_be_hidden(&self) -> bool {
        matches!(self.stage, Stage::Outside | Stage::Entering(_))
    }

    /// Returns true if the arrival of any peer has to cause a new [`check`](Self::check).
    pub(in crate::groups) fn is_alone_outside(&self) -> bool {
        self.stage == Stage::Lone
    }

    /// Returns true if the tickets in this version of the node's record were not validated.
    pub(in crate::groups) fn has_unchecked_tickets(&self, own: &PeerEntry) -> bool {
        self.tickets.is_none_or(|check| check.record != own.update_version())
    }

    /// Updates the stage. `has_commands` describes this member's replica, and `has_bond` is true while
    /// it is connected to another member.
    pub(super) fn check(
        &mut self,
        group: GroupId,
        has_commands: bool,
        has_bond: bool,
        admission: &Admission,
        cx: &mut Cx<'_>,
    ) {
        let catalog = cx.env.catalog;
        // A group without a zone stays `Inside`.
        let Some(own) = catalog.local().filter(|own| own.hides_group(&group)) else { return };
        let now = cx.now();
        let is_current = |check: &TicketCheck| check.recheck.is_none_or(|at| at > now);
        let check = match self.tickets.filter(is_current) {
            Some(check) if !self.has_unchecked_tickets(own.entry()) => check,
            _ => {
                let decision = admission.check_tickets(own.entry(), cx);
                let record = own.update_version();
                TicketCheck {
                    record,
                    is_valid: decision.outcome.is_ok(),
                    recheck: decision.recheck,
                }
            }
        };
        self.tickets = Some(check);
        // Validators may differ, so a bond overrules this node's own judgement.
        let is_inside = check.is_valid || has_bond;
        // Peers without a ticket count too, because theirs may be just as late.
        let is_alone = || catalog.peers().all(PeerEntry::is_guest);
        self.stage = match self.stage {
            // The peers learn of the ticket only from this node's new record, and their answer takes
            // time too. A lone node skips this wait, since it has nobody to wait for.
            Stage::Outside if is_inside => Stage::Entering(now + limits::STORED_GRACE),
            Stage::Entering(until) if is_inside && until > now => Stage::Entering(until),
            _ if is_inside => Stage::Inside,
            // `Outside` never returns to `Lone`: a peer that has gone may still have the group.
            Stage::Inside | Stage::Lone if is_alone() => Stage::Lone,
            _ => Stage::Outside,
        };
        let entered = match self.stage {
            Stage::Entering(until) => Some(until),
            _ => None,
        };
        // No event marks the expiry of a ticket or the end of the grace.
        cx.set_timer(Timer::Recheck(group, cx.me), earliest([check.recheck, entered]));
        // The opposite danger: the peers refuse this node, so they could bootstrap without the
        // commands that it has. The driver advertises a store, which makes them wait (GRP-91).
        let has_data = has_commands && !is_inside;
        if core::mem::replace(&mut self.reported, has_data) != has_data {
            cx.report(group, StorageOutput::OutsideZone { has_data });
        }
    }
}
