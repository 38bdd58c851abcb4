//! Settings of a group, and of one member's part in it.

use alloc::{sync::Arc, vec::Vec};
use core::{fmt, time::Duration};

use crate::{
    Digest, ids::GroupId, limits, raft::Founders, streams::Predicate, tickets::TicketValidator,
};

/// The timing of a group. Each member may have its own: a leader tells its heartbeat to the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConsensusConfig {
    /// Time between two heartbeats of an idle leader.
    pub heartbeat_interval: Duration,
    /// Not used: kept because the first release made a group's id of it ([`GroupKey::group_id`]).
    ///
    /// [`GroupKey::group_id`]: super::GroupKey::group_id
    pub heartbeat_jitter: Duration,
    /// Not used, and kept for the same reason as `heartbeat_jitter`.
    pub max_missed_heartbeats: u32,
    /// Silence of the leader after which a follower asks for votes. While this and `heartbeat_interval` have
    /// their defaults, followers also probe a silent leader, and replace it after about 0.5 s on a LAN.
    pub election_timeout: Duration,
    /// Added at random to `election_timeout`.
    pub election_timeout_jitter: Duration,
    /// How long a lone member waits, besides an election timeout, before it bootstraps. The default is cut
    /// short once the node has searched its address sources; any other value applies in full.
    pub bootstrap_delay: Duration,
    /// How long a member waits for the leader's answer before it forwards a command again.
    pub forward_timeout: Duration,
    /// How long a linearizable read may take.
    pub query_timeout: Duration,
    /// How long a command may take, from the call to its outcome.
    pub command_timeout: Duration,
    /// Silence after which a voter without a replacement is dropped, if at least three remain.
    pub dead_voter_timeout: Duration,
    /// How long a leaving member tries to hand over.
    pub leave_timeout: Duration,
}

impl Default for ConsensusConfig {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(500),
            heartbeat_jitter: Duration::from_millis(150),
            max_missed_heartbeats: 10,
            election_timeout: Duration::from_secs(2),
            election_timeout_jitter: Duration::from_millis(500),
            bootstrap_delay: Duration::from_secs(3),
            forward_timeout: Duration::from_secs(2),
            query_timeout: Duration::from_secs(2),
            command_timeout: Duration::from_secs(30),
            dead_voter_timeout: Duration::from_secs(60),
            leave_timeout: Duration::from_secs(1),
        }
    }
}

impl ConsensusConfig {
    /// GRP-61: true if elections may start before the timeout. Explicit settings keep their meaning.
    pub(super) fn has_fast_failover(&self) -> bool {
        let default = Self::default();
        self.election_timeout == default.election_timeout
            && self.heartbeat_interval == default.heartbeat_interval
    }

    /// Whether a group can work with this timing. A member that joins with another takes no part, and its
    /// status says why ([`Blocked::Timing`](super::Blocked::Timing)).
    ///
    /// # Errors
    /// [`InvalidTiming`] names the setting.
    pub fn check(&self) -> Result<(), InvalidTiming> {
        let (heartbeat, election) = (self.heartbeat_interval, self.election_timeout);
        if heartbeat.is_zero() {
            Err(InvalidTiming::NoHeartbeat)
        } else if heartbeat > election {
            Err(InvalidTiming::HeartbeatTooSlow { heartbeat, election })
        } else if self.forward_timeout.is_zero() {
            Err(InvalidTiming::NoForwardTimeout)
        } else {
            Ok(())
        }
    }
}

/// Why a group cannot work with a timing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTiming {
    /// A leader would do nothing but say that it is there.
    #[error("heartbeat_interval is zero: a quarter of election_timeout serves well")]
    NoHeartbeat,
    /// Followers would look for another leader between two heartbeats.
    #[error(
        "heartbeat_interval ({heartbeat:?}) is above election_timeout ({election:?}): make it a quarter of \
         that"
    )]
    HeartbeatTooSlow {
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The election timeout.
        election: Duration,
    },
    /// Commands would be sent again without end.
    #[error("forward_timeout is zero: it is the time that a leader has for its answer")]
    NoForwardTimeout,
}

/// One member's part in a group.
#[derive(Clone)]
pub struct GroupConfig {
    /// The group's id, which its key and its machine make (GRP-01).
    pub id: GroupId,
    /// The secret that members prove to each other. Never sent.
    pub secret: Digest,
    /// True if the member may vote, lead and write. Otherwise it stays a learner.
    pub can_vote: bool,
    /// True if there is a store: then [`Input::Loaded`](super::Input::Loaded) comes first.
    pub durable: bool,
    /// True if the machine can be frozen and restored: then the log is compacted.
    pub snapshots: bool,
    /// Bytes of the log, besides the tail, at which the machine is frozen.
    pub snapshot_after: u64,
    /// Bytes of the log that a snapshot covers and that are kept nevertheless.
    pub log_tail: u64,
    /// True if the machine can tell a digest of its state: then states are compared.
    pub digests: bool,
    /// True if the host can replace the machine by a new one when its history was lost.
    pub restartable: bool,
    /// The timing.
    pub timing: ConsensusConfig,
    /// The number of voters that the leader tries to have.
    pub max_voters: usize,
    /// Founders that must be there before the first command is taken.
    pub founders: Founders,
    /// The test that others must pass to be bonded with.
    pub require: Predicate,
    /// Validators of the tickets that others need to be bonded with.
    pub validators: Vec<Arc<dyn TicketValidator>>,
}

impl GroupConfig {
    /// The defaults: a voter in memory that bonds with everybody.
    #[must_use]
    pub fn new(id: GroupId, secret: Digest) -> Self {
        Self {
            id,
            secret,
            can_vote: true,
            durable: false,
            snapshots: false,
            snapshot_after: limits::SNAPSHOT_AFTER_BYTES,
            log_tail: limits::LOG_TAIL_BYTES,
            digests: false,
            restartable: false,
            timing: ConsensusConfig::default(),
            max_voters: limits::MAX_VOTERS,
            founders: Founders::Anybody,
            require: Predicate::everybody(),
            validators: Vec::new(),
        }
    }
}

impl fmt::Debug for GroupConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupConfig")
            .field("id", &self.id)
            .field("can_vote", &self.can_vote)
            .field("durable", &self.durable)
            .field("snapshots", &self.snapshots)
            .field("founders", &self.founders)
            .field("validators", &self.validators.len())
            .finish_non_exhaustive()
    }
}
