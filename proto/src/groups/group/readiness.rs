//! Decides whether this member is online and usable as a voter, and publishes that (GRP-71, GRP-72).

use super::Group;
use crate::{
    groups::{
        Report,
        cluster::Replica,
        context::Cx,
        dirty_flags::Changes,
        freshness::{Freshness, Stage, State},
        status::View,
    },
    ids::PeerId,
    limits,
    raft::{self, LogIndex, RaftCore},
    time::{Instant, earliest},
};

/// Marks the read-index requests of probes and checks. Those of callers count from one.
const OWN_READ: u64 = 1 << 63;

impl Group {
    pub(super) fn readiness_deadline(&self) -> Option<Instant> {
        let stall = self.stall_deadline().filter(|_| !self.faults.is_store_stalled());
        let due = |it: &Replica| it.freshness.deadline(&self.config.timing, it.can_probe());
        let probe = self.cluster.replica().and_then(due);
        earliest([stall, probe, self.checks.first().map(|check| check.until)])
    }

    /// Ends a step: advances probes and checks, and publishes what changed.
    pub(super) fn publish(&mut self, cx: &mut Cx<'_>) {
        let before = self.freshness();
        self.probe_freshness(cx);
        let stalled = self.stall_deadline().is_some_and(|at| at <= cx.now());
        let usable = self.usable;
        let changed = self.faults.set_store_stalled(stalled) | (before != self.freshness());
        self.usable = self.is_usable();
        let changed = self.changes.take(Changes::STATUS) || changed || usable != self.usable;
        if changed {
            self.bonds.announce_usable(self.usable, self.config.can_vote, cx);
        }
        self.share_room(changed, cx);
        let seeds = cx.shared.seeds.clone();
        let view = View {
            seeds: seeds.as_ref(),
            was_online: self.published.is_online(),
            unconfirmed: self.cluster.leads() && self.cluster.delays_first_command(&self.bonds, cx),
            config: &self.config,
            bonds: &self.bonds,
            cluster: &self.cluster,
            faults: &self.faults,
            leaving: self.leaving.has_begun(),
            fetching: self.snapshots.is_fetching(),
            refused: self.snapshots.refused(),
            stopped: self.commands.split_brain().stopped,
            usable: self.usable,
            dispatched: self.commands.dispatched(),
            reports_health: self.options.reports_health,
        };
        self.published.publish(&view, changed, cx);
        self.advance_checks(cx);
    }

    /// GRP-72: true if this member would store and apply new entries.
    pub(super) fn is_usable(&self) -> bool {
        self.freshness() == State::Fresh
            && !self.faults.should_not_lead()
            && !self.faults.is_store_stalled()
            && !self.reclaim.garbage.is_short()
            && !self.leaving.has_begun()
            && !self.snapshots.is_fetching()
    }

    fn freshness(&self) -> State {
        self.cluster.replica().map_or(State::Unconfirmed, |replica| replica.freshness.state())
    }

    // --- storage ---------------------------------------------------------------------------

    fn stall_deadline(&self) -> Option<Instant> {
        Some(self.cluster.raft()?.oldest_write()? + limits::STORE_STALL)
    }

    /// GRP-72: a leader with stalled storage hands over, but only to voters that have stored what
    /// it has not. If all disks are that slow, no election could finish.
    pub(super) fn step_down_if_stalled(&mut self) {
        let replaceable = |raft: &RaftCore| {
            raft.commit() > raft.durable()
                && raft.membership().has_majority(|it| self.bonds.is_usable(&it.peer), |_| false)
        };
        let stalled = self.faults.is_store_stalled() && self.cluster.leads();
        self.changes |=
            Changes::STEP_DOWN.when(stalled && self.cluster.raft().is_some_and(replaceable));
    }

    // --- freshness -------------------------------------------------------------------------

