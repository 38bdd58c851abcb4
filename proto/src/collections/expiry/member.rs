//! What [`Expiry`](super::Expiry) asks of the member that runs it.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{
    collections::{Blob, Session},
    groups::{Index, SessionState},
    ids::PeerId,
    limits,
    time::Instant,
};

/// The member's view of its group, for [`Expiry::poll`](super::Expiry::poll).
pub trait Member {
    /// Probes a writer. Returns for how long it has been unresponsive, and what it has announced.
    fn probe(&mut self, peer: &PeerId) -> (Duration, Option<SessionState>);

    /// Returns true if a quorum has answered this member at or after `at`. Otherwise the member asks
    /// one, and polls again when it has the answer.
    fn is_confirmed_since(&mut self, at: Instant) -> bool;

    /// Makes the member poll again as soon as it is online.
    fn poll_when_online(&mut self);

    /// Returns the outage that still protects entries for longest.
    fn outage(&self) -> Option<Outage>;

    /// Returns true if the member may become the leader.
    fn can_vote(&self) -> bool;

    /// Returns true if this key times a delay, which nobody renews.
    fn is_delay(&self, key: &Blob) -> bool;

    /// Returns true if the member runs without handles, which ends its own sessions (GRP-147).
    fn is_unused(&self) -> bool;

    /// Passes the removal of these keys to the group as a
    /// [`MachineInput::EndSession`](crate::groups::MachineInput::EndSession).
    fn end_session(&mut self, session: Session, keys: Vec<(Blob, Index)>);
}

/// A period that has ended, during which a member had no quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    noticed: Instant,
    ended: Instant,
}

impl Outage {
    /// Creates an outage from the times at which the member went offline and online.
    #[must_use]
    pub const fn new(noticed: Instant, ended: Instant) -> Self {
        Self { noticed, ended }
    }

    /// Returns the one of two outages that protects entries for longer.
    #[must_use]
    pub fn or_longer(self, other: Self) -> Self {
        if other.ended + other.length() > self.ended + self.length() { other } else { self }
    }

    /// COL-20: returns the earliest time at which an entry may be removed.
    pub(super) fn postpone(self, deadline: Instant, ttl: Duration) -> Instant {
        if deadline + limits::MEMBER_AWAY < self.noticed {
            return deadline;
        }
        deadline.max(self.ended + ttl.min(self.length()))
    }

    /// A member notices an outage late, so this adds to what it has measured.
    fn length(self) -> Duration {
        let measured = self.ended.since(self.noticed);
        measured + measured.min(limits::MEMBER_AWAY)
    }
}
