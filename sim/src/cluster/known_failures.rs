//! The list of faults that mosaik is known to have.
//!
//! The checks know nothing of this list. An entry recognizes a violation by its rule, its message
//! and the journal, as narrowly as it can. The change that fixes a fault removes its entry.

mod evidence;
mod json;

use std::fmt;

pub(super) use self::evidence::Evidence;

/// The first entry that matches applies.
const LIST: &[KnownFailure] = &[
    // --- clients ---
    json::SILENT_TAIL,
    json::DELETED_NAME_STAYS_DEAD,
];

/// A fault of mosaik that a [`Cluster`](crate::Cluster) reports, but does not fail for.
#[derive(Debug)]
pub struct KnownFailure {
    name: &'static str,
    description: &'static str,
    matches: fn(&Evidence<'_>) -> bool,
}

impl KnownFailure {
    /// All known failures.
    pub const ALL: &[Self] = LIST;

    /// Returns the short name that reports use.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    pub(super) fn find(evidence: &Evidence<'_>) -> Option<&'static Self> {
        Self::ALL.iter().find(|known| (known.matches)(evidence))
    }
}

impl fmt::Display for KnownFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.description)
    }
}
