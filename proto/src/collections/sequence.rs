//! The state machine of a replicated vector.

mod chunk;

use alloc::{collections::VecDeque, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

use self::chunk::Chunk;
use super::{Blob, Change, Decoder, Encoder, RestoreError, State, checksum::size};
use crate::support::invariants::{Check, Invariants};

/// The maximum number of values in a chunk. Clones share chunks, and an insertion shifts values
/// within only one.
const CHUNK: usize = 1024;

/// A command for a [`Sequence`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Appends values at the end.
    Extend(Vec<Blob>),
    /// Inserts a value at the front.
    PushFront(Blob),
    /// Inserts a value at this index, which may equal the length.
    Insert(u64, Blob),
    /// Swaps the values at two indexes.
    Swap(u64, u64),
    /// Removes the value at this index.
    Remove(u64),
    /// Removes the first value.
    PopFront,
    /// Removes the last value.
    PopBack,
    /// Removes all values from this index onwards.
    Truncate(u64),
}

/// The result of a [`Sequence`] command.
#[doc(alias = "result")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Came {
    /// The command was applied. Holds the removed value if the command removes a single one.
    Out(Option<Blob>),
    /// The index is out of bounds. Nothing changed.
    Nowhere,
}

/// A vector of values. Clones share their data, which is copied on write in chunks.
#[doc(alias = "vec")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sequence {
    /// The chunks in order, none of which is empty.
    chunks: VecDeque<Arc<Chunk>>,
    len: usize,
    bytes: u64,
}

/// A change at one index. An insertion or removal shifts the following values.
pub type Changed = Change<u64, Blob>;

impl Sequence {
    /// Applies a command, calling `on_change` for each change. Replaying the changes in that order
    /// turns the old content into the new.
    pub fn apply(&mut self, command: Command, mut on_change: impl FnMut(Changed)) -> Came {
        let on_change = &mut on_change;
        match command {
            Command::Extend(values) => {
                for value in values {
                    on_change(added(self.len, &value));
                    self.push_back(value);
                }
            }
            Command::PushFront(value) => {
                on_change(added(0, &value));
                self.insert(0, value);
            }
            Command::Insert(at, value) => match self.index(at) {
                Some(at) => {
                    on_change(added(at, &value));
                    self.insert(at, value);
                }
                None => return Came::Nowhere,
            },
            Command::Swap(a, b) => match (self.get(a).cloned(), self.get(b).cloned()) {
                (Some(first), Some(second)) => {
                    self.set(a, second, on_change);
                    self.set(b, first, on_change);
                }
                _ => return Came::Nowhere,
            },
            Command::Remove(at) => match self.index(at).filter(|at| *at < self.len) {
                Some(at) => return Came::Out(self.remove(at, on_change)),
                None => return Came::Nowhere,
            },
            Command::PopFront => return Came::Out(self.remove(0, on_change)),
            Command::PopBack => {
                return Came::Out(self.remove(self.len.saturating_sub(1), on_change));
            }
            Command::Truncate(to) => {
                self.truncate(usize::try_from(to).unwrap_or(usize::MAX), on_change)
            }
        }
        Came::Out(None)
    }

    /// Converts `at` to an index, if it is at most the length.
    fn index(&self, at: u64) -> Option<usize> {
        usize::try_from(at).ok().filter(|at| *at <= self.len)
    }

    /// Returns the chunk that contains index `at` and the offset within it, searching from the
    /// nearer end.
    fn locate(&self, at: usize) -> (usize, usize) {
        if at < self.len / 2 {
            let mut at = at;
            for (number, chunk) in self.chunks.iter().enumerate() {
                if at < chunk.len() {
                    return (number, at);
                }
                at -= chunk.len();
            }
        }
        let mut behind = self.len - at;
        for (number, chunk) in self.chunks.iter().enumerate().rev() {
            if behind <= chunk.len() {
                return (number, chunk.len() - behind);
            }
            behind -= chunk.len();
        }
        (self.chunks.len(), 0)
    }

    fn push_back(&mut self, value: Blob) {
        self.len += 1;
        self.bytes += size([&value]);
        match self.chunks.back_mut().filter(|chunk| chunk.len() < CHUNK) {
            Some(chunk) => Arc::make_mut(chunk).push_back(value),
            None => self.chunks.push_back(Arc::new(Chunk::of(value))),
        }
    }

