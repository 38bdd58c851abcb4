//! Decides whether a peer may take part in an exchange, and when to decide again (TKT-20).
//!
//! Connections, streams, calls, groups and eventual collections all follow one procedure. They call
//! [`Requirements::check`] when an exchange starts, when the peer's record changes and at
//! [`Decision::recheck`], and end the exchange when it is denied. Items and frames are not checked.

mod predicate;

use alloc::sync::Arc;
use core::time::Duration;

pub use self::predicate::Predicate;
use crate::{
    discovery::{PeerEntry, PeerInfo},
    limits,
    support::{paths::Paths, resources::Resources},
    tickets::{Refusal, TicketDeadlines, TicketValidator},
    time::{Instant, Now, earliest},
    wire::CloseCode,
};

/// What one side of an exchange requires of the other.
#[derive(Clone, Copy)]
pub(crate) struct Requirements<'a> {
    pub(crate) predicate: &'a Predicate,
    pub(crate) validators: &'a [Arc<dyn TicketValidator>],
}

impl Requirements<'_> {
    /// Checks the predicate, and then the tickets.
    pub(crate) fn check(
        self,
        subject: Subject<'_>,
        resources: &mut Resources,
        now: Now,
    ) -> Decision {
        // LINK-46: connections and calls check the record of the principal. Nothing else is open to a
        // delegate, or one key could be several members.
        if subject.entry.is_delegate() {
            return Decision { outcome: Err(Denial::Predicate), recheck: None };
        }
        // A predicate may read state that changes without an event.
        let tick =
            self.predicate.can_refuse().then(|| now.mono.next_multiple_of(limits::TICKET_LOOK));
        if tick.is_some() && !subject.satisfies(self.predicate) {
            return Decision { outcome: Err(Denial::Predicate), recheck: tick };
        }
        if self.validators.is_empty() {
            return Decision { outcome: Ok(()), recheck: tick };
        }
        match resources.with_deadlines(|it| it.validate(self.validators, subject.entry, now)) {
            Ok(verdict) => {
                let recheck = earliest([tick, TicketDeadlines::next_check(verdict, now)]);
                Decision { outcome: Ok(()), recheck }
            }
            Err(refusal) => {
                let recheck = refusal.may_pass().then(|| now.mono + limits::TICKET_LOOK);
                Decision { outcome: Err(Denial::Ticket(refusal)), recheck }
            }
        }
    }
}

/// Whether the exchange that is checked has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    New,
    Open,
}

impl Stage {
    pub(crate) const fn open_if(is_open: bool) -> Self {
        if is_open { Self::Open } else { Self::New }
    }
}

/// The peer that is checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Subject<'a> {
    pub(crate) entry: &'a PeerEntry,
    pub(crate) rtt: Option<Duration>,
    /// The round-trip time without queueing delay, if the exchange is open.
    min_rtt: Option<Duration>,
}

impl<'a> Subject<'a> {
    pub(crate) fn new(entry: &'a PeerEntry, stage: Stage, paths: &Paths) -> Self {
        let peer = entry.id();
        let min_rtt = if stage == Stage::Open { paths.min_rtt(&peer) } else { None };
        Self { entry, rtt: paths.rtt(&peer), min_rtt }
    }

    /// Creates a subject for a predicate that sees only the record.
    pub(crate) const fn of_record(entry: &'a PeerEntry) -> Self {
        Self { entry, rtt: None, min_rtt: None }
    }

    /// TKT-21: an exchange must not end because its own traffic has raised the round-trip time.
    fn satisfies(&self, predicate: &Predicate) -> bool {
        let accepts = |rtt| predicate.accepts(&PeerInfo::new(self.entry.clone(), rtt));
        accepts(self.rtt)
            || self.min_rtt.is_some() && self.min_rtt < self.rtt && accepts(self.min_rtt)
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) struct Decision {
    pub(crate) outcome: Result<(), Denial>,
    /// When the outcome may have changed, even if the peer's record has not.
    pub(crate) recheck: Option<Instant>,
}

impl Decision {
    /// Returns the outcome with a close code, which is `general` if none is more precise (TKT-04).
    pub(crate) fn with_code(self, general: CloseCode) -> Result<(), CloseCode> {
        self.outcome.map_err(|denial| match denial {
            Denial::Predicate => general,
            Denial::Ticket(refusal) => refusal.code(),
        })
    }
}

/// The requirement that a peer fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    Predicate,
    Ticket(Refusal),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{support::fixtures::local_entry, time::UnixMillis};

    fn check(predicate: &Predicate, rtt_ms: u64, min_rtt_ms: Option<u64>) -> Decision {
        let local = local_entry(1);
        let rtt = Some(Duration::from_millis(rtt_ms));
        let min_rtt = min_rtt_ms.map(Duration::from_millis);
        let subject = Subject { entry: local.signed().entry(), rtt, min_rtt };
        let now = Now { mono: Instant::from_millis(1_300), wall: UnixMillis(0) };
        Requirements { predicate, validators: &[] }.check(subject, &mut Resources::new(), now)
    }

    #[test]
    fn tkt_20_only_a_requirement_causes_periodic_checks() {
        assert_eq!(check(&Predicate::everybody(), 1, None).recheck, None);
        for accepts in [true, false] {
            let decision = check(&Predicate::new(move |_| accepts), 1, None);
            assert_eq!(decision.outcome.is_ok(), accepts);
            assert_eq!(decision.recheck, Some(Instant::from_millis(2_000)));
        }
    }

    #[test]
    fn tkt_21_queueing_delay_ends_no_open_exchange() {
        let near = Predicate::new(|peer| peer.rtt_below(Duration::from_millis(50)));
        assert_eq!(check(&near, 200, Some(10)).outcome, Ok(()));
        assert_eq!(check(&near, 200, Some(100)).outcome, Err(Denial::Predicate));
        assert_eq!(check(&near, 200, None).outcome, Err(Denial::Predicate));
    }
}
