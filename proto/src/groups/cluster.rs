//! The lineage (Raft cluster) that a member belongs to: bootstrap, joining, split brain and
//! leaving.
//!
//! ```text
//!  storage ── Loading ──► Empty ── bootstrap, join ──► Member ── fork ──► Member of a new lineage
//!                ▲                                        │
//!                └──────────────── reset ─────────────────┘
//! ```
//!
//! [`rules`] decides from the announcements of all members. This module holds the local inputs to
//! that decision: [`bootstrap_guard`], [`known_members`] and [`conflicts`].

mod announcements;
mod backup_restore;
mod boot_numbers;
mod bootstrap;
mod bootstrap_guard;
mod conflicts;
mod copy_guard;
mod known_members;
mod leaving;
mod operator;
mod replica;
mod replica_ids;
mod replica_setup;
mod rules;

use alloc::vec::Vec;

pub(super) use self::{
    backup_restore::Deferral,
    boot_numbers::BootCheck,
    conflicts::{SplitBrainStates, outdated_member},
    leaving::{Departure, Leaving, Vote},
    operator::Operator,
    replica::{Phase, Replica},
    replica_ids::ReplicaIds,
    replica_setup::new_seat,
    rules::Verdict,
};
use self::{
    boot_numbers::BootNumbers, bootstrap::BootstrapTimer, bootstrap_guard::BootstrapGuard,
    conflicts::Conflicts, known_members::KnownMembers, rules::LocalState,
};
use super::{
    Blocked, Index, SetAside,
    bonds::{
        Bonds,
        frames::{Announcement, BootId},
    },
    config::GroupConfig,
    context::Cx,
    dirty_flags::Changes,
    split_brain::Negotiation,
    store_marks::Mark,
};
use crate::{
    core::Core as _,
    ids::PeerId,
    limits,
    raft::{Founders, Lineage, RaftCore, Role, Seat},
    rng::Rng,
    time::{Instant, earliest},
};

/// The identity of this member's storage, as announced to the others.
#[derive(Debug)]
struct StorageId {
    /// The replica id, or `None` until storage is loaded.
    seat: Option<Seat>,
    life: BootId,
    /// True while the storage is a copy that may lack acknowledged entries (GRP-93).
    copied: bool,
}

/// A member's Raft instance and the state that decides which lineage it belongs to. See the module
/// documentation.
#[derive(Debug)]
pub(super) struct ClusterState {
    me: PeerId,
    rng: Rng,
    store: StorageId,
    phase: Phase,
    /// The boot numbers seen from other members.
    boots: BootNumbers,
    guard: BootstrapGuard,
    known_members: KnownMembers,
    bootstrap_timer: BootstrapTimer,
    /// True if an operator asked for a bootstrap without waiting for seeds.
    forced: bool,
    /// True if that bootstrap replaces a cluster which is known to have had commands.
    replaces_history: bool,
    /// The leader and id of a conflicting established lineage.
    conflict: Option<(PeerId, Lineage)>,
    conflicts: Conflicts,
    /// True if a member cannot replay a gap in the log, and so needs a snapshot (STORE-30).
    pub(super) gap_excludes_member: bool,
    /// Incremented whenever this member enters or leaves a lineage.
    tenure: u64,
}

impl ClusterState {
    /// Creates the state outside any lineage. An in-memory member passes its replica id; a durable
    /// one loads it later.
    pub(super) const fn new(me: PeerId, seat: Option<Seat>, start: u64, rng: Rng) -> Self {
        let phase = match seat {
            Some(_) => Phase::Empty,
            None => Phase::Loading { anew: false, given_up: false },
        };
        Self {
            me,
            rng,
            store: StorageId { seat, life: BootId { boot: 0, start }, copied: false },
            phase,
            boots: BootNumbers::new(),
            guard: BootstrapGuard::new(),
            known_members: KnownMembers::new(),
            bootstrap_timer: BootstrapTimer::Idle,
            forced: false,
            replaces_history: false,
            conflict: None,
            conflicts: Conflicts::new(),
            gap_excludes_member: false,
            tenure: 0,
        }
    }

