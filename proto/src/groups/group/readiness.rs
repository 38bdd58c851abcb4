//! Decides whether this member is online and usable as a voter, and publishes that (GRP-71, GRP-72).

use super::reclaim::Reclaim;
use crate::{
    groups::{
        Output,
        cluster::Replica,
        context::Cx,
        dirty_flags::Changes,
        freshness::{Stage, State},
        member::{LocalMember, read_id},
        status::{Progress, Published, View},
    },
    ids::PeerId,
    limits,
    raft::{self, LogIndex, RaftCore},
    time::{Instant, earliest},
};

/// What this member last said about itself.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    /// GRP-72: true if this member was usable as a voter at the end of the last step.
    usable: bool,
    published: Published,
}

impl Readiness {
    pub(super) const fn was_usable(&self) -> bool {
        self.usable
    }

    pub(super) fn is_online(&self) -> bool {
        self.published.is_online()
    }

    /// Returns true if this member is online, and waits for no probe.
    pub(super) fn is_idle(&self, member: &LocalMember) -> bool {
        self.usable
            && self.published.is_unblocked()
            && member.cluster.replica().is_some_and(|it| it.freshness.stage().is_none())
    }

    /// Ends a routine step.
    #[inline]
    pub(super) fn publish_progress(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        if let Some(replica) = member.cluster.replica_mut() {
            replica.freshness.on_commit(replica.known_commit(), cx.now());
        }
        let progress = Progress::new(&member.cluster, member.commands.dispatched());
        self.published.publish_progress(progress, &member.config, cx);
    }

    #[inline]
    pub(super) fn deadline(&self, member: &LocalMember) -> Option<Instant> {
        let stall = Self::stall_deadline(member).filter(|_| !member.faults.is_store_stalled());
        let due = |it: &Replica| it.freshness.deadline(&member.config.timing, it.can_probe());
        let probe = member.cluster.replica().and_then(due);
        earliest([stall, probe, self.published.deadline()])
    }

    /// Ends a step: advances the probes, and publishes what changed.
    pub(super) fn publish(
        &mut self,
        member: &mut LocalMember,
        reclaim: &mut Reclaim,
        cx: &mut Cx<'_>,
    ) {
        let before = Self::freshness(member);
        Self::probe_freshness(member, cx);
        let stalled = Self::stall_deadline(member).is_some_and(|at| at <= cx.now());
        let usable = self.usable;
        let changed =
            member.faults.set_store_stalled(stalled) | (before != Self::freshness(member));
        self.usable = Self::is_usable(member) && !reclaim.garbage.is_short();
        let changed = member.changes.take(Changes::STATUS) || changed || usable != self.usable;
        if changed {
            member.bonds.announce_usable(self.usable, member.config.can_vote, cx);
        }
        reclaim.share_room(member, changed, cx);
        let seeds = cx.shared.seeds.clone();
        let cluster = &member.cluster;
        let is_undecided = cluster.leader().is_none() || cluster.leads() && cluster.is_blank();
        let view = View {
            seeds: seeds.as_ref(),
            obstacle: if is_undecided { member.search_obstacle(cx) } else { None },
            was_online: self.published.is_online(),
            decision: is_undecided.then(|| member.decision(cx)),
            config: &member.config,
            bonds: &member.bonds,
            cluster: &member.cluster,
            faults: &member.faults,
            leaving: member.leaving.has_begun(),
            fetching: member.snapshots.is_fetching(),
            refused: member.snapshots.fetch.refused(),
            stopped: member.commands.split_brain().stopped,
            usable: self.usable,
            dispatched: member.commands.dispatched(),
        };
        self.published.publish(&view, changed, cx);
    }

    /// GRP-72: true if this member would store and apply new entries, given room on its disk.
    fn is_usable(member: &LocalMember) -> bool {
        Self::freshness(member) == State::Fresh
            && !member.faults.should_not_lead()
            && !member.faults.is_store_stalled()
            && !Self::is_postponing(member)
            && !member.leaving.has_begun()
            && !member.snapshots.is_fetching()
    }

    fn is_postponing(member: &LocalMember) -> bool {
        member.cluster.raft().is_some_and(|raft| raft.first_postponed().is_some())
    }

    fn freshness(member: &LocalMember) -> State {
        member.cluster.replica().map_or(State::Unconfirmed, |replica| replica.freshness.state())
    }

    // --- storage ---------------------------------------------------------------------------

