//! The writes of all kinds of collections, and their results.

use serde::{Deserialize, Serialize};

/// Priority, key and value. What a kind does not have is 0.
pub type Entry = (i64, i64, i64);

/// A write. Kinds share those that they have in common.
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
    /// Queues: another priority for a key.
    Prioritize(i64, i64),
    /// Queues: another value for a key.
    Update(i64, i64),
    /// Queues: removes the priorities from the first to before the second.
    RemoveRange(i64, i64),
    /// Queues and vectors: takes the lowest or first.
    PopFirst,
    /// Queues and vectors: takes the highest or last.
    PopLast,
    /// Vectors: appends these values.
    PushBack(Vec<i64>),
    /// Vectors: puts a value in front.
    PushFront(i64),
    /// Vectors: puts a value in front of the one at this place.
    InsertAt(u64, i64),
    /// Vectors: exchanges two values.
    Swap(u64, u64),
    /// Vectors: takes the value at this place.
    RemoveAt(u64),
    /// Vectors: removes all from this place on.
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

/// What came of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// It was carried out, and says no more.
    Done,
    /// The value was the expected one, or not.
    Matched(bool),
    /// This was taken out.
    Took(Option<Entry>),
    /// There is no such place.
    Nowhere,
    /// The counter's value behind the addition.
    Sum(i64),
    /// An entry ended before its time, or though it had none.
    Early,
}

/// What ends an entry.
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
    /// It has this value, or is absent.
    Is(i64, Option<i64>),
    /// It exists.
    Present(i64),
    /// It still has a version that was read earlier, or is absent.
    Version(i64, Option<u64>),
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
