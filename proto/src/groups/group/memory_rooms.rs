//! Shares the memory that members have left, and reports who lacks it (MEM-04, MEM-23, MEM-24).

use alloc::vec::Vec;
use core::mem::{replace, take};

use super::worker_rooms::{self, WorkerRooms};
use crate::{
    admission::{ContentSize, MemberRoom, MemoryRoom, NodeRoom},
    groups::{
        LimitsOutput,
        bonds::{
            frames::{CatchUp, Halt},
            health::MemorySignals,
        },
        context::Cx,
        member::LocalMember,
    },
    ids::PeerId,
    limits,
    raft::{Intake, LogIndex, RaftCore, ReplicaId},
    support::sorted::sort,
    time::Instant,
};

/// What this member last announced and reported about memory.
#[derive(Debug, Default)]
pub(super) struct MemoryRooms {
    is_outdated: bool,
    /// The circumstances of the last announcement that change without a dirty flag.
    announced: Circumstances,
    /// The content of the snapshot that was last begun or restored, and that of the current one.
    latest_snapshot: Option<ContentSize>,
    snapshot: Option<(LogIndex, ContentSize)>,
    /// The rooms that limit this member's writes, at most one for each voter.
    voters: Vec<(PeerId, MemberRoom)>,
    /// The rooms of voters that were lost while a quorum still seemed connected, and the commit index
    /// at that time.
    lost: Vec<(PeerId, MemberRoom)>,
    lost_at: Option<LogIndex>,
    workers: WorkerRooms,
    /// The last room that was reported, and whether its fullest member is a worker.
    least: (Option<(PeerId, MemberRoom)>, bool),
    has_content: bool,
    full: Vec<PeerId>,
    behind: Vec<PeerId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Circumstances {
    membership: Option<LogIndex>,
    snapshot: Option<LogIndex>,
    is_fetching: bool,
    is_usable: bool,
}

/// How the quorum depends on a halted member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct QuorumNeed {
    /// True if the usable voters are no quorum without it.
    pub(super) is_needed: bool,
    /// True if it is needed, and has room only for removals in its log.
    pub(super) is_saturated: bool,
}

impl MemoryRooms {
    pub(super) const fn on_room(&mut self, member: &mut LocalMember, own: Option<NodeRoom>) {
        member.memory.room = own;
        self.is_outdated = true;
    }

    pub(super) const fn on_worker(&mut self, member: &mut LocalMember) {
        member.has_worker = true;
        self.is_outdated = true;
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.workers.deadline()
    }

    pub(super) fn on_content(
        &mut self,
        member: &mut LocalMember,
        size: ContentSize,
        at_snapshot: bool,
    ) {
        member.memory.content = size;
        self.has_content = true;
        self.is_outdated |= !self.behind.is_empty();
        if at_snapshot {
            self.latest_snapshot = Some(size);
        }
    }

    /// Makes the next [`share`](Self::share) look at the members and at what they have announced.
    pub(super) const fn on_members_changed(&mut self) {
        self.is_outdated = true;
    }

    /// Announces this member's memory, and reports that of the others.
    pub(super) fn share(
        &mut self,
        member: &mut LocalMember,
        is_usable: bool,
        need: QuorumNeed,
        cx: &mut Cx<'_>,
    ) {
        let now = Circumstances {
            membership: member.cluster.raft().map(RaftCore::membership_index),
            snapshot: member.snapshots.last(),
            is_fetching: member.snapshots.is_fetching(),
            is_usable,
        };
        let before = replace(&mut self.announced, now);
        if before.snapshot != now.snapshot {
            self.snapshot = now.snapshot.zip(self.latest_snapshot);
        }
        self.is_outdated |= self.deadline().is_some_and(|at| at <= cx.now());
        if take(&mut self.is_outdated) || before != now {
            self.announce(member, need, cx);
            self.report_least_room(member, cx);
            self.report_status(member, cx);
        }
    }

