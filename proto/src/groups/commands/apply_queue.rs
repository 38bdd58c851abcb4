//! Flow control for committed entries that are waiting to be applied.

use alloc::collections::VecDeque;

use crate::{
    groups::{Index, events::cost},
    limits,
    raft::{LogIndex, Run, Snapshot},
    support::invariants::{Check, Invariants},
};

/// Tracks how much of the log has been dispatched to the state machine. Later committed entries
/// wait in the log itself, which GRP-142 bounds.
#[derive(Debug, Default)]
pub(in crate::groups) struct ApplyQueue {
    dispatched: LogIndex,
    /// The index of the last dispatched command.
    index: Index,
    /// The last log index and the cost of each batch that is dispatched but not yet applied.
    in_flight: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl ApplyQueue {
    /// Starts after the snapshot at the beginning of the log.
    pub(super) fn behind(snapshot: &Snapshot) -> Self {
        Self { dispatched: snapshot.last.index, index: Index(snapshot.commands), ..Self::default() }
    }

    /// Returns the log index of the last entry dispatched to the state machine.
    pub(super) const fn dispatched(&self) -> LogIndex {
        self.dispatched
    }

    /// Returns the index of the last command dispatched to the state machine.
    pub(super) const fn index(&self) -> Index {
        self.index
    }

    /// GRP-20: returns how many more bytes may be dispatched now.
    pub(super) fn room(&self) -> usize {
        limits::APPLY_BYTES.saturating_sub(self.bytes)
    }

    /// Records that the next run of entries was dispatched, or skipped if it has no commands.
    pub(super) fn dispatch(&mut self, run: &Run) {
        debug_assert_eq!(
            run.first,
            self.dispatched.next(),
            "entries must be dispatched without gaps"
        );
        self.dispatched = run.end().index;
        if run.commands() > 0 {
            self.index.0 += run.commands();
            let cost = cost(run.data.len());
            self.in_flight.push_back((self.dispatched, cost));
            self.bytes += cost;
        }
    }

    /// Records that the state machine has applied the log up to `through`.
    pub(in crate::groups) fn on_applied(&mut self, through: LogIndex) {
        while let Some((_, cost)) = self.in_flight.pop_front_if(|(last, _)| *last <= through) {
            self.bytes -= cost;
        }
    }
}

impl Invariants for ApplyQueue {
    fn check_invariants(&self, check: &Check) {
        let bytes: usize = check.each(&self.in_flight).map(|(_, cost)| cost).sum();
        assert_eq!(self.bytes, bytes, "the cost of the commands that are being applied");
        let ends = self.in_flight.iter().map(|(last, _)| *last);
        assert!(ends.chain([self.dispatched]).is_sorted(), "batches are out of order: {self:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Kind, Origin, Term};

    fn run(first: u64, count: u32, bytes: usize) -> Run {
        Run {
            term: Term(1),
            first: LogIndex(first),
            count,
            kind: Kind::Commands,
            origin: Origin::default(),
            data: alloc::vec![0; bytes].into(),
        }
    }

    #[test]
    fn grp_20_a_slow_state_machine_applies_backpressure() {
        let mut apply_queue = ApplyQueue::default();
        apply_queue.dispatch(&Run::empty(Term(1), LogIndex(1), Kind::Noop));
        assert!(apply_queue.room() == limits::APPLY_BYTES && apply_queue.index().is_zero());
        apply_queue.dispatch(&run(2, 10, limits::APPLY_BYTES));
        assert_eq!(
            (apply_queue.room(), apply_queue.index().0, apply_queue.dispatched().0),
            (0, 10, 11)
        );
        apply_queue.on_applied(LogIndex(10));
        assert_eq!(apply_queue.room(), 0, "the last of them is not applied yet");
        apply_queue.on_applied(LogIndex(11));
        assert_eq!(apply_queue.room(), limits::APPLY_BYTES);
    }
}
