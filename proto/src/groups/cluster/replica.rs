//! A member's replica: its Raft instance, and what it knows about its lineage beyond Raft's state.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use crate::{
    collections::Housekeeping,
    core::{Core as _, Outbox},
    groups::{
        GroupConfig, bonds::Bonds, commands::control::is_write, freshness::Freshness, index::Index,
        log_extent::LogExtent, redundancy::Responses,
    },
    ids::PeerId,
    limits,
    raft::{
        Action, Founders, Input, Lineage, LogIndex, Membership, Message, Position, RaftCore,
        ReplicaId, Role, Run, Snapshot, StorageId,
    },
    support::sorted::{SortedMap, sort},
    time::Instant,
    wire,
};

/// Bounds the log that a provisional lineage searches for content in every step.
const PROVISIONAL_ENTRIES: u64 = 64;

/// Whether a member is loading, empty, or a replica in a lineage.
#[derive(Debug)]
pub(in crate::groups) enum Phase {
    /// Storage is being opened or recreated.
    Loading {
        /// True if the old contents of the storage are being discarded.
        anew: bool,
        /// True if storage can be neither opened nor recreated, or belongs to another peer. The
        /// driver may retry, but requests fail instead of waiting.
        given_up: bool,
    },
    /// The member belongs to no lineage.
    Empty,
    /// The member has a log, as a voter or as a learner.
    Member(Box<Replica>),
}

/// A member's replica in one lineage: the Raft instance and related state.
#[derive(Debug)]
pub(in crate::groups) struct Replica {
    raft: RaftCore,
    /// The lineage that this one was forked from, and the index of its last command.
    parent: Option<(Lineage, Index)>,
    /// The content of the last `Inherited` entry.
    inherited: Option<(Lineage, LogExtent)>,
    /// True if a voter was durable when this member last followed a leader.
    pub(in crate::groups) has_durable_voter: bool,
    /// The connected members that run from older copies, and with which Raft must not talk (GRP-18).
    pub(in crate::groups) stale_copies: SortedMap<PeerId, StaleCopy>,
    /// True if the lineage is never discarded automatically: its log has listed a second voter, or
    /// has commands that must be kept (GRP-12).
    established: bool,
    /// True if this process bootstrapped the lineage, and so has seen its whole log.
    founded: bool,
    /// True if the log was loaded without a commit point, so any part of it may be committed.
    commit_unknown: bool,
    /// The number of commands known to be committed.
    committed: u64,
    /// The voter set as of the last entry dispatched to the state machine.
    voters: Membership,
    /// The connected members of this lineage as last reported to Raft, and whether each may vote.
    linked: Vec<(ReplicaId, bool)>,
    /// True if other members have joined, so that copies of the log may exist elsewhere.
    shared: bool,
    /// The replica ids of all connected members, as last reported to Raft.
    met: Vec<ReplicaId>,
    heard: LeaderProgress,
    pub(in crate::groups) freshness: Freshness,
    /// The redundancy checks that this member answers.
    pub(in crate::groups) responses: Responses,
    /// A peer that has deleted this lineage without seeing all writes of this replica (GRP-130).
    pub(in crate::groups) deleted_on: Option<PeerId>,
}

/// The evidence that a member runs from an older copy of its storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum StaleCopy {
    BootNumber,
    /// It leads, and contradicts this member's committed entries.
    Contradiction,
}

/// Facts about the leader that Raft does not keep.
#[derive(Debug, Default)]
struct LeaderProgress {
    leader: Option<ReplicaId>,
    /// The first commit index received from the leader since this member last had none, or needed
    /// a snapshot. It is catching up until it reaches that index.
    goal: Option<LogIndex>,
    /// The highest index that the leader has reported as committed.
    commit: LogIndex,
    /// The sender of a large message that is still arriving, and when Raft was last told about it.
    receiving: Option<(ReplicaId, Instant)>,
}

