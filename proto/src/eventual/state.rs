//! The state of one replica, and how deltas are merged into it.

mod catch_up;
mod invariants;
mod loader;
pub(crate) mod moving_snapshot;
pub(crate) mod recycle;
mod size;
mod write;

use alloc::{sync::Arc, vec::Vec};
use core::{
    fmt,
    ops::Bound::{Excluded, Included},
};

pub use self::{
    catch_up::Parts,
    loader::Loader,
    write::{Write, WriteError, Written},
};
pub(super) use self::{size::Size, write::Author};
use super::{
    content::{Content, Entry},
    delta::{Delta, DeltaError, Fact, Part},
    effects::Recorder,
    vector::{Dot, Vector},
};
use crate::collections::{
    Blob,
    btree::{Tree, spare::SpareLeaves},
};

/// A delta-state CRDT: an observed-remove map with a version vector. Clones take constant time.
///
/// It keeps no tombstones. A dot that is in the vector and has no entry has been removed (EVT-02).
///
/// ```
/// # mod mosaik { pub use mosaik_proto as proto; }
/// use mosaik::proto::{
///     eventual::{ReplicaId, State, Write},
///     time::UnixMillis,
/// };
///
/// // Draw a new random id each time a state is created or loaded.
/// let (a, b) = (ReplicaId::from_bytes([1; 16]), ReplicaId::from_bytes([2; 16]));
/// let (mut left, mut right) = (State::default(), State::default());
/// let (_, delta) = left.write(a, UnixMillis(1), Write::Insert("tea".into(), "green".into()))?;
/// right.write(b, UnixMillis(2), Write::Insert("tea".into(), "black".into()))?;
///
/// // Send the delta of each write, or ask for everything that is missing.
/// right.merge(&delta)?;
/// left.merge(&right.delta_since(left.content().seen()))?;
///
/// assert_eq!(left.content(), right.content());
/// assert_eq!(left.content().get(&"tea".into()), Some(&"black".into()));
/// assert_eq!(left.content().conflicts(&"tea".into()).len(), 2);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, Default)]
pub struct State {
    content: Content,
    /// The key of each live dot.
    live: Tree<Dot, Blob>,
    spare: SpareLeaves<Dot, Blob>,
    /// The unfinished catch-up that a [`Loader`] found, for the replica that is opened with this state.
    pub(super) unfinished: Option<Arc<Unfinished>>,
}

/// The checkpoints of a catch-up, as they were loaded.
#[derive(Clone, Debug)]
pub(super) struct Unfinished {
    pub(super) state: State,
    pub(super) needed: Vector,
}

impl State {
    /// Returns the entries and the version vector.
    #[must_use]
    pub const fn content(&self) -> &Content {
        &self.content
    }

    /// Merges a delta. Merging it again has no effect.
    ///
    /// States converge once they have merged the same deltas. They are also causally consistent if
    /// each delta follows those that its writer had merged; the result of
    /// [`delta_since`](Self::delta_since) needs no others.
    ///
    /// # Errors
    /// Fails, with the state unchanged, if the delta is invalid or an earlier one is missing.
    pub fn merge(&mut self, delta: &Delta) -> Result<(), DeltaError> {
        let mut bytes = &delta.0[..];
        let first = Part::split(&mut bytes)?;
        if first.last && bytes.is_empty() {
            return self.merge_part(first, &mut Recorder::default());
        }
        let (mut state, mut bytes, mut last) = (self.clone(), &delta.0[..], true);
        while !bytes.is_empty() {
            let part = Part::split(&mut bytes)?;
            state.merge_part(part, &mut Recorder::default())?;
            last = part.last;
        }
        *self = last.then_some(state).ok_or(DeltaError::Truncated)?;
        Ok(())
    }

    /// Returns the number of entries whose writes `vector` lacks.
    pub(super) fn entries_above(&self, vector: &Vector) -> usize {
        let count = |top: Dot| {
            let known = top.replica.dot(vector.get(top.replica));
            self.live.range(Excluded(&known), Included(&top)).len()
        };
        self.content.seen.above(vector).map(count).sum()
    }