    fn stall_deadline(member: &LocalMember) -> Option<Instant> {
        Some(member.cluster.raft()?.oldest_write()? + limits::STORE_STALL)
    }

    /// GRP-72: a leader with stalled storage hands over, but only to voters that have stored what
    /// it has not. If all disks are that slow, no election could finish.
    pub(super) fn step_down_if_stalled(member: &mut LocalMember) {
        let replaceable = |raft: &RaftCore| {
            raft.commit() > raft.durable()
                && raft.membership().has_majority(|it| member.bonds.is_usable(&it.peer), |_| false)
        };
        let stalled = member.cluster.leads()
            && (member.faults.is_store_stalled() || Self::is_postponing(member));
        member.changes |=
            Changes::STEP_DOWN.when(stalled && member.cluster.raft().is_some_and(replaceable));
    }

    // --- freshness -------------------------------------------------------------------------

    fn probe_freshness(member: &mut LocalMember, cx: &mut Cx<'_>) {
        let now = cx.now();
        let Some(replica) = member.cluster.replica_mut() else { return };
        let (commit, led) = (replica.known_commit(), replica.can_probe());
        replica.freshness.on_commit(commit, now);
        // A probe that took too long is followed by another at once.
        for _ in 0..2 {
            if led && member.cluster.replica().is_some_and(|it| it.freshness.is_due(now)) {
                Self::start_probe(member, commit, cx);
            }
            Self::advance_probe(member, commit, cx);
        }
        if let Some(replica) = member.cluster.replica_mut() {
            replica.freshness.expire(&member.config.timing, led, now);
        }
    }

    fn start_probe(member: &mut LocalMember, commit: LogIndex, cx: &mut Cx<'_>) {
        let was_paused = member.cluster.replica().is_some_and(|it| it.freshness.was_paused());
        let stage = match member.cluster.leader().filter(|leader| *leader != cx.me) {
            _ if was_paused => Stage::ReadIndex(read_id(cx)),
            Some(_) if Self::freshness(member) == State::Unconfirmed => {
                Stage::ReadIndex(read_id(cx))
            }
            Some(leader) => match member.bonds.ping(&leader, cx) {
                Some(ping) => Stage::Pong(leader, ping),
                None => Stage::ReadIndex(read_id(cx)),
            },
            None => Stage::Dispatch(commit),
        };
        if let Some(replica) = member.cluster.replica_mut() {
            replica.freshness.start(stage, commit, cx.now());
        }
        if let Stage::ReadIndex(id) = stage {
            member.raft(raft::Input::Read { id }, cx);
        }
    }

    fn advance_probe(member: &mut LocalMember, commit: LogIndex, cx: &mut Cx<'_>) {
        let Some(Replica { freshness, .. }) = member.cluster.replica_mut() else { return };
        if let Some(Stage::Pong(leader, ping)) = freshness.stage()
            && member.bonds.has_pong(&leader, ping)
        {
            freshness.advance(Stage::Dispatch(commit));
        }
        let Some(Stage::Dispatch(target)) = freshness.stage() else { return };
        if member.commands.dispatched() < target {
            return;
        }
        let last = member.commands.index();
        if last != freshness.applied() {
            let barrier = cx.next_serial();
            freshness.advance(Stage::Barrier(barrier, last));
            cx.report(member.config.id, Output::Barrier(barrier));
        } else {
            freshness.finish(last, &member.config.timing, cx.now());
        }
    }

    /// Handles the driver's confirmation that the state machine has reached a barrier.
    pub(super) fn on_barrier(member: &mut LocalMember, barrier: u64, cx: &Cx<'_>) {
        if let Some(Replica { freshness, .. }) = member.cluster.replica_mut()
            && let Some(Stage::Barrier(id, last)) = freshness.stage()
            && id == barrier
        {
            let before = freshness.state();
            freshness.finish(last, &member.config.timing, cx.now());
            member.changes |= Changes::STATUS.when(freshness.state() != before);
        }
    }

    /// Forgets what was expected on a bond that has closed.
    pub(super) fn on_bond_down(member: &mut LocalMember, peer: &PeerId, now: Instant) {
        let led = member.cluster.leader() == Some(*peer);
        if let Some(replica) = member.cluster.replica_mut() {
            replica.responses.forget(peer);
            if led {
                replica.freshness.on_leader_changed(now);
            }
        }
    }
}
