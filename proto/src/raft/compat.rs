//! The released interface of the Raft core.

use bytes::Bytes;

use super::*;
use crate::support::{
    compat::*,
    invariants::{Check, Invariants},
};

/// The released interface of [`RaftCore`]. Both have the same actions.
#[derive(Debug)]
pub struct Raft(RaftCore);

impl Raft {
    /// See [`RaftCore::new`].
    #[must_use]
    pub fn new(config: Config, stored: Stored, rng: Rng, now: Instant) -> Self {
        Self(RaftCore::new(config, stored, rng, now))
    }

    /// See [`RaftCore::found`].
    #[must_use]
    pub fn found(config: Config, rng: Rng, now: Instant) -> Self {
        Self(RaftCore::found(config, rng, now))
    }

    /// See [`RaftCore::fork`].
    #[must_use]
    pub fn fork(
        config: Config,
        old: &Self,
        base: Snapshot,
        mark: Bytes,
        rng: Rng,
        now: Instant,
    ) -> Self {
        Self(RaftCore::fork(config, &old.0, base, mark, rng, now))
    }

    /// See [`RaftCore::thrifty`].
    #[must_use]
    pub const fn thrifty(mut self) -> Self {
        self.0.thrifty = true;
        self
    }

    const fn core(&self) -> &RaftCore {
        &self.0
    }

    forward_views! { RaftCore:
        [const] seat() -> Seat;
        [const] role() -> Role;
        [const] term() -> Term;
        [const] hard_state() -> HardState;
        [const] leader() -> Option<Seat>;
        [const] log() -> &Log;
        [const] commit() -> LogIndex;
        [const] durable() -> LogIndex;
        [const] is_handing_over() -> bool;
        [] membership() -> &Membership;
        [] membership_at(index: LogIndex) -> &Membership;
        [] holds() -> bool;
        [] founders_are_here() -> bool;
        [] lags() -> impl Iterator<Item = Lag> + '_;
    }
}

impl Core for Raft {
    type Env<'a> = Instant;
    type Event = Event;
    type Action = Action;

    #[inline]
    fn handle(&mut self, env: Self::Env<'_>, event: Event, out: &mut Outbox<Action>) {
        self.0.handle(env, event.into(), out);
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }
}

frozen_enum! {
    Event into Input {
        Timeout,
        Linked { seat: Seat, can_vote: bool },
        Unlinked(it: Seat),
        Met(it: Vec<Seat>),
        Message { from: Seat, message: Message },
        Receiving(it: Seat),
        Persisted(it: Ticket),
        Propose { kind: Kind, count: u32, origin: Origin, data: Bytes, asker: Option<Seat> },
        Read { id: u64 },
        Compact(it: LogIndex),
        Install { term: Term, snapshot: Snapshot },
        CanVote(it: bool),
        Transfer(it: Option<Seat>),
    }
}

impl Invariants for Raft {
    fn check_invariants(&self, check: &Check) {
        self.0.check_invariants(check);
    }
}
