//! Catch-ups and snapshots: one delta with all that another replica lacks.

use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Included};

use bytes::Bytes;

use super::State;
use crate::{
    eventual::{
        delta::{Delta, Encoder, Fact},
        vector::Vector,
    },
    limits,
};

impl State {
    /// Returns a delta with all that a state with the vector `theirs` lacks.
    #[must_use]
    pub fn delta_since(&self, theirs: &Vector) -> Delta {
        Delta(self.parts_since(theirs.clone()).collect::<Vec<_>>().concat().into())
    }

    /// Encodes the whole state, for a [`Loader`](super::Loader). Equal states have equal snapshots.
    #[must_use]
    pub fn snapshot(&self) -> Parts {
        self.parts_since(Vector::default())
    }

    pub(in crate::eventual) fn parts_since(&self, theirs: Vector) -> Parts {
        Parts { state: self.clone(), theirs, pass: Pass::All, row: Some(0), counter: 0 }
    }

    /// Like [`parts_since`](Self::parts_since), but says nothing about the dots in `known`.
    pub(in crate::eventual) fn additions_since(&self, known: Vector) -> Parts {
        Parts { pass: Pass::Additions, ..self.parts_since(known) }
    }

    /// Like [`parts_since`](Self::parts_since), but begins with all removals of the dots in `known`,
    /// so that the peer never has both in the tree that it stages (MEM-12).
    pub(in crate::eventual) fn removals_and_additions_since(&self, known: Vector) -> Parts {
        Parts { pass: Pass::Removals, ..self.parts_since(known) }
    }
}

/// The encoding of a state in pieces of about [`limits::EVENTUAL_PART`] bytes. Later writes to the
/// state do not affect it.
#[derive(Clone, Debug)]
pub struct Parts {
    state: State,
    theirs: Vector,
    pass: Pass,
    /// The current row of the vector, or `None` after the last part.
    row: Option<usize>,
    /// The last dot of that row that has been examined.
    counter: u64,
}

/// The dots of each row that are being encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    All,
    /// Those that the peer has seen. The additions follow.
    Removals,
    /// Those that it has not seen.
    Additions,
}

impl Parts {
    pub(in crate::eventual) const fn seen(&self) -> &Vector {
        self.state.content.seen()
    }

    pub(in crate::eventual) const fn state(&self) -> &State {
        &self.state
    }

    /// Takes the remaining entries from a later state, but still ends at the dots of the first.
    pub(super) fn read_from(&mut self, mut later: State) {
        later.content.seen = self.seen().clone();
        self.state = later;
    }

    /// Encodes rows until the part is full. Returns true if none is left.
    fn fill(&mut self, row: &mut usize, encoder: &mut Encoder) -> bool {
        let State { content, live, .. } = &self.state;
        let mut examined = 0;
        let mut is_full = |encoder: &Encoder| {
            examined += 1;
            examined > limits::EVENTUAL_PART_ENTRIES || encoder.len() >= limits::EVENTUAL_PART
        };
        while let Some(mut top) = content.seen.row(*row) {
            let (replica, known) = (top.replica, self.theirs.get(top.replica));
            match self.pass {
                Pass::All => {}
                Pass::Removals => top.counter = known.min(top.counter),
                Pass::Additions => self.counter = self.counter.max(known.min(top.counter)),
            }
            // EVT-13: all gaps are dead, also those below `known`: the peer may still hold them.
            let gap = |after: u64, last: u64, encoder: &mut Encoder| {
                if last > after {
                    encoder.push(Fact::Dead { first: replica.dot(after + 1), last });
                }
            };
            for (&dot, key) in live.range(Excluded(&replica.dot(self.counter)), Included(&top)) {
                if is_full(encoder) {
                    return false;
                }
                gap(self.counter, dot.counter - 1, encoder);
                self.counter = dot.counter;
                if dot.counter > known
                    && let Some(entry) = content.conflicts(key).iter().find(|it| it.dot == dot)
                {
                    encoder.push(Fact::Live { dot, wall: entry.wall, key, value: &entry.value });
                }
            }
            if is_full(encoder) {
                return false;
            }
            gap(self.counter, top.counter, encoder);
            (*row, self.counter) = (*row + 1, 0);
        }
        true
    }
}

impl Iterator for Parts {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let (mut row, mut encoder) = (self.row?, Encoder::default());
        let mut last = self.fill(&mut row, &mut encoder);
        if last && self.pass == Pass::Removals {
            self.pass = Pass::Additions;
            row = 0;
            last = self.fill(&mut row, &mut encoder);
        }
        self.row = (!last).then_some(row);
        encoder.end_part(last);
        Some(encoder.into_bytes())
    }
}
