//! Raft consensus: one replicated log for all members of a cluster (a lineage).
//!
//! # Theory of operation
//!
//! A member is a follower, a candidate or the leader. The leader appends proposals, replicates
//! them, and commits an entry once a quorum of voters has stored it durably. Every decision of a
//! step is returned as an action; the host delivers messages, writes to storage and applies
//! committed entries. Members are identified by a [`ReplicaId`].
//! To run a [`RaftCore`] alone, see `docs/internals/cores.md` in the repository.
//!
//! ```text
//!            election timeout            pre-vote granted          majority votes
//! Follower ───────────────► PreCandidate ────────────► Candidate ───────────────► Leader
//!    ▲  ▲                        │                         │                        │
//!    │  └────────────────────────┴─── a leader is heard ───┘                        │
//!    └──────────────────────── a higher term, or no majority heard ─────────────────┘
//! ```
//!
//! **Runs.** Entries are sent and stored as [`Run`]s: contiguous entries of one term whose bytes
//! are shared by the log, the storage and every message. A batch of a thousand commands costs a
//! step as much as one command.
//!
//! **Durability** (RAFT-05). A message is sent only after the state that it promises is on disk:
//! votes wait for their write, and an acknowledgement reports the durable index. The leader
//! replicates entries while it writes them, and its own copy counts once the write completes.
//! Writes are numbered (`Ticket`), and a completed write is checked against the current log, so it
//! never counts for entries that replaced its own. In-memory members write nothing.
//!
//! **Elections** (RAFT-01 to 04). Pre-vote keeps a returning member from disrupting the cluster.
//! Leader stickiness keeps a member that hears a leader from voting against it. Check-quorum makes
//! a leader step down when it loses its quorum.
//!
//! **Voters** (RAFT-07 to 12) are stored in the log. Every membership change uses joint consensus,
//! except one that starts from a single voter. Only the leader knows the learners, and sends them
//! committed entries only. There is one voter until the log holds a command; the change that adds
//! the others follows the first command in the same step.
//!
//! **Reads** (RAFT-13) use ReadIndex. Once a leader has committed an entry in its term, its commit
//! index covers every acknowledged write. A quorum of responses to a heartbeat round proves that it
//! was still the leader when the round began. Pending reads share one round, and followers ask the
//! leader.
//!
//! # Invariants
//!
//! - INV-RAFT-1: at most one leader per term.
//! - INV-RAFT-2: two logs that share an entry are identical up to it.
//! - INV-RAFT-3: a leader holds every committed entry.
//! - INV-RAFT-4: the commit index and the term never decrease.
//! - INV-RAFT-5: committed entries are never truncated.
//!
//! A member asserts the part of each that it can see. The tests and the simulator compare members.
//!
//! References: D. Ongaro, *Consensus: Bridging Theory and Practice* (2014), by section; rules
//! RAFT-nn in `docs/spec/raft.md`.

pub(crate) mod codec;
mod config;
mod deferred_replication;
mod election;
mod encoding;
mod events;
mod follower;
mod forced_recovery;
mod host_inputs;
mod invariants;
mod lineage;
mod log;
mod membership;
pub(crate) mod placement;
mod postponed;
mod progress;
mod read_index;
mod replication;
mod roll_call;
mod selection;
mod store;
mod stored;
mod throttle;
mod voters;

use alloc::vec::Vec;
use core::time::Duration;

pub(crate) use self::lineage::Beginning;
pub use self::{
    config::{Config, Founders},
    events::{
        Ack, Action, Append, Fault, HardState, Input, Kind, Lag, LogIndex, Message, Origin,
        Outcome, Position, Refused, Role, Run, Snapshot, Term, Ticket, Write, sole,
    },
    lineage::Lineage,
    log::Log,
    stored::{InvalidWrite, Stored},
    voters::{Membership, ReplicaId, StorageId, Voters},
};
use self::{
    election::VoteTally, follower::PendingAck, read_index::Reads, replication::Leader,
    store::Store, voters::MembershipLog,
};
pub(crate) use self::{
    placement::{FailureDomain, Intake, Placement, Profile},
    selection::{
        Candidate, Health, MIN_VOTERS_KEPT, Occasion, Standing, VoterPolicy, select_voters,
    },
};
use crate::{
    core::{Core, Outbox},
    limits,
    rng::Rng,
    support::sorted::{SortedMap, SortedSet},
    time::Instant,
};

