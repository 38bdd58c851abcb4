//! The gossip overlay: which peers this node stays connected to for discovery. Small networks form
//! a full mesh, and large ones a ring with random chords.

use alloc::{collections::BTreeSet, vec::Vec};
use core::ops::Bound;

use crate::{ids::PeerId, limits, rng::Rng, support::sorted::SortedMap};

/// The size above which a full mesh is given up. The hysteresis keeps a node near the threshold
/// from switching back and forth.
const MESH_MAX: usize = limits::FULL_MESH_PEERS + limits::FULL_MESH_PEERS / 4;

/// A position on the ring. It is the hash of the peer id, which makes choosing one's neighbours
/// harder.
type RingPosition = [u8; 32];

/// Chooses this node's neighbours in the gossip overlay (DISC-40, DISC-41).
#[derive(Debug)]
pub(super) struct Overlay {
    me: PeerId,
    /// The visible peers, keyed by ring position.
    ring: SortedMap<RingPosition, PeerId>,
    /// The current overlay neighbours.
    chosen: BTreeSet<PeerId>,
    /// The neighbours that were chosen at random.
    drawn: BTreeSet<PeerId>,
    /// True while the overlay is a full mesh.
    mesh: bool,
    /// True while the contacts of a redirected join are the only neighbours.
    following: bool,
    /// The successor and the predecessor on the ring, whose failure this node has to detect.
    adjacent: [Option<PeerId>; 2],
}

/// The neighbours that a recomputation added and removed.
#[derive(Debug, Default)]
pub(super) struct Choice {
    pub(super) added: Vec<PeerId>,
    pub(super) removed: Vec<PeerId>,
}

impl Overlay {
    pub(super) const fn new(me: PeerId) -> Self {
        Self {
            me,
            ring: SortedMap::new(),
            chosen: BTreeSet::new(),
            drawn: BTreeSet::new(),
            mesh: true,
            following: false,
            adjacent: [None; 2],
        }
    }

    /// Adds a peer to the ring or removes it.
    pub(super) fn update(&mut self, peer: PeerId, visible: bool) {
        if visible {
            self.ring.insert(position(&peer), peer);
        } else {
            self.ring.remove(&position(&peer));
        }
    }

    /// Drops a neighbour at once. Returns false if the peer is none.
    pub(super) fn remove_neighbour(&mut self, peer: &PeerId) -> bool {
        let was_chosen = self.chosen.remove(peer);
        if was_chosen {
            self.drawn.remove(peer);
        }
        was_chosen
    }

    pub(super) const fn is_mesh(&self) -> bool {
        self.mesh
    }

    /// Returns the number of peers on the ring.
    pub(super) fn peer_count(&self) -> usize {
        self.ring.len()
    }

    pub(super) fn is_drawn(&self, peer: &PeerId) -> bool {
        self.drawn.contains(peer)
    }

    pub(super) fn is_chosen(&self, peer: &PeerId) -> bool {
        self.chosen.contains(peer)
    }

    pub(super) fn is_adjacent(&self, peer: &PeerId) -> bool {
        self.adjacent.contains(&Some(*peer))
    }

    /// Returns true if there are too many peers for any node to keep a full mesh.
    pub(super) fn exceeds_mesh(&self) -> bool {
        self.ring.len() > MESH_MAX
    }

    /// Makes the contacts of a redirected join the random neighbours, and the only ones until
    /// [`end_following`](Self::end_following).
    pub(super) fn follow(&mut self, contacts: impl Iterator<Item = PeerId>) {
        self.drawn = contacts.collect();
        (self.mesh, self.following) = (false, true);
    }

    pub(super) const fn end_following(&mut self) {
        self.following = false;
    }

    /// Draws a visible peer uniformly.
    pub(super) fn random(&self, rng: &mut Rng) -> Option<PeerId> {
        self.ring.values().nth(rng.below(self.ring.len().max(1) as u64) as usize).copied()
    }

