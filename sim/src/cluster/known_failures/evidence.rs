//! The facts by which known failures are recognized.

use crate::cluster::{
    environment::{Factor, Factors},
    faults::Faults,
    incident::Kind,
    journal::{Event, Journal},
    ledger::{Rule, Violation},
    members::Members,
};

/// A violation, and the cluster in which it has just occurred.
pub(in crate::cluster) struct Evidence<'a> {
    pub(in crate::cluster) violation: &'a Violation,
    pub(in crate::cluster) journal: &'a Journal,
    pub(in crate::cluster) factors: &'a Factors,
    pub(in crate::cluster) faults: &'a Faults,
    pub(in crate::cluster) members: &'a Members,
}

impl Evidence<'_> {
    // --- the violation ---------------------------------------------------------------------

    pub(super) fn breaks(&self, rule: Rule) -> bool {
        self.violation.rule == rule
    }

    pub(super) fn says(&self, text: &str) -> bool {
        self.violation.what.contains(text)
    }

    pub(super) fn suggests_split_brain(&self) -> bool {
        !self.breaks(Rule::Isolation) && !self.breaks(Rule::IdleCost)
    }

    pub(super) fn host_suffers(&self, kind: Kind) -> bool {
        let Violation { host, at, .. } = self.violation;
        host.is_some_and(|host| self.faults.has_affected(host, kind, *at))
    }

    // --- its workload ----------------------------------------------------------------------

    pub(super) fn was_deleted(&self) -> bool {
        self.violation.workload.is_some_and(|workload| self.journal.has(&Event::Deletion(workload)))
    }

    // --- the cluster -----------------------------------------------------------------------

    pub(super) fn has(&self, setting: Factor) -> bool {
        self.factors.has(setting)
    }

    /// Returns true if an incident of this factor has begun.
    pub(super) fn has_had(&self, factor: Factor) -> bool {
        let mut events = self.journal.events();
        events.any(|event| matches!(event, Event::Incident(kind, _) if kind.factor() == factor))
    }

    /// Returns true if the only seed suffers from an incident now.
    pub(super) fn seed_is_down(&self) -> bool {
        let seed = self.members.servers.get(self.members.seed);
        self.has(Factor::OneSeed) && seed.is_some_and(|seed| self.faults.of(*seed).next().is_some())
    }
}