    fn insert(&mut self, at: usize, value: Blob) {
        if at == self.len {
            return self.push_back(value);
        }
        self.len += 1;
        self.bytes += size([&value]);
        if at == 0 && self.chunks.front().is_some_and(|chunk| chunk.len() >= CHUNK) {
            return self.chunks.push_front(Arc::new(Chunk::of(value)));
        }
        let (number, at) = if at == 0 { (0, 0) } else { self.locate_before(at) };
        let Some(chunk) = self.chunks.get_mut(number).map(Arc::make_mut) else { return };
        chunk.insert(at, value);
        if chunk.len() > CHUNK {
            let rest = chunk.split_off(CHUNK / 2);
            self.chunks.insert(number + 1, Arc::new(rest));
        }
    }

    /// Like [`locate`](Self::locate), for use after `len` has already been incremented.
    fn locate_before(&mut self, at: usize) -> (usize, usize) {
        self.len -= 1;
        let found = self.locate(at);
        self.len += 1;
        found
    }

    /// Replaces the value at an existing index.
    fn set(&mut self, at: u64, value: Blob, on_change: &mut impl FnMut(Changed)) {
        let (number, index) = self.locate(at as usize);
        let Some(chunk) = self.chunks.get_mut(number).map(Arc::make_mut) else { return };
        let before = chunk.set(index, value.clone());
        if before.as_ref() != Some(&value) {
            on_change(Change { at, before, after: Some(value), ended: false });
        }
    }

    fn remove(&mut self, at: usize, on_change: &mut impl FnMut(Changed)) -> Option<Blob> {
        if at >= self.len {
            return None;
        }
        let index = at as u64;
        let (number, at) = self.locate(at);
        let chunk = Arc::make_mut(self.chunks.get_mut(number)?);
        let removed = chunk.remove(at);
        self.len -= 1;
        self.bytes -= removed.as_ref().map_or(0, |value| size([value]));
        if chunk.len() == 0 {
            self.chunks.remove(number);
        }
        on_change(Change { at: index, before: removed.clone(), after: None, ended: false });
        removed
    }

    fn truncate(&mut self, to: usize, on_change: &mut impl FnMut(Changed)) {
        let beyond = self.iter().rev().take(self.len.saturating_sub(to));
        let mut bytes = self.bytes;
        for (at, value) in (0..self.len as u64).rev().zip(beyond) {
            bytes -= size([value]);
            on_change(Change { at, before: Some(value.clone()), after: None, ended: false });
        }
        self.bytes = bytes;
        while self.len > to
            && let Some(chunk) = self.chunks.back_mut()
        {
            let beyond = self.len - to;
            if beyond >= chunk.len() {
                self.len -= chunk.len();
                self.chunks.pop_back();
            } else {
                let keep = chunk.len() - beyond;
                Arc::make_mut(chunk).split_off(keep);
                self.len = to;
            }
        }
    }

    /// Returns the value at an index.
    #[must_use]
    pub fn get(&self, at: u64) -> Option<&Blob> {
        let at = self.index(at).filter(|at| *at < self.len)?;
        let (number, at) = self.locate(at);
        self.chunks.get(number)?.values().get(at)
    }

    /// Returns the number of values.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns true if there are no values.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns all values in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Blob> {
        self.chunks.iter().flat_map(|chunk| chunk.values())
    }

    /// Maps `read` over the chunks of up to 1,024 values, in order. Each chunk is dropped once it
    /// has been read.
    pub fn into_chunks<T>(
        self,
        mut read: impl FnMut(&VecDeque<Blob>) -> T,
    ) -> impl Iterator<Item = T> {
        self.chunks.into_iter().map(move |chunk| read(chunk.values()))
    }
}

fn added(at: usize, value: &Blob) -> Changed {
    Change { at: at as u64, before: None, after: Some(value.clone()), ended: false }
}

impl State for Sequence {
    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn digest(&self) -> u64 {
        let (mut before, mut number) = (0, 0_u64);
        for chunk in &self.chunks {
            number = number.wrapping_add(chunk.checksum_after(before));
            before += chunk.len();
        }
        number
    }

    fn encoder(&self) -> Encoder {
        let (mut chunks, mut at) = (self.chunks.clone(), 0);
        Encoder::new(move |sink| {
            let Some(chunk) = chunks.front() else { return false };
            if let Some(value) = chunk.values().get(at) {
                sink.put(value);
                at += 1;
            } else {
                chunks.pop_front();
                at = 0;
            }
            true
        })
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        let mut sequence = Self::default();
        while from.has_more() {
            sequence.push_back(from.decode()?);
        }
        Ok(sequence)
    }
}

