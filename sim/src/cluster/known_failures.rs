//! The list of faults that mosaik is known to have.
//!
//! The checks know nothing of this list. An entry recognizes a violation by its rule, its message
//! and the journal, as narrowly as it can. The change that fixes a fault removes its entry.

mod evidence;
mod json;

use std::fmt;

pub(super) use self::evidence::Evidence;
use super::{
    environment::Factor,
    incident::Kind,
    ledger::Rule::{IdleCost, Readiness},
};

/// Of the entries that match, the first with the least effect applies.
const LIST: &[KnownFailure] = &[
    // --- TCP ---
    KnownFailure {
        name: "relay-is-kept",
        description: "where UDP is blocked, a link stays on its relay when the direct path returns",
        effect: Effect::None,
        matches: |run| {
            let has_relay = run.has(Factor::BlockedUdp) && run.has_had(Factor::Partitions);
            run.breaks(IdleCost) && run.says("bytes") && !run.says("on disk") && has_relay
        },
    },
    // --- embedding ---
    KnownFailure {
        name: "stalled-node-is-online",
        description: "the status of a node whose event loop does not run never expires",
        effect: Effect::None,
        matches: |run| run.breaks(Readiness) && run.host_suffers(Kind::Stall),
    },
    // --- clients ---
    json::SILENT_TAIL,
    json::DELETED_NAME_STAYS_DEAD,
];

/// A fault of mosaik that a [`Cluster`](crate::Cluster) reports, but does not fail for.
#[derive(Debug)]
pub struct KnownFailure {
    name: &'static str,
    description: &'static str,
    pub(super) effect: Effect,
    matches: fn(&Evidence<'_>) -> bool,
}

/// What can no longer be checked after a known failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    None,
    #[expect(dead_code, reason = "no listed failure ends a run")]
    Run,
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
        Self::ALL.iter().filter(|known| (known.matches)(evidence)).min_by_key(|known| known.effect)
    }
}

impl fmt::Display for KnownFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.description)
    }
}
