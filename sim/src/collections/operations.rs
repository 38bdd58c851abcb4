//! The writes of all kinds of collections, and their results.

use serde::{Deserialize, Serialize};

/// A priority, key and value. Parts that a kind of collection lacks are 0.
pub type Entry = (i64, i64, i64);

/// A write operation. Each variant lists the kinds of collection that support it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Op {
    /// Maps, sets, queues: sets these keys.
    Insert(Vec<Entry>),
    /// Maps, sets, queues: removes these keys.
    Remove(Vec<i64>),
    /// Maps, queues, cells: sets or removes the value of a key if it is the expected one.
    Exchange(i64, Option<i64>, Option<i64>),
    /// All but `Once` and counters: removes everything.
    Clear,
    /// Queues: changes the priority of a key.
    Prioritize(i64, i64),
    /// Queues: changes the value of a key.
    Update(i64, i64),
    /// Queues: removes all entries whose priority is in this half-open range.
    RemoveRange(i64, i64),
    /// Queues and vectors: takes the lowest or first.
    PopFirst,
    /// Queues and vectors: takes the highest or last.
    PopLast,
    /// Vectors: appends these values.
    PushBack(Vec<i64>),
    /// Vectors: puts a value in front.
    PushFront(i64),
    /// Vectors: inserts a value at this index.
    InsertAt(u64, i64),
    /// Vectors: exchanges two values.
    Swap(u64, u64),
    /// Vectors: removes and returns the value at this index.
    RemoveAt(u64),
    /// Vectors: truncates to this length.
    Truncate(u64),
    /// Cells and `Once`: writes the value.
    Set(i64),
    /// Counters: adds this.
    Add(i64),
    /// Leases and stores: one action, by its own method. The number is the time before the write.
    Single(Action, u64),
    /// Leases and stores: the collection removes expired keys. The number is the time at which a watcher saw that.
    End(Vec<i64>, u64),
    /// Leases and stores: the first actions if all checks hold, else the second. The number is the time before the write.
    Transact(Vec<Check>, Vec<Action>, Vec<Action>, u64),
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The write was applied and returns no value.
    Done,
    /// Whether the condition of a conditional write matched.
    Matched(bool),
    /// The entry that the write removed, if any.
    Took(Option<Entry>),
    /// The index was out of range, or the sum would have been.
    Nowhere,
    /// The counter's value after the addition.
    Sum(i64),
    /// An entry expired too early, or expired without having a lease.
    Early,
}

/// The condition on which an entry expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lease {
    /// A TTL in milliseconds.
    For(u64),
    /// The end of this [session](super::Site::session).
    While(u64),
}

/// A condition of a transaction on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Check {
    /// The key has this value, or is absent if `None`.
    Is(i64, Option<i64>),
    /// The key exists.
    Present(i64),
    /// The key still has this version, or is absent if `None`.
    Version(i64, Option<u64>),
}

impl Check {
    pub(super) const fn key(self) -> i64 {
        let (Self::Is(key, _) | Self::Present(key) | Self::Version(key, _)) = self;
        key
    }
}

/// A change of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Sets a value without a lease.
    Set(i64, i64),
    /// Sets a value with a lease.
    Lend(i64, i64, Lease),
    /// Changes the value of an existing key, and keeps its lease.
    Update(i64, i64),
    /// Renews the lease.
    Touch(i64),
    /// Removes the key.
    Remove(i64),
}

impl Action {
    pub(super) const fn key(self) -> i64 {
        let (Self::Set(key, _)
        | Self::Lend(key, ..)
        | Self::Update(key, _)
        | Self::Touch(key)
        | Self::Remove(key)) = self;
        key
    }
}