/// The member's present role, with the data that only this role needs.
#[derive(Debug)]
enum State {
    Follower,
    PreCandidate(VoteTally),
    Candidate(VoteTally),
    Leader(Leader),
}

/// A connected member of the cluster.
#[derive(Clone, Copy, Debug)]
struct Peer {
    can_vote: bool,
    /// The heartbeat interval that the member announced for when it leads; zero if it did not.
    heartbeat: Duration,
}

/// The Raft state machine of one cluster member. See the module's documentation.
#[derive(Debug)]
pub struct RaftCore {
    config: Config,
    rng: Rng,
    hard: HardState,
    log: Log,
    memberships: MembershipLog,
    commit: LogIndex,
    state: State,
    leader: Option<ReplicaId>,
    /// When this member last heard from the leader.
    heard: Option<Instant>,
    /// When this member voted in an election that has no known winner yet.
    voted: Option<Instant>,
    /// The log size at which a leader refuses proposals.
    log_limit: u64,
    /// The last entry up to which the log is known to agree with the present leader's.
    verified: LogIndex,
    pending_ack: PendingAck,
    /// The current election timeout, including jitter.
    randomized_timeout: Duration,
    election_at: Instant,
    /// This member's candidacies that have timed out since it last knew a leader (RAFT-38).
    expired_candidacies: u32,
    /// The minimum election timeout that the leader's heartbeat interval requires.
    min_leader_timeout: Duration,
    /// True while the host does not let this member lead (GRP-10).
    leadership_blocked: bool,
    /// The position that a log must reach to get this member's vote (GRP-93).
    vote_floor: Position,
    /// True if entries for voters outside the fastest quorum are batched (RAFT-22).
    thrifty: bool,
    /// The initial send allowance in bytes for each follower, until its channel reports free room.
    /// Unlimited if pacing is off.
    first_channel_room: usize,
    peers: SortedMap<ReplicaId, Peer>,
    /// The replica ids of all connected peers, in any cluster of the group.
    known_replicas: SortedSet<ReplicaId>,
    placement: Placement,
    store: Store,
    reads: Reads,
    reported: (Role, Term, Option<ReplicaId>),
}

impl RaftCore {
    /// Creates a member from its persistent state, which is [`Stored::default`] for a new member.
    #[must_use]
    pub fn new(config: Config, mut stored: Stored, mut rng: Rng, now: Instant) -> Self {
        // Empty storage gets its cluster id with the first write.
        let unnamed = config.durable && stored.base.lineage != config.lineage;
        stored.base.lineage = config.lineage;
        let named = unnamed.then(|| stored.base.clone());
        let reads = Reads::new(rng.next_u64());
        let mut log = Log::behind(stored.base.last, stored.base.commands);
        let commit = stored.base.last.index;
        let mut memberships = MembershipLog::new(commit.0, stored.base.membership);
        for run in stored.runs {
            if let Some(membership) = membership_of(&run) {
                memberships.push(run.first.0, membership);
            }
            log.append(run);
        }
        let mut store = Store::new(log.last().index);
        store.write.reset = named;
        let mut raft = Self {
            config,
            rng,
            hard: stored.hard,
            log,
            memberships,
            commit,
            state: State::Follower,
            leader: None,
            heard: None,
            voted: None,
            log_limit: limits::LOG_BYTES,
            verified: commit,
            pending_ack: PendingAck::default(),
            randomized_timeout: Duration::ZERO,
            election_at: now,
            expired_candidacies: 0,
            min_leader_timeout: Duration::ZERO,
            leadership_blocked: false,
            vote_floor: Position::default(),
            thrifty: false,
            first_channel_room: usize::MAX,
            peers: SortedMap::new(),
            known_replicas: SortedSet::new(),
            placement: Placement::default(),
            store,
            reads,
            reported: (Role::Follower, stored.hard.term, None),
        };
        raft.reset_election_timer(now);
        let voters = raft.memberships.latest();
        if !voters.is_joint() && voters.replicas() == [raft.config.replica] {
            // A sole voter has no leader to wait for.
            raft.election_at = now;
        }
        raft
    }

    /// Bootstraps a new cluster with this member as its only voter. It becomes leader at the first
    /// timeout, which is due immediately.
    #[must_use]
    pub fn found(config: Config, rng: Rng, now: Instant) -> Self {
        let membership = sole(config.replica);
        let base = Snapshot { lineage: config.lineage, membership, ..Snapshot::default() };
        let durable = config.durable;
        let stored = Stored { base: base.clone(), ..Stored::default() };
        let mut raft = Self::new(config, stored, rng, now);
        if durable {
            // The first voter set is in no log entry yet, so it goes to disk with the first write.
            raft.store.write.reset = Some(base);
        }
        raft.election_at = now;
        raft
    }

