//! Decides which of two established lineages continues after a split brain (GRP-14).
//!
//! ```text
//!  higher weight                                     lower weight
//!       │ ◄─────────────── leaders exchange weights ─────────────► │
//!  log: continues ──── committed, then sent ─────────────────► log: stops
//!       │                                                          │
//!  accepts commands                                    refuses commands: `Conflict`
//! ```
//!
//! Each lineage logs only its own decision, and the state here is a function of that log, so it
//! survives leader changes and restarts. The lineages can never all stop: one stops only for a
//! claim that another has committed and that exceeds every claim in its own log, and a stopped
//! lineage makes no further claims. A cycle of stops would therefore need ever-increasing claims.
//! The `model` submodule checks this exhaustively.

use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::raft::Lineage;

/// The priority of an established lineage in a split brain. The higher weight continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(in crate::groups) struct Weight {
    /// How many times an operator has overridden the outcome. This is compared first.
    pub(in crate::groups) said: u32,
    /// True if the lineage has more than one voter.
    pub(in crate::groups) several: bool,
    /// The cluster's number of voters, then its age, packed for comparison. A stored weight
    /// may have a number of commands here.
    pub(in crate::groups) standing: u64,
    pub(in crate::groups) lineage: Reverse<Lineage>,
}

impl Weight {
    pub(in crate::groups) fn new(said: u32, voters: usize, lineage: Lineage) -> Self {
        let seniority = Lineage::LATEST.0 - lineage.created().0;
        let standing = voters as u64 * (Lineage::LATEST.0 + 1) + seniority;
        Self { said, several: voters > 1, standing, lineage: Reverse(lineage) }
    }

    /// Returns this weight, raised just above `other` unless an operator chose between them.
    pub(in crate::groups) fn outbid(self, other: Self) -> Self {
        if self.said != other.said {
            return self;
        }
        let standing = other.standing.saturating_add(1);
        self.max(Self { several: other.several, standing, ..self })
    }
}

/// A log entry that records the outcome of a split brain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::groups) enum Decision {
    /// This lineage continues against any lineage with a lower weight.
    Continues(Weight),
    /// This lineage stops accepting writes, because another with this weight continues.
    Stops(Weight),
}

/// The split-brain state that results from the decisions in a log prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::groups) struct SplitBrainState {
    /// The highest weight with which this lineage has claimed to continue.
    pub(in crate::groups) claimed: Option<Weight>,
    /// The weight of the lineage that this one lost to.
    pub(in crate::groups) stopped: Option<Weight>,
}

/// A split-brain message from the leader of one lineage to the leader of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::groups) struct Negotiation {
    /// The weight of the sender's lineage in this conflict.
    pub(in crate::groups) weight: Weight,
    /// The weight with which the sender's lineage has committed to continue.
    pub(in crate::groups) claimed: Option<Weight>,
    /// The weight that the sender's lineage lost to, which may be a third lineage's.
    pub(in crate::groups) stopped: Option<Weight>,
    /// True if an operator is discarding the sender's lineage in favour of the receiver's. The
    /// receiver must resume first if it had stopped.
    pub(super) yields: bool,
    /// True if the sender knows that the receiver yields, and confirms that it continues.
    pub(super) takes_over: bool,
}

impl Negotiation {
    /// The message of a member that discards its lineage without waiting for a response.
    pub(in crate::groups) const fn yielding(weight: Weight, state: SplitBrainState) -> Self {
        let SplitBrainState { claimed, stopped } = state;
        Self { weight, claimed, stopped, yields: true, takes_over: false }
    }
}

impl SplitBrainState {
    /// Applies a decision from the log.
    pub(in crate::groups) fn apply(&mut self, decision: Decision) {
        match decision {
            Decision::Continues(weight) => {
                // Only an operator's override resumes a stopped lineage.
                if self.stopped.is_none_or(|other| weight.said > other.said) {
                    self.stopped = None;
                    self.claimed = self.claimed.max(Some(weight));
                }
            }
            Decision::Stops(other) => {
                if Some(other) > self.claimed {
                    self.stopped = self.stopped.max(Some(other));
                }
            }
        }
    }

    pub(in crate::groups) const fn is_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    /// Returns the weight with which a lineage of this many voters enters a conflict. An earlier claim
    /// still counts, but a fork has inherited the same one, so each side adds to it in its own name.
    pub(in crate::groups) fn opening_weight(&self, own: Weight, voters: usize) -> Weight {
        let raise = |claimed: Weight| Weight {
            standing: claimed.standing.saturating_add(voters as u64),
            lineage: own.lineage,
            ..claimed
        };
        self.claimed.map(raise).map_or(own, |raised| raised.max(own))
    }

    /// Returns the decision to append in response to another leader's message. `self` is the state
    /// at the end of this leader's log, and `mine` is the weight that it sent.
    pub(in crate::groups) fn decide(&self, mine: Weight, theirs: &Negotiation) -> Option<Decision> {
        let mine = self.claimed.map_or(mine, |claimed| claimed.max(mine));
        // A loser's log names the lineage to yield to, which changes if the winner forks or loses.
        match (self.stopped, theirs.stopped) {
            (None, None) => {}
            (Some(_), Some(_)) => return None,
            (Some(winner), None) => {
                let succeeds = |it: &Weight| *it > winner && it.lineage != winner.lineage;
                return theirs.claimed.filter(succeeds).map(Decision::Stops);
            }
            (None, Some(winner)) => {
                let inherited =
                    self.claimed.filter(|it| *it >= winner && it.lineage != mine.lineage)?;
                // Not `mine`, whose voters would count twice against a parent that still runs.
                let renamed = Weight { lineage: mine.lineage, ..inherited };
                return Some(Decision::Continues(renamed.outbid(inherited)));
            }
        }
        if let Some(claimed) = theirs.claimed.filter(|claimed| *claimed > mine) {
            return Some(Decision::Stops(claimed));
        }
        let settled = self.claimed > Some(theirs.weight);
        (mine > theirs.weight && !settled).then_some(Decision::Continues(mine))
    }

    /// Returns the decision by which an operator resumes this lineage, overriding every known
    /// claim.
    pub(super) fn override_stop(&self, mine: Weight) -> Decision {
        let known = [self.stopped, self.claimed].into_iter().flatten().map(|weight| weight.said);
        Decision::Continues(Weight { said: known.max().unwrap_or(0).saturating_add(1), ..mine })
    }
}

#[cfg(test)]
mod model;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_14_a_fork_that_has_met_the_loser_still_loses_to_a_larger_parent() {
        let [parent, fork, loser] = [1, 2, 3].map(|byte| Lineage([byte; 16]));
        let claim = Weight::new(0, 5, parent);
        let inherited = SplitBrainState { claimed: Some(claim), stopped: None };
        let opening = |state: SplitBrainState, voters, lineage| {
            state.opening_weight(Weight::new(0, voters, lineage), voters)
        };
        let stopped = SplitBrainState { claimed: None, stopped: Some(claim) };
        let word = Negotiation::yielding(Weight::new(0, 1, loser), stopped);

        let mut state = inherited;
        state.apply(state.decide(opening(state, 3, fork), &word).expect("the claim is repeated"));
        assert_eq!(state.claimed.map(|it| it.lineage.0), Some(fork));
        assert_eq!(state.decide(opening(state, 3, fork), &word), None);
        assert!(opening(state, 3, fork) < opening(inherited, 5, parent));
    }
}