impl Replica {
    /// Wraps a Raft instance, given the voters and committed commands at the start of its log.
    pub(super) fn new(raft: RaftCore, voters: Membership, committed: u64) -> Self {
        Self {
            raft: raft.thrifty().paced(),
            parent: None,
            inherited: None,
            has_durable_voter: false,
            stale_copies: SortedMap::new(),
            established: false,
            founded: false,
            commit_unknown: false,
            committed,
            voters,
            linked: Vec::new(),
            shared: false,
            met: Vec::new(),
            heard: LeaderProgress::default(),
            freshness: Freshness::default(),
            responses: Responses::default(),
            deleted_on: None,
        }
    }

    /// Marks the replica as the one that bootstrapped the lineage.
    pub(super) const fn founded(mut self) -> Self {
        self.founded = true;
        self
    }

    /// Marks the replica as loaded from storage.
    pub(super) const fn resumed(mut self) -> Self {
        self.commit_unknown = true;
        self
    }

    // --- views -----------------------------------------------------------------------------

    pub(in crate::groups) const fn raft(&self) -> &RaftCore {
        &self.raft
    }

    pub(in crate::groups) const fn lineage(&self) -> Lineage {
        self.raft.lineage()
    }

    /// Returns the lineage that this one was forked from, and the index of its last command.
    pub(in crate::groups) const fn parent(&self) -> Option<(Lineage, Index)> {
        self.parent
    }

    /// Returns what this lineage has inherited from its parent, if its log records that.
    pub(in crate::groups) fn inherited(&self) -> Option<LogExtent> {
        let (from, extent) = self.inherited?;
        (self.parent?.0 == from).then_some(extent)
    }

    pub(in crate::groups) fn extent(&self) -> LogExtent {
        let log = self.raft.log();
        let last_write = log.runs_from_the_end().find(|run| is_write(run));
        LogExtent { end: log.last(), last_write: last_write.map_or_else(|| log.base(), Run::end) }
    }

    /// Returns the last entry that is known to be committed.
    pub(in crate::groups) fn commit_position(&self) -> Position {
        let index = self.raft.commit();
        Position { term: self.raft.log().term_at(index).unwrap_or_default(), index }
    }

    /// Returns true if the lineage is never discarded automatically.
    pub(in crate::groups) const fn is_established(&self) -> bool {
        self.established
    }

    /// Returns the number of commands known to be committed.
    pub(in crate::groups) const fn committed(&self) -> u64 {
        self.committed
    }

    /// Returns the number of commands that would be lost if this replica were discarded.
    pub(in crate::groups) fn commands_at_risk(&self) -> u64 {
        if self.commit_unknown { self.raft.log().commands() } else { self.committed }
    }

    /// Returns true if discarding this replica loses nothing that its group has to keep.
    pub(in crate::groups) fn is_expendable(
        &self,
        config: &GroupConfig,
        housekeeping: Option<Housekeeping>,
    ) -> bool {
        config.accepts_loss || housekeeping.is_some_and(|kind| kind.covers_log(self.raft.log()))
    }

    /// True if a committed or later voter set lists the peer.
    pub(in crate::groups) fn lists(&self, peer: &PeerId) -> bool {
        let mut sets = self.voters.sets().chain(self.raft.membership().sets());
        sets.any(|set| set.iter().any(|id| id.peer == *peer))
    }

    /// Returns true if no other member can have this log: this member bootstrapped, and no other
    /// joined.
    pub(in crate::groups) fn is_alone(&self) -> bool {
        self.raft.holds() && !self.established && !self.shared
    }

    /// Returns true while this member may lack committed entries. A new leader does not know the
    /// commit index until it commits an entry of its own term (Raft dissertation, §6.4).
    pub(in crate::groups) fn is_catching_up(&self) -> bool {
        let behind = self.heard.goal.is_some_and(|goal| self.raft.commit() < goal);
        !self.has_commit_of_term() || self.heard.leader.is_none() || behind
    }

    /// Returns true if the leader has last pointed to its snapshot, instead of sending entries.
    pub(in crate::groups) fn needs_snapshot(&self) -> bool {
        self.heard.leader.is_none() && self.heard.commit > self.raft.commit()
    }

    fn has_commit_of_term(&self) -> bool {
        self.raft.log().term_at(self.raft.commit()) == Some(self.raft.term())
    }

