//! Command indexes: positions in a group's log that count only user commands.

use core::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::raft::Term;

/// The position of a command among all commands of a group, starting at 1. No-op, membership and
/// client registration entries are not counted.
#[doc(alias = "log index")]
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Debug,
    derive_more::Display,
)]
#[debug("{_0}")]
#[display("{_0}")]
pub struct Index(pub u64);

/// An inclusive range of command indexes.
pub type IndexRange = core::ops::RangeInclusive<Index>;

impl Index {
    /// The index before the first command.
    pub const ZERO: Self = Self(0);

    /// Returns true for the index before the first command.
    #[must_use]
    pub const fn is_zero(&self) -> bool {
        self.0 == 0
    }

    /// Returns the next index.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous index, saturating at 0.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// Returns `self - other`, saturating at 0.
    #[must_use]
    pub const fn distance(self, other: Self) -> u64 {
        self.0.saturating_sub(other.0)
    }
}

impl From<u64> for Index {
    fn from(index: u64) -> Self {
        Self(index)
    }
}

impl From<u32> for Index {
    fn from(index: u32) -> Self {
        Self(u64::from(index))
    }
}

impl From<usize> for Index {
    fn from(index: usize) -> Self {
        Self(index as u64)
    }
}

/// Converts negative numbers to index 0.
impl From<i32> for Index {
    fn from(index: i32) -> Self {
        Self(u64::try_from(index).unwrap_or(0))
    }
}

impl From<IndexRange> for Index {
    /// Returns the last index of the range.
    fn from(range: IndexRange) -> Self {
        *range.end()
    }
}

impl From<Index> for u64 {
    fn from(index: Index) -> Self {
        index.0
    }
}

impl PartialEq<u64> for Index {
    fn eq(&self, other: &u64) -> bool {
        self.0 == *other
    }
}

/// Allows comparison with unsuffixed literals. A negative number equals no index.
impl PartialEq<i32> for Index {
    fn eq(&self, other: &i32) -> bool {
        u64::try_from(*other).is_ok_and(|other| self.0 == other)
    }
}

impl PartialEq<u64> for &Index {
    fn eq(&self, other: &u64) -> bool {
        self.0 == *other
    }
}

impl PartialEq<i32> for &Index {
    fn eq(&self, other: &i32) -> bool {
        **self == *other
    }
}

impl PartialOrd<u64> for Index {
    fn partial_cmp(&self, other: &u64) -> Option<Ordering> {
        self.0.partial_cmp(other)
    }
}

/// A negative number is less than every index.
impl PartialOrd<i32> for Index {
    fn partial_cmp(&self, other: &i32) -> Option<Ordering> {
        Some(u64::try_from(*other).map_or(Ordering::Greater, |other| self.0.cmp(&other)))
    }
}

/// A command index together with the term in which the command was appended. Ordered by term, then
/// index.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Debug,
    derive_more::Display,
)]
#[debug("{self}")]
#[display("{term:?}#{index}")]
pub struct Cursor {
    term: Term,
    index: Index,
}

impl Cursor {
    /// Creates a cursor from a term and a command index.
    #[must_use]
    pub const fn new(term: Term, index: Index) -> Self {
        Self { term, index }
    }

    /// Returns the term in which the command was appended.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.term
    }

    /// Returns the command index.
    #[must_use]
    pub const fn index(&self) -> Index {
        self.index
    }

    /// Returns true if the cursor is before the first command.
    #[must_use]
    pub const fn is_zero(&self) -> bool {
        self.index.is_zero()
    }

    /// Returns true if this cursor is less than `other`.
    #[must_use]
    pub fn is_behind(&self, other: &Self) -> bool {
        self < other
    }
}

impl PartialEq<Index> for Cursor {
    fn eq(&self, other: &Index) -> bool {
        self.index == *other
    }
}

impl PartialEq<u64> for Cursor {
    fn eq(&self, other: &u64) -> bool {
        self.index == *other
    }
}

/// Allows comparison with unsuffixed literals. A negative number equals no index.
impl PartialEq<i32> for Cursor {
    fn eq(&self, other: &i32) -> bool {
        self.index == *other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_compare_as_people_write_them() {
        let index = Index(3);
        assert!(index == 3 && &index == 3 && index > 2 && index > -1 && index != -3);
        assert_eq!(Index::from(-7), 0);
        assert_eq!(Index::from(Index(2)..=Index(5)), 5);
        assert!(Cursor::new(Term(1), Index(9)) == 9 && Cursor::new(Term(1), Index(9)) == Index(9));
        assert!(Cursor::new(Term(1), Index(9)).is_behind(&Cursor::new(Term(2), Index(1))));
    }
}
