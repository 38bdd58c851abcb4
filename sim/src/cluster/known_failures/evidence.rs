//! The facts by which known failures are recognized.

use crate::cluster::{
    environment::Factor,
    journal::{Event, Journal},
    ledger::{Rule, Violation},
};

/// A violation, and the cluster in which it has just occurred.
pub(in crate::cluster) struct Evidence<'a> {
    pub(in crate::cluster) violation: &'a Violation,
    pub(in crate::cluster) journal: &'a Journal,
}

impl Evidence<'_> {
    // --- the violation ---------------------------------------------------------------------

    pub(super) fn breaks(&self, rule: Rule) -> bool {
        self.violation.rule == rule
    }

    pub(super) fn says(&self, text: &str) -> bool {
        self.violation.what.contains(text)
    }

    // --- its workload ----------------------------------------------------------------------

    pub(super) fn was_deleted(&self) -> bool {
        self.violation.workload.is_some_and(|workload| self.journal.has(&Event::Deletion(workload)))
    }

    // --- the cluster -----------------------------------------------------------------------

    /// Returns true if an incident of this factor has begun.
    pub(super) fn has_had(&self, factor: Factor) -> bool {
        let mut events = self.journal.events();
        events.any(|event| matches!(event, Event::Incident(kind, _) if kind.factor() == factor))
    }
}