    /// Returns true if there is a leader that can say what is committed.
    pub(in crate::groups) fn can_probe(&self) -> bool {
        self.raft.leader().is_some()
            && (self.raft.role() != Role::Leader || self.has_commit_of_term())
    }

    /// Returns the highest index that is known to be committed, here or on the leader.
    pub(in crate::groups) fn known_commit(&self) -> LogIndex {
        self.raft.commit().max(self.heard.commit)
    }

    /// Returns the metadata for a snapshot taken after the entry `last`.
    pub(in crate::groups) fn snapshot(&self, last: Position, commands: Index) -> Snapshot {
        Snapshot {
            lineage: self.lineage(),
            last,
            membership: self.voters.clone(),
            commands: commands.0,
        }
    }

    // --- Raft ------------------------------------------------------------------------------

    /// Passes an event to Raft.
    pub(in crate::groups) fn handle(
        &mut self,
        now: Instant,
        event: Input,
        out: &mut Outbox<Action>,
    ) {
        // GRP-71: a timer that is long overdue shows that this process was paused.
        if let Some(due) = self.raft.deadline().filter(|at| now.since(*at) > limits::LAG_PROBE)
            && !self.is_sole_voter()
        {
            self.freshness.on_paused(self.raft.leader_heard_at().unwrap_or(due));
        }
        self.raft.handle(now, event, out);
    }

    /// Adds the commands in `run` to the committed count.
    pub(in crate::groups) fn commit(&mut self, run: &Run) {
        self.committed += run.commands();
        self.commit_unknown = false;
    }

    /// Returns true if nothing can be committed without this member.
    pub(super) fn is_sole_voter(&self) -> bool {
        self.raft.membership().replicas().iter().eq([&self.raft.id()])
    }

    /// Handles a change of role or leader.
    pub(in crate::groups) fn on_role(
        &mut self,
        role: Role,
        leader: Option<ReplicaId>,
        now: Instant,
    ) {
        if role == Role::Leader || leader.is_none() {
            self.heard = LeaderProgress { leader, ..LeaderProgress::default() };
        }
        self.freshness.on_leader_changed(now);
    }

    /// Returns true if the last append came from this replica, and Raft follows it.
    pub(in crate::groups) fn has_heard(&self, peer: &PeerId, id: StorageId) -> bool {
        let sender = Some(ReplicaId { peer: *peer, id });
        self.heard.leader == sender && self.raft.leader() == sender
    }

    /// Records the first commit index from a new leader, which this member must reach to count as
    /// up to date.
    pub(in crate::groups) fn hear(&mut self, leader: ReplicaId, message: &Message, now: Instant) {
        if message.term() < self.raft.term() {
            return;
        }
        match message {
            Message::Append(append) => {
                if self.heard.leader.replace(leader) != Some(leader) {
                    self.heard.goal = Some(append.commit);
                }
                self.heard.commit = self.heard.commit.max(append.commit);
                if !append.runs.is_empty() {
                    self.freshness.on_activity(now);
                }
            }
            // The snapshot may be arbitrarily old, so the goal comes with the append after it.
            Message::Behind { base, .. } if base.index > self.raft.commit() => {
                self.heard.leader = None;
                self.heard.commit = self.heard.commit.max(base.index);
            }
            _ => {}
        }
    }

    /// GRP-08: records that part of a large entry arrived. Returns true, at most once per `pause`,
    /// if Raft should be told.
    pub(in crate::groups) fn on_receiving(
        &mut self,
        from: ReplicaId,
        now: Instant,
        pause: Duration,
    ) -> bool {
        let lately = |(last, at): (ReplicaId, Instant)| last == from && now.since(at) < pause;
        let tell = !self.heard.receiving.is_some_and(lately);
        if tell {
            self.heard.receiving = Some((from, now));
            self.freshness.on_activity(now);
        }
        tell
    }

    // --- members ---------------------------------------------------------------------------

    /// GRP-21: returns an event with the replica ids of all connected members, in any lineage, if
    /// they changed. A voter that returned empty loses its vote even if it joined another lineage
    /// first.
    pub(in crate::groups) fn meet(&mut self, bonds: &Bonds) -> Option<Input> {
        let met = bonds.peers().map(|(peer, announced)| announced.replica_id(peer));
        let met: Vec<ReplicaId> = met.collect();
        let changed = self.met != met;
        changed.then(|| {
            self.met.clone_from(&met);
            Input::Met(met)
        })
    }

