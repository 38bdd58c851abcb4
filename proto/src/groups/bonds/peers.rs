//! Tracks the peers of a group: those to connect to, the voters to keep dialling, and those that a
//! bootstrap waits for.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{Bonds, Peer, bond::Bond, frames::Announcement, stored};
use crate::{
    authorization::Stage,
    discovery::{PeerEntry, known_data::padded},
    groups::{
        DeletionClaim, GroupConfig, NodeOutput, ProcessId,
        context::{Cx, Timer},
    },
    ids::PeerId,
    limits,
    raft::{Lineage, ReplicaId},
    time::Instant,
    wire::CloseCode,
};

impl Bonds {
    /// GRP-03: re-evaluates a peer after its record, its connection or this member's state changed.
    pub(in crate::groups) fn consider(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.mine.is_none() || *peer == cx.me {
            return;
        }
        let bonded = self.peers.get(peer).is_some_and(|peer| peer.bond.is_some());
        let Some(entry) = cx.env.catalog.get(peer) else {
            // A missing record does not close a bond: a leaving member announces it, and a crashed
            // one disconnects.
            if !bonded {
                self.forget(peer, cx);
            }
            return;
        };
        let common = self.identity.common(entry);
        if !bonded && common.is_none() {
            // A group in a zone is advertised only to directly connected peers.
            let hidden = cx.env.catalog.local().is_some_and(|ours| ours.hides_group(&self.group));
            if !hidden || cx.shared.links.contains_key(peer) {
                self.awaited.remove(peer);
            }
            return self.forget(peer, cx);
        }
        if !self.authorize(entry, cx) || !self.peers.contains_key(peer) && !self.admit(peer, cx) {
            return;
        }
        if let Some(prover) = common.filter(|_| !bonded) {
            self.attempt(peer, prover, cx);
        }
    }

    /// Closes the bond with a peer that disconnected.
    pub(in crate::groups) fn on_disconnected(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.end(peer, CloseCode::UNEXPECTED, cx);
        cx.set_timer(Timer::Bond(self.group, *peer), None);
        self.consider(peer, cx);
    }

    /// Handles a bond's timer: either the handshake timed out or a retry is due.
    pub(in crate::groups) fn on_timer(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let bonding = self.peers.get(peer).and_then(|kept| kept.bond.as_ref());
        match bonding.map(Bond::is_up) {
            Some(true) => {}
            Some(false) => self.refuse(peer, CloseCode::GROUP_TIMEOUT, cx),
            None => self.consider(peer, cx),
        }
    }

    /// GRP-04: checks a peer again, although its record has not changed.
    pub(in crate::groups) fn recheck(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        match self.peers.get(peer).and_then(|kept| kept.record.clone()) {
            Some(record) => _ = self.authorize(&record, cx),
            None => self.consider(peer, cx),
        }
    }

    /// GRP-04: checks a peer. If it is not authorized, closes its bond and returns `false`.
    fn authorize(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) -> bool {
        let peer = entry.id();
        let bonded = self.peers.get_mut(&peer).is_some_and(|kept| {
            kept.record = Some(entry.clone());
            kept.bond.is_some()
        });
        let decision = self.admission.check(entry, Stage::open_if(bonded), cx);
        let admitted = decision.with_code(CloseCode::GROUP_NOT_ALLOWED);
        if !bonded {
            self.admission.note_refusal(peer, admitted, cx);
        }
        let Err(code) = admitted else { return true };
        self.refuse(&peer, code, cx);
        self.awaited.remove(&peer);
        self.forget(&peer, cx);
        // Forgetting a peer cancels its timers, but this one may qualify again.
        cx.set_timer(Timer::Recheck(self.group, peer), decision.recheck);
        false
    }

    /// Re-evaluates every peer whose record lists the group.
    pub(super) fn check_all_peers(&mut self, cx: &mut Cx<'_>) {
        let listed = cx.env.catalog.peers().filter(|entry| self.identity.common(entry).is_some());
        for peer in listed.map(PeerEntry::id).collect::<Vec<_>>() {
            self.consider(&peer, cx);
        }
    }