    /// Merges a part whole or not at all.
    pub(super) fn merge_part(
        &mut self,
        part: Part<'_>,
        recorder: &mut Recorder<'_>,
    ) -> Result<(), DeltaError> {
        self.check(part, |_| ())?;
        self.apply(part, recorder);
        Ok(())
    }

    /// EVT-08: checks that a part is well formed and leaves no gap in the vector. Calls `row` with
    /// the last dot of each replica, and returns the number of entries and rows, and the size of the
    /// new entries.
    pub(super) fn check(
        &self,
        part: Part<'_>,
        mut row: impl FnMut(Dot),
    ) -> Result<(u64, Size), DeltaError> {
        if part.checkpoint.is_some() {
            return Err(DeltaError::Malformed);
        }
        let (mut previous, mut seen, mut count) = (None::<Dot>, 0, 0);
        let mut new = Size::default();
        part.facts(|fact| {
            let (first, last) = fact.span();
            if previous.is_none_or(|dot| dot.replica != first.replica) {
                previous.into_iter().for_each(&mut row);
                (seen, count) = (self.content.seen.get(first.replica), count + 1);
            }
            if first.counter > seen + 1 {
                return Err(DeltaError::Gap(first.replica.dot(seen + 1)));
            }
            if let Fact::Live { key, value, .. } = fact {
                count += 1;
                if first.counter > seen {
                    new.bytes += (key.len() + value.len()) as u64;
                    new.entries += 1;
                }
            }
            (previous, seen) = (Some(last), seen.max(last.counter));
            Ok(())
        })?;
        previous.into_iter().for_each(row);
        Ok((count, new))
    }

    /// Merges a part that has passed [`check`](Self::check).
    pub(super) fn apply(&mut self, part: Part<'_>, recorder: &mut Recorder<'_>) {
        // A dead entry that is still in the content, so that an overwrite can take its place.
        let mut doomed: Option<(Dot, Blob)> = None;
        let decoded = part.facts(|fact| {
            let (first, last) = fact.span();
            let seen = self.content.seen.get(first.replica);
            match fact {
                Fact::Live { dot, wall, key, value } => {
                    let key = Blob::from(key);
                    if dot.counter > seen {
                        let dead = doomed.take_if(|(_, of)| *of == key).map(|(dead, _)| dead);
                        let entry = Entry { dot, wall, value: value.into() };
                        recorder.touch(&key, self.content.add(&key, entry, dead));
                        self.live_mut(dot).insert(dot, key);
                        recorder.fact(fact);
                    }
                }
                Fact::Dead { .. } => self.bury((first, last), seen, &mut doomed, recorder),
            }
            if last.counter > seen {
                self.content.seen.raise(last);
                recorder.raised(last);
            }
            Ok(())
        });
        self.discard(doomed, recorder);
        debug_assert!(decoded.is_ok(), "the part was checked");
    }

    /// Removes the entries from `first` to `last`, of whose replica `seen` writes are known. Leaves
    /// the latest in `doomed`.
    fn bury(
        &mut self,
        (first, last): (Dot, Dot),
        seen: u64,
        doomed: &mut Option<(Dot, Blob)>,
        recorder: &mut Recorder<'_>,
    ) {
        let mut several = Vec::new();
        if first < last && first.counter <= seen {
            several.extend(self.live.range(Included(&first), Included(&last)).map(|(dot, _)| *dot));
        }
        for dot in several.into_iter().chain((first == last).then_some(first)) {
            if let Some(key) = self.live_mut(dot).remove(&dot) {
                self.discard(doomed.replace((dot, key)), recorder);
                recorder.fact(Fact::dead(dot));
            }
        }
        // EVT-12: dots that arrive dead are an effect too, because another replica may hold them.
        if last.counter > seen {
            recorder.fact(Fact::Dead { first: first.replica.dot(seen + 1), last: last.counter });
        }
    }

    fn discard(&mut self, entry: Option<(Dot, Blob)>, recorder: &mut Recorder<'_>) {
        if let Some((dot, key)) = entry {
            recorder.touch(&key, self.content.discard(&key, dot));
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("State").field(&self.content).finish()
    }
}
