//! The ledger of a preset whose script reads, restores and recovers the replicas itself.

use std::collections::BTreeSet;

use super::{
    Cluster,
    deployment::Flow,
    ledger::{Missed, Moment, Rule, WrongRead},
};
use crate::{failure::Failure, net::HostId};

impl Cluster {
    pub(crate) fn moment(&self) -> Moment {
        self.deployment.moment()
    }

    /// Checks that a replica has the items that were acknowledged before `since`, and no item that
    /// was refused or rolled back.
    pub(crate) fn check_items(&self, host: HostId, since: Moment, ids: &BTreeSet<u64>) -> Flow {
        let result = self.deployment.shared.lock().ledger.histories[0].check_read(since, .., ids);
        let Err(WrongRead { what, missed }) = result else { return Ok(()) };
        let what = format!("{host}: {what}");
        Err(match missed {
            Some(Missed::Writes(ids)) => {
                self.deployment.explain(Failure::Lost { commands: ids.len() as u64, what })
            }
            _ => self.violation(Rule::Durability, what),
        })
    }

    /// Records the return to a copy that has everything up to `begun`, and nothing after `ended`.
    pub(crate) fn note_restore(&self, begun: Moment, ended: Moment) {
        self.deployment.shared.lock().ledger.restore(begun, ended);
    }

    /// Records that the cluster continues from a survivor that has only these items.
    pub(crate) fn note_recovery(&self, ids: &BTreeSet<u64>) {
        self.deployment.shared.lock().ledger.histories[0].excuse_all_but(ids);
    }
}
