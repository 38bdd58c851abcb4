//! The summary of a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use mosaik_proto::{Digest, time::Instant};

use super::{
    action::Action,
    deployment::Deployment,
    ledger::{Excuse, History},
};

/// What has happened in a [`Cluster`](crate::Cluster).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterReport {
    /// The virtual time that has passed.
    pub time: Duration,
    /// The writes that were acknowledged, and not rolled back by the operator.
    pub acknowledged: usize,
    /// How often the ledger did not apply a rule, by reason.
    pub excused: BTreeMap<Excuse, u64>,
    /// The actions, each with the kinds of workloads and the factors that were in effect meanwhile.
    pub pairs: BTreeSet<(Action, String)>,
    /// The races of writes with a deletion whose result was checked.
    #[doc(hidden)]
    pub deletion_races: u64,
    /// The hash of everything that has happened. The same seed gives the same hash.
    pub trace: Digest,
}

impl ClusterReport {
    pub(super) fn new(deployment: &Deployment) -> Self {
        let ledger = &deployment.shared.lock().ledger;
        Self {
            time: deployment.now().since(Instant::ZERO),
            acknowledged: ledger.histories.iter().map(History::acknowledged).sum(),
            excused: ledger.excused.clone(),
            pairs: deployment.journal.pairs.clone(),
            deletion_races: ledger.deletion_races,
            trace: deployment.world.trace_hash(),
        }
    }
}

impl fmt::Display for ClusterReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.time.as_secs();
        write!(f, "{seconds} s, {} writes, trace {}", self.acknowledged, self.trace)
    }
}
