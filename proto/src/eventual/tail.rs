//! The recent deltas of a replica, from which it serves neighbours that are slightly behind.

use alloc::{boxed::Box, collections::VecDeque};

use bytes::Bytes;

use super::vector::{Dot, Vector};
use crate::{
    limits,
    support::invariants::{Check, Invariants},
};

/// The memory of a batch beyond its cost: the headers of its allocations, and spare room in the queue.
const BATCH_OVERHEAD_BYTES: usize = 96;

/// The latest batches of effects, numbered in local order (EVT-12).
#[derive(Debug, Default)]
pub(super) struct Tail {
    batches: VecDeque<Batch>,
    /// The number of the first batch.
    start: u64,
    bytes: usize,
    /// The bytes of all changes so far, also of those that were evicted or skipped.
    pub(super) turnover: u64,
    /// The replica's version vector before the first batch.
    floor: Vector,
}

/// The effects of one step.
#[derive(Debug)]
pub(super) struct Batch {
    /// Whole deltas.
    pub(super) bytes: Bytes,
    /// The rows of the version vector that they raised.
    pub(super) raised: Box<[Dot]>,
}

impl Tail {
    pub(super) fn new(floor: Vector) -> Self {
        Self { floor, ..Self::default() }
    }

    pub(super) fn push(&mut self, batch: Batch) {
        self.bytes += batch.cost();
        self.turnover += batch.bytes.len() as u64;
        self.batches.push_back(batch);
    }

    /// Evicts all batches, because the state has changed to the vector `floor` without one.
    pub(super) fn skip_to(&mut self, floor: Vector) {
        *self = Self { start: self.end() + 1, turnover: self.turnover, ..Self::new(floor) };
    }

    /// Evicts the oldest batches until the tail is within its limit, and within what the memory allows.
    pub(super) fn trim(&mut self, allowed: Option<u64>) {
        let limit = allowed.unwrap_or(u64::MAX).min(limits::EVENTUAL_TAIL_BYTES as u64);
        while self.bytes as u64 > limit
            && let Some(batch) = self.batches.pop_front()
        {
            self.start += 1;
            self.bytes -= batch.cost();
            batch.raised.iter().for_each(|dot| self.floor.raise(*dot));
        }
    }

    /// MEM-28: evicts the oldest batches until the tail takes at most this much memory.
    pub(super) fn shrink(&mut self, memory: u64) {
        while self.memory() > memory {
            self.trim(Some(self.bytes as u64 - 1));
        }
        self.batches.shrink_to(self.batches.len() * 3 / 2);
    }

    pub(super) fn memory(&self) -> u64 {
        (self.bytes + self.batches.len() * BATCH_OVERHEAD_BYTES) as u64
    }

    /// Returns the number of the next batch.
    pub(super) fn end(&self) -> u64 {
        self.start + self.batches.len() as u64
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, number: u64) -> Option<&Batch> {
        self.batches.get(usize::try_from(number.checked_sub(self.start)?).ok()?)
    }

    /// Returns true if a peer with the vector `theirs` would get a batch of more than two parts.
    pub(super) fn has_long_batch(&self, theirs: &Vector) -> bool {
        let missing = self.first_missing(None, theirs).map_or(0..0, |first| first..self.end());
        missing.filter_map(|it| self.get(it)).any(|it| it.bytes.len() > 2 * limits::EVENTUAL_PART)
    }

    /// Returns the first batch that a peer with the vector `theirs` lacks, or `None` if it lacks
    /// evicted ones. The peer is known to have all before `cursor`.
    pub(super) fn first_missing(&self, cursor: Option<u64>, theirs: &Vector) -> Option<u64> {
        let mut next = match cursor {
            Some(cursor) if cursor >= self.start => cursor,
            _ if theirs.covers(&self.floor) => self.start,
            _ => return None,
        };
        while self.get(next).is_some_and(|it| it.raised.iter().all(|dot| theirs.contains(*dot))) {
            next += 1;
        }
        Some(next)
    }
}

impl Batch {
    fn cost(&self) -> usize {
        size_of::<Self>() + self.bytes.len() + size_of_val(&*self.raised)
    }
}

impl Invariants for Tail {
    fn check_invariants(&self, check: &Check) {
        let bytes: usize = check.each(&self.batches).map(Batch::cost).sum();
        assert_eq!(self.bytes, bytes, "the bytes of recent deltas");
        assert!(bytes <= limits::EVENTUAL_TAIL_BYTES, "{bytes} bytes of recent deltas are kept");
    }
}
