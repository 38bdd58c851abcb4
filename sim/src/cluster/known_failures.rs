//! The list of faults that mosaik is known to have.
//!
//! The checks know nothing of this list. An entry recognizes a violation by its rule, its message
//! and the journal, as narrowly as it can. The change that fixes a fault removes its entry.

use std::fmt;

use super::{deployment::Deployment, ledger::Violation};

/// A fault of mosaik that a [`Cluster`](crate::Cluster) reports, but does not fail for.
#[derive(Debug)]
pub struct KnownFailure {
    name: &'static str,
    description: &'static str,
    pub(super) effect: Effect,
    matches: fn(&Evidence<'_>) -> bool,
}

/// What can no longer be checked after a known failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    None,
    Workload,
    Run,
}

/// A violation, and the cluster in which it has just occurred.
pub(super) struct Evidence<'a> {
    pub(super) violation: &'a Violation,
    pub(super) deployment: &'a Deployment,
}

impl KnownFailure {
    /// All known failures.
    pub const ALL: &[Self] = &[];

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
