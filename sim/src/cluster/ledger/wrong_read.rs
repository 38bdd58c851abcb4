//! A read that contradicts the ledger.

use std::{collections::BTreeSet, fmt, ops::RangeBounds};

#[derive(Debug)]
pub(crate) struct WrongRead {
    pub(crate) what: String,
    /// `None` if being out of date would not explain the result.
    pub(crate) missed: Option<Missed>,
}

/// The acknowledged operations that a read does not reflect, by the ids of their items.
#[derive(Clone, Debug)]
pub(crate) enum Missed {
    /// At least one write.
    Writes(Vec<u64>),
    Removal(u64),
}

impl Missed {
    /// Returns true if a read that found `ids` in `range` reflects the operations.
    pub(super) fn is_reflected(&self, range: &impl RangeBounds<u64>, ids: &BTreeSet<u64>) -> bool {
        match self {
            Self::Writes(writes) => writes.iter().all(|id| ids.contains(id)),
            Self::Removal(id) => range.contains(id) && !ids.contains(id),
        }
    }
}

impl From<String> for WrongRead {
    fn from(what: String) -> Self {
        Self { what, missed: None }
    }
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Writes(ids) => write!(f, "lacks item {}, which was written before", ids[0]),
            Self::Removal(id) => write!(f, "has item {id}, which was removed before"),
        }
    }
}
