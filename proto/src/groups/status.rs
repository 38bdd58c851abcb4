//! Computes the status of a member and publishes it to the driver.

use alloc::{boxed::Box, collections::BTreeSet, vec::Vec};

use super::{
    AdminOutput, Blocked, Cursor, Index, Member, MissingSeeds, Output, Status,
    bonds::Bonds,
    cluster::{ClusterState, Phase, Replica},
    config::GroupConfig,
    context::Cx,
    faults::{self, Faults},
    freshness::State,
    lifecycle::{Blocker, Decision},
    split_brain::Weight,
};
use crate::{
    ids::PeerId,
    raft::{Founders, Lag, LogIndex, Membership, RaftCore, ReplicaId, Role, Term, Voters},
    support::refusals::{By, Refusal},
    time::Instant,
};

/// The status that was published last, and when the next is due.
#[derive(Debug, Default)]
pub(super) struct Published {
    status: Option<Status>,
    progress: Progress,
    /// The entry that lists the voters.
    voters: Option<LogIndex>,
    /// The usable voters and the lag that were reported last.
    health: (usize, u64),
    /// The fields of the last [`AdminOutput::Founders`].
    founders: (bool, bool),
    /// The value of the last [`AdminOutput::MembershipChange`].
    is_changing_voters: bool,
    /// When the next rate-limited update of the log positions is due.
    due: Option<Instant>,
}

/// The positions of a member's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    end: Cursor,
    /// The log indexes known to be committed, committed here, durable and dispatched.
    indexes: [LogIndex; 4],
}

impl Progress {
    #[inline]
    pub(super) fn new(cluster: &ClusterState, dispatched: LogIndex) -> Self {
        let Some(replica) = cluster.replica() else { return Self::default() };
        let raft = replica.raft();
        let log = raft.log();
        let term = if log.commands() == 0 { Term(0) } else { log.last().term };
        Self {
            end: Cursor::new(term, Index(log.commands())),
            indexes: [replica.known_commit(), raft.commit(), raft.durable(), dispatched],
        }
    }
}

/// The inputs from which a member's status is computed.
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) config: &'a GroupConfig,
    pub(super) bonds: &'a Bonds,
    pub(super) cluster: &'a ClusterState,
    pub(super) faults: &'a Faults,
    pub(super) leaving: bool,
    pub(super) seeds: Option<&'a MissingSeeds>,
    /// What may hide a cluster from this member (GRP-162).
    pub(super) obstacle: Option<Blocked>,
    /// The next step of the life cycle, if this member has no leader or leads an empty log.
    pub(super) decision: Option<Decision>,
    pub(super) was_online: bool,
    /// True while this member is fetching a snapshot.
    pub(super) fetching: bool,
    /// The reason why this member could not install the snapshot that it needs.
    pub(super) refused: Option<&'a str>,
    /// The weight of the lineage that won a split brain against this one.
    pub(super) stopped: Option<Weight>,
    /// True if this member is usable as a voter (GRP-72).
    pub(super) usable: bool,
    /// The last entry dispatched to the state machine.
    pub(super) dispatched: LogIndex,
}

