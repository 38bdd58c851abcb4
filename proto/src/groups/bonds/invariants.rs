//! The invariants of a group's connections to its members.

use super::Bonds;
use crate::{
    groups::context::{Shared, Timer},
    ids::{ChannelId, PeerId},
    limits,
    support::invariants::Check,
};

impl Bonds {
    pub(in crate::groups) fn check_invariants(&self, shared: &Shared, check: &Check) {
        let group = self.group;
        assert!(self.peers.len() <= limits::BONDS, "{group} has {} peers", self.peers.len());
        assert_eq!(self.up, self.peers().count(), "INV-GRP-2: the bonds of {group} that are up");
        for peer in check.each(self.peers.keys().chain(&self.pinned)) {
            assert!(shared.concerned.contains(peer, &group), "{group} does not want {peer}");
        }
        for (peer, kept) in &self.peers {
            let Some(bond) = &kept.bond else { continue };
            // The proofs of a bond are valid for one connection only.
            let is_current =
                shared.links.get(peer).is_some_and(|link| link.binding == bond.binding);
            assert!(is_current, "the bond of {group} to {peer} has outlived its connection");
            let has_timeout = shared.timers.at(&Timer::Bond(group, *peer)).is_some();
            assert!(
                bond.is_up() || has_timeout,
                "the handshake of {group} with {peer} has no timeout"
            );
            for channel in check.each(bond.channels()) {
                let route = shared.channels.owner(channel);
                assert_eq!(route, Some((group, *peer)), "INV-GRP-1: the route of {channel:?}");
            }
        }
    }

    /// Returns `true` if the bond to `peer` has this channel.
    pub(in crate::groups) fn uses(&self, peer: &PeerId, channel: ChannelId) -> bool {
        let bond = self.peers.get(peer).and_then(|kept| kept.bond.as_ref());
        bond.is_some_and(|bond| bond.which(channel).is_some())
    }

    /// Returns `true` if the group needs a connection to `peer`.
    pub(in crate::groups) fn wants(&self, peer: &PeerId) -> bool {
        self.peers.contains_key(peer) || self.pinned.contains(peer)
    }
}