impl Invariants for Sequence {
    fn check_invariants(&self, check: &Check) {
        let mut len = 0;
        let mut bytes = 0;
        for chunk in check.each(&self.chunks) {
            chunk.check_invariants(check);
            assert!((1..=CHUNK).contains(&chunk.len()), "a chunk has {} values", chunk.len());
            len += chunk.len();
            bytes += chunk.values().iter().map(|value| size([value])).sum::<u64>();
        }
        assert_eq!(self.len, len, "the length of the vector");
        assert_eq!(self.bytes, bytes, "the bytes of the vector");
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn value() -> impl Strategy<Value = Blob> {
        vec(any::<u8>(), 0..3).prop_map(Blob::from)
    }

    fn command() -> impl Strategy<Value = Command> {
        let index = || 0_u64..4_000;
        prop_oneof![
            6 => vec(value(), 0..900).prop_map(Command::Extend),
            2 => value().prop_map(Command::PushFront),
            6 => (index(), value()).prop_map(|(at, value)| Command::Insert(at, value)),
            2 => (index(), index()).prop_map(|(a, b)| Command::Swap(a, b)),
            4 => index().prop_map(Command::Remove),
            1 => Just(Command::PopFront),
            1 => Just(Command::PopBack),
            1 => index().prop_map(Command::Truncate),
        ]
    }

    fn model(values: &mut VecDeque<Blob>, command: Command) -> Came {
        let (len, nowhere) = (values.len(), |at: u64, end: usize| at as usize >= end);
        match command {
            Command::Extend(more) => values.extend(more),
            Command::PushFront(value) => values.push_front(value),
            Command::Insert(at, _) if nowhere(at, len + 1) => return Came::Nowhere,
            Command::Insert(at, value) => values.insert(at as usize, value),
            Command::Swap(a, b) if nowhere(a.max(b), len) => return Came::Nowhere,
            Command::Swap(a, b) => values.swap(a as usize, b as usize),
            Command::Remove(at) if nowhere(at, len) => return Came::Nowhere,
            Command::Remove(at) => return Came::Out(values.remove(at as usize)),
            Command::PopFront => return Came::Out(values.pop_front()),
            Command::PopBack => return Came::Out(values.pop_back()),
            Command::Truncate(to) => values.truncate(to as usize),
        }
        Came::Out(None)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(100))]

        #[test]
        fn a_sequence_matches_a_deque(commands in vec(command(), 0..30)) {
            let (mut sequence, mut expected) = (Sequence::default(), VecDeque::new());
            let mut told = VecDeque::new();
            for command in commands {
                let (copy, before) = (sequence.clone(), expected.clone());
                let came = sequence.apply(command.clone(), |change| {
                    let at = change.at as usize;
                    match (change.before, change.after) {
                        (None, Some(value)) => told.insert(at, value),
                        (before, None) => assert_eq!(told.remove(at), before),
                        (before, Some(value)) => {
                            assert_eq!(before, Some(core::mem::replace(&mut told[at], value)));
                        }
                    }
                });
                prop_assert_eq!(came, model(&mut expected, command));
                prop_assert_eq!(&told, &expected);
                prop_assert!(sequence.iter().eq(&expected) && sequence.len() == expected.len());
                prop_assert!(copy.iter().eq(&before), "a copy stays as it was");
                for at in [0, expected.len() / 3, expected.len().saturating_sub(1), expected.len()] {
                    prop_assert_eq!(sequence.get(at as u64), expected.get(at));
                }
                prop_assert!(sequence.chunks.iter().all(|chunk| (1..=CHUNK).contains(&chunk.len())));
            }
            let mut bytes = Vec::new();
            sequence.encoder().write(&mut bytes);
            let read = Sequence::decode(&mut Decoder::of(&bytes));
            prop_assert!(read.as_ref().is_ok_and(|read| read.iter().eq(&expected)));
            // Equal content has an equal checksum, however it was built.
            prop_assert_eq!(read.map(|read| read.digest()), Ok(sequence.digest()));
        }
    }

    #[test]
    fn out_of_bounds_indexes_change_nothing() {
        let mut sequence = Sequence::default();
        assert_eq!(sequence.apply(Command::Insert(u64::MAX, Blob::new()), drop), Came::Nowhere);
        assert_eq!(sequence.apply(Command::Remove(0), drop), Came::Nowhere);
        assert_eq!(sequence.apply(Command::PopBack, drop), Came::Out(None));
        assert_eq!(sequence.apply(Command::Truncate(u64::MAX), drop), Came::Out(None));
    }
}