    fn own_room(member: &LocalMember, is_needed: bool) -> Option<MemberRoom> {
        let own = member.memory.room.filter(|_| member.config.can_vote)?.announcement();
        match member.faults.halt() {
            Some(Halt::Memory) => {
                Some(MemberRoom { room: MemoryRoom { growth: 0, ..own.room }, ..own })
            }
            _ if !member.cluster.holds() => Some(own),
            // A failed state machine takes no more memory, and no snapshot unless it is needed.
            Some(Halt::Failure) if !is_needed => None,
            // A voter that fetches a snapshot has used the memory for a content that it cannot report yet.
            _ => (!member.snapshots.is_fetching()).then_some(own),
        }
    }

    fn announce(&self, member: &mut LocalMember, need: QuorumNeed, cx: &mut Cx<'_>) {
        let room = Self::own_room(member, need.is_needed);
        let is_saturated = need.is_saturated;
        let halt = member.faults.halt();
        let limit = worker_rooms::own_limit(member);
        let worker = worker_rooms::own_room(member);
        for peer in member.bonds.peers().map(|(peer, _)| peer).collect::<Vec<_>>() {
            let catch_up = self.catch_up(member, &peer);
            let signals = MemorySignals { room, halt, catch_up, is_saturated, limit, worker };
            member.bonds.announce_memory(&peer, signals, cx);
        }
    }

    fn catch_up(&self, member: &LocalMember, peer: &PeerId) -> CatchUp {
        let Some(raft) = member.cluster.raft().filter(|_| member.cluster.leads()) else {
            return CatchUp::default();
        };
        let halt = member.bonds.memory(peer).halt;
        CatchUp {
            snapshot: self.snapshot,
            content: (self.has_content && halt == Some(Halt::Memory))
                .then_some(member.memory.content),
            is_needed: halt.is_some()
                && lists(raft, peer)
                && lacks_quorum(member, raft, self.announced.is_usable),
        }
    }

    fn report_least_room(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let raft = member.cluster.raft();
        let is_present = |id: &ReplicaId| id.peer == cx.me || member.bonds.get(&id.peer).is_some();
        // Voters that fail together time out one by one. Only a commit shows that a quorum was left.
        let commit = raft.map(RaftCore::commit);
        if replace(&mut self.lost_at, commit) != commit {
            self.lost.clear();
        }
        self.lost.append(&mut self.voters);
        self.lost.retain(|(peer, _)| {
            member.bonds.memory(peer).room.is_none() && raft.is_some_and(|raft| lists(raft, peer))
        });
        // Voters that restart come back as full as they were.
        if raft.is_some_and(|raft| !raft.membership().has_majority(is_present, |_| false)) {
            self.voters.append(&mut self.lost);
        }
        self.voters.extend(of_voters(member));
        let worker = self.workers.update(member, cx.now());
        let room = MemberRoom::least_of(self.voters.iter().copied().chain(worker));
        let is_worker = worker.is_some_and(|(_, worker)| {
            self.voters.iter().all(|(_, voter)| worker.capacity < voter.capacity)
        });
        if replace(&mut self.least, (room, is_worker)) != (room, is_worker) {
            let group = member.config.id;
            cx.report(group, LimitsOutput::MembersMemory { room, is_worker });
        }
    }

