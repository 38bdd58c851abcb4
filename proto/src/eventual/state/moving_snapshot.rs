//! A snapshot that need not keep the state from which it began (MEM-10).

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::{Parts, State};

/// The bytes of the second delta that are encoded ahead, in order to release its state.
const AHEAD_BYTES: usize = 4 * 1024 * 1024;
/// The parts that one move encodes ahead, which limits its duration.
const AHEAD_PARTS: usize = 128;

/// The encoding of a state that may be replaced by later ones meanwhile. A [`Loader`](super::Loader)
/// gets the last of them, so the parts must be stored whole or not at all.
///
/// The first delta covers the dots of the first state, and calls those dead that a later state has
/// lost before they were reached. A second delta has the other removals, and the later writes.
#[derive(Debug)]
pub struct MovingSnapshot {
    parts: Parts,
    stage: Stage,
    /// The parts that precede those of `parts`.
    ahead: VecDeque<Bytes>,
}

#[derive(Debug)]
enum Stage {
    Unmoved,
    /// The first delta is being encoded, and the second has to lead to this state.
    MovedTo(State),
    SecondDelta,
    /// All remaining parts are in `ahead`.
    Encoded,
}

impl MovingSnapshot {
    /// Begins a snapshot. Unless it is moved, it equals [`State::snapshot`].
    #[must_use]
    pub fn new(state: &State) -> Self {
        Self { parts: state.snapshot(), stage: Stage::Unmoved, ahead: VecDeque::new() }
    }

    /// Continues with a later state of the same replica, and releases the earlier one. The second
    /// delta does not move, so that the snapshot ends. It releases its state if the rest is short.
    pub fn move_to(&mut self, later: State) {
        match self.stage {
            Stage::Unmoved | Stage::MovedTo(_) => {
                self.parts.read_from(later.clone());
                self.stage = Stage::MovedTo(later);
            }
            Stage::SecondDelta => self.encode_ahead(),
            Stage::Encoded => {}
        }
    }

    fn encode_ahead(&mut self) {
        for _ in 0..AHEAD_PARTS {
            if self.ahead.iter().map(Bytes::len).sum::<usize>() >= AHEAD_BYTES {
                return;
            }
            let Some(part) = self.parts.next() else {
                self.parts = State::default().snapshot();
                self.stage = Stage::Encoded;
                return;
            };
            self.ahead.push_back(part);
        }
    }
}

impl Iterator for MovingSnapshot {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if !self.ahead.is_empty() || matches!(self.stage, Stage::Encoded) {
            return self.ahead.pop_front();
        }
        if let Some(part) = self.parts.next() {
            return Some(part);
        }
        if let Stage::MovedTo(last) = core::mem::replace(&mut self.stage, Stage::SecondDelta) {
            self.parts = last.parts_since(self.parts.seen().clone());
        }
        self.parts.next()
    }
}
