//! The stance of an established history: which of two goes on where they meet (GRP-14).
//!
//! ```text
//!  the higher one                                    the lower one
//!       │ ◄──────────── leaders tell what they weigh ────────────► │
//!  log: goes on ──── committed, then told ───────────────────► log: stops
//!       │                                                          │
//!  takes commands                                      refuses commands: `Conflict`
//! ```
//!
//! Each history's log holds its own word only, and the state here is a function of that log: later
//! leaders and restarts keep to it. Never do all of those that met stop: one stops for a claim that
//! another has committed and that is above every claim in its own log, and a history that stopped
//! claims nothing more. So around a circle of stops the claims would have to rise for ever.
//! `stance/model.rs` tries it.

use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::raft::Lineage;

/// The weight of an established history against another. The higher one goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::groups) struct Weight {
    /// How often an operator said that a history is to go on, all in all: that counts most.
    pub(in crate::groups) said: u32,
    /// True if the history has several voters.
    pub(in crate::groups) several: bool,
    /// The number of voters, then the age. Released versions put their number of commands here, and
    /// compare weights in the same way.
    pub(in crate::groups) standing: u64,
    pub(in crate::groups) lineage: Reverse<Lineage>,
}

impl Weight {
    pub(in crate::groups) fn new(said: u32, voters: usize, lineage: Lineage) -> Self {
        let seniority = Lineage::LATEST.0 - lineage.created().0;
        let standing = voters as u64 * (Lineage::LATEST.0 + 1) + seniority;
        Self { said, several: voters > 1, standing, lineage: Reverse(lineage) }
    }
}

/// An entry of the log about other histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::groups) enum Decision {
    /// This history goes on where it meets a lower one.
    GoesOn(Weight),
    /// This history stops, because another with this weight goes on.
    Stops(Weight),
}

/// The decisions of a log up to some entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::groups) struct Stance {
    /// The highest weight with which this history claimed to go on.
    pub(in crate::groups) claimed: Option<Weight>,
    /// The weight of the history that this one stopped for.
    pub(in crate::groups) stopped: Option<Weight>,
}

/// A message from the leader of one history to that of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::groups) struct Word {
    /// The weight of the sender's history between these two.
    pub(in crate::groups) weight: Weight,
    /// The weight with which the sender's history committed to go on.
    pub(in crate::groups) claimed: Option<Weight>,
    /// The weight for which the sender's history stopped: the receiver's or another.
    pub(in crate::groups) stopped: Option<Weight>,
    /// True if an operator gives the sender's history up for the other, which is to go on first if
    /// it stopped.
    pub(super) yields: bool,
    /// True if the sender heard that the other history yields, and goes on.
    pub(super) takes_over: bool,
}

impl Stance {
    /// Takes in a decision of the log.
    pub(in crate::groups) fn apply(&mut self, decision: Decision) {
        match decision {
            Decision::GoesOn(weight) => {
                // Only an operator calls a history back that stopped.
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

    /// The decision that a leader appends after another history's leader spoke. `self` is the
    /// stance behind its whole log, `mine` the weight that it told the other.
    pub(in crate::groups) fn decide(&self, mine: Weight, theirs: &Word) -> Option<Decision> {
        if self.is_stopped() || theirs.stopped.is_some() {
            return None;
        }
        let mine = self.claimed.map_or(mine, |claimed| claimed.max(mine));
        if let Some(claimed) = theirs.claimed.filter(|claimed| *claimed > mine) {
            return Some(Decision::Stops(claimed));
        }
        let settled = self.claimed > Some(theirs.weight);
        (mine > theirs.weight && !settled).then_some(Decision::GoesOn(mine))
    }

    /// The entry by which an operator has this history go on, against every claim that it heard of.
    pub(super) fn call_back(&self, mine: Weight) -> Decision {
        let known = [self.stopped, self.claimed].into_iter().flatten().map(|weight| weight.said);
        Decision::GoesOn(Weight { said: known.max().unwrap_or(0).saturating_add(1), ..mine })
    }
}

#[cfg(test)]
mod model;
