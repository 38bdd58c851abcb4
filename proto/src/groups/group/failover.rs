//! Fast failover: probing the leader, and electing as soon as a quorum has none (GRP-61).

use core::cmp::Reverse;

use crate::{
    groups::{
        cluster::successors,
        context::{Cx, Timer},
        member::LocalMember,
    },
    ids::PeerId,
    limits,
    raft::{self, RaftCore, ReplicaId},
};

/// The leader that is being probed for one group.
#[derive(Debug, Default)]
pub(super) struct Failover {
    probed: Option<PeerId>,
}

impl Failover {
    /// Keeps dialling the current voters, and probes the leader or starts an election if there is
    /// none.
    pub(super) fn watch_voters(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let voters =
            member.cluster.raft().map(|raft| raft.membership().replicas()).unwrap_or_default();
        let others = voters.iter().map(|id| id.peer).filter(|peer| *peer != cx.me).collect();
        member.bonds.pin(others, cx);
        let fast = member.config.timing.has_fast_failover() && member.cluster.holds();
        // Fewer than three voters cannot replace their leader.
        let probes = |leader: &PeerId| fast && voters.len() > 2 && *leader != cx.me;
        let leader = member.cluster.leader().filter(probes);
        self.probe(member, leader, cx);
        if fast
            && voters.len() > 1
            && member.cluster.raft().is_some_and(|raft| Self::is_best_candidate(member, raft))
        {
            member.raft(raft::Input::Campaign, cx);
        }
    }

    /// Sets the leader to probe.
    pub(super) fn probe(&mut self, member: &LocalMember, leader: Option<PeerId>, cx: &mut Cx<'_>) {
        let (group, now) = (member.config.id, cx.now());
        if let Some(former) =
            core::mem::replace(&mut self.probed, leader).filter(|it| Some(*it) != leader)
        {
            cx.shared.probes.unwatch(&former, &group);
        }
        if let Some(leader) = leader
            && cx.shared.probes.watch(leader, group, now)
        {
            cx.set_timer(Timer::Probe(leader), Some(now + limits::LEADER_PROBE));
        }
    }

    /// True if a quorum announces that it has no leader, and this member has its most up-to-date log.
    /// Having one candidate avoids a split vote.
    fn is_best_candidate(member: &LocalMember, raft: &RaftCore) -> bool {
        if raft.leader().is_some() {
            return false;
        }
        // If all voters leave, one of them has to lead to hand the group over, and an election timeout
        // is longer than they stay.
        if !member.votes() && successors(raft, &member.bonds).next().is_none() {
            return false;
        }
        let leaderless = |replica: &ReplicaId| {
            let announced = member.bonds.get(&replica.peer)?;
            let ours = announced.storage_id == replica.id
                && announced.lineage == Some(raft.lineage())
                && !announced.left;
            (ours && !announced.leads && announced.follows.is_none()).then_some((
                announced.end,
                announced.can_vote,
                Reverse(replica.peer),
            ))
        };
        let (me, voters) = (raft.id(), raft.membership());
        let mine = (raft.log().last(), member.votes(), Reverse(me.peer));
        voters.has_majority(|replica| *replica == me || leaderless(replica).is_some(), |_| false)
            && voters.replicas().iter().filter_map(leaderless).all(|other| other < mine)
    }
}