    fn probe_freshness(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        let Some(replica) = self.cluster.replica_mut() else { return };
        let (commit, led) = (replica.known_commit(), replica.can_probe());
        replica.freshness.on_commit(commit, now);
        // A probe that took too long is followed by another at once.
        for _ in 0..2 {
            if led && self.cluster.replica().is_some_and(|it| it.freshness.is_due(now)) {
                self.start_probe(commit, cx);
            }
            self.advance_probe(commit, cx);
        }
        if let Some(replica) = self.cluster.replica_mut() {
            replica.freshness.expire(&self.config.timing, led, now);
        }
    }

    fn start_probe(&mut self, commit: LogIndex, cx: &mut Cx<'_>) {
        let stage = match self.cluster.leader().filter(|leader| *leader != cx.me) {
            Some(_) if self.freshness() == State::Unconfirmed => Stage::ReadIndex(read_id(cx)),
            // The oldest versions cannot be pinged.
            Some(leader) => match self.bonds.ping(&leader, cx) {
                Some(ping) => Stage::Pong(leader, ping),
                None => Stage::ReadIndex(read_id(cx)),
            },
            None => Stage::Dispatch(commit),
        };
        self.with_freshness(|freshness| freshness.start(stage, commit, cx.now()));
        if let Stage::ReadIndex(id) = stage {
            self.raft(raft::Input::Read { id }, cx);
        }
    }

    fn advance_probe(&mut self, commit: LogIndex, cx: &mut Cx<'_>) {
        let Some(Replica { freshness, .. }) = self.cluster.replica_mut() else { return };
        if let Some(Stage::Pong(leader, ping)) = freshness.stage()
            && self.bonds.has_pong(&leader, ping)
        {
            freshness.advance(Stage::Dispatch(commit));
        }
        let Some(Stage::Dispatch(target)) = freshness.stage() else { return };
        if self.commands.dispatched() < target {
            return;
        }
        let last = self.commands.index();
        if self.options.confirms_barriers && last != freshness.applied() {
            let barrier = cx.next_serial();
            freshness.advance(Stage::Barrier(barrier, last));
            cx.shared.reports.push(Report::Barrier { group: self.config.id, barrier });
        } else {
            freshness.finish(last, &self.config.timing, cx.now());
        }
    }

    /// Handles the driver's confirmation that the state machine has reached a barrier.
    pub(in crate::groups) fn on_barrier(&mut self, barrier: u64, cx: &Cx<'_>) {
        if let Some(Replica { freshness, .. }) = self.cluster.replica_mut()
            && let Some(Stage::Barrier(id, last)) = freshness.stage()
            && id == barrier
        {
            let before = freshness.state();
            freshness.finish(last, &self.config.timing, cx.now());
            self.changes |= Changes::STATUS.when(freshness.state() != before);
        }
    }

    /// Passes a read index to the caller, probe or check that requested it.
    pub(super) fn on_read_index(&mut self, id: u64, index: LogIndex) {
        if id & OWN_READ == 0 {
            return self.commands.on_read_ready(id, index);
        }
        self.on_check_read_index(id, index);
        self.with_freshness(|freshness| {
            if freshness.stage() == Some(Stage::ReadIndex(id)) {
                freshness.advance(Stage::Dispatch(index));
            }
        });
    }

    /// Forgets what was expected on a bond that has closed.
    pub(super) fn on_bond_down(&mut self, peer: &PeerId, now: Instant) {
        self.forget_evidence(peer);
        let led = self.cluster.leader() == Some(*peer);
        if let Some(replica) = self.cluster.replica_mut() {
            replica.responses.forget(peer);
            if led {
                replica.freshness.on_leader_changed(now);
            }
        }
    }

    fn with_freshness(&mut self, act: impl FnOnce(&mut Freshness)) {
        if let Some(replica) = self.cluster.replica_mut() {
            act(&mut replica.freshness);
        }
    }
}

/// Returns a new id for the read-index request of a probe or check.
pub(super) const fn read_id(cx: &mut Cx<'_>) -> u64 {
    OWN_READ | cx.next_serial()
}
