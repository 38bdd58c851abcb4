//! Predicts whether a neighbour's writes fit in memory (MEM-15).

use super::{
    frames::Backlog,
    state::{Size, State},
    vector::Vector,
};
use crate::limits;

/// The memory that a neighbour's writes would take here. It errs low, since the merge has the last word.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    /// What a catch-up takes until it is complete, and afterwards.
    pub(super) peak: u64,
    growth: u64,
    pub(super) backlog: Backlog,
    /// The hash of the local vector, if the neighbour had all its writes.
    covered: Option<u64>,
}

impl Estimate {
    /// Applies the backlog of a neighbour that `has` these writes to the local state.
    pub(super) fn new(backlog: Backlog, has: &Vector, state: &State) -> Self {
        let seen = state.content().seen();
        let covered = has.covers(seen).then(|| seen.fingerprint());
        // If each lacks writes of the other, they may together have removed all common entries.
        let result = if covered.is_some() {
            backlog.content
        } else {
            backlog.missing.plus(state.size_above(has))
        };
        let own = state.size();
        // Short keys and values take no memory outside the tree.
        let least = |size: Size| Size { entries: size.entries - size.entries / 4, ..size }.memory();
        let entries = result.entries.saturating_sub(own.entries);
        let growth = result.memory().saturating_sub(own.memory());
        Self {
            peak: least(Size { entries, ..backlog.missing }),
            growth: growth.min(least(result).saturating_sub(least(own))),
            backlog,
            covered,
        }
    }

    /// MEM-35: returns true if the neighbour has all writes of `state`, and programs have removed at
    /// least half of its keys. Overwrites never lower the number of keys.
    pub(super) fn has_removed_most_of(self, state: &State) -> bool {
        let content = state.content();
        self.covered == Some(content.seen().fingerprint())
            && !content.is_empty()
            && self.backlog.content.entries <= content.len() as u64 / 2
    }

    /// Returns false if a transfer is not worth trying. The room is known only to an eighth (MEM-04).
    pub(super) fn may_fit(self, method: Method, room: u64) -> bool {
        let room = room.saturating_add(room / 8);
        self.growth <= room
            && match method {
                Method::CatchUp => self.peak <= room.max(limits::EVENTUAL_RECEIVE_LEAST),
                Method::Replay => self.backlog.is_in_tail,
            }
    }
}

/// How missing writes are transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// One delta, which leaves out what was removed, but has to fit beside what it replaces.
    CatchUp,
    /// The neighbour's tail, in which each delta frees what it replaces.
    Replay,
}