    /// The next deadline.
    pub(super) fn deadline(&self, config: &GroupConfig) -> Option<Instant> {
        let known_members = self.known_members.deadline(&config.timing, config.durable);
        earliest([
            self.raft().and_then(RaftCore::deadline),
            self.bootstrap_timer.deadline(),
            known_members,
        ])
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
    pub(super) const fn seat(&self) -> Option<Seat> {
        self.store.seat
    }

    /// Returns a counter that changes whenever this member enters or leaves a lineage.
    pub(super) const fn tenure(&self) -> u64 {
        self.tenure
    }

    /// Returns a view of the replica ids of this member and the connected ones.
    pub(super) const fn seats<'a>(&self, bonds: &'a Bonds) -> ReplicaIds<'a> {
        ReplicaIds::new(self.me, self.store.seat, bonds)
    }

    // --- members ---------------------------------------------------------------------------

    /// Handles a member's announcement: checks its boot number, and forgets the member if it left.
    pub(super) fn on_announcement(&mut self, peer: PeerId, announced: &Announcement) -> BootCheck {
        if announced.left {
            self.known_members.remove(&peer);
        }
        self.boots.meet(Seat { peer, id: announced.seat }, announced.life)
    }

    /// Forgets all boot numbers, because the cluster was restored to an earlier state.
    pub(super) fn forget_boots(&mut self) {
        self.boots = BootNumbers::new();
    }

    /// Forgets the last split-brain message sent to a member, so that it is sent again.
    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.conflicts.forget(peer);
    }

    /// Stores a split-brain message from the leader of another lineage.
    pub(super) fn on_negotiation(&mut self, peer: PeerId, word: Negotiation) {
        self.conflicts.hear(peer, word);
    }

    /// Records which voting members are currently connected.
    pub(super) fn note_members(&mut self, bonds: &Bonds, now: Instant) {
        self.known_members.note(bonds, now);
    }

    /// GRP-57, GRP-124: returns true if this sole voter must not lead, because it could cause a split
    /// brain.
    pub(super) fn must_not_lead(&self, bonds: &Bonds) -> bool {
        let is_hidden = bonds.may_be_hidden() && !self.forced;
        self.raft().is_some_and(|raft| self.known_members.blocks_leadership(raft, bonds, is_hidden))
    }

    /// GRP-57: returns true if at least half of the known members are reachable, which allows a
    /// bootstrap.
    pub(super) fn reaches_half(&self) -> bool {
        self.known_members.is_enough()
    }

    /// Returns the status to report while too few known members are reachable to lead or bootstrap.
    pub(super) fn in_minority(&self) -> Blocked {
        self.known_members.in_minority()
    }

    // --- time ------------------------------------------------------------------------------

    /// Handles the deadlines that have passed, except Raft's.
    pub(super) fn on_timeout(&mut self, config: &GroupConfig, now: Instant) -> Changes {
        let changes = Changes::CLUSTER
            .when(self.bootstrap_timer.on_timeout(now) || self.conflicts.should_retry());
        changes
            | Changes::CLUSTER_AND_STATUS.when(self.known_members.on_timeout(
                &config.timing,
                config.durable,
                now,
            ))
    }

    // --- deciding --------------------------------------------------------------------------

    /// Records whether another member has an established lineage. A voter clears that record, since
    /// it has its own.
    pub(super) fn look(&mut self, config: &GroupConfig, bonds: &Bonds) {
        self.update_established(config);
        if self.holds() {
            self.guard = BootstrapGuard::new();
        } else if bonds
            .peers()
            .any(|(_, announced)| announced.established && announced.lineage.is_some())
        {
            self.guard.meet();
        }
    }

    /// GRP-12: re-evaluates whether this member's lineage is established, and so can never be
    /// discarded automatically.
    pub(super) fn update_established(&mut self, config: &GroupConfig) {
        let counts = config.durable || config.founders != Founders::Anybody;
        if let Some(replica) = self.replica_mut() {
            replica.update_established(counts);
        }
    }

    /// Cancels the bootstrap timer.
    pub(super) fn stop_waiting(&mut self) {
        if self.bootstrap_timer.deadline().is_some() {
            self.bootstrap_timer = BootstrapTimer::Idle;
        }
    }

    /// Decides from all announcements whether to bootstrap, fork, join or stay. `votes` is true if
    /// this member may vote, and `leadership_blocked` if it must not lead.
    pub(super) fn decide(
        &mut self,
        (votes, leadership_blocked): (bool, bool),
        config: &GroupConfig,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> Verdict {
        let released = self.guard.is_released();
        let mut claim = self.claim(votes);
        // GRP-55: a member that must not lead does not count as a voter, so it follows any leader.
        claim.holds &= !leadership_blocked;
        let awaits = bonds.awaited().len() > 0 || bonds.awaits_store();
        let looking = !released && (cx.shared.is_searching() || awaits || bonds.may_be_hidden());
        let peers = claims(bonds, cx);
        let own = LocalState {
            claim,
            orphaned: self.is_orphaned(bonds),
            durable: config.durable,
            bound: self.must_wait_for_voter(config),
            looking,
            waited: self.bootstrap_timer == BootstrapTimer::Due || released,
            connecting: bonds.awaited().any(|peer| cx.env.catalog.get(&peer).is_some()),
            replacement: self.replacement(&peers, bonds),
        };
        let mut verdict = rules::decide(&own, &peers);
        let founds = matches!(verdict, Verdict::Wait | Verdict::Found) && !released;
        let follows = matches!(verdict, Verdict::Follow(_));
        if founds && !self.reaches_half() || leadership_blocked && !follows {
            verdict = Verdict::Stay;
        }
        match verdict {
            Verdict::Wait => self.wait(&config.timing, bonds, cx),
            Verdict::Stay if awaits && !claim.holds && !claim.follows || bonds.awaits_store() => {
                self.bootstrap_timer = BootstrapTimer::Delayed(cx.now() + limits::MEETING);
            }
            Verdict::Found => {}
            _ => self.bootstrap_timer = BootstrapTimer::Idle,
        }
        if follows {
            self.guard.follow();
            self.replaces_history = false;
        }
        verdict
    }

    /// GRP-16: returns true if every voter in this learner's log has reconnected with a new replica
    /// id, so that the lineage has no voters left.
    fn is_orphaned(&self, bonds: &Bonds) -> bool {
        let (Some(raft), seats) = (self.raft(), self.seats(bonds)) else { return false };
        let voters = raft.membership().seats();
        let gone = |seat: &Seat| seats.is_superseded(seat);
        let lost = !voters.is_empty() && voters.iter().all(gone);
        lost && !raft.holds()
    }

    /// Returns the leader and id of a conflicting established lineage.
    pub(super) const fn conflict(&self) -> Option<(PeerId, Lineage)> {
        self.conflict
    }

    /// Records the conflict in `verdict`, if any. Returns true if it changed.
    pub(super) fn note_conflict(&mut self, verdict: Verdict) -> bool {
        let conflict = match verdict {
            Verdict::Conflict(peer, lineage) => Some((peer, lineage)),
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
        self.guard.has_lost() && !self.holds()
    }

    /// GRP-55: returns true if this durable member knows that the cluster exists, and so must wait
    /// for a voter instead of bootstrapping.
    pub(super) fn must_wait_for_voter(&self, config: &GroupConfig) -> bool {
        let copies = || {
            self.replica().is_some_and(|it| it.is_established() || it.raft().log().commands() > 0)
        };
        let free = !config.durable || self.guard.is_released();
        !free && (self.is_refilling() || self.guard.has_met() || copies())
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

/// Returns the claims of all connected members that have not left.
fn claims(bonds: &Bonds, cx: &Cx<'_>) -> Vec<rules::MemberState> {
    let here = bonds.peers().filter(|(_, announced)| !announced.left);
    here.map(|(peer, announced)| announcements::state_of(peer, announced, cx.is_legacy(&peer)))
        .collect()
}
