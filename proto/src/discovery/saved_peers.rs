//! Chooses the peers whose addresses a node saves for its next start (DISC-70).

use alloc::vec::Vec;

use super::{Abilities, Catalog, SignedPeerEntry, context::Cx};
use crate::{
    ids::PeerId,
    limits,
    support::{address::Address, sorted::SortedMap},
};

/// At most [`limits::SAVED_PEERS`] visible peers. Each stays while it is visible, so that the choice
/// settles on peers that run for long, and rarely has to be written.
#[derive(Debug, Default)]
pub(crate) struct SavedPeers {
    chosen: SortedMap<PeerId, Chosen>,
    version: u64,
}

#[derive(Debug)]
struct Chosen {
    addrs: Vec<Address>,
    has_directory: bool,
}

impl SavedPeers {
    pub(crate) fn ids(&self) -> Vec<PeerId> {
        self.chosen.keys().copied().collect()
    }

    /// Returns a counter that advances when there is a new address to save.
    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn on_peer_changed(&mut self, peer: PeerId, cx: &Cx<'_>) {
        if cx.catalog.signed(&peer).is_some() {
            self.offer(peer, cx.catalog);
        } else if self.chosen.remove(&peer).is_some() {
            for peer in cx.connections.peers().take(2 * limits::SAVED_PEERS) {
                self.offer(*peer, cx.catalog);
            }
        }
    }

    fn offer(&mut self, peer: PeerId, catalog: &Catalog) {
        let is_node = |entry: &&SignedPeerEntry| !entry.is_guest() && !entry.is_delegate();
        let Some(entry) = catalog.signed(&peer).filter(is_node) else { return };
        let has_directory = entry.abilities().has(Abilities::DATA_DIR);
        let saved = self.chosen.get(&peer);
        let is_full = saved.is_none() && self.chosen.len() >= limits::SAVED_PEERS;
        let saved_addrs = saved.into_iter().flat_map(|saved| saved.addrs.iter().copied());
        if is_full && !has_directory || entry.addresses().eq(saved_addrs) {
            return;
        }
        if is_full {
            // A peer without a directory usually has another key after a blackout.
            let diskless = self.chosen.iter().find(|(_, other)| !other.has_directory);
            let Some((&displaced, _)) = diskless else { return };
            self.chosen.remove(&displaced);
        }
        self.chosen.insert(peer, Chosen { addrs: entry.addresses().collect(), has_directory });
        self.version += 1;
    }
}
