//! The operations. The service checks arguments against them, and tools describe them.
//!
//! A name is parsed once, into a [`Verb`]. To add an operation, add its verb, and a variant to the
//! [subset](subsets) of its kind. The compiler then asks for its row in [`table`], its handler and
//! the schema of its result.

pub(crate) mod subsets;
mod table;
mod verb;

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

pub use self::verb::{Class, Verb};

/// The time for which a client keeps a lock without renewing it, unless `lock` says otherwise.
pub(crate) const LOCK_TTL: Duration = Duration::from_secs(10);
/// The longest TTL of a claim with an id, until its client knows that it holds the lock (LOCK-11).
pub(crate) const PROVISIONAL_TTL: Duration = Duration::from_secs(10);

/// What a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// A `Map`.
    Map,
    /// A `Set`.
    Set,
    /// A `Vec`.
    Vec,
    /// A `Cell`.
    Cell,
    /// A `Once`.
    Once,
    /// A `Counter`.
    Counter,
    /// A `PriorityQueue`.
    PriorityQueue,
    /// A job `Queue`.
    Queue,
    /// A `Log`.
    Log,
    /// A `Lock`.
    Lock,
    /// An `eventual::Map`.
    EventualMap,
    /// An `eventual::Set`.
    EventualSet,
    /// An `eventual::Vec`.
    EventualVec,
    /// An `eventual::Cell`.
    EventualCell,
    /// An `eventual::Counter`.
    EventualCounter,
    /// A stream's producer, its consumers, or both.
    Stream,
    /// A function.
    Function,
    /// The list of the names that are [created at run time](crate::Api::with_store).
    Names,
    /// A kind of a later version of mosaik.
    #[serde(other)]
    Other,
}

/// An operation of one [`Kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Its name, which alone determines how it is exchanged.
    pub verb: Verb,
    /// What the operation does, in one sentence.
    pub summary: &'static str,
    /// All arguments that it accepts.
    pub arguments: &'static [Argument],
}

/// An argument of an [`Operation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Argument {
    /// The name of the field.
    pub name: &'static str,
    /// Its JSON type.
    pub ty: ArgumentType,
    /// True if every request needs it. One of two alternatives, such as `key` and `key_text`, is not.
    pub required: bool,
}

/// The JSON type of an [`Argument`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArgumentType {
    /// The JSON form of one of the service's types.
    Json,
    /// `true` or `false`.
    Bool,
    /// A `u64`.
    Unsigned,
    /// An `i64`.
    Signed,
    /// A string.
    String,
    /// An array of objects, as `list` returns them.
    Entries,
    /// An array of the service's values.
    Values,
    /// An array of the conditions of a transaction.
    Conditions,
    /// An array of the writes of a transaction.
    Steps,
}

impl Kind {
    /// All kinds but [`Other`](Self::Other).
    #[doc(hidden)]
    pub const ALL: &[Self] = &[
        Self::Map,
        Self::Set,
        Self::Vec,
        Self::Cell,
        Self::Once,
        Self::Counter,
        Self::PriorityQueue,
        Self::Queue,
        Self::Log,
        Self::Lock,
        Self::EventualMap,
        Self::EventualSet,
        Self::EventualVec,
        Self::EventualCell,
        Self::EventualCounter,
        Self::Stream,
        Self::Function,
        Self::Names,
    ];

    /// Returns the operations of a writer handle of this kind.
    #[doc(hidden)]
    pub const fn operations(self) -> &'static [Operation] {
        table::of(self)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_string(self).map_err(|_| fmt::Error)?;
        f.pad(json.trim_matches('"'))
    }
}
