//! Group members and seeds, which are dialled without backoff for as long as they are wanted (LINK-19).

use alloc::collections::BTreeSet;

use super::{Env, LinksCore};
use crate::{
    ids::PeerId,
    limits,
    support::{address::Address, sorted::SortedMap},
};

/// The group members and seeds, which are redialled without backoff because a group may depend on
/// them.
#[derive(Debug, Default)]
pub(super) struct Urgent {
    seeds: BTreeSet<PeerId>,
    /// Peers that groups want, with their last addresses, which outlive their catalog entries.
    pub(super) members: SortedMap<PeerId, BTreeSet<Address>>,
    version: u64,
}

impl Urgent {
    pub(super) fn contains(&self, peer: &PeerId) -> bool {
        self.seeds.contains(peer) || self.members.contains_key(peer)
    }
}

impl LinksCore {
    /// Sets the seeds, which are dialled without backoff while they are wanted.
    #[must_use]
    pub fn with_seeds(mut self, seeds: impl Iterator<Item = PeerId>) -> Self {
        self.urgent.seeds = seeds.take(limits::SEED_DIALS).collect();
        self
    }

    pub(crate) const fn members(&self) -> &SortedMap<PeerId, BTreeSet<Address>> {
        &self.urgent.members
    }

    pub(crate) const fn members_version(&self) -> u64 {
        self.urgent.version
    }

    pub(crate) fn is_missing_member(&self, peer: &PeerId) -> bool {
        self.urgent.members.contains_key(peer) && self.dialing.has_failed(peer)
    }

    /// LINK-19: slows the dials of a member that has left the catalog, and whose addresses another
    /// peer has taken. No partition hides it there.
    pub(super) fn on_wrong_peer(&mut self, env: Env<'_>, peer: &PeerId) {
        let is_member = self.urgent.members.contains_key(peer) && !self.urgent.seeds.contains(peer);
        if is_member && env.catalog.get(peer).is_none() {
            self.dialing.on_replaced(peer, env.now.mono);
        }
    }

    /// Copies a member's addresses from the catalog. New ones are dialled without delay.
    pub(super) fn track_member(&mut self, env: Env<'_>, peer: PeerId) {
        let Some(last) = self.urgent.members.get_mut(&peer) else { return };
        let addrs = BTreeSet::from_iter(env.catalog.last_addrs(&peer));
        let dropped = addrs.is_empty() && env.catalog.signed(&peer).is_none();
        let has_moved = !dropped && addrs != *last;
        if has_moved {
            *last = addrs;
            self.urgent.version += 1;
        }
        let is_back = env.catalog.get(&peer).is_some() && self.dialing.take_replaced(&peer);
        if has_moved || is_back {
            self.dialing.renew(&peer, env.now.mono);
            self.arm_dial(peer);
        }
    }
}