    /// Returns the events that tell Raft which members of its lineage connected or disconnected, and
    /// their heartbeat intervals.
    /// `admits` selects the members to replicate to.
    pub(in crate::groups) fn link(
        &mut self,
        bonds: &Bonds,
        admits: impl Fn(&PeerId) -> bool,
    ) -> Vec<Input> {
        let lineage = Some(self.lineage());
        let members =
            bonds.peers().filter(|(_, announced)| announced.lineage == lineage && !announced.left);
        let mut wanted: Vec<(ReplicaId, bool)> = members
            .filter(|(peer, _)| admits(peer) && !self.stale_copies.contains_key(peer))
            .map(|(peer, announced)| (announced.replica_id(peer), announced.can_vote))
            .collect();
        sort(&mut wanted);
        self.shared |= !wanted.is_empty();
        let known = core::mem::replace(&mut self.linked, wanted);
        let stays = |replica: &ReplicaId| self.linked.iter().any(|(linked, _)| linked == replica);
        let gone = known.iter().filter(|(replica, _)| !stays(replica));
        let mut events: Vec<Input> = gone.map(|(replica, _)| Input::Unlinked(*replica)).collect();
        let new = self.linked.iter().filter(|member| !known.contains(member));
        events.extend(new.map(|&(replica, can_vote)| Input::Linked { replica, can_vote }));
        let heartbeat =
            |replica: ReplicaId| Some(Input::Heartbeat(replica, bonds.heartbeat(&replica.peer)?));
        events.extend(self.linked.iter().filter_map(|(replica, _)| heartbeat(*replica)));
        events
    }

    // --- the log ---------------------------------------------------------------------------

    /// GRP-12: permanently marks the lineage as established once its log lists a second voter, or
    /// has a command that must be kept.
    pub(in crate::groups) fn update_established(
        &mut self,
        config: &GroupConfig,
        housekeeping: Option<Housekeeping>,
    ) {
        if self.established {
            return;
        }
        let raft = &self.raft;
        let crowd = raft.membership().sets().any(|set| set.len() > 1);
        let is_long = !config.accepts_loss && raft.log().last().index.0 > PROVISIONAL_ENTRIES;
        let counts = config.durable || config.founders != Founders::Anybody || is_long;
        let kept = raft.holds()
            && raft.log().commands() > 0
            && (counts || !self.is_expendable(config, housekeeping));
        // A voter that did not bootstrap is the second voter, even if the first left in the same
        // change. A compacted log does not show the earlier voters.
        let heir = raft.holds() && !self.founded;
        let compacted = raft.log().base().index.0 > 0 && !self.founded;
        let handed_on = heir || compacted || self.parent.is_some();
        self.established |= crowd || kept || handed_on && raft.log().commands() > 0;
    }

    /// Handles a committed membership entry.
    pub(in crate::groups) fn on_voters(&mut self, run: &Run) {
        if let Ok(voters) = wire::decode::<Membership>(&run.data) {
            self.voters = voters;
        }
    }

    /// Records the parent lineage, and the index of its last command.
    pub(in crate::groups) const fn on_forked(&mut self, from: Lineage, commands: Index) {
        self.parent = Some((from, commands));
    }

    pub(in crate::groups) const fn on_inherited(&mut self, from: Lineage, extent: LogExtent) {
        self.inherited = Some((from, extent));
    }

    /// Adopts the voters of the snapshot that the state machine was restored from.
    pub(in crate::groups) fn on_installed(&mut self, snapshot: &Snapshot) {
        self.voters = snapshot.membership.clone();
    }

    /// Updates the committed count after Raft has installed a snapshot. Returns true if Raft kept
    /// its log, which previously started at `base`.
    pub(in crate::groups) fn keeps_log(&mut self, snapshot: &Snapshot, base: Position) -> bool {
        if self.raft.commit() >= snapshot.last.index {
            self.committed = self.committed.max(snapshot.commands);
        }
        self.raft.log().base() == base
    }
}
