//! The lineage (Raft cluster) that a member belongs to: bootstrap, joining, split brain and
//! leaving.
//!
//! ```text
//!  storage ── Loading ──► Empty ── bootstrap, join ──► Member ── fork ──► Member of a new lineage
//!                ▲                                        │
//!                └──────────────── reset ─────────────────┘
//! ```
//!
//! [`lifecycle`](super::lifecycle) decides. This module holds the inputs to that decision, which
//! [`observation`] puts together.

mod backup_restore;
mod boot_numbers;
mod bootstrap;
mod bootstrap_guard;
mod conflicts;
mod copy_guard;
mod known_members;
mod leaving;
mod observation;
mod operator;
mod replica;
mod replica_ids;
mod replica_setup;
mod roster;

use alloc::vec::Vec;

pub(super) use self::{
    boot_numbers::BootCheck,
    conflicts::SplitBrainStates,
    leaving::{Departure, Leaving, Vote, successors},
    operator::{Operator, RequestKind},
    replica::{Phase, Replica, StaleCopy},
    replica_ids::ReplicaIds,
    replica_setup::new_replica_id,
};
use self::{
    boot_numbers::BootNumbers, bootstrap::DelayTimer, bootstrap_guard::BootstrapGuard,
    conflicts::Conflicts, known_members::KnownMembers, roster::Roster,
};
use super::{
    Blocked, Index, ProcessId, SetAside,
    bonds::{
        Bonds,
        frames::{Announcement, BootId},
    },
    config::GroupConfig,
    context::Cx,
    death::Death,
    dirty_flags::Changes,
    lifecycle::Step,
    repeated_search::NeededSearch,
    seed_confirmations::NeededConfirmation,
    store_marks::Mark,
};
use crate::{
    ids::PeerId,
    raft::{Lineage, RaftCore, ReplicaId, Role},
    rng::Rng,
    time::{Instant, earliest},
};

/// The identity of this member's storage, as announced to the others.
#[derive(Debug)]
struct LocalStorage {
    /// The replica id, or `None` until storage is loaded.
    replica: Option<ReplicaId>,
    life: BootId,
    /// True while the storage is a copy that may lack acknowledged entries (GRP-93).
    copied: bool,
}

/// A member's Raft instance and the state that decides which lineage it belongs to. See the module
/// documentation.
#[derive(Debug)]
pub(super) struct ClusterState {
    me: PeerId,
    process: Option<ProcessId>,
    rng: Rng,
    store: LocalStorage,
    phase: Phase,
    /// The boot numbers seen from other members.
    pub(super) boots: BootNumbers,
    guard: BootstrapGuard,
    pub(super) known_members: KnownMembers,
    pub(super) roster: Roster,
    timer: DelayTimer,
    pub(super) needed_search: NeededSearch,
    pub(super) needed_confirmation: NeededConfirmation,
    /// True if an operator asked for a bootstrap without the others, until the first command.
    forced: bool,
    /// True if that bootstrap replaces a cluster which is known to have had commands.
    replaces_history: bool,
    /// The leader and id of a conflicting established lineage.
    conflict: Option<(PeerId, Lineage)>,
    pub(super) conflicts: Conflicts,
    /// Incremented whenever this member enters or leaves a lineage.
    tenure: u64,
}

impl ClusterState {
    /// Creates the state outside any lineage. An in-memory member passes its replica id; a durable
    /// one loads it later.
    pub(super) fn new(replica: Option<ReplicaId>, start: u64, rng: Rng, cx: &Cx<'_>) -> Self {
        let me = cx.me;
        let process = cx.shared.process;
        let phase = match replica {
            Some(_) => Phase::Empty,
            None => Phase::Loading { anew: false, given_up: false },
        };
        Self {
            me,
            process,
            rng,
            store: LocalStorage { replica, life: BootId { boot: 0, start }, copied: false },
            phase,
            boots: BootNumbers::default(),
            guard: BootstrapGuard::default(),
            known_members: KnownMembers::default(),
            roster: Roster::default(),
            timer: DelayTimer::default(),
            needed_search: NeededSearch::default(),
            needed_confirmation: NeededConfirmation::default(),
            forced: false,
            replaces_history: false,
            conflict: None,
            conflicts: Conflicts::default(),
            tenure: 0,
        }
    }