impl Published {
    /// Returns when the next rate-limited update of the log positions is due.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.due
    }

    /// True if the last status said that the member is online.
    pub(super) fn is_online(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.online)
    }

    /// Returns true if this member is online, and has reported nothing that it waits for.
    pub(super) fn is_unblocked(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.online && status.blocked.is_none())
            && !self.founders.0
    }

    /// Publishes the end of the log at once, and schedules a status for the other positions.
    #[inline]
    pub(super) fn publish_progress(
        &mut self,
        progress: Progress,
        config: &GroupConfig,
        cx: &mut Cx<'_>,
    ) {
        if progress == self.progress {
            return;
        }
        self.due.get_or_insert_with(|| cx.now() + config.timing.heartbeat_interval);
        if progress.end != self.progress.end {
            cx.output(config.id, Output::LogPosition(progress.end));
        }
        self.progress = progress;
    }

    /// GRP-27: publishes changes: log positions at most once per heartbeat, everything else at
    /// once. `changed` is true if anything other than the positions may have changed.
    pub(super) fn publish(&mut self, view: &View<'_>, mut changed: bool, cx: &mut Cx<'_>) {
        let (now, group) = (cx.now(), view.config.id);
        self.publish_progress(Progress::new(view.cluster, view.dispatched), view.config, cx);
        // Voters change when their entry is appended, which sets no dirty flag.
        let voters = view.cluster.raft().map(RaftCore::membership_index);
        changed |= core::mem::replace(&mut self.voters, voters) != voters;
        let is_pending = view.cluster.raft().is_some_and(RaftCore::is_changing_voters);
        if core::mem::replace(&mut self.is_changing_voters, is_pending) != is_pending {
            cx.report(group, AdminOutput::MembershipChange { is_pending });
        }

        if view.cluster.is_blank() || self.founders.0 {
            self.report_founders(view, cx);
        }
        // A blocking condition can clear without setting a dirty flag.
        let before = self.status.as_ref().and_then(|status| status.blocked.as_ref());
        if before.is_some() || view.fetching || view.is_catching_up() {
            changed |= view.blocked().map(|it| view.root_cause(it, cx)).as_ref() != before;
        }
        if !changed && self.due.is_none_or(|at| at > now) {
            return;
        }
        // The progress of other members sets no dirty flag either.
        self.due = view.replicates().then(|| now + view.config.timing.heartbeat_interval);
        let health = view.health();
        if health != self.health {
            self.health = health;
            let (usable_voters, lag) = health;
            cx.report(group, AdminOutput::Health { usable_voters, lag });
        }
        let mut status = view.status(self.status.as_ref());
        status.blocked = status.blocked.map(|it| view.root_cause(it, cx));
        if self.status.as_ref() != Some(&status) {
            self.status = Some(status.clone());
            cx.output(group, Output::Status(Box::new(status)));
        }
    }

    /// GRP-126: reports whether the group lacks only its founders.
    fn report_founders(&mut self, view: &View<'_>, cx: &mut Cx<'_>) {
        // A peer that this member refuses is no obstacle, or any outsider could stall a deployment.
        let is_refused = || {
            let blocked = view.root_cause(Blocked::Founders, cx);
            matches!(blocked, Blocked::Refused { refusal: Refusal { by: By::Them, .. }, .. })
        };
        let lacks_founders = view.cluster.leads() && view.blocked() == Some(Blocked::Founders);
        let are_awaited = lacks_founders && !view.bonds.stored.is_waiting() && !is_refused();
        let follows_deletion = are_awaited && view.bonds.index_floor(cx).is_some();
        if self.founders != (are_awaited, follows_deletion) {
            self.founders = (are_awaited, follows_deletion);
            let group = view.config.id;
            cx.report(group, AdminOutput::Founders { are_awaited, follows_deletion });
        }
    }
}