    // --- views -----------------------------------------------------------------------------

    /// Returns this member's replica id.
    #[must_use]
    pub const fn id(&self) -> ReplicaId {
        self.config.replica
    }

    /// Returns the id of the cluster that this member belongs to.
    pub(crate) const fn lineage(&self) -> Lineage {
        self.config.lineage
    }

    /// The member's present role.
    #[must_use]
    pub const fn role(&self) -> Role {
        match self.state {
            State::Follower => Role::Follower,
            State::PreCandidate(_) => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    /// The member's present term.
    #[must_use]
    pub const fn term(&self) -> Term {
        self.hard.term
    }

    /// The current term and vote.
    #[doc(hidden)]
    #[must_use]
    pub const fn hard_state(&self) -> HardState {
        self.hard
    }

    /// Returns the replica id of the current leader, which may be this member.
    #[must_use]
    pub const fn leader(&self) -> Option<ReplicaId> {
        self.leader
    }

    /// Returns the log, which starts after the snapshot.
    #[must_use]
    pub const fn log(&self) -> &Log {
        &self.log
    }

    /// Returns when this member last heard from its leader, unless it leads itself.
    pub(crate) fn leader_heard_at(&self) -> Option<Instant> {
        self.heard.filter(|_| !matches!(self.state, State::Leader(_)))
    }

    /// The last entry known to be committed.
    #[must_use]
    pub const fn commit(&self) -> LogIndex {
        self.commit
    }

    /// Returns the index of the last entry that this member has stored durably.
    #[must_use]
    pub const fn durable(&self) -> LogIndex {
        if self.config.durable { self.store.durable() } else { self.log.last().index }
    }

    /// Returns the effective membership: the latest one in the log, committed or not.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        self.memberships.latest()
    }

    /// Returns `true` while the effective membership is joint, or not known to be committed.
    pub(crate) fn is_changing_voters(&self) -> bool {
        self.membership().is_joint() || !self.memberships.is_settled(self.commit.0)
    }

    /// Returns the index of the entry that holds the effective membership.
    pub(crate) fn membership_index(&self) -> LogIndex {
        LogIndex(self.memberships.latest_at())
    }

    /// Returns the membership in effect at `index`, which must not be below the commit index.
    #[doc(hidden)]
    #[must_use]
    pub fn membership_at(&self, index: LogIndex) -> &Membership {
        self.memberships.at(index.0)
    }

    /// Returns `true` if the last committed membership or a later one lists this member as a voter.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.memberships.lists(&self.config.replica)
    }

