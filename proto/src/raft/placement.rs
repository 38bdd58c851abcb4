//! What the host knows about the members beyond their logs, for the choice of voters.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::ReplicaId;
use crate::support::sorted::{SortedMap, sort};

/// The fewest failure domains over which voters can be spread so that any one may fail.
const MIN_DOMAINS: usize = 3;

/// The host's inputs to the choice of voters. Not a stable API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    /// True if votes move automatically (RAFT-43, RAFT-44).
    pub(crate) autopilot: bool,
    /// This member and the connected ones.
    pub(crate) members: SortedMap<ReplicaId, Profile>,
    /// The replicas that are proven never to act again (GRP-140).
    pub(crate) dead: Vec<ReplicaId>,
}

/// The properties by which a member is ranked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// True if the member is known to have no persistent storage.
    pub(crate) is_diskless: bool,
    /// True if both the member and this one are diskless, and on the same host (RAFT-41).
    pub(crate) is_on_host: bool,
    /// True if the member is stopping, and keeps its vote unless it is replaced.
    pub(crate) is_leaving: bool,
    /// True if the member has reported that it stores and applies entries (GRP-72).
    pub(crate) is_usable: bool,
    /// True if the member is more reluctant to lead than this one, or has clearly less memory (RAFT-43).
    pub(crate) is_weaker: bool,
    pub(crate) intake: Intake,
    pub(crate) domain: Option<FailureDomain>,
    /// Breaks ties, differently in each group. The higher value is preferred.
    pub(crate) preference: u64,
}

/// Whether a member has the memory to take more entries (RAFT-42).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Intake {
    #[default]
    Open,
    /// As a voter, this learner would make the others refuse writes.
    Full,
    /// The member applies no entries.
    Halted,
}

/// A hash of the name of a set of hosts that may fail together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FailureDomain(pub(crate) [u8; 8]);

impl FailureDomain {
    /// Returns true if members in these domains could be spread so that any domain may fail.
    pub(crate) fn are_enough(members: impl Iterator<Item = Option<Self>>) -> bool {
        let mut domains: Vec<Self> = members.flatten().collect();
        sort(&mut domains);
        domains.dedup();
        domains.len() >= MIN_DOMAINS
    }

    /// Returns true if a majority of `voters` is left after the loss of any one domain. `working` has
    /// the domain of each voter that works. Those without a domain may all share one.
    pub(crate) fn any_may_fail(working: &[Option<Self>], voters: usize) -> bool {
        let left = |lost| working.iter().filter(|domain| *domain != lost).count();
        working.iter().map(left).min().is_some_and(|left| left * 2 > voters)
    }
}
