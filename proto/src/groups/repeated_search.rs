//! The search that precedes an automatic recovery (GRP-172).
//!
//! A proof of death does not say who has taken over. A member that was paused or cut off may not have
//! met the successors yet, although its address sources list them.

use super::{
    NodeOutput,
    context::{Search, Shared},
    lifecycle::{Blocker, Decision, Origin, Step},
};

/// The number of the search that one member's recovery needs, once it lacks nothing else.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NeededSearch(Option<u64>);

impl Shared {
    /// Records the state of the search. A repeated one holds back only those that need it.
    pub(super) const fn on_looking(&mut self, is_looking: bool) {
        if self.repeated.is_running {
            self.repeated.is_running = is_looking;
            self.repeated.finished += !is_looking as u64;
        } else {
            self.search = if is_looking { Search::Running } else { Search::Done };
        }
    }
}

impl NeededSearch {
    /// Returns true if the node can search, and has finished no search that is recent enough.
    pub(super) fn is_lacking(self, shared: &Shared) -> bool {
        shared.search != Search::Unknown
            && self.0.is_none_or(|needed| shared.repeated.finished < needed)
    }

    /// Requests the search that a decision waits for.
    pub(super) fn follow(&mut self, decision: &Decision, shared: &mut Shared) {
        let searches = &mut shared.repeated;
        let next = searches.finished + 1;
        if decision.waits_for(Blocker::FreshSearch) {
            self.0.get_or_insert_with(|| next + u64::from(searches.is_running));
            if !core::mem::replace(&mut searches.is_running, true) {
                shared.reports.push(NodeOutput::RepeatSearch.into());
            }
        } else if decision.step != Step::Start(Origin::OwnLog)
            && !decision.waits_for(Blocker::LostQuorum)
        {
            // A result ages during any other wait. A running search outlasts the handshakes that it causes.
            self.0.take_if(|needed| *needed < next || decision.blockers().is_empty());
        }
    }
}
