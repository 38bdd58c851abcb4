//! The released interface of the Raft core.

use alloc::{boxed::Box, vec::Vec};

use bytes::Bytes;

use super::{
    Config, Fault, HardState, Input, Kind, Lag, Log, LogIndex, Membership, Message, Origin, Output,
    Position, RaftCore, Refused, Role, Run, Seat, Snapshot, Stored, Term, Ticket, Write,
};
use crate::{
    compat::{Adapter, forward_views, frozen_enum},
    core::{Core, Outbox},
    rng::Rng,
    time::Instant,
};

/// A [`RaftCore`] without fast failover, pacing and a log on disk.
#[derive(Debug)]
pub struct Raft {
    adapter: Adapter<RaftCore>,
}

impl Raft {
    /// See [`RaftCore::new`].
    #[must_use]
    pub fn new(config: Config, stored: Stored, rng: Rng, now: Instant) -> Self {
        Self { adapter: Adapter::new(RaftCore::new(config, stored, rng, now)) }
    }

    /// See [`RaftCore::found`].
    #[must_use]
    pub fn found(config: Config, rng: Rng, now: Instant) -> Self {
        Self { adapter: Adapter::new(RaftCore::found(config, rng, now)) }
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
        let old = &old.adapter.core;
        Self { adapter: Adapter::new(RaftCore::fork(config, old, base, mark, rng, now)) }
    }

    /// See [`RaftCore::thrifty`].
    #[must_use]
    pub const fn thrifty(mut self) -> Self {
        self.adapter.core.thrifty = true;
        self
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
        self.adapter.handle(env, event.into(), out, drop);
    }

    fn deadline(&self) -> Option<Instant> {
        self.adapter.core.deadline()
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

frozen_enum! {
    #[derive(PartialEq, Eq)]
    Action from Output {
        Send { to: Seat, message: Message },
        Persist { ticket: Ticket, write: Box<Write> },
        Accepted { first: Position, count: u32 },
        Refused(it: Refused),
        Apply(it: Run),
        ReadReady { id: u64, index: LogIndex },
        Truncated(it: LogIndex),
        Fetch { from: Seat, base: Position },
        Role { role: Role, term: Term, leader: Option<Seat> },
        Faulty { seat: Seat, fault: Fault },
    }
}
