//! Limits what a follower stores while its host has no room for entries (RAFT-20).

use alloc::vec::Vec;

use super::{LogIndex, Position, Run};
use crate::limits;

/// The state of a follower whose host has sent [`Input::Throttle`](super::Input::Throttle).
#[derive(Clone, Copy, Debug)]
pub(super) struct Throttle {
    /// No later entry is acknowledged, so that the leader's window stays closed.
    pub(super) ack_limit: LogIndex,
    /// The bytes that are still stored of what the leader sends within that window.
    allowance: usize,
    /// The last entry of an append that the current leader has to send again.
    pub(super) discarded: Option<Position>,
}

impl Throttle {
    pub(super) const fn new(ack_limit: LogIndex) -> Self {
        Self { ack_limit, allowance: limits::THROTTLED_BYTES, discarded: None }
    }

    /// Charges the runs after `known` to the allowance, or removes them if they exceed it.
    pub(super) fn admit(&mut self, known: LogIndex, runs: &mut Vec<Run>) {
        let new = runs.iter().filter(|run| run.end().index > known);
        match self.allowance.checked_sub(new.map(|run| run.data.len()).sum()) {
            Some(left) => self.allowance = left,
            None => {
                self.discarded = runs.last().map(Run::end);
                runs.clear();
            }
        }
    }
}
