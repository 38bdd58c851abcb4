//! The reasons why two streams with the same type name are not the same stream.

use core::fmt;

/// Why a peer's stream does not match, although its item type has the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Difference {
    /// The peer's type has different fields, so one end could not decode the other's items.
    Fields,
    /// The peer's type is declared in a different module of the same crate.
    Module,
    /// The peer has several types with this name and these fields.
    Several,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fields => "the peer's type has different fields",
            Self::Module => "the peer's type is in a different module of the same crate",
            Self::Several => "the peer has several types with this name and these fields",
        })
    }
}
