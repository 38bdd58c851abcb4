//! The deadlines that callers have given to local commands (GRP-159, GRP-160).
//!
//! A frame can wait in a buffer for seconds, so a remaining time would tell the leader nothing, and
//! wall clocks differ. A member therefore states a deadline on the leader's own monotonic clock.

use alloc::{collections::VecDeque, vec::Vec};
use core::ops::Range;

use crate::{
    groups::bonds::frames::LeaderTime,
    raft::Term,
    time::{Instant, earliest},
};

/// The leader's clock may be slower than this member's by one part in this many.
const DRIFT: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// The deadlines of the commands that the driver passes next.
    announced: Vec<(u64, Instant)>,
    /// Those of queued commands, by the driver's numbers. Bounded by `COMMANDS_IN_FLIGHT`.
    queued: VecDeque<(u64, Instant)>,
    /// A lower bound of the deadlines in `queued`.
    next: Option<Instant>,
    /// The last time that the leader has reported, and when it arrived.
    clock: Option<(LeaderTime, Instant)>,
}

impl Deadlines {
    pub(super) fn announce(&mut self, deadlines: Vec<(u64, Instant)>) {
        self.announced = deadlines;
    }

    pub(super) const fn has_announced(&self) -> bool {
        !self.announced.is_empty()
    }

    /// Starts the announced deadlines, and forgets those of the commands before `oldest`.
    pub(super) fn start(&mut self, oldest: u64) {
        while self.queued.pop_front_if(|(command, _)| *command < oldest).is_some() {}
        self.next = self.next.filter(|_| !self.queued.is_empty());
        for (command, deadline) in self.announced.drain(..) {
            self.next = earliest([self.next, Some(deadline)]);
            self.queued.push_back((command, deadline));
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.next
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.next.is_some_and(|at| at <= now)
    }

    /// Removes and returns the commands whose deadlines have passed.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<u64> {
        let due =
            self.queued.iter().filter(|(_, at)| *at <= now).map(|(command, _)| *command).collect();
        self.queued.retain(|(_, at)| now < *at);
        self.next = self.queued.iter().map(|(_, at)| *at).min();
        due
    }

    pub(super) const fn on_clock(&mut self, time: LeaderTime, now: Instant) {
        self.clock = Some((time, now));
    }

    /// Forgets the leader's time. The terms of different lineages can be equal.
    pub(super) const fn on_leader(&mut self) {
        self.clock = None;
    }

    /// Returns a time of the leader that is no later than any deadline of these commands.
    pub(super) fn for_leader(&self, commands: Range<u64>) -> Option<LeaderTime> {
        let from = self.queued.partition_point(|(command, _)| *command < commands.start);
        let within = self.queued.range(from..).take_while(|(command, _)| *command < commands.end);
        let deadline = within.map(|(_, at)| *at).min()?;
        // The leader refuses this, and reports its time.
        let Some((time, arrived)) = self.clock else {
            return Some(LeaderTime { term: Term(0), nanos: 0 });
        };
        // The report was made before it arrived, so its delay only makes the deadline earlier.
        let ahead = deadline.as_nanos().saturating_sub(arrived.as_nanos());
        Some(LeaderTime { nanos: time.nanos.saturating_add(ahead - ahead / DRIFT), ..time })
    }
}