impl View<'_> {
    fn is_catching_up(&self) -> bool {
        self.cluster.replica().is_some_and(Replica::is_catching_up)
    }

    /// True if this member leads, and a connected member has not stored the whole log.
    fn replicates(&self) -> bool {
        let last = |raft: &RaftCore| raft.log().last().index;
        let behind =
            |raft: &RaftCore| raft.lags().any(|lag| lag.linked && lag.durable < last(raft));
        self.cluster.raft().is_some_and(behind)
    }

    /// Returns the number of usable voters, and of committed entries that are not dispatched.
    fn health(&self) -> (usize, u64) {
        let Some(replica) = self.cluster.replica() else { return (0, 0) };
        let voters = replica.raft().membership().replicas();
        let usable = voters.iter().filter(|id| self.is_usable(id)).count();
        (usable, replica.known_commit().0.saturating_sub(self.dispatched.0))
    }

    fn is_usable(&self, replica: &ReplicaId) -> bool {
        if self.cluster.replica_id() == Some(*replica) {
            return self.usable;
        }
        self.cluster.replica_ids(self.bonds).is_linked(replica)
            && self.bonds.is_usable(&replica.peer)
            && !self.bonds.has_backlog(&replica.peer)
    }

    fn status(&self, before: Option<&Status>) -> Status {
        let blocked = self.blocked();
        let mut status = Status {
            role: Role::Follower,
            can_vote: self.config.can_vote,
            term: Term(0),
            leader: None,
            replica: self.cluster.replica_id(),
            lineage: None,
            forked_from: None,
            voters: Vec::new(),
            learners: Vec::new(),
            bonds: self.bonds.peers().map(|(peer, _)| peer).collect(),
            log: Progress::new(self.cluster, self.dispatched).end,
            committed: Index::ZERO,
            durable: Index::ZERO,
            online: matches!(blocked, None | Some(Blocked::Conflict(_))),
            blocked,
            tolerates: 0,
        };
        if let Some(replica) = self.cluster.replica() {
            let raft = replica.raft();
            status.role = raft.role();
            status.term = raft.term();
            status.leader = raft.leader().map(|leader| leader.peer);
            status.lineage = Some(replica.lineage());
            status.forked_from = replica.parent();
            status.committed = Index(replica.committed());
            // Until a snapshot has replaced the stored log, a crash brings that log back.
            let before =
                before.filter(|it| (it.replica, it.lineage) == (status.replica, status.lineage));
            let kept = before.map_or(Index::ZERO, |it| it.durable.min(status.log.index()));
            status.durable = durable(raft).unwrap_or(kept);
            self.list_members(raft, &mut status);
        }
        status
    }

    fn list_members(&self, raft: &RaftCore, status: &mut Status) {
        let lags: Vec<Lag> = raft.lags().collect();
        let replicas = self.cluster.replica_ids(self.bonds);
        let member = |replica: &ReplicaId| Member {
            replica: *replica,
            linked: replicas.is_linked(replica),
            lag: lags.iter().find(|lag| lag.replica == *replica).copied(),
        };
        let membership = raft.membership();
        status.voters = membership.replicas().iter().map(member).collect();
        let learners = lags.iter().filter(|lag| !lag.voter && lag.linked);
        status.learners = learners.map(|lag| member(&lag.replica)).collect();
        status.tolerates = spare(membership, |id| self.is_usable(id));
    }

    /// GRP-28: returns why this member cannot serve commands and reads, or needs an operator.
    fn blocked(&self) -> Option<Blocked> {
        if let Err(why) = self.config.timing.check() {
            return Some(Blocked::Timing(why));
        }
        if let Some(fault) = self.faults.store_for_status() {
            return Some(Blocked::StoreFailed(fault));
        }
        if self.leaving {
            return Some(Blocked::Leaving);
        }
        if let Some(what) = self.faults.machine() {
            return Some(Blocked::Fenced(what.clone()));
        }
        if self.faults.is_store_stalled() {
            return Some(Blocked::StoreStalled);
        }
        let replica = match self.cluster.phase() {
            Phase::Loading { .. } => return Some(Blocked::Loading),
            Phase::Empty
                if self.waits_for(Blocker::Minority) && !self.waits_for(Blocker::KnownCluster) =>
            {
                return Some(self.cluster.known_members.in_minority());
            }
            Phase::Empty => {
                let alone = self.bonds.peers().next().is_none();
                let otherwise = if alone { Blocked::Alone } else { Blocked::NoLeader };
                return self.awaited().or(Some(otherwise));
            }
            Phase::Member(replica) => replica,
        };
        let raft = replica.raft();
        if raft.leader().is_none() {
            return Some(self.without_leader(raft));
        }
        if self.faults.is_behind_for_memory() {
            return Some(Blocked::MemoryFull);
        }
        if raft.role() == Role::Leader {
            if raft.log().term_at(raft.commit()) != Some(raft.term()) {
                return Some(self.without_leader(raft));
            }
            let waits = raft.log().commands() == 0 && self.config.founders != Founders::Anybody;
            if waits && !raft.founders_are_here() {
                return Some(Blocked::Founders);
            }
            // A member that is just connecting does not take an online leader offline.
            if self.cluster.is_blank()
                && (self.is_cut_off() || !self.was_online || self.awaits_data())
                && let Some(awaited) = self.awaited()
            {
                return Some(awaited);
            }
        } else if replica.is_catching_up() || self.fetching {
            let refused = self.refused.map(|why| Blocked::Snapshot(why.into()));
            return Some(refused.unwrap_or(Blocked::CatchingUp));
        }
        if let Some(other) = self.stopped {
            return Some(Blocked::Stopped(other.lineage.0));
        }
        if let Some(why) = staleness(replica) {
            return Some(why);
        }
        let (_, lineage) = self.cluster.conflict()?;
        Some(Blocked::Conflict(lineage))
    }

    const fn is_cut_off(&self) -> bool {
        self.seeds.is_some() || self.obstacle.is_some()
    }

    fn waits_for(&self, blocker: Blocker) -> bool {
        self.decision.as_ref().is_some_and(|decision| decision.waits_for(blocker))
    }

    fn awaits_data(&self) -> bool {
        [Blocker::Stores, Blocker::Network, Blocker::UnstatedFounders]
            .into_iter()
            .any(|blocker| self.waits_for(blocker))
    }

    /// Returns the status for the most telling of the reasons why this member starts no history.
    fn awaited(&self) -> Option<Blocked> {
        let has_commands = !self.cluster.is_blank();
        if self.waits_for(Blocker::KnownCluster) || self.config.durable && has_commands {
            return Some(self.cluster.awaiting_voter(self.bonds));
        }
        if !self.config.can_vote {
            None
        } else if self.waits_for(Blocker::Seeds) {
            self.seeds.cloned().map(Blocked::AwaitingSeeds).or_else(|| self.obstacle.clone())
        } else if self.waits_for(Blocker::Stores) {
            Some(self.bonds.stored.status(self.config.timing.dead_voter_timeout))
        } else if self.waits_for(Blocker::UnstatedFounders) {
            Some(Blocked::UnstatedFounders)
        } else if self.waits_for(Blocker::Members) && self.bonds.awaited().len() > 0 {
            Some(Blocked::AwaitingMembers(self.bonds.awaited().collect()))
        } else {
            let is_led = self.bonds.peers().any(|(_, announced)| announced.follows.is_some());
            let has_data = has_commands || self.waits_for(Blocker::Commands);
            self.outside_zone()
                .or_else(|| (has_data && !is_led).then(|| self.cluster.awaiting_voter(self.bonds)))
                .or_else(|| {
                    (self.waits_for(Blocker::Network) && (!is_led || self.cluster.leads()))
                        .then_some(Blocked::AwaitingNetwork)
                })
        }
    }

    fn outside_zone(&self) -> Option<Blocked> {
        (self.waits_for(Blocker::Zone) && !self.waits_for(Blocker::Minority))
            .then_some(Blocked::OutsideZone)
    }

    fn without_leader(&self, raft: &RaftCore) -> Blocked {
        if let Some(peer) = self.cluster.replica().and_then(|replica| replica.deleted_on) {
            return Blocked::DeletedElsewhere { peer };
        }
        if let Some(&[Blocker::OtherCluster(lineage)]) =
            self.decision.as_ref().map(Decision::blockers)
        {
            return Blocked::OtherCluster { lineage };
        }
        if self.waits_for(Blocker::LostQuorum) {
            return Blocked::NeedsRecovery { lost: self.lost(raft.membership()) };
        }
        if !raft.holds() {
            let led = self.bonds.peers().any(|(_, announced)| announced.leads || announced.holds);
            return self.awaited().filter(|_| !led).unwrap_or(Blocked::NoLeader);
        }
        if raft.leadership_blocked() && raft.log().commands() == 0 {
            return self.outside_zone().unwrap_or_else(|| self.cluster.known_members.in_minority());
        }
        let (membership, replicas) = (raft.membership(), self.cluster.replica_ids(self.bonds));
        if membership.has_majority(|id| replicas.is_linked(id), |id| replicas.is_superseded(id)) {
            let missing = self.cluster.copy_awaits(self.bonds);
            return if missing.is_empty() {
                Blocked::NoLeader
            } else {
                Blocked::Copied { missing }
            };
        }
        let hopeless = !membership
            .has_majority(|id| !replicas.is_superseded(id), |id| replicas.is_superseded(id));
        if hopeless {
            return Blocked::NeedsRecovery { lost: self.lost(membership) };
        }
        let of = |set: &Voters| {
            let linked = set.iter().filter(|id| replicas.is_linked(id)).count();
            (linked, set.len() / 2 + 1)
        };
        let worst = membership.sets().map(of).min_by_key(|(linked, needed)| {
            i64::try_from(*linked).unwrap_or(0) - i64::try_from(*needed).unwrap_or(0)
        });
        let (linked, needed) = worst.unwrap_or((0, 1));
        Blocked::NoQuorum { linked, needed }
    }

    /// Returns the voters to pass to `recover` as lost. A peer that votes with its current replica
    /// id is not lost, even if a joint configuration also lists its old one.
    fn lost(&self, membership: &Membership) -> Vec<PeerId> {
        let (listed, replicas) = (membership.replicas(), self.cluster.replica_ids(self.bonds));
        let here = listed.iter().filter(|id| replicas.is_linked(id)).map(|id| id.peer);
        let here: BTreeSet<PeerId> = here.collect();
        let lost = listed.iter().map(|id| id.peer).filter(|peer| !here.contains(peer));
        lost.collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// GRP-71: returns why a replica is not fresh.
fn staleness(replica: &Replica) -> Option<Blocked> {
    let raft = replica.raft();
    match replica.freshness.state() {
        State::Unconfirmed => Some(Blocked::CatchingUp),
        // GRP-135: the backlog in memory is full, so the disk is the cause.
        State::Lagging if raft.first_postponed().is_some() && raft.is_store_behind() => {
            Some(Blocked::StoreFailed(faults::no_room()))
        }
        State::Lagging => Some(Blocked::Lagging),
        State::Fresh => None,
    }
}

/// Returns how many of the voters selected by `counts` can fail before the rest is no quorum.
pub(super) fn spare(membership: &Membership, counts: impl Fn(&ReplicaId) -> bool) -> usize {
    let of =
        |set: &Voters| set.iter().filter(|id| counts(id)).count().saturating_sub(set.len() / 2 + 1);
    membership.sets().map(of).min().unwrap_or(0)
}

/// Returns the index of the last durable command, unless the start of the log is not durable yet.
/// Scans from the end of the log, where the few unsynced entries are.
fn durable(raft: &RaftCore) -> Option<Index> {
    let (log, durable) = (raft.log(), raft.durable());
    if durable < log.base().index {
        return None;
    }
    let mut lost = 0;
    for run in log.runs_from_the_end() {
        if run.end().index <= durable {
            break;
        }
        let kept = (durable.0 + 1).saturating_sub(run.first.0);
        lost += run.commands().saturating_sub(kept);
    }
    Some(Index(log.commands() - lost))
}
