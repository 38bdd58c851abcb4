//! Local writes.

use alloc::{string::String, vec::Vec};
use core::ops::{Bound::Included, Range};

use super::State;
use crate::{
    collections::{Blob, btree::Tree},
    eventual::{
        content::{Entry, Slot, cost, number},
        delta::{COUNTER_MAX, Delta, Fact},
        effects::{Effects, Recorder, Touched},
        position,
        vector::{Dot, ReplicaId},
    },
    limits,
    time::UnixMillis,
};

/// One atomic write. A collection uses the writes of one kind: map, counter or list.
///
/// A set is a map with empty values, and a cell is a map with only the empty key. A write replaces
/// or removes the values that its replica has seen, and no others.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Write {
    /// Sets a key to a value.
    Insert(Blob, Blob),
    /// Sets several keys. If a key is repeated, its last value counts.
    Extend(Vec<(Blob, Blob)>),
    /// Removes a key, or the list element with this position.
    Remove(Blob),
    /// Removes several keys.
    RemoveMany(Vec<Blob>),
    /// Removes all keys.
    Clear,
    /// Adds to a counter, unless the sum that this replica has seen would overflow.
    Add(i64),
    /// Inserts elements into a list before an index. `u64::MAX` stands for the end.
    InsertAt(u64, Vec<Blob>),
    /// Removes the elements of a list whose indexes are in the range.
    RemoveAt(Range<u64>),
    /// Sets a key, or the list element with this position, only if it exists.
    Replace(Blob, Blob),
}

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The id of the write. Every write has one, even if it changed no value.
    pub dot: Dot,
    /// The value that the first replaced or removed key showed. `None` after [`Write::Clear`].
    pub previous: Option<Blob>,
}

/// The reason why a write was refused. The collection is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// The keys and values of the write are too large.
    #[error("the write has {size} bytes, above the limit of {limit}; split it")]
    TooLarge {
        /// The size of the write in bytes.
        size: usize,
        /// The maximum size in bytes.
        limit: usize,
    },
    /// The content would exceed its limit.
    #[error(
        "the collection would have {size} bytes, above its limit of {limit}; remove entries or \
         raise the limit"
    )]
    Full {
        /// The size in bytes that the content would have.
        size: u64,
        /// The maximum size in bytes.
        limit: u64,
    },
    /// The index of an insert is beyond the end of the list.
    #[error("cannot insert at index {index}: the list has {len} elements")]
    OutOfRange {
        /// The index of the insert.
        index: u64,
        /// The length of the list.
        len: u64,
    },
    /// The sum of a counter would leave the range of `i64`.
    #[error("the counter would overflow `i64`; add a smaller amount")]
    Overflow,
    /// The key or list element of a [`Write::Replace`] does not exist.
    #[error("the entry to replace does not exist")]
    NotFound,
    /// The position of a list element would exceed [`limits::EVENTUAL_POSITION`].
    #[error(
        "too many elements were inserted between the same neighbours; remove them and insert them \
         again in order"
    )]
    NoPosition,
    /// The version vector has [`limits::EVENTUAL_REPLICAS`] rows.
    #[error("too many replicas have written to the collection; copy its content to a new one")]
    TooManyReplicas,
    /// More than [`limits::STORE_BACKLOG_BYTES`] of earlier writes are not on disk yet.
    #[error("too many writes are waiting for the disk; check it, and try again")]
    Backlog,
    /// This replica's types cannot read the collection's data.
    #[error("{0}")]
    Incompatible(String),
    /// The replica's storage has not been read yet.
    #[error("the collection is still loading; try again when it has loaded")]
    NotLoaded,
    /// The collection is not open.
    #[error("the collection is closed")]
    Closed,
}

/// The circumstances of a write.
#[derive(Clone, Copy, Debug)]
pub(in crate::eventual) struct Author {
    pub(in crate::eventual) replica: ReplicaId,
    pub(in crate::eventual) wall: UnixMillis,
    pub(in crate::eventual) max_bytes: u64,
}

impl State {
    /// Applies a write as `replica` at the wall time `wall`, and returns its delta.
    ///
    /// `replica` must have written to no other state, nor to an earlier or later copy of this one.
    ///
    /// # Errors
    /// Fails, with the state unchanged, if the write exceeds a limit.
    pub fn write(
        &mut self,
        replica: ReplicaId,
        wall: UnixMillis,
        write: Write,
    ) -> Result<(Written, Delta), WriteError> {
        let (author, mut effects) =
            (Author { replica, wall, max_bytes: u64::MAX }, Effects::default());
        let recorder = &mut Recorder { effects: Some(&mut effects), touched: None };
        let written = self.write_as(author, write, recorder)?;
        effects.encoder.end_delta();
        Ok((written, Delta(effects.encoder.into_bytes())))
    }

