//! Puts together the [`View`] from which a member's life cycle is decided.

use alloc::vec::Vec;

use super::{
    ClusterState, Replica, backup_restore::unused_restore, bootstrap_guard::BootstrapGuard,
};
use crate::{
    groups::{
        GroupConfig,
        bonds::{Bonds, frames::Announcement},
        context::{Cx, Search},
        lifecycle::{Census, Fate, MemberState, Quorum, ReplicaState, View, Waits},
    },
    ids::PeerId,
    raft::{Beginning, Founders, RaftCore, ReplicaId, Role},
};

impl ClusterState {
    /// Records what has to be remembered of the present announcements.
    pub(in crate::groups) fn observe(&mut self, config: &GroupConfig, bonds: &Bonds, cx: &Cx<'_>) {
        self.forced &= self.is_loading() || self.is_blank();
        self.guard.has_seen_commands |= bonds.peers().any(|(_, it)| it.commands > 0);
        // A reader's copy may be all that is left of a group in memory.
        let shows_cluster =
            |it: &Announcement| it.established && it.lineage.is_some() && (it.can_vote || it.holds);
        if self.holds() {
            self.guard = BootstrapGuard::default();
        } else if bonds.peers().any(|(_, it)| shows_cluster(it)) {
            self.guard.met = true;
        }
        let Some((raft, leader)) = self.raft().zip(self.leader()) else { return };
        let voters = raft.membership().replicas();
        // Silence alone removes nobody. But a working cluster shows who has no vote, and the catalog
        // whom no other node hears either.
        self.roster.forget_absent(config.timing.dead_voter_timeout, cx.now(), |peer| {
            cx.env.catalog.get(peer).is_none() && voters.iter().all(|voter| voter.peer != *peer)
        });
        let has_durable_voter = voters.iter().any(|voter| self.roster.had_disk(&voter.peer));
        if let Some((replica, leader)) = self.replica_mut().zip(bonds.get(&leader)) {
            replica.has_durable_voter = has_durable_voter || leader.is_durable();
        }
    }

    /// Returns the view of this member, whose own state is `own`.
    pub(in crate::groups) fn view(
        &self,
        own: MemberState,
        config: &GroupConfig,
        bonds: &Bonds,
        cx: &Cx<'_>,
    ) -> View {
        let present = bonds.peers().filter(|(_, announced)| !announced.left);
        let peers: Vec<_> = present.map(|(peer, it)| state_of(peer, it)).collect();
        let voters = self.raft().map(|raft| raft.membership().replicas()).unwrap_or_default();
        let waits = Waits {
            knows_cluster: self.is_refilling() || self.guard.met,
            // GRP-165: data of this very group, even in a cache, is no reason to start it again.
            network: self.guard.has_seen_commands || !cx.shared.existing.is_found(cx.now()),
            seeds: cx.shared.seeds.is_some(),
            search: cx.shared.search == Search::Running,
            unstated_founders: config.founders == Founders::Anybody,
            stores: bonds.stored.is_waiting(),
            zone: bonds.zone.may_be_hidden(),
            members: bonds.awaited().len() > 0,
            handshakes: bonds.awaited().any(|peer| cx.env.catalog.get(&peer).is_some()),
            possible_voters: self.roster.has_absent()
                || voters.iter().any(|voter| self.fate(voter, config, bonds) == Fate::Unknown),
            fresh_search: self.needed_search.is_lacking(cx.shared),
            seed_confirmation: self
                .needed_confirmation
                .is_lacking(cx.shared.confirmations.as_ref()),
        };
        let writers = || peers.iter().chain([&own]).filter(|it| it.can_vote).map(|it| it.peer);
        let votes =
            |id: &ReplicaId| bonds.get(&id.peer).is_some_and(|announced| announced.can_vote);
        let caught_up = self.raft().into_iter().flat_map(RaftCore::caught_up).filter(votes);
        let caught_up: Vec<_> = caught_up.map(|id| id.peer).collect();
        let census = Census {
            is_calling_roll: self.raft().is_some_and(RaftCore::is_calling_roll),
            lacks_founders: match &config.founders {
                Founders::Named(named) => {
                    writers().filter(|it| named.contains(it)).count() < named.len()
                }
                founders => writers().count() < founders.count(),
            },
            ..self.known_members.census(&caught_up, bonds, cx)
        };
        let replica = self.replica().map(|it| self.replica_state(it, &own, config, bonds));
        let replica = replica.unwrap_or_default();
        View {
            own,
            peers,
            replica,
            waits,
            census,
            elapsed: self.timer.elapsed(),
            is_forced: self.forced,
        }
    }

    fn replica_state(
        &self,
        replica: &Replica,
        own: &MemberState,
        config: &GroupConfig,
        bonds: &Bonds,
    ) -> ReplicaState {
        let raft = replica.raft();
        let membership = raft.membership();
        let fate = |voter: &ReplicaId| self.fate(voter, config, bonds);
        let gone = membership.voters.iter().filter(|voter| fate(voter).is_gone());
        let mut abandoned_by: Vec<PeerId> = gone.map(|voter| voter.peer).collect();
        if replica.commands_at_risk() > 0 || abandoned_by.len() * 2 < membership.voters.len() {
            abandoned_by.clear();
        }
        let leads = |peer| bonds.get(peer).is_some_and(|announced| announced.leads);
        // A leader may already have been chosen by the other restores.
        let may_merge = raft.role() == Role::Follower || own.is_stopped;
        ReplicaState {
            last_write: if raft.leader().is_none() { replica.extent().last_write } else { own.end },
            quorum: Quorum::of(membership, fate),
            accepts_loss: config.accepts_loss,
            is_expendable: false,
            abandoned_by,
            is_sole_voter: replica.is_sole_voter(),
            has_stepped_down: raft.leadership_blocked(),
            needs_new_id: bonds.stored.has_given_up()
                && !own.established
                && replica.lineage().origin().beginning == Beginning::Bootstrap,
            is_deleted_elsewhere: replica.deleted_on.is_some(),
            has_stale_leader: replica.stale_copies.keys().any(leads),
            unused_restore: may_merge.then(|| unused_restore(raft)).flatten(),
            replaced_by: None,
        }
    }

    fn fate(&self, voter: &ReplicaId, config: &GroupConfig, bonds: &Bonds) -> Fate {
        let lost = |had_disk| if had_disk { Fate::LostDisk } else { Fate::Dead };
        let lineage = self.replica().map(Replica::lineage);
        match bonds.get(&voter.peer) {
            _ if self.store.replica == Some(*voter) => Fate::Connected,
            _ if self.roster.proof(voter).is_some() => Fate::Dead,
            _ if voter.peer == self.me => lost(config.durable),
            // Replica ids have no order, so this proof holds only while the bond does.
            Some(it) if it.storage_id != voter.id => {
                lost(it.is_durable() || self.roster.had_disk(&voter.peer))
            }
            Some(it) if it.lineage == lineage && !it.left => Fate::Connected,
            _ => Fate::Unknown,
        }
    }
}

fn state_of(peer: PeerId, announced: &Announcement) -> MemberState {
    MemberState {
        peer,
        can_vote: announced.can_vote,
        is_durable: announced.is_durable(),
        lineage: announced.lineage,
        holds: announced.holds,
        leads: announced.leads,
        follows: announced.follows.is_some(),
        established: announced.established,
        is_stopped: announced.details.is_stopped,
        is_reader_copy: announced.details.is_reader_copy,
        commands: announced.commands,
        end: announced.end,
        parent: announced.parent,
        inherited: announced.details.inherited,
        reluctance: announced.details.reluctance,
    }
}