    /// Recomputes the neighbours.
    pub(super) fn choose(&mut self, rng: &mut Rng) -> Choice {
        let border = if self.mesh { MESH_MAX } else { limits::FULL_MESH_PEERS };
        self.mesh = !self.following && self.ring.len() <= border;
        let here = position(&self.me);
        self.adjacent = [self.successor(here), self.predecessor(here)];
        let wanted: BTreeSet<PeerId> = if self.following {
            self.drawn.clone()
        } else if self.mesh {
            self.drawn.clear();
            self.ring.values().copied().collect()
        } else {
            self.on_ring(rng)
        };
        let added = wanted.difference(&self.chosen).copied().collect();
        let removed = self.chosen.difference(&wanted).copied().collect();
        self.chosen = wanted;
        Choice { added, removed }
    }

    fn on_ring(&mut self, rng: &mut Rng) -> BTreeSet<PeerId> {
        let mut wanted: BTreeSet<_> = self.adjacent.into_iter().flatten().collect();
        let ring = &self.ring;
        self.drawn.retain(|peer| ring.contains_key(&position(peer)) && !wanted.contains(peer));
        for _ in 0..4 * limits::RANDOM_LINKS {
            if self.drawn.len() >= limits::RANDOM_LINKS {
                break;
            }
            if let Some(peer) = self.random(rng).filter(|peer| !wanted.contains(peer)) {
                self.drawn.insert(peer);
            }
        }
        wanted.extend(&self.drawn);
        wanted
    }

    fn successor(&self, position: RingPosition) -> Option<PeerId> {
        let mut successor = self.ring.range((Bound::Excluded(position), Bound::Unbounded));
        successor.next().or_else(|| self.ring.first_key_value()).map(|(_, peer)| *peer)
    }

    fn predecessor(&self, position: RingPosition) -> Option<PeerId> {
        self.ring
            .range(..position)
            .next_back()
            .or_else(|| self.ring.last_key_value())
            .map(|(_, p)| *p)
    }
}

fn position(peer: &PeerId) -> RingPosition {
    *blake3::hash(peer.as_bytes()).as_bytes()
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use super::*;

    fn peer(n: u64) -> PeerId {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&n.to_be_bytes());
        PeerId::from_bytes(bytes)
    }

    #[test]
    fn disc_40_a_small_network_is_a_full_mesh_and_a_large_one_a_ring_with_chords() {
        let mut rng = Rng::new([5; 32]);
        let mut overlay = Overlay::new(peer(0));
        (1..=32).for_each(|n| overlay.update(peer(n), true));
        assert_eq!(overlay.choose(&mut rng).added.len(), 32);
        (33..=1000).for_each(|n| overlay.update(peer(n), true));
        overlay.choose(&mut rng);
        assert_eq!(overlay.chosen.len(), 2 + limits::RANDOM_LINKS);
        let again = overlay.choose(&mut rng);
        assert!(
            again.added.is_empty() && again.removed.is_empty(),
            "the chosen neighbours are stable"
        );
        (20..=1000).for_each(|n| overlay.update(peer(n), false));
        overlay.choose(&mut rng);
        assert_eq!(overlay.chosen.len(), 19);
    }

    #[test]
    fn disc_41_ring_neighbours_choose_each_other() {
        let all: Vec<PeerId> = (0..100).map(peer).collect();
        let chosen: BTreeMap<PeerId, BTreeSet<PeerId>> = all
            .iter()
            .map(|me| {
                let mut overlay = Overlay::new(*me);
                all.iter().filter(|p| *p != me).for_each(|p| overlay.update(*p, true));
                overlay.choose(&mut Rng::new(*me.as_bytes()));
                let neighbours = overlay.chosen.difference(&overlay.drawn).copied().collect();
                (*me, neighbours)
            })
            .collect();
        for (me, neighbours) in &chosen {
            assert_eq!(neighbours.len(), 2);
            assert!(neighbours.iter().all(|other| chosen[other].contains(me)));
        }
    }
}