    /// Returns the next deadline, except for that of Raft.
    pub(super) fn deadline(&self, config: &GroupConfig) -> Option<Instant> {
        let known_members = self.known_members.deadline(&config.timing);
        earliest([self.timer.deadline(), known_members])
    }

    // --- views -----------------------------------------------------------------------------

    pub(super) const fn phase(&self) -> &Phase {
        &self.phase
    }

    /// Returns this member's replica, if it belongs to a lineage.
    pub(super) const fn replica(&self) -> Option<&Replica> {
        match &self.phase {
            Phase::Member(replica) => Some(replica),
            Phase::Loading { .. } | Phase::Empty => None,
        }
    }

    /// Returns this member's replica mutably, if it belongs to a lineage.
    pub(super) const fn replica_mut(&mut self) -> Option<&mut Replica> {
        match &mut self.phase {
            Phase::Member(replica) => Some(replica),
            Phase::Loading { .. } | Phase::Empty => None,
        }
    }

    /// Returns the Raft instance, if this member belongs to a lineage.
    pub(super) fn raft(&self) -> Option<&RaftCore> {
        self.replica().map(Replica::raft)
    }

    /// True if this member leads.
    pub(super) fn leads(&self) -> bool {
        self.raft().is_some_and(|raft| raft.role() == Role::Leader)
    }

    /// Returns the current leader of this member's lineage.
    pub(super) fn leader(&self) -> Option<PeerId> {
        Some(self.raft()?.leader()?.peer)
    }

    pub(super) const fn is_loading(&self) -> bool {
        matches!(self.phase, Phase::Loading { .. })
    }

    /// Returns true if storage can be neither opened nor recreated, so requests fail instead of
    /// waiting.
    pub(super) const fn is_storage_unusable(&self) -> bool {
        matches!(self.phase, Phase::Loading { given_up: true, .. })
    }

    /// Returns the replica id of this member.
    pub(super) const fn replica_id(&self) -> Option<ReplicaId> {
        self.store.replica
    }

    pub(super) const fn boot(&self) -> BootId {
        self.store.life
    }

    /// Returns a counter that changes whenever this member enters or leaves a lineage.
    pub(super) const fn tenure(&self) -> u64 {
        self.tenure
    }

