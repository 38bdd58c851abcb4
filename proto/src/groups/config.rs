//! The configuration of a group and of this node's membership in it.

use alloc::{sync::Arc, vec::Vec};
use core::{fmt, time::Duration};

use super::Schema;
use crate::{
    Digest,
    admission::EntryCounter,
    ids::{GroupId, UniqueId},
    limits,
    raft::Founders,
    streams::Predicate,
    tickets::TicketValidator,
};

/// The timeouts and intervals of a group. Members may use different values, because the leader
/// sends its heartbeat interval to the followers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConsensusConfig {
    /// Time between two heartbeats of an idle leader.
    pub heartbeat_interval: Duration,
    /// Unused. Kept because it is part of the legacy group id ([`GroupKey::group_id`]).
    ///
    /// [`GroupKey::group_id`]: super::GroupKey::group_id
    pub heartbeat_jitter: Duration,
    /// Unused. Kept because it is part of the legacy group id, like `heartbeat_jitter`.
    pub max_missed_heartbeats: u32,
    /// How long a follower waits without hearing from the leader before it starts an election.
    /// While this and `heartbeat_interval` have their defaults, followers also probe an
    /// unresponsive leader, and replace it after about 0.5 s on a LAN.
    pub election_timeout: Duration,
    /// The maximum random time added to `election_timeout`.
    pub election_timeout_jitter: Duration,
    /// How long a lone member waits, besides an election timeout, before it bootstraps. The default is cut
    /// short once the node has searched its address sources; any other value applies in full.
    pub bootstrap_delay: Duration,
    /// How long a member waits for the leader's response before it forwards a command again.
    pub forward_timeout: Duration,
    /// How long a linearizable read may take.
    pub query_timeout: Duration,
    /// How long a command may take, from the call to its outcome.
    pub command_timeout: Duration,
    /// How long a voter may be unresponsive before it is removed without a replacement, provided at
    /// least three voters remain. Also the delay before a lock, singleton or lossy cache recovers from
    /// a majority of diskless voters that are proven dead.
    pub dead_voter_timeout: Duration,
    /// How long a leaving member waits to transfer its leadership and vote. The default is extended
    /// while a successor responds, at most until the shutdown's deadline.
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
    /// Returns a builder that starts from the defaults.
    ///
    /// # Examples
    /// ```
    /// # mod mosaik { pub use mosaik_proto::groups; }
    /// use std::time::Duration;
    ///
    /// use mosaik::groups::ConsensusConfig;
    ///
    /// let config = ConsensusConfig::builder().with_election_timeout(Duration::from_secs(5)).build()?;
    /// # Ok::<_, mosaik::groups::InvalidTiming>(())
    /// ```
    pub fn builder() -> ConsensusConfigBuilder {
        ConsensusConfigBuilder(Self::default())
    }

    /// Triples the election timeout and the bootstrap delay, so that other members usually become
    /// the leader. This member still votes, and leads if no other can. It then hands over to
    /// a voter with at most half its timeout, once the voters have been healthy for 10 s.
    #[must_use]
    pub const fn deprioritize_leadership(self) -> Self {
        self.deprioritize_leadership_by(3)
    }

    /// Like [`deprioritize_leadership`](Self::deprioritize_leadership), with another factor. Zero
    /// counts as one.
    #[must_use]
    pub const fn deprioritize_leadership_by(mut self, factor: u32) -> Self {
        if factor > 1 {
            self.election_timeout = self.election_timeout.saturating_mul(factor);
            self.bootstrap_delay = self.bootstrap_delay.saturating_mul(factor);
        }
        self
    }

    /// GRP-61: true if elections may start before the timeout. Explicit settings keep their meaning.
    pub(super) fn has_fast_failover(&self) -> bool {
        let default = Self::default();
        self.election_timeout == default.election_timeout
            && self.heartbeat_interval == default.heartbeat_interval
    }

    /// Checks that the timing is valid. A member that joins with an invalid timing stays offline
    /// with [`Blocked::Timing`](super::Blocked::Timing).
    ///
    /// # Errors
    /// Returns an [`InvalidTiming`] that names the offending setting.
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

