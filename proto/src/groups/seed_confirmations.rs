//! The confirmation of the seeds that precedes a bootstrap (GRP-174).

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    CoreOutput, NodeOutput,
    lifecycle::{Blocker, Decision, Origin, Step},
};
use crate::ids::GroupId;

/// Counts the confirmations that a node's groups have requested. One runs at a time, and serves all
/// that needed it when it began.
#[derive(Debug, Default)]
pub(super) struct SeedConfirmations {
    finished: u64,
    is_running: bool,
    waiting: BTreeSet<GroupId>,
}

/// The number of the confirmation that one member's bootstrap needs, once it lacks nothing else.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NeededConfirmation(Option<u64>);

impl SeedConfirmations {
    /// Records the number of those that have finished, and returns the groups that have waited.
    pub(super) fn on_finished(&mut self, finished: u64) -> BTreeSet<GroupId> {
        self.is_running &= finished == self.finished;
        self.finished = finished;
        core::mem::take(&mut self.waiting)
    }
}

impl NeededConfirmation {
    /// Returns true if the node confirms its seeds, and has not done so recently enough.
    pub(super) fn is_lacking(self, confirmations: Option<&SeedConfirmations>) -> bool {
        confirmations.is_some_and(|it| self.0.is_none_or(|needed| it.finished < needed))
    }

    /// Requests the confirmation that a decision waits for.
    pub(super) fn follow(
        &mut self,
        group: GroupId,
        decision: &Decision,
        confirmations: &mut SeedConfirmations,
        reports: &mut Vec<CoreOutput>,
    ) {
        if decision.waits_for(Blocker::SeedConfirmation) {
            let next = confirmations.finished + 1 + u64::from(confirmations.is_running);
            self.0.get_or_insert(next);
            confirmations.waiting.insert(group);
            if !core::mem::replace(&mut confirmations.is_running, true) {
                reports.push(NodeOutput::ConfirmSeeds.into());
            }
        } else if decision.step != Step::Start(Origin::Empty) && self.0.take().is_some() {
            // A result ages during any other wait.
            confirmations.waiting.remove(&group);
        }
    }
}
