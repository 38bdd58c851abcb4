//! What writes and merges changed: a delta for other replicas, and changes for watchers.

use alloc::vec::Vec;

use super::{
    content::{Content, Shown, Slot, number},
    delta::{Encoder, Fact},
    vector::{Dot, ReplicaId},
};
use crate::{collections::Blob, limits, support::sorted::SortedMap};

/// The effects of some writes or merges on a state, as deltas (EVT-12).
#[derive(Debug, Default)]
pub(super) struct Effects {
    pub(super) encoder: Encoder,
    /// The rows of the version vector that were raised.
    pub(super) raised: SortedMap<ReplicaId, u64>,
}

/// Where a write or a merge records what it does. Either half is skipped if it is absent.
#[derive(Debug, Default)]
pub(super) struct Recorder<'a> {
    pub(super) effects: Option<&'a mut Effects>,
    pub(super) touched: Option<&'a mut Touched>,
}

impl Recorder<'_> {
    pub(super) fn fact(&mut self, fact: Fact<'_>) {
        if let Some(effects) = &mut self.effects {
            effects.encoder.push(fact);
        }
    }

    pub(super) fn raised(&mut self, dot: Dot) {
        if let Some(effects) = &mut self.effects {
            effects.raised.insert(dot.replica, dot.counter);
        }
    }

    /// Notes that `key`, which showed `before`, may have changed.
    pub(super) fn touch(&mut self, key: &Blob, before: Option<Shown>) {
        if let Some(touched) = &mut self.touched
            && !touched.overflows()
        {
            touched.0.push((key.clone(), before));
        }
    }
}

/// The keys that one delta may have changed, with the values that they showed before.
#[derive(Debug, Default)]
pub(super) struct Touched(Vec<(Blob, Option<Shown>)>);

impl Touched {
    /// An overwrite touches its key twice.
    pub(super) const fn overflows(&self) -> bool {
        self.0.len() > 2 * limits::JOURNAL_CHANGES
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    /// Releases the previous values of the keys from `start` on, until [`rebase`](Self::rebase).
    pub(super) fn release_values(&mut self, start: usize) {
        for (_, before) in &mut self.0[start..] {
            *before = None;
        }
    }

    /// Takes the previous values from `content`, which watchers saw last.
    pub(super) fn rebase(&mut self, content: &Content) {
        for (key, before) in &mut self.0 {
            *before = content.locate(key).1.map(Slot::summary);
        }
    }
}

/// The changes of one step, for watchers.
#[derive(Debug, Default)]
pub(super) struct Feed {
    pub(super) touched: Touched,
    pub(super) changes: Vec<Change>,
    /// True if a delta changed too many keys to list them.
    pub(super) reset: bool,
}

impl Feed {
    /// Turns the keys that a complete delta touched into changes.
    pub(super) fn end_delta(&mut self, content: &Content) {
        self.reset |= self.touched.overflows();
        let keys = &mut self.touched.0;
        if self.reset {
            return *keys = Vec::new();
        }
        // In ascending order, the rank of a key in the new content is its index when it changes.
        keys.sort_by(|(one, _), (other, _)| one.cmp(other));
        keys.dedup_by(|(later, _), (first, _)| later == first);
        for (key, before) in keys.drain(..) {
            let (index, after) = content.locate(&key);
            let after = after.map(Slot::summary);
            // EVT-40: this also compares the concurrent values.
            if before != after {
                let [before, after] = [before, after].map(|shown| shown.map(|it| it.value));
                self.changes.push(Change { key, index, before, after });
            }
        }
    }
}

/// A change of the value that a key shows, or of its [concurrent values](Content::conflicts). In the
/// second case, `before` and `after` may be equal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key, or the position of a list element.
    pub key: Blob,
    /// The index of the key, if all earlier changes have been applied and no later one.
    pub index: usize,
    /// The previous value, or `None` if the key was inserted.
    pub before: Option<Blob>,
    /// The new value, or `None` if the key was removed.
    pub after: Option<Blob>,
}

impl Change {
    /// Returns what this change adds to the [sum](Content::sum) of a counter.
    #[must_use]
    pub fn added(&self) -> i64 {
        number(self.after.as_ref()).wrapping_sub(number(self.before.as_ref()))
    }
}