/// Builds a [`ConsensusConfig`] and checks it. Created by [`ConsensusConfig::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ConsensusConfigBuilder(ConsensusConfig);

macro_rules! setters {
    ($($(#[$attribute:meta])* $setter:ident($field:ident: $type:ty);)*) => {$(
        #[doc = concat!("Sets [`ConsensusConfig::", stringify!($field), "`].")]
        $(#[$attribute])*
        pub const fn $setter(mut self, $field: $type) -> Self {
            self.0.$field = $field;
            self
        }
    )*};
}

impl ConsensusConfigBuilder {
    setters! {
        with_heartbeat_interval(heartbeat_interval: Duration);
        #[deprecated(
            note = "has no effect on replication; use `with_election_timeout_jitter`, and remove the \
                    call once no data directory of release 0.1.0 remains"
        )]
        with_heartbeat_jitter(heartbeat_jitter: Duration);
        #[deprecated(
            note = "has no effect on replication; use `with_election_timeout`, and remove the \
                    call once no data directory of release 0.1.0 remains"
        )]
        with_max_missed_heartbeats(max_missed_heartbeats: u32);
        with_election_timeout(election_timeout: Duration);
        with_election_timeout_jitter(election_timeout_jitter: Duration);
        with_bootstrap_delay(bootstrap_delay: Duration);
        with_forward_timeout(forward_timeout: Duration);
        with_query_timeout(query_timeout: Duration);
        with_command_timeout(command_timeout: Duration);
        with_dead_voter_timeout(dead_voter_timeout: Duration);
        with_leave_timeout(leave_timeout: Duration);
    }

    /// Returns the configuration.
    ///
    /// # Errors
    /// [`InvalidTiming`] if it fails [`ConsensusConfig::check`].
    pub fn build(self) -> Result<ConsensusConfig, InvalidTiming> {
        self.0.check().map(|()| self.0)
    }
}

/// The reason why a [`ConsensusConfig`] is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTiming {
    /// `heartbeat_interval` is zero, so the leader would send heartbeats continuously.
    #[error("heartbeat_interval must not be zero; use about a quarter of election_timeout")]
    NoHeartbeat,
    /// `heartbeat_interval` exceeds `election_timeout`, so followers would start elections between
    /// heartbeats.
    #[error(
        "heartbeat_interval ({heartbeat:?}) exceeds election_timeout ({election:?}); use about a \
         quarter of election_timeout"
    )]
    HeartbeatTooSlow {
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The election timeout.
        election: Duration,
    },
    /// `forward_timeout` is zero, so commands would be resent continuously.
    #[error("forward_timeout must not be zero: it is how long to wait for the leader's response")]
    NoForwardTimeout,
}

/// The configuration of this node's membership in a group.
#[derive(Clone)]
pub struct GroupConfig {
    /// The group id, derived from the group key and the state machine signature (GRP-01).
    pub id: GroupId,
    /// A second id that this node's record lists for the group. With a `schema`, it is the id that
    /// all versions of the types share (GRP-81). Otherwise it is the legacy id
    /// ([`GroupKey::group_id`](super::GroupKey::group_id)), under which a store may be listed (GRP-01).
    pub alias: Option<GroupId>,
    /// The schema of this member's types, if they can change between deployments (GRP-81).
    pub schema: Option<Arc<Schema>>,
    /// The shared secret that members prove knowledge of. It is never transmitted.
    pub secret: Digest,
    /// True if the member may vote, lead and write. Otherwise it stays a learner.
    pub can_vote: bool,
    /// True if the member has persistent storage. It then waits for
    /// [`Input::Loaded`](super::Input::Loaded) before it starts.
    pub durable: bool,
    /// True if the state machine supports snapshots, which enables log compaction.
    pub snapshots: bool,
    /// The log size in bytes, excluding `log_tail`, at which a snapshot is taken.
    pub snapshot_after: u64,
    /// How many bytes of the log are retained although a snapshot covers them.
    pub log_tail: u64,
    /// True if the state machine can compute a digest of its state, which enables divergence
    /// checks.
    pub digests: bool,
    /// True if the driver can recreate the state machine after its log has been discarded.
    pub restartable: bool,
    /// True if the group holds only leases, or is a cache. It then continues by itself after the death
    /// of most voters (GRP-16) and after a split brain (GRP-14), although that can lose writes.
    pub accepts_loss: bool,
    /// Set for a collection, which is not bootstrapped beside data of other types (COL-53).
    #[doc(hidden)]
    pub used_name: Option<crate::discovery::used_names::UsedName>,
    /// The options with which the member starts.
    pub options: MemberOptions,
    /// The timeouts and intervals.
    pub timing: ConsensusConfig,
    /// The number of voters that the leader tries to have.
    pub max_voters: usize,
    /// The initial members required before the first command is accepted.
    pub founders: Founders,
    /// The predicate that peers must satisfy to be accepted as members.
    pub require: Predicate,
    /// The validators for the tickets that peers must present to be accepted as members.
    pub validators: Vec<Arc<dyn TicketValidator>>,
}

