//! The configuration of a Raft member.

use core::time::Duration;

use super::{Lineage, ReplicaId};
use crate::{ids::PeerId, limits};

/// The configuration of a member. Apart from member-specific fields, all members use the same.
#[derive(Clone, Debug)]
pub struct Config {
    /// This member's replica id.
    pub replica: ReplicaId,
    /// The id of the cluster that this member belongs to.
    pub lineage: Lineage,
    /// True if this member may vote and lead. Otherwise it stays a learner.
    pub can_vote: bool,
    /// True if this member persists its log and waits for its writes. Otherwise the log is in
    /// memory, and the member gets a new replica id after a crash.
    pub durable: bool,
    /// The minimum time without hearing the leader after which a follower starts an election.
    pub election_timeout: Duration,
    /// The maximum random addition to `election_timeout`, which avoids split votes.
    pub election_jitter: Duration,
    /// The interval between an idle leader's heartbeats.
    pub heartbeat: Duration,
    /// How long a voter may be unresponsive before it is replaced, or removed if enough voters
    /// remain.
    pub dead_voter_timeout: Duration,
    /// The number of voters that the leader tries to have.
    pub max_voters: usize,
    /// The initial members. Commands are refused until they can all become voters.
    pub founders: Founders,
}

impl Config {
    /// Returns the default configuration for a replica.
    #[must_use]
    pub const fn new(replica: ReplicaId) -> Self {
        Self {
            replica,
            lineage: Lineage([0; 16]),
            can_vote: true,
            durable: false,
            election_timeout: Duration::from_secs(2),
            election_jitter: Duration::from_millis(500),
            heartbeat: Duration::from_millis(500),
            dead_voter_timeout: Duration::from_secs(60),
            max_voters: limits::MAX_VOTERS,
            founders: Founders::Anybody,
        }
    }
}

/// The initial members that must be present before the first command is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Founders {
    /// The first member can accept commands alone.
    Anybody,
    /// At least this many voters must be present, including the first.
    Count(usize),
    /// All of these peers must be present.
    Named(alloc::collections::BTreeSet<PeerId>),
}

impl Founders {
    /// Returns how many members must be present.
    pub(crate) fn count(&self) -> usize {
        match self {
            Self::Anybody => 1,
            Self::Count(count) => (*count).max(1),
            Self::Named(named) => named.len().max(1),
        }
    }

    /// Returns `true` if these members are enough to found a group.
    pub(crate) fn are_among(&self, members: impl Iterator<Item = PeerId> + Clone) -> bool {
        match self {
            Self::Anybody => true,
            Self::Count(count) => members.count() >= *count,
            Self::Named(named) => named.iter().all(|name| members.clone().any(|it| it == *name)),
        }
    }

    /// Returns `true` if the peer is one of the named initial members.
    pub(crate) fn names(&self, peer: &PeerId) -> bool {
        matches!(self, Self::Named(named) if named.contains(peer))
    }
}
