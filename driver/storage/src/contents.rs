//! An in-memory model of a store: its state and log entries, without the snapshot's bytes.

use mosaik_proto::raft::{Log, LogIndex, Stored};

use super::{
    record::Record,
    state::{Misfit, State},
};

/// Accumulates the records of a log, in order.
pub(super) trait Fold {
    /// Creates the accumulator from a segment's checkpoint, without the entries of earlier
    /// segments.
    fn at(state: State) -> Self;

    fn state(&self) -> &State;

    fn apply(&mut self, record: Record) -> Result<(), Misfit>;
}

/// The state and log entries that result from the records applied so far.
#[derive(Clone, Debug)]
pub(super) struct Contents {
    pub(super) state: State,
    /// The log entries. They may start before the snapshot, or after it if segments are missing.
    log: Log,
    /// The bytes of entries to keep in memory, if not all.
    pub(super) tail: Option<u64>,
}

impl Fold for Contents {
    fn at(state: State) -> Self {
        let log = Log::behind(state.last(), 0);
        Self { state, log, tail: None }
    }

    fn state(&self) -> &State {
        &self.state
    }

    fn apply(&mut self, record: Record) -> Result<(), Misfit> {
        record.apply_to(&mut self.state)?;
        let last = self.state.last();
        match record {
            Record::Reset(..) => self.log = Log::behind(last, 0),
            Record::Base(base, _) => {
                if last == base.last {
                    self.log = Log::behind(last, 0);
                } else {
                    self.log.compact(base.last.index);
                }
            }
            Record::Truncate(from) => {
                if from <= self.log.base().index {
                    // The truncation removes all entries held here, and some in earlier segments.
                    self.log = Log::behind(last, 0);
                } else {
                    self.log.truncate(from);
                }
            }
            Record::Run(run) => {
                self.log.append(run);
                if let Some(tail) = self.tail {
                    self.log.unload(tail, last.index, self.state.base.last.index);
                }
            }
            Record::Checkpoint(_) | Record::Hard(_) | Record::Boot(_) | Record::Seen(..) => {}
        }
        Ok(())
    }
}

impl Contents {
    /// Returns the weights of the runs that [`stored`](Self::stored) returns without a payload.
    pub(super) fn unloaded_weights(&self) -> Vec<u64> {
        self.log.unloaded_weights(self.state.base.last.index)
    }

    /// Returns the initial state for the Raft core, or `None` if entries after the snapshot are
    /// missing.
    pub(super) fn stored(&self) -> Option<Stored> {
        let State { hard, base, .. } = &self.state;
        if self.log.base().index > base.last.index {
            return None;
        }
        let all = LogIndex(u64::MAX);
        let runs = self.log.slice(base.last.index.next(), all, usize::MAX);
        Some(Stored { hard: *hard, base: base.clone(), runs })
    }
}