    /// Returns a view of the replica ids of this member and the connected ones.
    pub(super) const fn replica_ids<'a>(&self, bonds: &'a Bonds) -> ReplicaIds<'a> {
        ReplicaIds::new(self.me, self.store.replica, bonds)
    }

    // --- members ---------------------------------------------------------------------------

    /// Handles a member's announcement: checks its boot number, and forgets the member if it left.
    pub(super) fn on_announcement(&mut self, peer: PeerId, announced: &Announcement) -> BootCheck {
        if announced.left {
            self.known_members.remove(&peer);
        } else {
            self.roster.retract(&announced.replica_id(peer));
        }
        self.boots.meet(announced.replica_id(peer), announced.life)
    }

    /// Forgets all boot numbers, because the cluster was restored to an earlier state.
    pub(super) fn forget_boots(&mut self) {
        self.boots = BootNumbers::default();
    }

    /// Records which voting members are currently connected.
    pub(super) fn note_members(&mut self, config: &GroupConfig, bonds: &Bonds, cx: &Cx<'_>) {
        self.known_members.note(config, bonds, cx);
        let mut voters = self.raft().map(|raft| raft.membership().replicas()).unwrap_or_default();
        voters.retain(|voter| self.boots.is_durable(voter));
        self.roster.note(bonds, &voters, cx.now());
    }

    /// Returns the other voters, and then the replicas that could have become voters.
    pub(super) fn possible_voters(&self) -> Vec<ReplicaId> {
        let voters = self.raft().map(|raft| raft.membership().replicas()).unwrap_or_default();
        let others = self.roster.members().filter(|replica| !voters.contains(replica));
        voters.iter().copied().chain(others).filter(|replica| replica.peer != self.me).collect()
    }

    /// GRP-140: records a proof of death. Returns false if it is known, or cannot be true.
    pub(super) fn on_death(&mut self, death: Death, now: Instant) -> bool {
        let replica = death.replica;
        if self.store.replica == Some(replica) || self.roster.proof(&replica).is_some() {
            return false;
        }
        let voters = self.raft().map(|raft| raft.membership().replicas()).unwrap_or_default();
        if self.roster.members().any(|member| member == replica) {
            self.known_members.remove(&replica.peer);
        }
        // A newcomer has no vote to hand on, and its crash loop must not void every search.
        if voters.contains(&replica) || death.successors.iter().any(|it| !voters.contains(it)) {
            self.needed_search = NeededSearch::default();
        }
        self.roster.record(death, self.me, now, |it| voters.contains(it));
        true
    }

    // --- time ------------------------------------------------------------------------------

    /// Handles the deadlines that have passed, except Raft's.
    pub(super) fn on_timeout(&mut self, config: &GroupConfig, now: Instant) -> Changes {
        let changes = Changes::CLUSTER.when(self.timer.on_timeout(now) || self.conflicts.again);
        changes
            | Changes::CLUSTER_AND_STATUS.when(self.known_members.on_timeout(&config.timing, now))
    }

    // --- deciding --------------------------------------------------------------------------

    /// Returns the leader and id of a conflicting established lineage.
    pub(super) const fn conflict(&self) -> Option<(PeerId, Lineage)> {
        self.conflict
    }

    /// Records the conflict in `step`, if any. Returns true if it changed.
    pub(super) fn note_conflict(&mut self, step: &Step) -> bool {
        let conflict = match *step {
            Step::Conflict(peer, lineage) => Some((peer, lineage)),
            _ => None,
        };
        core::mem::replace(&mut self.conflict, conflict) != conflict
    }

    // --- lost storage ----------------------------------------------------------------------

    /// Returns true if this member's own log lists it as a voter.
    pub(super) fn holds(&self) -> bool {
        self.raft().is_some_and(RaftCore::holds)
    }

    /// Returns true if this member replaced corrupt or rolled-back storage and has not become a
    /// voter since. The lost storage may have held the only reachable copy of acknowledged
    /// commands. This survives restarts.
    pub(super) fn is_refilling(&self) -> bool {
        self.guard.lost && !self.holds()
    }

    /// Records that the driver found quarantined storage files.
    pub(super) fn on_set_aside(&mut self, store: SetAside) {
        self.guard.set_aside(store);
    }

    /// Returns the mark that records the loss of this member's earlier storage.
    pub(super) const fn loss_mark(&self) -> Mark {
        Mark::Loss(self.guard.loss())
    }

    /// Returns the index of the last stored command, or `None` while storage is loading.
    pub(super) fn last_stored_index(&self) -> Option<Index> {
        match &self.phase {
            Phase::Member(replica) => Some(Index(replica.raft().log().commands())),
            Phase::Empty => Some(Index::ZERO),
            Phase::Loading { .. } => None,
        }
    }

    /// Returns the status to report while this member waits for a voter of a known cluster.
    pub(super) fn awaiting_voter(&self, bonds: &Bonds) -> Blocked {
        let aside = self.is_refilling().then(|| self.guard.aside());
        let has = self.last_stored_index().unwrap_or_default();
        let linked = bonds.peers().map(|(peer, _)| peer).collect();
        Blocked::HistoryAway { aside, has, linked }
    }
}
