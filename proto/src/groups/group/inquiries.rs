//! Obtains and relays proofs of death (GRP-140).

use alloc::{collections::VecDeque, vec::Vec};
use core::time::Duration;

use crate::{
    groups::{
        NodeOutput, ProcessId,
        bonds::frames::{Frame, Signal},
        context::Cx,
        death::Death,
        dirty_flags::Changes,
        member::LocalMember,
    },
    ids::PeerId,
    limits,
    raft::ReplicaId,
    time::Instant,
};

/// This member's questions about missing replicas, and those of the others.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    /// When to ask next, and the wait that precedes that.
    next: Option<(Instant, Duration)>,
    had_leader: bool,
    /// True if a bond has come or gone since the last look.
    has_new_bonds: bool,
    /// The latest replicas about which other members have asked.
    requested: VecDeque<ReplicaId>,
}

impl Inquiries {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next.map(|(at, _)| at)
    }

    /// Notes that a member has gone, or that a possible witness has come.
    pub(super) const fn on_bonds_changed(&mut self) {
        self.has_new_bonds = true;
    }

    /// GRP-183: has a reader check the writers of its host, because a newcomer may be the next run of one
    /// that was killed. It starts no cluster while this member follows that run, whose link lasts for seconds.
    pub(super) fn on_newcomer(member: &LocalMember, cx: &mut Cx<'_>) {
        if member.config.can_vote {
            return;
        }
        for replica in member.cluster.possible_voters() {
            if cx.is_on_host(&replica.peer) {
                check_on_host(replica, cx);
            }
        }
    }

    /// Schedules an inquiry if the members or the leader have changed, and a replica is missing.
    pub(super) fn watch(&mut self, member: &LocalMember, now: Instant) {
        let has_leader = member.cluster.leader().is_some();
        let has_changed = core::mem::take(&mut self.has_new_bonds)
            | (core::mem::replace(&mut self.had_leader, has_leader) != has_leader);
        if has_changed && !suspects(member).is_empty() {
            let soon = now + limits::INQUIRY_MIN;
            self.next =
                Some((self.deadline().map_or(soon, |at| at.min(soon)), limits::INQUIRY_MIN));
        }
    }

    pub(super) fn on_timeout(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let Some((_, waited)) = self.next.take_if(|(at, _)| *at <= cx.now()) else { return };
        let is_leaderless = member.cluster.leader().is_none();
        let suspects = suspects(member);
        for replica in &suspects {
            check_on_host(*replica, cx);
            let is_connected = member.bonds.get(&replica.peer).is_some();
            if member.cluster.leads() || is_leaderless && !is_connected {
                member.bonds.broadcast(&Frame::Signal(Signal::Missing(*replica)), cx);
            }
        }
        if is_leaderless && !suspects.is_empty() {
            let wait = (waited * 2).min(limits::INQUIRY_MAX);
            self.next = Some((cx.now() + wait, wait));
        }
    }

    /// Handles another member's question.
    pub(super) fn on_missing(
        &mut self,
        member: &mut LocalMember,
        peer: PeerId,
        replica: ReplicaId,
        cx: &mut Cx<'_>,
    ) {
        if let Some(death) = member.cluster.roster.proof(&replica) {
            member.bonds.send(&peer, &Frame::Death(death.clone()), cx);
            return;
        }
        if !self.requested.contains(&replica) {
            self.requested.truncate(limits::DEATHS - 1);
            self.requested.push_front(replica);
        }
        check_on_host(replica, cx);
    }

    /// Testifies to the death of the replicas of a process that has ended on this host.
    pub(super) fn on_process_ended(
        &mut self,
        member: &mut LocalMember,
        peer: PeerId,
        process: ProcessId,
        cx: &mut Cx<'_>,
    ) {
        if process == ProcessId::ALL {
            member.changes |= Changes::CLUSTER;
            return member.bonds.on_ended(&peer);
        }
        let mut replicas = member.cluster.possible_voters();
        replicas.extend(&self.requested);
        for replica in replicas {
            let death = Death { replica, successors: Vec::new() };
            if replica.peer == peer
                && ProcessId::of(replica.id) == process
                && Self::on_death(member, death.clone(), cx)
            {
                member.bonds.broadcast(&Frame::Death(death), cx);
            }
        }
    }

    /// Takes the last announcement of a diskless member that could vote as its farewell.
    pub(super) fn on_announcement(member: &mut LocalMember, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(announced) = member.bonds.get(&peer).filter(|it| it.left && !it.is_durable())
        else {
            return;
        };
        let replica = announced.replica_id(peer);
        if member.cluster.possible_voters().contains(&replica) {
            let successors =
                announced.details.successors.iter().take(limits::VOTERS).copied().collect();
            Self::on_death(member, Death { replica, successors }, cx);
        }
    }

    /// Acts on a proof. Returns true if it is new.
    pub(super) fn on_death(member: &mut LocalMember, death: Death, cx: &mut Cx<'_>) -> bool {
        let replica = death.replica;
        let is_new = member.cluster.on_death(death, cx.now());
        if is_new {
            member.bonds.on_death(replica, cx);
            member.changes |= Changes::ALL;
        }
        is_new
    }
}

/// Returns the replicas whose death would matter to this member, and could be proven.
fn suspects(member: &LocalMember) -> Vec<ReplicaId> {
    let cluster = &member.cluster;
    if !member.config.can_vote {
        return Vec::new();
    }
    let is_missing = |replica: &ReplicaId| match (member.bonds.get(&replica.peer), cluster.raft()) {
        (None, _) => true,
        // A connection outlives its process by seconds.
        (Some(announced), Some(raft)) if announced.storage_id == replica.id => {
            raft.has_missed_roll_call(replica) || raft.leader().is_none() && raft.is_voter(replica)
        }
        (Some(_), _) => false,
    };
    let roster = &cluster.roster;
    let mut suspects = cluster.possible_voters();
    suspects
        .retain(|it| is_missing(it) && !roster.had_disk(&it.peer) && roster.proof(it).is_none());
    suspects.truncate(limits::DEATHS);
    suspects
}

fn check_on_host(replica: ReplicaId, cx: &mut Cx<'_>) {
    if cx.shared.process.is_some() {
        let process = ProcessId::of(replica.id);
        cx.shared.reports.push(NodeOutput::CheckProcess { peer: replica.peer, process }.into());
    }
}