impl GroupConfig {
    /// Creates the default configuration: an in-memory voter that accepts every peer with the
    /// secret.
    #[must_use]
    pub fn new(id: GroupId, secret: Digest) -> Self {
        Self {
            id,
            alias: None,
            schema: None,
            secret,
            can_vote: true,
            durable: false,
            snapshots: false,
            snapshot_after: limits::SNAPSHOT_AFTER_BYTES,
            log_tail: limits::LOG_TAIL_BYTES,
            digests: false,
            restartable: false,
            accepts_loss: false,
            used_name: None,
            options: MemberOptions::default(),
            timing: ConsensusConfig::default(),
            max_voters: limits::MAX_VOTERS,
            founders: Founders::Anybody,
            require: Predicate::everybody(),
            validators: Vec::new(),
        }
    }

    /// COL-53: returns true if the name of this collection has data of other types only.
    pub(super) fn is_name_taken(&self, catalog: &crate::discovery::Catalog) -> bool {
        self.used_name.is_some_and(|name| name.is_taken(catalog))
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

/// The options of a member, which [`Input::Options`](super::Input::Options) can change. Only
/// `autopilot` is on by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberOptions {
    /// The member may write even while it cannot vote (GRP-62).
    pub writes_without_vote: bool,
    /// A durable member gives up its vote whenever it leaves, as an in-memory member does (GRP-24).
    pub retires_on_leave: bool,
    /// Votes move automatically: to an odd set, and from leaving members to new ones (RAFT-43, RAFT-44).
    pub autopilot: bool,
    /// The indexes of a new cluster begin at the time in microseconds, and not at 1 (GRP-146).
    pub begins_with_gap: bool,
    /// The member does not bootstrap until this node or a peer has stored commands (GRP-165).
    pub existing_network: bool,
    /// The member does not bootstrap unless its group has founders (GRP-180).
    pub requires_founders: bool,
    /// The set of hosts that may fail together with this one. Voters are spread over such sets
    /// (RAFT-40).
    pub failure_domain: Option<UniqueId>,
    /// The member leaves the leadership to others, because its host may respond late (GRP-143).
    pub avoids_leadership: bool,
    /// The commands that do not keep a restore from replacing this member's cluster (STORE-96).
    #[doc(hidden)]
    pub housekeeping: Option<crate::collections::Housekeeping>,
    /// Lets the member admit the commands that it receives (MEM-19).
    #[doc(hidden)]
    pub entry_counter: Option<EntryCounter>,
}

impl Default for MemberOptions {
    fn default() -> Self {
        Self {
            writes_without_vote: false,
            retires_on_leave: false,
            autopilot: true,
            begins_with_gap: false,
            requires_founders: false,
            existing_network: false,
            failure_domain: None,
            avoids_leadership: false,
            housekeeping: None,
            entry_counter: None,
        }
    }
}
