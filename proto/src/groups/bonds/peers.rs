//! Tracks the peers of a group: those to connect to, the voters to keep dialling, and those that a
//! bootstrap waits for.

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    Bonds, Peer, awaited::AwaitedPeers, bond::Bond, departed::DepartedWait, frames::Announcement,
};
use crate::{
    authorization::Stage,
    discovery::PeerEntry,
    groups::{
        GroupConfig,
        context::{Cx, Timer},
    },
    ids::PeerId,
    limits,
    raft::{Lineage, Seat},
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
    pub(in crate::groups) fn on_death(&mut self, replica: Seat, cx: &mut Cx<'_>) {
        if self.get(&replica.peer).is_some_and(|it| it.seat == replica.id && !it.left) {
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
        }
    }

    // --- what a bootstrap waits for --------------------------------------------------------

    /// GRP-56: returns the unconnected peers that may have the group's data.
    pub(in crate::groups) fn awaited(&self) -> impl ExactSizeIterator<Item = PeerId> + '_ {
        self.awaited.peers()
    }

    /// GRP-56, GRP-91: ends the waits for members and stores that are due.
    pub(in crate::groups) fn expire_awaited(&mut self, config: &GroupConfig, cx: &mut Cx<'_>) {
        let writers = 1 + self.peers().filter(|(_, announced)| announced.can_vote).count();
        // Only a wait that is still running can be renewed.
        self.stored.renew_for_tickets(writers, &self.identity, &self.admission, cx);
        self.stored.expire(&self.identity, cx);
        self.awaited.expire(writers, config, cx);
    }

    /// Stops waiting for any peer.
    pub(in crate::groups) fn clear_awaited(&mut self) {
        self.awaited = AwaitedPeers::default();
        self.stored.clear();
        self.departed.cancel();
    }

    /// Returns the peers that a bootstrap and the first command wait for.
    pub(in crate::groups) fn awaited_stores(&self) -> impl Iterator<Item = PeerId> + '_ {
        self.stored.awaited()
    }

    pub(in crate::groups) fn awaits_store(&self) -> bool {
        self.stored.awaited().next().is_some() || self.departed.is_running()
    }

    /// Returns true if a peer with a store did not join in time.
    pub(in crate::groups) fn gave_up_on_store(&self) -> bool {
        self.stored.has_expired() || self.departed.has_expired()
    }

    /// GRP-132: returns the peers without a bond that may have a store of the group.
    pub(in crate::groups) fn peers_with_stores(&self, cx: &mut Cx<'_>) -> BTreeSet<PeerId> {
        let is_bonded = |peer: &PeerId| self.get(peer).is_some();
        self.stored.holders(is_bonded, &self.identity, &self.admission, cx)
    }

    /// Returns true if a peer has shown what it stores, or an operator chose to continue without it.
    pub(in crate::groups) fn is_store_settled(&self, peer: &PeerId) -> bool {
        self.stored.is_settled(peer)
    }

    /// Returns true if this peer may have a store of the group, and is not tracked yet or may have
    /// got its ticket.
    pub(in crate::groups) fn is_new_store(
        &self,
        entry: &PeerEntry,
        own: Option<&PeerEntry>,
    ) -> bool {
        self.stored.is_new(entry, own, &self.identity)
    }

    /// Starts to wait for the peers in the catalog that advertise a store of the group.
    pub(in crate::groups) fn note_stores(&mut self, cx: &mut Cx<'_>) {
        let catalog = cx.env.catalog;
        for entry in catalog.peers().filter(|entry| entry.has_stores()) {
            let is_bonded = self.get(&entry.id()).is_some();
            self.stored.note(entry, is_bonded, &self.identity, &self.admission, cx);
        }
    }

    /// Begins, continues or ends the wait of a member without commands.
    pub(in crate::groups) fn await_departed_stores(
        &mut self,
        config: &GroupConfig,
        has_leader: bool,
        cx: &mut Cx<'_>,
    ) {
        self.departed.update(self.identity.key(), config, has_leader, cx);
    }

    /// Forgets that wait, because the member has commands.
    pub(in crate::groups) fn forget_departed_stores(&mut self) {
        self.departed = DepartedWait::default();
    }

    /// Returns true if peers may have the group without showing it to this node.
    pub(in crate::groups) const fn may_be_hidden(&self) -> bool {
        self.zone.may_be_hidden()
    }

    /// Returns true if a change of any peer's record can change [`may_be_hidden`](Self::may_be_hidden).
    pub(in crate::groups) fn is_alone_outside_zone(&self) -> bool {
        self.zone.is_alone_outside()
    }

    /// Returns true if this node's record has changed since its tickets were last validated.
    pub(in crate::groups) fn has_unchecked_tickets(&self, own: &PeerEntry) -> bool {
        self.zone.has_unchecked_tickets(own)
    }

    /// Updates the access. `has_commands` is true if this member's replica has any.
    pub(in crate::groups) fn check_zone(&mut self, has_commands: bool, cx: &mut Cx<'_>) {
        self.zone.check(self.group, has_commands, self.up > 0, &self.admission, cx);
    }
}