    /// Returns this state after `replica` has written every entry again at the wall time `wall`, so
    /// that removals which this state has not seen do not affect it (EVT-43). Concurrent values stay,
    /// in their order. A counter is unchanged.
    ///
    /// `replica` must be a new id, as for [`write`](Self::write).
    #[doc(hidden)]
    #[must_use]
    pub fn reinserted(&self, replica: ReplicaId, wall: UnixMillis) -> Self {
        let mut new = Self::default();
        new.content.seen = self.content.seen.clone();
        let mut last = replica.dot(new.content.seen.get(replica));
        for (key, slot) in self.content.slots() {
            // The shown value gets the highest dot, which decides between equal wall times.
            for mut entry in slot.entries().iter().rev().cloned() {
                // Nothing removes a counter's total, and a copy would hide its writer's later ones.
                if key[..] != entry.dot.replica.to_bytes() {
                    last.counter += 1;
                    (entry.dot, entry.wall) = (last, wall);
                }
                new.live.insert(entry.dot, key.clone());
                new.content.add(key, entry, None);
            }
        }
        new.content.seen.raise(last);
        new
    }

    pub(in crate::eventual) fn write_as(
        &mut self,
        author: Author,
        write: Write,
        recorder: &mut Recorder<'_>,
    ) -> Result<Written, WriteError> {
        let next = self.next_dot(author.replica)?;
        let written = match write {
            Write::Replace(key, _) if self.content.get(&key).is_none() => {
                return Err(WriteError::NotFound);
            }
            Write::Insert(key, value) | Write::Replace(key, value) => {
                self.insert(author, next, &[(key, value)], recorder)?
            }
            Write::Extend(entries) => self.insert(author, next, &entries, recorder)?,
            Write::Remove(key) => self.remove(next, &[key], recorder),
            Write::RemoveMany(keys) => self.remove(next, &keys, recorder),
            Write::Clear => self.clear(next, recorder),
            Write::Add(amount) => {
                self.content.sum().checked_add(amount).ok_or(WriteError::Overflow)?;
                let key = Blob::from(&author.replica.to_bytes()[..]);
                let total = number(self.content.get(&key)).wrapping_add(amount);
                self.insert(author, next, &[(key, total.to_le_bytes()[..].into())], recorder)?
            }
            Write::InsertAt(index, values) => {
                let entries = self.place(next, index, values)?;
                self.insert(author, next, &entries, recorder)?
            }
            Write::RemoveAt(indexes) => {
                let indexes = self.clamp(indexes.start)..self.clamp(indexes.end);
                let keys = indexes.filter_map(|index| Some(self.content.at(index)?.0.clone()));
                self.remove(next, &keys.collect::<Vec<_>>(), recorder)
            }
        };
        // EVT-01: every write takes a dot, so that equal vectors mean equal content.
        self.content.seen.raise(written.dot);
        recorder.raised(written.dot);
        Ok(written)
    }

    fn next_dot(&self, replica: ReplicaId) -> Result<Dot, WriteError> {
        let seen = &self.content.seen;
        let next = replica.dot(seen.get(replica) + 1);
        let crowded = next.counter == 1 && seen.len() >= limits::EVENTUAL_REPLICAS;
        if crowded || next.counter > COUNTER_MAX / 2 {
            return Err(WriteError::TooManyReplicas);
        }
        Ok(next)
    }

