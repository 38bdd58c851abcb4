//! The results of successful writes.

use std::cmp::Ordering;

use mosaik_proto::{collections::Exchanged, groups::Index};

/// The position of a write in a collection's log. Later writes have higher versions, and versions
/// are the same on all replicas.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display,
)]
#[display("{_0}")]
#[derive(derive_more::Deref)]
pub struct Version(pub Index);

/// The outcome of a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{version}")]
pub struct Exchange {
    pub(crate) version: Version,
    pub(crate) exchanged: Exchanged,
}

impl Exchange {
    /// Returns `true` if the condition held and the write took effect at
    /// [`version`](Self::version).
    #[must_use]
    pub const fn matched(&self) -> bool {
        matches!(self.exchanged, Exchanged::Yes)
    }

    /// Returns the version at which the condition was evaluated.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }
}

impl From<Exchange> for Version {
    fn from(exchange: Exchange) -> Self {
        exchange.version
    }
}

/// The result of popping or removing an item. No other caller receives the same item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{version}")]
pub struct Taken<T> {
    /// The removed item, or `None` if there was none.
    pub item: Option<T>,
    /// The version of the removal.
    pub version: Version,
}

impl<T> From<Taken<T>> for Version {
    fn from(taken: Taken<T>) -> Self {
        taken.version
    }
}

/// Implements comparison with [`Version`] for write results.
macro_rules! compares {
    ($($outcome:ident $(<$item:ident>)?)*) => {$(
        impl $(<$item>)? PartialEq<Version> for $outcome $(<$item>)? {
            fn eq(&self, other: &Version) -> bool {
                self.version == *other
            }
        }

        impl $(<$item>)? PartialOrd<Version> for $outcome $(<$item>)? {
            fn partial_cmp(&self, other: &Version) -> Option<Ordering> {
                self.version.partial_cmp(other)
            }
        }
    )*};
}

compares!(Exchange Taken<T>);
