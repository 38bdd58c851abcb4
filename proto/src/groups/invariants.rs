//! The invariants of [`GroupsCore`].

use super::{GroupsCore, context::Timer, tombstone_delivery::NO_GROUP};
use crate::support::invariants::{Check, Invariants};

impl Invariants for GroupsCore {
    fn check_invariants(&self, check: &Check) {
        let shared = &self.shared;
        shared.timers.check_invariants(check);
        shared.channels.check_invariants(check);

        for (id, group) in check.each(&self.groups) {
            let member = &group.member;
            assert!(!member.is_closed(), "the closed group {id} is kept");
            assert_eq!(shared.timers.at(&Timer::Group(*id)), group.deadline(), "the timer of {id}");
            member.bonds.check_invariants(shared, check);
            member.commands.check_invariants(check);
            if let Some(raft) = member.cluster.raft() {
                raft.check_invariants(check);
                let dispatched = member.commands.dispatched();
                let commit = raft.commit();
                // A forced recovery keeps the state machine, and commits the copied entries again.
                let has_committed = commit > raft.log().base().index;
                let limit = if has_committed { commit } else { raft.log().last().index };
                assert!(dispatched <= limit, "{id} applies {dispatched:?}, beyond {limit:?}");
            }
        }
        for id in check.each(self.rejoin.keys()) {
            assert!(self.groups.contains_key(id), "{id} was left, and is not joined again");
        }

        let bonds = |id| self.groups.get(&id).map(|group| &group.member.bonds);
        for (channel, (id, peer)) in check.each(shared.channels.owners()) {
            let is_used =
                id == NO_GROUP || bonds(id).is_some_and(|bonds| bonds.uses(&peer, channel));
            assert!(is_used, "INV-GRP-1: {channel:?} is routed to {peer} in {id}");
        }
        for (peer, id) in check.each(shared.concerned.iter()) {
            let is_wanted = id == NO_GROUP || bonds(id).is_some_and(|bonds| bonds.wants(peer));
            assert!(is_wanted, "{id} still wants {peer}");
        }
        for timer in check.each(shared.timers.keys()) {
            let has_owner = match *timer {
                Timer::Group(id) | Timer::Listing(id) => self.groups.contains_key(&id),
                Timer::Bond(id, peer) => bonds(id).is_some_and(|bonds| bonds.wants(&peer)),
                // These are also set for peers that are not members, and are left to expire.
                Timer::Recheck(..)
                | Timer::Probe(_)
                | Timer::Tombstones(_)
                | Timer::SaveStores
                | Timer::DeletedLeases => true,
            };
            assert!(has_owner, "{timer:?} has no owner");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::{ChannelId, GroupId},
        rng::Rng,
        support::fixtures::peer,
    };

    #[test]
    #[should_panic(expected = "INV-GRP-1")]
    fn a_route_that_outlives_its_bond_is_detected() {
        let mut core = GroupsCore::new(peer(1), Rng::new([0; 32]));
        core.shared.channels.assign(ChannelId(1), (GroupId::from_bytes([1; 32]), peer(2)));
        core.check_invariants(&Check::default());
    }
}