    /// Progress of every member, as the leader sees it; empty on other members.
    pub fn lags(&self) -> impl Iterator<Item = Lag> + '_ {
        let leader = match &self.state {
            State::Leader(leader) => Some(leader),
            _ => None,
        };
        let (received, durable) = (self.log.last().index, self.durable());
        leader.into_iter().flat_map(Leader::lags).map(move |lag| {
            if lag.replica == self.config.replica {
                Lag { linked: true, received, durable, ..lag }
            } else {
                lag
            }
        })
    }

    /// WIN-12: limits appends by the room that [`Input::Channel`] reports.
    #[doc(hidden)]
    #[must_use]
    pub const fn paced(mut self) -> Self {
        self.first_channel_room = limits::BOND_QUEUE_MIN as usize;
        self
    }

    /// Returns `true` if the last committed membership or a later one lists this replica as a
    /// voter.
    pub(crate) fn is_voter(&self, replica: &ReplicaId) -> bool {
        self.memberships.lists(replica)
    }

    /// Returns what [`Input::Placement`] has set.
    pub(crate) const fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Returns the size that [`Input::LogLimit`] has set.
    pub(crate) const fn log_limit(&self) -> u64 {
        self.log_limit
    }

    /// Returns `true` if [`Input::BlockLeadership`] currently keeps this member from leading.
    pub(crate) const fn leadership_blocked(&self) -> bool {
        self.leadership_blocked
    }

    // --- shared ----------------------------------------------------------------------------

    /// RAFT-09: returns `true` if this replica is proven dead, or its peer is connected with a
    /// different replica id.
    fn is_superseded(&self, replica: &ReplicaId) -> bool {
        let of_peer = |id| ReplicaId { peer: replica.peer, id };
        let all = of_peer(StorageId([0; 16]))..=of_peer(StorageId([u8::MAX; 16]));
        self.config.replica.peer == replica.peer && self.config.replica != *replica
            || self.placement.dead.contains(replica)
            || self.peers.range(all.clone()).any(|(linked, _)| linked != replica)
            || self.known_replicas.range(all).any(|known_replicas| known_replicas != replica)
    }

    fn send(&self, to: ReplicaId, message: Message, out: &mut Outbox<Action>) {
        if self.peers.contains_key(&to) {
            out.push(Action::Send { to, message });
        }
    }

    /// Becomes a follower in `term`, whose leader is not known yet.
    fn step_down(&mut self, term: Term, now: Instant) {
        if term > self.hard.term {
            self.set_hard(HardState { term, vote: None });
            self.voted = None;
        }
        if !matches!(self.state, State::Follower) {
            self.state = State::Follower;
            self.reset_election_timer(now);
        }
        self.leader = None;
        self.heard = None;
        self.verified = self.commit;
        if let Some(throttle) = &mut self.store.throttle {
            throttle.discarded = None;
        }
        self.reads.requeue();
    }

    /// Advances the commit index to `index`, and emits the newly committed entries for the host to
    /// apply.
    fn commit_to(&mut self, index: LogIndex, out: &mut Outbox<Action>) {
        let index = index.min(self.log.last().index);
        if index <= self.commit {
            return;
        }
        let from = self.commit.next();
        self.commit = index;
        self.memberships.commit(index.0);
        self.log.visit(from, index, usize::MAX, |run| out.push(Action::Apply(run)));
    }

    /// Appends a run of entries to the log and to the pending storage write.
    fn append(&mut self, run: Run) {
        if let Some(membership) = membership_of(&run) {
            self.memberships.push(run.first.0, membership);
        }
        if self.config.durable {
            self.store.write.runs.push(run.clone());
        }
        if let State::Leader(leader) = &mut self.state
            && run.kind != Kind::Commands
        {
            leader.urgent = run.end().index;
        }
        self.log.append(run);
    }

    fn report(&mut self, out: &mut Outbox<Action>) {
        let now = (self.role(), self.hard.term, self.leader);
        if now != self.reported {
            self.reported = now;
            let (role, term, leader) = now;
            out.push(Action::Role { role, term, leader });
        }
    }

    fn on_linked(
        &mut self,
        replica: ReplicaId,
        can_vote: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let heartbeat = self.peers.get(&replica).map_or(Duration::ZERO, |peer| peer.heartbeat);
        if self.peers.insert(replica, Peer { can_vote, heartbeat }).is_none() {
            self.request_late_vote(replica, out);
        }
        self.sync_members(now);
        if self.leader == Some(replica) {
            self.request_read_index(out);
        }
    }

    fn on_unlinked(&mut self, replica: ReplicaId, now: Instant) {
        self.peers.remove(&replica);
        self.reads.forget(replica);
        self.sync_members(now);
        if self.leader == Some(replica) {
            // No leader is heard any more, so this member may vote for another (RAFT-03).
            self.leader = None;
            self.heard = None;
            self.reads.requeue();
            // The leader is gone: its slow heartbeat no longer prolongs the wait.
            self.election_at = self.election_at.min(now + self.randomized_timeout);
        }
    }

    fn on_met(&mut self, replicas: Vec<ReplicaId>, now: Instant) {
        self.known_replicas = replicas.into_iter().collect();
        self.sync_members(now);
    }

    fn on_message(
        &mut self,
        from: ReplicaId,
        message: Message,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if !self.peers.contains_key(&from) {
            return;
        }
        match message {
            Message::PreVote { term, last } => self.on_pre_vote(from, term, last, now, out),
            Message::PreVoteReply { term, granted } => {
                self.on_pre_vote_reply(from, term, granted, now, out);
            }
            Message::Vote { term, last, transfer } => {
                self.on_vote(from, term, last, transfer, now, out);
            }
            Message::VoteReply { term, granted } => {
                self.on_vote_reply(from, term, granted, now, out);
            }
            Message::Append(append) => self.on_append(from, append, now, out),
            Message::Commit { term, commit } => self.on_commit(from, term, commit, now, out),
            Message::Behind { term, round, base } => {
                self.on_behind(from, term, base, round, now, out);
            }
            Message::Campaign { term } => self.on_campaign(term, now, out),
            Message::Ack(ack) => self.on_ack(from, ack, now, out),
            Message::Read { term, id } => self.on_read_request(from, term, id),
            Message::ReadReply { term, id, index } => self.on_read_reply(term, id, index, out),
        }
    }

    /// Finishes a step: persists appended entries, advances the commit index and sends a pending
    /// acknowledgement.
    fn settle(&mut self, now: Instant, out: &mut Outbox<Action>) {
        // The write goes out before the messages, so that the disk and the network work in parallel.
        self.flush(now, out);
        if matches!(self.state, State::Leader(_)) {
            self.lead(now, out);
        }
        // Leading may have appended a change of voters.
        self.flush(now, out);
        self.acknowledge(out);
        self.report(out);
    }
}