    fn report_status(&mut self, member: &LocalMember, cx: &mut Cx<'_>) {
        let is_behind = member.faults.is_behind_for_memory();
        let is_full =
            is_behind || member.memory.room.is_some_and(|own| own.announcement().is_used_up());
        let others = self.voters.iter().copied().chain(worker_rooms::of_workers(member));
        let others = others.filter(|(_, room)| room.is_used_up());
        let mut full = Vec::from_iter(others.map(|(peer, _)| peer).chain(is_full.then_some(cx.me)));
        let peers = member.bonds.peers().map(|(peer, _)| peer);
        let others = peers.filter(|peer| member.bonds.memory(peer).halt == Some(Halt::Memory));
        let mut behind = Vec::from_iter(others.chain(is_behind.then_some(cx.me)));
        sort(&mut full);
        // A worker that has just got a vote may not know that yet.
        full.dedup();
        sort(&mut behind);
        if full != self.full || behind != self.behind {
            self.full.clone_from(&full);
            self.behind.clone_from(&behind);
            cx.report(
                member.config.id,
                LimitsOutput::MemoryStatus { full_members: full, behind_for_memory: behind },
            );
        }
    }
}

/// Returns the room of each other connected voter that has a limit.
pub(super) fn of_voters(member: &LocalMember) -> impl Iterator<Item = (PeerId, MemberRoom)> {
    member.bonds.peers().filter_map(|(peer, announced)| {
        let room = member.bonds.memory(&peer).room.filter(|_| announced.can_vote)?;
        // A member that is catching up does not know the voters yet, but each of them knows its own vote.
        let votes = match member.cluster.replica() {
            Some(it) if !it.is_catching_up() => it.raft().is_voter(&announced.replica_id(peer)),
            Some(it) => announced.holds && announced.lineage == Some(it.lineage()),
            None => announced.holds,
        };
        votes.then_some((peer, room))
    })
}

/// RAFT-43: true if a connected member has less than three quarters of this member's room. As a voter
/// it would limit the content.
pub(super) fn is_smaller(member: &LocalMember, peer: &PeerId) -> bool {
    let own = member.memory.room.map_or(u64::MAX, |own| own.room.growth);
    member.bonds.memory(peer).room.is_some_and(|other| other.room.growth < own - own / 4)
}

/// MEM-23: returns whether a connected member has the memory to be a voter.
pub(super) fn intake_of(member: &LocalMember, peer: &PeerId, is_voter: bool) -> Intake {
    if member.bonds.memory(peer).halt.is_some() {
        return Intake::Halted;
    }
    // A leader that goes needs a successor, however full that is.
    let chooses = member.cluster.leads() && member.votes() && !member.leaving.has_begun();
    let room = member.bonds.memory(peer).room.filter(|_| chooses && !is_voter);
    let Some((learner, raft)) = room.zip(member.cluster.raft()) else { return Intake::Open };
    let content = member.memory.content.bytes;
    // A learner acknowledges entries before it knows whether it can apply them.
    let is_unproven = !member.bonds.is_usable(peer)
        && !member.cluster.is_blank()
        && learner.room.growth / limits::MEMORY_EXPANSION < content.max(raft.log().weight());
    // If a voter is about as full, the learner costs few writes, and full voters stay replaceable.
    let is_matched = || {
        let near = learner.room.rewrites.max(limits::FULL_ROOM_BYTES);
        let voters =
            of_voters(member).map(|(_, it)| it.room).chain(member.memory.room.map(|own| own.room));
        voters.map(|room| room.growth).any(|growth| growth <= near.saturating_add(content / 4))
    };
    let is_full = is_unproven || learner.caught_up(content).is_used_up() && !is_matched();
    if is_full { Intake::Full } else { Intake::Open }
}

/// Returns true if the usable voters are no quorum. `counts_self` if this member is one of them.
pub(super) fn lacks_quorum(member: &LocalMember, raft: &RaftCore, counts_self: bool) -> bool {
    let replicas = member.cluster.replica_ids(&member.bonds);
    let is_usable = |id: &ReplicaId| {
        if *id == raft.id() {
            counts_self
        } else {
            replicas.is_linked(id) && member.bonds.is_usable(&id.peer)
        }
    };
    !raft.membership().has_majority(is_usable, |_| false)
}

fn lists(raft: &RaftCore, peer: &PeerId) -> bool {
    raft.membership().sets().any(|set| set.iter().any(|id| id.peer == *peer))
}
