//! Tests of validating several tickets with several validators, and of when they are revalidated.

use alloc::{format, sync::Arc, vec::Vec};
use core::time::Duration;

use super::*;
use crate::{
    discovery::PeerEntry,
    support::fixtures::local_entry,
    time::{Instant, Now, UnixMillis},
};

/// A test validator whose tickets are their expiry time as text. The fields are its class and
/// whether it is revocable.
struct Until(&'static str, bool);

impl TicketValidator for Until {
    fn class(&self) -> TicketClass {
        self.0.into()
    }

    fn signature(&self) -> UniqueId {
        self.0.into()
    }

    fn validate(&self, ticket: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        let text = core::str::from_utf8(ticket).map_err(|_| InvalidTicket)?;
        text.parse().map(|at| Expiration::at(UnixMillis(at))).map_err(|_| InvalidTicket)
    }

    fn revocable(&self) -> bool {
        self.1
    }
}

fn peer(tickets: &[(&str, u64)]) -> PeerEntry {
    let mut entry = local_entry(1);
    let edited = entry.edit(UnixMillis(1), |draft| {
        for (class, end) in tickets {
            draft.add_ticket(Ticket::new((*class).into(), format!("{end}").into()));
        }
    });
    assert_eq!(edited, Ok(!tickets.is_empty()));
    entry.signed().entry().clone()
}

fn at(mono: u64, wall: u64) -> Now {
    Now { mono: Instant::from_millis(mono), wall: UnixMillis(wall) }
}

/// TKT-01: the latest expiry counts within a class, and the earliest across classes.
#[test]
fn expiry_is_the_latest_per_class_and_the_earliest_across_classes() {
    let all: Vec<Arc<dyn TicketValidator>> =
        [Until("a", false), Until("b", false)].map(|it| Arc::new(it) as _).into();
    let judge = |tickets, now| judge_all(&all, &peer(tickets), UnixMillis(now));
    let ends = |end| Ok(Verdict { until: Expiration::at(UnixMillis(end)), revocable: false });
    assert_eq!(judge(&[("a", 10), ("a", 30), ("b", 20)], 5), ends(20));
    assert_eq!(judge(&[("a", 10), ("b", 20)], 5), ends(10));
    assert_eq!(judge(&[("a", 10), ("a", 30), ("b", 20)], 20), Err(Refusal::Expired));
    assert_eq!(judge(&[("a", 30)], 5), Err(Refusal::Missing));
    assert_eq!(judge(&[], 5), Err(Refusal::Missing));
}

/// TKT-02: a wall clock jump of an hour in either direction does not extend a ticket.
#[test]
fn a_ticket_ends_by_both_clocks() {
    const HOUR: u64 = 3_600_000;
    let all: [Arc<dyn TicketValidator>; 1] = [Arc::new(Until("a", false))];
    let (start, life) = (10 * HOUR, 60_000);
    let peer = peer(&[("a", start + life)]);
    let mut ticket_deadlines = TicketDeadlines::new();
    assert!(ticket_deadlines.validate(&all, &peer, at(0, start)).is_ok());
    // The wall clock goes back, and the ticket still expires by the monotonic clock.
    assert!(ticket_deadlines.validate(&all, &peer, at(life - 1, start - HOUR)).is_ok());
    assert_eq!(
        ticket_deadlines.validate(&all, &peer, at(life, start - HOUR)),
        Err(Refusal::Expired)
    );
    // The wall clock jumps ahead, and the ticket expires at once.
    let mut ticket_deadlines = TicketDeadlines::new();
    assert!(ticket_deadlines.validate(&all, &peer, at(0, start)).is_ok());
    assert_eq!(ticket_deadlines.validate(&all, &peer, at(1, start + HOUR)), Err(Refusal::Expired));
}

/// TKT-05: expiring and revocable tickets are revalidated at least once a second.
#[test]
fn revocable_tickets_are_checked_every_second() {
    let now = at(500, 1_000);
    let next = |end: Option<u64>, revocable| {
        let until = end.map_or(Expiration::Never, |end| Expiration::at(UnixMillis(end)));
        TicketDeadlines::next_check(Verdict { until, revocable }, now).map(|at| at.since(now.mono))
    };
    assert_eq!(next(None, false), None);
    assert_eq!(next(None, true), Some(Duration::from_secs(1)));
    assert_eq!(next(Some(1_300), false), Some(Duration::from_millis(300)));
    assert_eq!(next(Some(100_000), false), Some(Duration::from_secs(1)), "clocks jump");
}

/// TKT-02: a clock that is wrong for a while and then corrected changes no deadline.
#[test]
fn a_corrected_clock_error_does_not_shorten_a_ticket() {
    let all: [Arc<dyn TicketValidator>; 1] = [Arc::new(Until("a", false))];
    let peer = peer(&[("a", 60_000)]);
    for wrong in [0, 59_000, 60_000, 1_000_000] {
        let mut deadlines = TicketDeadlines::new();
        assert!(deadlines.validate(&all, &peer, at(0, 10_000)).is_ok());
        let meanwhile = deadlines.validate(&all, &peer, at(1_000, wrong));
        assert!(meanwhile.err().is_none_or(Refusal::may_pass), "the peer is checked again");
        assert!(deadlines.validate(&all, &peer, at(49_999, 59_999)).is_ok(), "{wrong}");
        assert_eq!(deadlines.validate(&all, &peer, at(50_000, 0)), Err(Refusal::Expired));
    }
}

/// TKT-02: each of a peer's tickets has a deadline, not only the one that expires last.
#[test]
fn withdrawing_a_renewal_does_not_revive_the_older_ticket() {
    let all: [Arc<dyn TicketValidator>; 1] = [Arc::new(Until("a", false))];
    let mut deadlines = TicketDeadlines::new();
    assert!(deadlines.validate(&all, &peer(&[("a", 100), ("a", 200)]), at(0, 0)).is_ok());
    assert_eq!(deadlines.validate(&all, &peer(&[("a", 100)]), at(200, 0)), Err(Refusal::Expired));
}

/// TKT-02: the deadlines of expired tickets make room for new ones.
#[test]
fn a_ticket_gets_a_deadline_after_many_renewals() {
    struct Renewed;
    impl TicketValidator for Renewed {
        fn class(&self) -> TicketClass {
            "a".into()
        }
        fn signature(&self) -> UniqueId {
            "a".into()
        }
        fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
            Err(InvalidTicket)
        }
        fn judge(&self, _: &[u8], _: &PeerEntry, now: UnixMillis) -> Result<Expiration, Refusal> {
            Ok(Expiration::at(UnixMillis(now.0 + 1)))
        }
    }
    let (all, peer) = ([Arc::new(Renewed) as _], peer(&[("a", 0)]));
    let (mut deadlines, last) = (TicketDeadlines::new(), crate::limits::LEASES as u64 + 2);
    for now in 0..=last {
        assert!(deadlines.validate(&all, &peer, at(now, now)).is_ok());
    }
    assert_eq!(deadlines.validate(&all, &peer, at(last + 1, last)), Err(Refusal::Expired));
}