impl Core for RaftCore {
    type Env<'a> = Instant;
    type Event = Input;
    type Action = Action;

    fn handle(&mut self, now: Instant, event: Input, out: &mut Outbox<Action>) {
        let commit = self.commit;
        match event {
            Input::Timeout => self.on_timeout(now, out),
            Input::Linked { replica, can_vote } => self.on_linked(replica, can_vote, now, out),
            Input::Unlinked(replica) => self.on_unlinked(replica, now),
            Input::Met(replicas) => self.on_met(replicas, now),
            Input::Message { from, message } => self.on_message(from, message, now, out),
            Input::Receiving(from) => self.on_receiving(from, now),
            Input::Persisted(ticket) => self.on_persisted(ticket, now, out),
            Input::Propose { kind, count, origin, data, asker } => {
                self.propose(kind, count, origin, data, now, out);
                self.notify_on_commit(asker);
            }
            Input::Read { id } => self.on_read(id, out),
            Input::Compact(index) => self.on_compact(index),
            Input::Install { term, snapshot } => self.on_install(term, snapshot, now),
            Input::CanVote(can_vote) => {
                self.config.can_vote = can_vote;
                self.sync_members(now);
            }
            Input::Placement(placement) => self.on_placement(placement, now),
            Input::Transfer(to) => self.on_transfer(to, now, out),
            Input::SuspectLeader => self.on_suspect_leader(now),
            Input::Campaign => self.on_early_campaign(now, out),
            Input::BlockLeadership(blocked) => self.on_block_leadership(blocked, now, out),
            Input::Evict(peer) => self.on_evict(peer, now),
            Input::Committed(at) if self.log.term_at(at.index) == Some(at.term) => {
                self.commit_to(at.index, out);
            }
            Input::Committed(_) => {}
            Input::RewriteState => self.set_hard(self.hard),
            Input::VoteFloor(floor) => self.vote_floor = floor,
            Input::Channel { peer, room, rtt } => {
                self.on_channel(peer, room, rtt);
                // Every write is followed by this input, and room matters only to unsent entries.
                if !self.has_unsent_entries(&peer) {
                    return;
                }
            }
            Input::Throttle(throttle) => self.on_throttle(throttle, out),
            Input::StorePostponed => self.on_store_postponed(),
            Input::Rebase(snapshot) => self.on_rebase(snapshot),
            Input::Page(runs) => self.log.add_page(runs),
            // These make nothing ready to send or store, so the step needs no `settle`.
            Input::Heartbeat(replica, interval) => return self.on_heartbeat(&replica, interval),
            Input::LogLimit(bytes) => return self.log_limit = bytes,
            Input::WriteBudget(bytes) => return self.store.budget = bytes,
            Input::Unload { tail, applied } => return self.on_unload(tail, applied),
            Input::UnloadedWeights(weights) => return self.log.set_unloaded_weights(weights),
            Input::Release(snapshot) => return self.log.release(snapshot),
        }
        self.settle(now, out);
        debug_assert!(self.commit >= commit, "INV-RAFT-4");
        debug_assert!(self.commit <= self.log.last().index, "INV-RAFT-3");
    }

    fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Leader(leader) => Some(leader.deadline()),
            _ => Some(self.election_at),
        }
    }
}

fn membership_of(run: &Run) -> Option<Membership> {
    if run.kind == Kind::Membership { events::decode(&run.data) } else { None }
}

/// RAFT-21: returns the minimum election timeout for a leader with this heartbeat interval.
fn min_leader_timeout(heartbeat: Duration) -> Duration {
    heartbeat.min(limits::HEARTBEAT).saturating_mul(limits::BEATS)
}
