//! Creates the Raft replica when a member bootstraps, joins, forks or resumes a lineage, and resets
//! it.

use alloc::vec::Vec;

use super::{
    ClusterState,
    boot_numbers::BootNumbers,
    bootstrap::DelayTimer,
    bootstrap_guard::BootstrapGuard,
    known_members::KnownMembers,
    replica::{Phase, Replica},
    roster::Roster,
};
use crate::{
    groups::{
        Index, ProcessId, commands::control::Control, config::GroupConfig, store_marks::StoreMarks,
    },
    ids::PeerId,
    raft::{
        self, Beginning, Lineage, Membership, RaftCore, ReplicaId, Run, Snapshot, StorageId,
        Stored, sole,
    },
    rng::Rng,
    time::{Instant, Now},
};

impl ClusterState {
    /// GRP-10: creates the replica for the only voter of a new lineage. Returns `None` unless this
    /// member is empty.
    pub(in crate::groups) fn found(
        &mut self,
        config: &GroupConfig,
        has_absent_data: bool,
        now: Now,
    ) -> Option<Replica> {
        let (Phase::Empty, Some(replica)) = (&self.phase, self.store.replica) else { return None };
        self.timer = DelayTimer::default();
        let mut lineage = Lineage::new(half(&mut self.rng), now.wall);
        if has_absent_data {
            lineage = lineage.with_beginning(Beginning::DespiteStore);
        }
        let raft =
            RaftCore::found(raft_config(config, replica, lineage), self.fresh_rng(), now.mono);
        self.known_members.forget_unreachable();
        Some(Replica::new(raft, sole(replica), 0).founded())
    }

