//! How long a member without commands waits for a store that may be its group's (GRP-91).
//!
//! Time never ends the wait for data that is known to exist. Any other claim could block every group,
//! or come from anybody, so it is believed only for a while.

use core::time::Duration;

use crate::{limits, time::Instant};

/// The longest time that one reading adds to a [`Stopwatch`]. A waiting member reads it once per
/// [`limits::MEETING`], so a longer interval means that nobody was waiting.
const TICK_MAX: Duration = limits::MEETING.saturating_mul(2);

/// What is known about one holder's store, from the weakest claim to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) enum Claim {
    /// The store is of a deleted lineage.
    Deleted,
    /// The holder no longer lists the store. It has until then to show the group in a zone.
    Withdrawn(Instant),
    /// The holder may not join the group. Or it has departed, and had not named the store.
    Unchecked,
    /// The holder shows the group in its zone, and lacks only its ticket.
    LateTicket {
        /// True if there are more connected writers than such holders.
        is_outnumbered: bool,
    },
    /// An admitted peer has a store that it does not name.
    Coarse,
    /// An admitted peer has named the store.
    Exact,
}

/// What a member does about a [`Claim`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) enum Verdict {
    /// There is no such store.
    Void,
    /// The store may exist, but has been awaited for long enough.
    Expired,
    Awaited,
}

/// The time that one member has spent on the claims that anybody can make or renew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) struct StoreWait {
    unchecked: Stopwatch,
    late_tickets: Stopwatch,
}

impl StoreWait {
    /// Judges a claim. `of_node` is the time that all groups of the node have spent on it, so that a
    /// store without a name delays a node once, and not each group that it ever creates.
    pub(in crate::groups) fn judge(
        &mut self,
        claim: Claim,
        of_node: &mut Stopwatch,
        timeout: Duration,
        now: Instant,
    ) -> Verdict {
        let is_awaited = match claim {
            Claim::Withdrawn(until) if now < until => true,
            Claim::Deleted | Claim::Withdrawn(_) => return Verdict::Void,
            Claim::Unchecked => of_node.read(now) < timeout && self.unchecked.read(now) < timeout,
            Claim::LateTicket { is_outnumbered } => {
                let timeouts = if is_outnumbered { 1 } else { limits::TICKET_WAITS };
                self.late_tickets.read(now) < timeout.saturating_mul(timeouts)
            }
            Claim::Coarse => of_node.read(now) < timeout,
            Claim::Exact => true,
        };
        if is_awaited { Verdict::Awaited } else { Verdict::Expired }
    }
}

/// Measures the time during which it is read regularly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) struct Stopwatch {
    elapsed: Duration,
    last_reading: Option<Instant>,
}

impl Stopwatch {
    fn read(&mut self, now: Instant) -> Duration {
        if let Some(last) = self.last_reading.replace(now) {
            self.elapsed += now.since(last).min(TICK_MAX);
        }
        self.elapsed
    }
}
