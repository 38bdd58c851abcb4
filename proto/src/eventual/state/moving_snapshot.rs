//! A snapshot that need not keep the state from which it began (MEM-10).

use bytes::Bytes;

use super::{Parts, State};

/// The encoding of a state that may be replaced by later ones meanwhile. A [`Loader`](super::Loader)
/// gets the last of them, so the parts must be stored whole or not at all.
///
/// The first delta covers the dots of the first state, and calls those dead that a later state has
/// lost before they were reached. A second delta has the other removals, and the later writes.
#[doc(hidden)]
#[derive(Debug)]
pub struct MovingSnapshot {
    parts: Parts,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Unmoved,
    /// The first delta is being encoded, and the second has to lead to this state.
    MovedTo(State),
    SecondDelta,
}

impl MovingSnapshot {
    /// Begins a snapshot. Unless it is moved, it equals [`State::snapshot`].
    #[must_use]
    pub fn new(state: &State) -> Self {
        Self { parts: state.snapshot(), stage: Stage::Unmoved }
    }

    /// Continues with a later state of the same replica, and releases the earlier one. Does nothing
    /// once the second delta has begun, so that the snapshot ends.
    pub fn move_to(&mut self, later: State) {
        if !matches!(self.stage, Stage::SecondDelta) {
            self.parts.read_from(later.clone());
            self.stage = Stage::MovedTo(later);
        }
    }
}

impl Iterator for MovingSnapshot {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(part) = self.parts.next() {
            return Some(part);
        }
        if let Stage::MovedTo(last) = core::mem::replace(&mut self.stage, Stage::SecondDelta) {
            self.parts = last.parts_since(self.parts.seen().clone());
        }
        self.parts.next()
    }
}