    /// GRP-15: creates an empty replica in another member's lineage.
    pub(in crate::groups) fn follow(
        &mut self,
        lineage: Lineage,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Replica> {
        let (Phase::Empty, Some(replica)) = (&self.phase, self.store.replica) else { return None };
        let config = raft_config(config, replica, lineage);
        let raft = RaftCore::new(config, Stored::default(), self.fresh_rng(), now);
        Some(Replica::new(raft, Membership::default(), 0))
    }

    /// Returns the log base for a new lineage that inherits this member's whole log.
    pub(in crate::groups) fn fork_base(&mut self, beginning: Beginning) -> Option<Snapshot> {
        let lineage = self.successor_lineage(beginning)?;
        let log = self.raft()?.log();
        let commands = log.commands() - log.runs().map(Run::commands).sum::<u64>();
        Some(Snapshot {
            lineage,
            last: log.base(),
            membership: sole(self.store.replica?),
            commands,
        })
    }

    /// Returns the log base for a recovery that starts from a snapshot at log index `dispatched`.
    pub(in crate::groups) fn snapshot_base(
        &mut self,
        dispatched: raft::LogIndex,
        commands: Index,
        beginning: Beginning,
    ) -> Option<Snapshot> {
        let lineage = self.successor_lineage(beginning)?;
        let (raft, replica) = (self.raft()?, self.store.replica?);
        let last = raft::Position { term: raft.log().term_at(dispatched)?, index: dispatched };
        Some(Snapshot { lineage, last, membership: sole(replica), commands: commands.0 })
    }

    /// GRP-16, GRP-17: creates the replica for a new lineage that inherits this member's log after
    /// `base`, and then skips `gap` command indexes.
    pub(in crate::groups) fn fork(
        &mut self,
        base: Snapshot,
        gap: u64,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Replica> {
        let replica = self.store.replica?;
        let (parent, commands) =
            self.replica().map(|it| (it.lineage(), it.raft().log().commands()))?;
        let extent = self.replica()?.extent();
        let marks = [Control::Inherited { from: parent, extent }, Control::Fork { from: parent }];
        let marks = marks.map(|mark| mark.encode());
        let (config, rng) = (raft_config(config, replica, base.lineage), self.fresh_rng());
        let raft =
            RaftCore::fork_with_gap(config, self.raft()?, base.clone(), &marks, gap, rng, now);
        self.known_members.forget_unreachable();
        let mut fork = Replica::new(raft, base.membership, base.commands);
        fork.on_forked(parent, Index(commands));
        fork.on_inherited(parent, extent);
        Some(fork)
    }

    /// Creates the replica from the state loaded from storage.
    pub(in crate::groups) fn resume(
        &mut self,
        stored: Stored,
        config: &GroupConfig,
        now: Instant,
    ) -> Option<Replica> {
        let Snapshot { lineage, membership, commands, .. } = stored.base.clone();
        let config = raft_config(config, self.store.replica?, lineage);
        let raft = RaftCore::new(config, stored, self.fresh_rng(), now);
        Some(Replica::new(raft, membership, commands).resumed())
    }

    /// Makes `replica` this member's current replica.
    pub(in crate::groups) fn enter(&mut self, replica: Replica) {
        self.phase = Phase::Member(replica.into());
        self.tenure += 1;
    }

    // --- storage ---------------------------------------------------------------------------

    /// Adopts the replica id and boot numbers from opened storage. Its log is loaded separately by
    /// [`resume`](Self::resume).
    pub(in crate::groups) fn open(
        &mut self,
        id: StorageId,
        boot: u64,
        boots: Vec<(ReplicaId, u64)>,
    ) {
        self.store.replica = Some(ReplicaId { peer: self.me, id });
        self.store.life.boot = boot;
        let marks = StoreMarks::decode(&boots);
        if let Some(loss) = marks.loss {
            self.guard.lose(loss.reached);
        }
        self.store.copied |= marks.is_copy;
        self.boots = BootNumbers::stored(boots);
        self.phase = Phase::Empty;
    }

    /// GRP-19: restarts as an empty member with a new replica id. A `durable` member waits for its
    /// storage to be recreated.
    pub(in crate::groups) fn reset_replica(&mut self, durable: bool) {
        self.tenure += 1;
        self.store.copied = false;
        if durable {
            let given_up = matches!(self.phase, Phase::Loading { given_up: true, .. });
            self.phase = Phase::Loading { anew: true, given_up };
        } else {
            self.store.replica = Some(new_replica_id(self.me, self.process, &mut self.rng));
            self.phase = Phase::Empty;
        }
    }

    /// Preserves across a reset whether lost storage still has to be refilled from other members.
    pub(in crate::groups) fn keep_loss(&mut self) {
        self.guard.lost = self.is_refilling();
    }

    /// Records that storage with commands up to `reached` was corrupt or rolled back.
    pub(in crate::groups) fn lose(&mut self, reached: Option<Index>) {
        // Losing storage without commands loses no data.
        if reached != Some(Index::ZERO) {
            self.guard.lose(reached);
        }
    }

    /// Forgets that the group exists and who was in it, because its lineage was deleted.
    pub(in crate::groups) fn forget_history(&mut self) {
        self.guard = BootstrapGuard::default();
        self.known_members = KnownMembers::default();
        self.roster = Roster::default();
        self.forced = false;
    }

    /// Revokes an operator's permission to bootstrap, because the member joins another lineage.
    pub(in crate::groups) const fn revoke_force(&mut self) {
        self.forced = false;
        self.replaces_history = false;
    }

    /// Records that storage can currently be neither opened nor recreated.
    pub(in crate::groups) const fn give_up_store(&mut self) {
        if let Phase::Loading { given_up, .. } = &mut self.phase {
            *given_up = true;
        }
    }

    fn successor_lineage(&mut self, beginning: Beginning) -> Option<Lineage> {
        let parent = self.replica()?.lineage();
        Some(parent.fork(beginning, half(&mut self.rng)))
    }

    fn fresh_rng(&mut self) -> Rng {
        Rng::new(self.rng.bytes())
    }
}

fn raft_config(config: &GroupConfig, replica: ReplicaId, lineage: Lineage) -> raft::Config {
    let timing = &config.timing;
    raft::Config {
        replica,
        lineage,
        can_vote: config.can_vote,
        durable: config.durable,
        election_timeout: timing.election_timeout,
        election_jitter: timing.election_timeout_jitter,
        heartbeat: timing.heartbeat_interval,
        dead_voter_timeout: timing.dead_voter_timeout,
        max_voters: config.max_voters,
        founders: config.founders.clone(),
    }
}

/// Generates a random id for a diskless replica.
pub(in crate::groups) fn new_replica_id(
    me: PeerId,
    process: Option<ProcessId>,
    rng: &mut Rng,
) -> ReplicaId {
    let id = StorageId(half(rng));
    ReplicaId { peer: me, id: process.map_or(id, |process| process.mark(id)) }
}

/// Returns 128 random bits.
fn half(rng: &mut Rng) -> [u8; 16] {
    let mut bits = [0; 16];
    bits.copy_from_slice(&rng.bytes()[..16]);
    bits
}