    fn insert(
        &mut self,
        author: Author,
        first: Dot,
        entries: &[(Blob, Blob)],
        recorder: &mut Recorder<'_>,
    ) -> Result<Written, WriteError> {
        if entries.is_empty() {
            return Ok(self.remove(first, &[], recorder));
        }
        self.check_room(entries, author.max_bytes)?;
        let dots = (first.counter..).map(|counter| first.replica.dot(counter));
        let (wall, mut dead, mut written) =
            (author.wall, Vec::new(), Written { dot: first, previous: None });
        for (dot, (key, value)) in dots.clone().zip(entries) {
            self.live_mut(dot).insert(dot, key.clone());
            written.dot = dot;
            let old = self.content.replace(key, Entry { dot, wall, value: value.clone() });
            recorder.touch(key, old.as_ref().map(Slot::summary));
            if let Some(old) = old {
                written.previous.get_or_insert_with(|| old.shown().clone());
                dead.extend(old.entries().iter().map(|entry| entry.dot));
            }
        }
        self.forget(&mut dead);
        let mut dead = dead.into_iter().peekable();
        for (dot, (key, value)) in dots.zip(entries) {
            while let Some(earlier) = dead.next_if(|dead| *dead < dot) {
                recorder.fact(Fact::dead(earlier));
            }
            // The entry is dead if the batch repeats its key.
            recorder.fact(
                dead.next_if_eq(&dot).map_or(Fact::Live { dot, wall, key, value }, Fact::dead),
            );
        }
        dead.for_each(|dot| recorder.fact(Fact::dead(dot)));
        Ok(written)
    }

    fn check_room(&self, entries: &[(Blob, Blob)], limit: u64) -> Result<(), WriteError> {
        let size: usize = entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        if size > limits::COMMAND_BYTES {
            return Err(WriteError::TooLarge { size, limit: limits::COMMAND_BYTES });
        }
        let added: u64 = entries.iter().map(|(key, value)| cost(key, value)).sum();
        if self.content.bytes() + added <= limit {
            return Ok(());
        }
        let mut keys: Vec<&Blob> = entries.iter().map(|(key, _)| key).collect();
        keys.sort_unstable();
        keys.dedup();
        let held = |key: &Blob| -> u64 {
            self.content.conflicts(key).iter().map(|entry| cost(key, &entry.value)).sum()
        };
        let size = self.content.bytes() + added - keys.into_iter().map(held).sum::<u64>();
        (size <= limit.max(self.content.bytes())).ok_or(WriteError::Full { size, limit })?;
        Ok(())
    }

    fn remove(&mut self, dot: Dot, keys: &[Blob], recorder: &mut Recorder<'_>) -> Written {
        let (mut dead, mut previous) = (Vec::from([dot]), None);
        for key in keys {
            if let Some(old) = self.content.remove(key) {
                recorder.touch(key, Some(old.summary()));
                previous.get_or_insert_with(|| old.shown().clone());
                dead.extend(old.entries().iter().map(|entry| entry.dot));
            }
        }
        self.forget(&mut dead);
        dead.into_iter().for_each(|dot| recorder.fact(Fact::dead(dot)));
        Written { dot, previous }
    }

    /// Sorts `dead`, and removes it from the index of live dots.
    fn forget(&mut self, dead: &mut [Dot]) {
        dead.sort_unstable();
        for dot in dead {
            self.live_mut(*dot).remove(dot);
        }
    }

    /// Declares whole rows dead, so that the delta is small however many keys there are.
    fn clear(&mut self, dot: Dot, recorder: &mut Recorder<'_>) -> Written {
        for (key, slot) in self.content.slots() {
            if recorder.touched.as_deref().is_none_or(Touched::overflows) {
                break;
            }
            recorder.touch(key, Some(slot.summary()));
        }
        self.content.seen.raise(dot);
        for top in self.content.seen.iter() {
            let first = top.replica.dot(1);
            if top == dot || self.live.range(Included(&first), Included(&top)).len() > 0 {
                recorder.fact(Fact::Dead { first, last: top.counter });
            }
        }
        self.content.clear();
        self.live = Tree::default();
        Written { dot, previous: None }
    }

    /// Gives each value a position, so that they follow each other before `index`.
    fn place(
        &self,
        mut dot: Dot,
        index: u64,
        values: Vec<Blob>,
    ) -> Result<Vec<(Blob, Blob)>, WriteError> {
        let key = |index: usize| self.content.at(index).map(|(key, _)| key);
        let len = self.content.len() as u64;
        if index > len && index != u64::MAX {
            return Err(WriteError::OutOfRange { index, len });
        }
        let index = self.clamp(index);
        let (mut left, right) = (index.checked_sub(1).and_then(key).cloned(), key(index));
        let mut entries = Vec::with_capacity(values.len());
        for value in values {
            let new = position::between(left.as_deref(), right.map(|key| &key[..]), dot);
            entries.push((left.insert(new.ok_or(WriteError::NoPosition)?).clone(), value));
            dot.counter += 1;
        }
        Ok(entries)
    }

    fn clamp(&self, index: u64) -> usize {
        index.min(self.content.len() as u64) as usize
    }
}
