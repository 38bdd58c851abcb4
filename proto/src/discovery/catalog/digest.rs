//! Hashes of the catalog's items, by which gossip names them and two catalogs are compared.

use alloc::{vec, vec::Vec};

use super::{Catalog, ItemHash, Listed, PeerEntry, PeerEntryVersion};
use crate::{ids::PeerId, time::Now};

impl Catalog {
    /// Returns the peer whose stored item has this hash. The peer may be down or purged.
    pub(in crate::discovery) fn by_hash(&self, hash: ItemHash) -> Option<PeerId> {
        self.by_hash.get(&hash).copied()
    }

    /// Returns the hash of the item that can be sent for a peer.
    pub(in crate::discovery) fn offer(&self, peer: &PeerId) -> Option<ItemHash> {
        if *peer == self.me {
            return self.local.as_ref().map(|entry| weigh_local(entry) as ItemHash);
        }
        let sendable = self.signed(peer).is_some() || self.tombstone(peer).is_some();
        self.records.get(peer).filter(|_| sendable).map(|record| record.hash)
    }

    /// Returns the items that a new node would be sent. Purged versions are included, so that they
    /// do not show as a difference.
    pub(in crate::discovery) fn shared(
        &self,
        now: Now,
    ) -> impl Iterator<Item = (PeerId, ItemHash)> {
        let others = self.records.iter().filter_map(move |(peer, record)| {
            (record.listed(now)? != Listed::Down).then_some((*peer, record.hash))
        });
        others.chain(self.offer(&self.me).map(|hash| (self.me, hash)))
    }

    /// Returns the sums of the [shared](Self::shared) items' hashes in each of `buckets` ranges of
    /// peer ids. The `salt` keeps peers from choosing items whose hashes cancel out.
    pub(in crate::discovery) fn digest(&self, now: Now, salt: u64, buckets: usize) -> Vec<u64> {
        let mut sums = vec![0u64; buckets];
        for (peer, hash) in self.shared(now) {
            let sum = &mut sums[bucket(&peer, buckets)];
            *sum = sum.wrapping_add(mix(hash ^ salt));
        }
        sums
    }
}

/// Returns the index of a peer's range, if the ids are divided into `buckets` equal ranges.
pub(in crate::discovery) fn bucket(peer: &PeerId, buckets: usize) -> usize {
    usize::from(peer.as_bytes()[0]) * buckets / 256
}

/// Returns one peer's contribution to the catalog's fingerprint.
pub(super) fn weight(peer: &PeerId, version: PeerEntryVersion, listed: Listed) -> u128 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(peer.as_bytes());
    hasher.update(&version.incarnation.to_le_bytes());
    hasher.update(&version.counter.to_le_bytes());
    hasher.update(&[listed as u8]);
    let mut bytes = [0; 16];
    hasher.finalize_xof().fill(&mut bytes);
    u128::from_le_bytes(bytes)
}

pub(super) fn weigh_local(entry: &PeerEntry) -> u128 {
    weight(&entry.id(), entry.update_version(), Listed::Entry)
}

/// The finalizer of SplitMix64.
const fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