    /// Starts tracking a peer. Returns false if [`limits::BONDS`] peers are already tracked.
    pub(super) fn admit(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> bool {
        if self.peers.len() >= limits::BONDS {
            return false;
        }
        let record = cx.env.catalog.get(peer).cloned();
        self.peers.insert(*peer, Peer { record, ..Peer::default() });
        self.awaited.on_listed(*peer, &self.identity, cx);
        cx.want(*peer, self.group);
        true
    }

    pub(super) fn forget(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if self.peers.remove(peer).is_some() && !self.pinned.contains(peer) {
            cx.unwant(*peer, self.group);
        }
        cx.set_timer(Timer::Bond(self.group, *peer), None);
        cx.set_timer(Timer::Recheck(self.group, *peer), None);
    }

    /// GRP-03: keeps dialling these voters, even after the catalog has dropped them.
    pub(in crate::groups) fn pin(&mut self, voters: BTreeSet<PeerId>, cx: &mut Cx<'_>) {
        for peer in voters.difference(&self.pinned) {
            cx.want(*peer, self.group);
        }
        for peer in self.pinned.difference(&voters).filter(|peer| !self.peers.contains_key(peer)) {
            cx.unwant(*peer, self.group);
        }
        self.pinned = voters;
    }

    /// Returns the connected leader of a lineage, and its announcement.
    pub(in crate::groups) fn leader_of(&self, lineage: Lineage) -> Option<(PeerId, &Announcement)> {
        self.peers().find(|(_, announced)| announced.leads && announced.lineage == Some(lineage))
    }

    /// GRP-140: closes the bond with a replica that is proven dead, and stops waiting for it.
    pub(in crate::groups) fn on_death(&mut self, replica: ReplicaId, cx: &mut Cx<'_>) {
        if self.get(&replica.peer).is_some_and(|it| it.storage_id == replica.id && !it.left) {
            self.end(&replica.peer, CloseCode::GROUP_TIMEOUT, cx);
        }
        self.awaited.remove(&replica.peer);
    }

    /// Makes the bootstrap wait for a disconnected member that has writes or could commit some on
    /// its own.
    pub(super) fn on_lost(&mut self, peer: PeerId, announced: &Announcement, now: Instant) {
        let guest = self.up == 0
            && announced.is_durable()
            && !self.mine().is_some_and(Announcement::is_durable);
        if !announced.left && announced.holds && (announced.commands > 0 || guest) {
            self.awaited.add(peer, now);
        } else if !announced.can_vote && !announced.holds {
            self.awaited.excuse(peer);
        }
    }

    // --- what a bootstrap waits for --------------------------------------------------------

    /// GRP-56: returns the unconnected peers that may have the group's data.
    pub(in crate::groups) fn awaited(&self) -> impl ExactSizeIterator<Item = PeerId> + '_ {
        self.awaited.peers()
    }

    /// GRP-56: begins and ends the waits for members.
    pub(in crate::groups) fn update_awaited(
        &mut self,
        config: &GroupConfig,
        is_blank: bool,
        cx: &mut Cx<'_>,
    ) {
        self.awaited.expire(self.writers(), config, cx);
        if is_blank {
            self.awaited.await_processes(config, &self.identity, cx);
        }
        if is_blank || !config.can_vote {
            // GRP-183: a record outlasts its process, and names no replica whose death could be proven.
            for peer in self.awaited.peers() {
                let is_alive = cx.shared.silent_processes.contains(&peer);
                if cx.shared.process.is_some() && !is_alive && cx.is_on_host(&peer) {
                    cx.shared
                        .reports
                        .push(NodeOutput::CheckProcess { peer, process: ProcessId::ALL }.into());
                }
            }
        }
    }

    /// GRP-183: stops waiting for a peer of this host that no longer runs. Its disk has its own wait.
    pub(in crate::groups) fn on_ended(&mut self, peer: &PeerId) {
        self.awaited.remove(peer);
    }

    /// GRP-91: begins and ends the waits for stores, for a member without commands.
    pub(in crate::groups) fn await_stores(
        &mut self,
        config: &GroupConfig,
        has_leader: bool,
        cx: &mut Cx<'_>,
    ) {
        let member = stored::Member {
            config,
            identity: &self.identity,
            admission: &self.admission,
            bonded: self.peers().map(|(peer, _)| padded(peer.as_bytes())).collect(),
            writers: self.writers(),
            has_leader,
        };
        self.stored.update(&member, cx);
    }

    /// GRP-181: ends all waits on an operator's request, and those of other nodes for the same stores.
    pub(in crate::groups) fn give_up_absent_data(&mut self, cx: &mut Cx<'_>) {
        self.awaited.clear();
        if let Some(listed) = self.stored.override_waits() {
            cx.give_up_stores(DeletionClaim::tag_of(&self.key()), listed);
        }
    }

    /// GRP-132: returns the peers without a bond that may have a closed store of the group.
    pub(in crate::groups) fn peers_with_stores(&self, cx: &mut Cx<'_>) -> BTreeSet<PeerId> {
        let catalog = cx.env.catalog;
        let own = catalog.local().map(|own| own.entry());
        let holders = catalog.peers().filter(|entry| self.identity.may_store(entry, own));
        let mut peers: BTreeSet<PeerId> = holders.map(PeerEntry::id).collect();
        peers.retain(|peer| {
            // The record of a connected peer is current, whatever its clock says.
            let is_current =
                cx.shared.links.contains_key(peer) || !self.identity.predates_deletion(peer, cx);
            // A voter may show the group's ticket only while it has the group open.
            is_current
                && self.get(peer).is_none()
                && (self.pinned.contains(peer) || self.admission.would_admit(peer, cx))
        });
        peers
    }

    /// Returns the number of connected writers, including this member.
    fn writers(&self) -> usize {
        1 + self.peers().filter(|(_, announced)| announced.can_vote).count()
    }

    /// Updates the access. `has_commands` is true if this member's replica has any.
    pub(in crate::groups) fn check_zone(&mut self, has_commands: bool, cx: &mut Cx<'_>) {
        self.zone.check(self.group, has_commands, self.up > 0, &self.admission, cx);
    }
}
